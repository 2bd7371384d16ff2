// This example runs on real time, because the fake clock needs a testing.T.

package client_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"strconv"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/node"
	"github.com/multiraftd/multiraftd/raftcore"
)

// Event sourcing without a lock. Two instances of a service share an account. The second decides on
// an outdated balance, so its append fails, and the account is not overdrawn.
func ExampleClient_AppendAt() {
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

	_, _, err = c.CreateTopic(ctx, "account", 1, 1)
	check(err)

	var first, second account
	check(first.change(ctx, c, +100))
	check(second.replay(ctx, c))
	check(first.change(ctx, c, -70))
	fmt.Println(second.change(ctx, c, -50))
	// Output:
	// stored +100 at offset 0
	// stored -70 at offset 1
	// offset 1 is in use; replaying the events
	// cannot withdraw 50 from a balance of 30
}

// account is the state after the events before nextOffset.
type account struct {
	balance    int
	nextOffset int64
}

func (a *account) change(ctx context.Context, c *client.Client, amount int) error {
	for a.balance+amount >= 0 {
		_, err := c.AppendAt(ctx, "account", 0, a.nextOffset, client.Record{Value: []byte(strconv.Itoa(amount))})
		if err == nil {
			fmt.Printf("stored %+d at offset %d\n", amount, a.nextOffset)
			*a = account{a.balance + amount, a.nextOffset + 1}
			return nil
		}
		if !errors.Is(err, client.OffsetInUse) {
			return err
		}

		fmt.Printf("offset %d is in use; replaying the events\n", a.nextOffset)
		if err := a.replay(ctx, c); err != nil {
			return err
		}
	}
	return fmt.Errorf("cannot withdraw %d from a balance of %d", -amount, a.balance)
}

func (a *account) replay(ctx context.Context, c *client.Client) error {
	r, err := c.NewReader(ctx, "account", client.ReadConfig{Partition: 0})
	if err != nil {
		return err
	}
	defer r.Close()

	*a = account{}
	for event, err := range r.All(ctx) {
		if err != nil {
			return err
		}

		amount, err := strconv.Atoi(string(event.Value))
		if err != nil {
			return err
		}
		*a = account{a.balance + amount, event.Offset + 1}
	}
	return nil
}
