package main

import (
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
)

var errUsage = errors.New("usage: goclients create|transact|count SEEDS TOPIC, goclients follow SEEDS TOPIC RACK, " +
	"or goclients CLIENT SEEDS TOPIC END START [START...]")

func main() {
	if err := run(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "goclients:", err)
		os.Exit(1)
	}
}

func run(args []string) error {
	if len(args) == 3 && args[0] == "create" {
		return createAndFillTopic(strings.Split(args[1], ","), args[2], os.Stdin)
	}
	if len(args) == 3 && args[0] == "transact" {
		return transactWithSarama(strings.Split(args[1], ","), args[2])
	}
	if len(args) == 3 && args[0] == "count" {
		return produceNumberedRecords(strings.Split(args[1], ","), args[2])
	}
	if len(args) == 4 && args[0] == "follow" {
		return followInRack(strings.Split(args[1], ","), args[2], args[3])
	}
	if len(args) < 5 || readers[args[0]] == nil {
		return errUsage
	}

	end, err := strconv.ParseInt(args[3], 10, 64)
	if err != nil {
		return err
	}

	for _, arg := range args[4:] {
		start, err := strconv.ParseInt(arg, 10, 64)
		if err == nil {
			err = readers[args[0]](strings.Split(args[1], ","), args[2], start, end)
		}
		if err != nil {
			return fmt.Errorf("reading from offset %s: %w", arg, err)
		}
	}

	return nil
}
