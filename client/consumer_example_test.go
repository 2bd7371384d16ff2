// This example runs on real time, because the fake clock needs a testing.T.

package client_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/node"
	"github.com/multiraftd/multiraftd/raftcore"
)

// Each new Consumer resumes from the committed offsets of its consumer group.
func ExampleConsumer() {
	ctx := context.Background()
	dir, err := os.MkdirTemp("", "example-")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)

	n, err := node.Start(ctx, node.Config{ // an embedded node stands in for a cluster
		ID: 1, DataDir: dir, ClientAddr: "127.0.0.1:0", PeerAddr: "127.0.0.1:0",
		Bootstrap: map[raftcore.NodeID]string{1: "127.0.0.1:0"},
	})
	if err != nil {
		log.Fatal(err)
	}
	defer n.Close()

	if err := n.Ready(ctx); err != nil {
		log.Fatal(err)
	}

	c, err := client.Open(client.Config{Addrs: []string{n.ClientAddr()}})
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()

	if _, _, err := c.CreateTopic(ctx, "orders", 1, 1); err != nil {
		log.Fatal(err)
	}

	for _, order := range []string{"a chair", "a table"} {
		if _, err := c.AppendOnce(ctx, "orders", 0, client.Record{Value: []byte(order)}); err != nil {
			log.Fatal(err)
		}
		if err := processOrders(ctx, c); err != nil {
			log.Fatal(err)
		}
	}
	// Output:
	// orders/0 at 0: a chair
	// orders/0 at 1: a table
}

// processOrders processes the orders that are in the topic now. Without ToEnd it would wait for
// more.
func processOrders(ctx context.Context, c *client.Client) (err error) {
	orders, err := c.NewConsumer(ctx, "billing", []string{"orders"}, client.ConsumerConfig{ToEnd: true})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, orders.Close()) }() // Close commits the offsets

	for order, err := range orders.All(ctx) {
		if err != nil {
			return err
		}
		fmt.Printf("%s/%d at %d: %s\n", order.Topic, order.Partition, order.Offset, order.Value)
	}

	return nil
}
