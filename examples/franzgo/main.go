package main

import (
	"context"
	"errors"
	"log"
	"os"
	"os/signal"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	err := run(ctx, os.Args[1:])
	stop()
	if err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context, args []string) error {
	options, registry, err := connect()
	if err != nil {
		return err
	}

	switch {
	case len(args) == 3 && args[0] == "produce":
		return produce(ctx, options, registry, args[1], order{Item: args[2]})
	case len(args) == 1 && args[0] == "consume":
		return consume(ctx, options)
	default:
		return errors.New("usage: franzgo produce CUSTOMER ITEM, or franzgo consume")
	}
}
