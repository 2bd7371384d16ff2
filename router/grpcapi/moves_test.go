package grpcapi

import (
	"context"
	"slices"
	"strings"
	"testing"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/router/reason"
	"github.com/multiraftd/multiraftd/test/testkit"
)

func (n *testNode) movePartition(
	ctx context.Context, req *multiraftv1.MovePartitionRequest,
) (resp *multiraftv1.MovePartitionResponse) {
	n.t.Helper()
	req.Topic = "t"
	retryWhileRetriable(n.t, func() (err error) {
		resp, err = n.adminClient.MovePartition(ctx, req)
		return err
	})
	return resp
}

// cancelMoveAndVerify cancels the current move, and checks that the partition returns to nodes 1 to
// 3 with its records.
func (c *testCluster) cancelMoveAndVerify(ctx context.Context, topic uint64) {
	c.t.Helper()
	n := c.nodes[2]
	id := n.movePartition(ctx, &multiraftv1.MovePartitionRequest{Cancel: true}).GetTargetId()
	for from := raftcore.NodeID(1); from <= 5; from++ { // restore every network link
		for to := raftcore.NodeID(1); to <= 5; to++ {
			c.net.RestoreLink(uint64(from), uint64(to))
		}
	}

	var last *multiraftv1.MovePartitionResponse
	testkit.Eventually(c.t, "the partition is back", func() bool {
		last = n.movePartition(ctx, &multiraftv1.MovePartitionRequest{TargetId: id})
		return last.GetDone()
	})
	if !slices.Equal(last.GetVoters(), []uint64{1, 2, 3}) {
		c.t.Fatalf("voters after canceling the move = %v, want [1 2 3]", last.GetVoters())
	}

	n.appendValues(ctx, topic, 0, "after")
	rpc, err := n.logClient.Read(ctx, readRequestFromStart(topic, 0))
	must(c.t, err)
	if got, _, err := readAllRecords(c.t, rpc); err != nil || len(got) != 2 {
		c.t.Fatalf("Read() after canceling the move = %v, %v, want 2 records", got, err)
	}

	again := n.movePartition(ctx, &multiraftv1.MovePartitionRequest{Cancel: true})
	if !again.GetDone() || again.GetTargetId() != id {
		c.t.Errorf("second cancel: got %v, want done with the same target", again)
	}
}

func newClusterForPartitionMove(t *testing.T) (c *testCluster, ctx context.Context, topic uint64) {
	c = newCluster(t, 5)
	ctx = testkit.Context(t)
	topic = c.nodes[2].createTopic(ctx, "t", 1, 3)
	on := c.nodes[2].movePartition(ctx, &multiraftv1.MovePartitionRequest{Cancel: true})
	if !on.GetDone() || !slices.Equal(on.GetVoters(), []uint64{1, 2, 3}) {
		t.Fatalf("MovePartition(cancel) with no move in progress = %v, want done with voters [1 2 3]", on)
	}

	c.nodes[2].appendValues(ctx, topic, 0, "before")
	return c, ctx, topic
}

func TestMoveCancelWithTargetNodeDown(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		c, ctx, topic := newClusterForPartitionMove(t)
		n := c.nodes[2]
		c.killNode(4)
		id := n.movePartition(ctx, &multiraftv1.MovePartitionRequest{Nodes: []uint64{1, 2, 4}}).GetTargetId()
		testkit.Eventually(t, "the learner is a member", func() bool {
			return slices.Contains(n.movePartition(ctx, &multiraftv1.MovePartitionRequest{TargetId: id}).GetLearners(),
				4)
		})

		_, err := n.adminClient.MovePartition(ctx, &multiraftv1.MovePartitionRequest{
			Topic: "t",
			Nodes: []uint64{1, 2, 5},
		})
		wantReason(t, err, reason.MoveInProgress)
		if !strings.Contains(err.Error(), "mrctl partition move t 0 --cancel") {
			t.Errorf("MovePartition() during another move = %v, want the error to name the --cancel command", err)
		}
		c.cancelMoveAndVerify(ctx, topic)
	})
}

// The test cancels a partition move that is stuck in joint consensus. To get the move stuck, the
// test isolates two of the three new voters. If the move finishes before they are isolated, the
// test tries again.
func TestMoveCancelDuringJointConsensus(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		c, ctx, topic := newClusterForPartitionMove(t)
		n := c.nodes[2]
		joint := func() bool {
			st := firstPartitionReplica(n).Status.Load()
			return st != nil && st.Joint
		}
		moving := func(to ...uint64) uint64 {
			return n.movePartition(ctx, &multiraftv1.MovePartitionRequest{Nodes: to}).GetTargetId()
		}

		for caught := false; !caught; {
			id := moving(2, 4, 5)
			testkit.Eventually(t, "the memberships overlap, or have done so", func() bool {
				return joint() || n.movePartition(ctx, &multiraftv1.MovePartitionRequest{TargetId: id}).GetDone()
			})

			for _, a := range []uint64{4, 5} {
				for _, b := range []uint64{1, 2, 3} {
					c.net.CutLink(a, b)
					c.net.CutLink(b, a)
				}
			}

			seen := n.core.Liveness().Tick()
			testkit.Eventually(t, "time passes", func() bool { return n.core.Liveness().Tick() > seen+5 })
			caught = joint()
			if !caught {
				for _, a := range []uint64{4, 5} {
					for _, b := range []uint64{1, 2, 3} {
						c.net.RestoreLink(a, b)
						c.net.RestoreLink(b, a)
					}
				}

				testkit.Eventually(t, "it has moved", func() bool {
					return n.movePartition(ctx, &multiraftv1.MovePartitionRequest{TargetId: id}).GetDone()
				})
				back := moving(1, 2, 3)
				testkit.Eventually(t, "it is back for another try", func() bool {
					return n.movePartition(ctx, &multiraftv1.MovePartitionRequest{TargetId: back}).GetDone()
				})
			}
		}

		c.cancelMoveAndVerify(ctx, topic)
	})
}

func TestMoveCancelWithDestinationIsInvalid(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		n := newSingleNode(t)
		ctx := testkit.Context(t)
		n.createTopic(ctx, "t", 1, 1)
		for _, req := range []*multiraftv1.MovePartitionRequest{{Nodes: []uint64{1}}, {TargetId: 3}} {
			req.Topic = "t"
			req.Cancel = true
			_, err := n.adminClient.MovePartition(ctx, req)
			wantReason(t, err, reason.InvalidArgument)
		}
	})
}
