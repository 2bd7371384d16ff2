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

// A super user creates a user who can only read topics with the prefix "orders.".
func ExampleClient_CreateUser() {
	ctx := context.Background()
	dir, err := os.MkdirTemp("", "example-")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)

	n, err := node.Start(ctx, node.Config{ // an embedded node stands in for a cluster
		ID:            1,
		DataDir:       dir,
		ClientAddr:    "127.0.0.1:0",
		PeerAddr:      "127.0.0.1:0",
		Bootstrap:     map[raftcore.NodeID]string{1: "127.0.0.1:0"},
		Authorization: true,
		Admins:        []string{"User:root"},
		User:          "root",
		Password:      "first",
	})
	if err != nil {
		log.Fatal(err)
	}
	defer n.Close()

	if err := n.Ready(ctx); err != nil {
		log.Fatal(err)
	}

	admin, err := client.Open(client.Config{Addrs: []string{n.ClientAddr()}, User: "root", Password: "first"})
	if err != nil {
		log.Fatal(err)
	}
	defer admin.Close()

	if _, _, err := admin.CreateTopic(ctx, "orders.eu", 1, 1); err != nil {
		log.Fatal(err)
	}
	if err := admin.CreateUser(ctx, "billing", "second",
		client.Allow("billing", "read", "topic:orders.*")); err != nil {
		log.Fatal(err)
	}

	billing, err := client.Open(client.Config{Addrs: []string{n.ClientAddr()}, User: "billing", Password: "second"})
	if err != nil {
		log.Fatal(err)
	}
	defer billing.Close()

	topics, err := billing.ListTopics(ctx)
	fmt.Println(len(topics), err)
	_, err = billing.AppendOnce(ctx, "orders.eu", 0, client.Record{Value: []byte("a chair")})
	fmt.Println(errors.Is(err, client.NotAllowed), err)
	// Output:
	// 1 <nil>
	// true append: User:billing is not authorized to write topic:orders.eu: no ACL allows it; to grant access, run: mrctl acl allow User:billing write topic:orders.eu (NOT_ALLOWED)
}
