package grpcapi

import (
	"sync/atomic"
	"testing"

	"github.com/multiraftd/multiraftd/actors"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/reason"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// A voter that has just restarted cannot become the leader until the current leader has received a
// message from it. TransferLeader must retry for such a voter, but must fail for a node that is not
// a voter.
func TestLeaderTransferRetriesIfTargetIsVoter(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		c := newCluster(t, 3)
		ctx := testkit.Context(t)
		c.nodes[1].createTopic(ctx, "t", 1, 3)
		leader, follower := c.leaderAndFollower()
		var attempts atomic.Int32

		for _, n := range c.nodes { // the order does not matter
			n.interceptingCore.setInterceptFunc(func(it dispatch.Routed) bool {
				m, isTransfer := it.Msg.(*actors.TransferLeadership)
				if isTransfer && attempts.Add(1) == 1 {
					m.Reply.OnTransferResult(0, actors.ErrNoEligibleNewLeader)
				} else if isTransfer {
					m.Reply.OnTransferResult(m.ToNode, nil)
				}
				return isTransfer
			})
		}

		transferTo := func(n raftcore.NodeID) error {
			attempts.Store(0)
			_, err := leader.adminClient.TransferLeader(ctx, &multiraftv1.TransferLeaderRequest{
				Topic:  "t",
				NodeId: uint64(n),
			})
			return err
		}
		must(t, transferTo(follower.id))
		wantReason(t, transferTo(9), reason.NoSuccessor)
	})
}
