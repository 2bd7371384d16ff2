package grpcapi

import (
	"testing"

	"google.golang.org/grpc/connectivity"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/test/testkit"
)

func TestConnectionToRemovedNodeIsClosed(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		c := newCluster(t, 3)
		ctx := testkit.Context(t)
		n := c.nodes[1]
		toMember, err := n.services.forwarder.connect(ctx, 2)
		must(t, err)
		toRemoved, err := n.services.forwarder.connect(ctx, 3)
		must(t, err)

		c.killNode(3)
		retryWhileRetriable(t, func() error {
			_, err := n.adminClient.RemoveNode(ctx, &multiraftv1.RemoveNodeRequest{NodeId: 3, Force: true})
			return err
		})

		testkit.Eventually(t, "the connection to the removed node is closed", func() bool {
			return toRemoved.GetState() == connectivity.Shutdown
		})
		if toMember.GetState() == connectivity.Shutdown {
			t.Error("the connection to node 2 is closed, want it open")
		}
	})
}
