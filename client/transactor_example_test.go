// This example runs on real time, because the fake clock needs a testing.T.

package client_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"os"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/node"
	"github.com/multiraftd/multiraftd/raftcore"
)

// A consume-transform-produce loop. Each input record has exactly one committed output, although the
// first attempt for one of them fails.
func ExampleTransactor() {
	ctx := context.Background()
	check := func(err error) {
		if err != nil {
			log.Fatal(err)
		}
	}

	dir, err := os.MkdirTemp("", "example-")
	check(err)
	defer os.RemoveAll(dir)

	n, err := node.Start(ctx, node.Config{ // an embedded node stands in for a cluster
		ID: 1, DataDir: dir, ClientAddr: "127.0.0.1:0", PeerAddr: "127.0.0.1:0",
		Bootstrap: map[raftcore.NodeID]string{1: "127.0.0.1:0"},
	})
	check(err)
	defer n.Close()

	check(n.Ready(ctx))
	c, err := client.Open(client.Config{Addrs: []string{n.ClientAddr()}})
	check(err)
	defer c.Close()

	for _, topic := range []string{"orders", "invoices"} {
		_, _, err := c.CreateTopic(ctx, topic, 1, 1)
		check(err)
	}

	_, err = c.AppendOnce(ctx, "orders", 0, client.Record{Value: []byte("a chair")},
		client.Record{Value: []byte("a table")})
	check(err)
	check(writeInvoices(ctx, c))
	// Output:
	// a chair: committed
	// a table: transaction of "billing-1" was aborted: the price list is unavailable
	// a table: committed
}

// writeInvoices writes an invoice for each order that is in the topic now.
func writeInvoices(ctx context.Context, c *client.Client) (err error) {
	t, err := c.NewTransactor(ctx, "billing-1", client.TransactorConfig{})
	if err != nil {
		return err
	}
	defer t.Close()

	orders, err := t.NewConsumer(ctx, "billing", []string{"orders"}, client.ConsumerConfig{ToEnd: true})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, orders.Close()) }()

	for attempt := 1; ; attempt++ {
		order, err := orders.Next(ctx)
		if errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}

		// The transaction also commits the Consumer's offset for the order record.
		err = t.Do(ctx, func(tx *client.Tx) error {
			_, err := tx.Append(ctx, "invoices", client.AnyPartition, client.Record{Value: bytes.ToUpper(order.Value)})
			if attempt == 2 {
				return errors.New("the price list is unavailable")
			}
			return err
		})
		switch {
		case err == nil:
			fmt.Printf("%s: committed\n", order.Value)
		case errors.Is(err, client.ErrAborted): // the Consumer will return this order record again
			fmt.Printf("%s: %v\n", order.Value, err)
		default:
			return err
		}
	}
}
