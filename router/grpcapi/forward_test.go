package grpcapi

import (
	"context"
	"testing"

	"google.golang.org/grpc/metadata"

	"github.com/multiraftd/multiraftd/actors"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/router/broker/transactions"
	"github.com/multiraftd/multiraftd/router/reason"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// leaderAndFollower returns the leader of the first partition, and a follower that knows that
// leader.
func (c *testCluster) leaderAndFollower() (leader, follower *testNode) {
	c.t.Helper()
	testkit.Eventually(c.t, "all know the leader", func() bool {
		leader, follower = nil, nil
		for _, n := range c.nodes {
			h := firstPartitionReplica(n)
			if h == nil || h.Status.Load() == nil || h.Status.Load().Leader == 0 {
				return false
			}

			if h.Status.Load().Leader == n.id {
				leader = n
			} else {
				follower = n
			}
		}
		return leader != nil && follower != nil && firstPartitionReplica(follower).Status.Load().Leader == leader.id
	})
	return leader, follower
}

func TestForwardHonorsHopLimitAndOptOut(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		c := newCluster(t, 3)
		ctx := testkit.Context(t)
		topic := c.nodes[1].createTopic(ctx, "t", 1, 3)
		leader, other := c.leaderAndFollower()

		for name, tc := range map[string]struct {
			key, value string
			forwarded  bool
		}{
			"as it came from a client": {"x", "y", true},
			"after one hop":            {hopCountKey, "1", true},
			"after two":                {hopCountKey, "2", false},
			"after more than that":     {hopCountKey, "200", false},
			"unparsable hop count":     {hopCountKey, "many", false},
			"not wanted":               {noForwardKey, "1", false},
			"not unwanted":             {noForwardKey, "0", true},
		} {
			ctx := metadata.AppendToOutgoingContext(ctx, tc.key, tc.value)
			_, err := other.logClient.AppendOnce(ctx, &multiraftv1.AppendOnceRequest{
				Item: newAppendItem(0, topic, 0, encodeBatch(t, recordbatch.None, "v")),
			})
			rpc, streamErr := other.logClient.Append(ctx)
			must(t, streamErr)
			sendItems(t, rpc, newAppendItem(1, topic, 0, encodeBatch(t, recordbatch.None, "v")))
			must(t, rpc.CloseSend())

			rs := readAllAppendResults(t, rpc)
			if tc.forwarded {
				must(t, err)
				if len(rs) != 1 || rs[0].GetReceipt() == nil || rs[0].GetRequestId() != 1 {
					t.Errorf("%s: Append via a follower = %v, want one receipt for request 1", name, rs)
				}
				continue
			}

			wantReason(t, err, reason.NotLeader)
			for _, f := range []*rpcError{rpcErrorFromStatus(err), rpcErrorFromAppendError(rs[0].GetError())} {
				if f.reason != reason.NotLeader || f.metadata["leader_addr"] != leader.addr ||
					f.metadata["leader_id"] == "" {
					t.Errorf("%s: append via a follower = %v with metadata %v, want NOT_LEADER with a leader_id "+
						"and leader_addr %s", name, f, f.metadata, leader.addr)
				}
			}
		}
	})
}

func TestForwardFailureIsOutcomeUnknown(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		c := newCluster(t, 3)
		ctx := testkit.Context(t)
		topic := c.nodes[1].createTopic(ctx, "t", 1, 3)
		leader, other := c.leaderAndFollower()
		k := &proposalHolder{}
		leader.interceptingCore.setInterceptFunc(k.holdIfProposal)

		rpc, err := other.logClient.Append(ctx)
		must(t, err)
		once := make(chan error, 1)
		go func() {
			_, err := other.logClient.AppendOnce(ctx, &multiraftv1.AppendOnceRequest{
				Item: newAppendItem(0, topic, 0, encodeBatch(t, recordbatch.None, "v")),
			})
			once <- err
		}()

		for id := range uint64(5) {
			sendItems(t, rpc, newAppendItem(id, topic, 0, encodeBatch(t, recordbatch.None, "v")))
		}

		testkit.Eventually(t, "all are at the leader", func() bool { return k.len() == 6 })
		if other.inFlightProposalCount() != 5 {
			t.Errorf("in-flight proposals on the forwarding node = %d, want 5", other.inFlightProposalCount())
		}

		leader.server.grpcServer.Stop()

		var results []*multiraftv1.AppendResult
		for len(results) < 5 {
			results = append(results, recvAppendResults(t, rpc)...)
		}

		for id, r := range results {
			if r.GetRequestId() != uint64(id) || r.GetError().GetReason() != "OUTCOME_UNKNOWN" {
				t.Errorf("result %d after the leader stopped = %v, want OUTCOME_UNKNOWN for request %[1]d", id, r)
			}
		}

		if got := other.inFlightProposalCount(); got != 0 {
			t.Errorf("in-flight proposals after all results = %d, want 0", got)
		}

		wantReason(t, <-once, reason.OutcomeUnknown)
		k.completeHeldProposals(actors.ProposeResult{Err: actors.ErrStopped})

		// The leader is now unreachable. New items are never sent, so they fail with NO_LEADER instead
		// of OUTCOME_UNKNOWN.
		testkit.Eventually(t, "an unsent item is reported as not sent", func() bool {
			sendItems(t, rpc, newAppendItem(9, topic, 0, encodeBatch(t, recordbatch.None, "v")))
			r := recvAppendResults(t, rpc)
			if len(r) != 1 || r[0].GetRequestId() != 9 {
				t.Fatalf("results after request 9 = %v, want one result for that request", r)
			}
			return r[0].GetError().GetReason() == "NO_LEADER"
		})
		must(t, rpc.CloseSend())
		readAllAppendResults(t, rpc)
	})
}

func recvAppendResults(t *testing.T, rpc interface {
	Recv() (*multiraftv1.AppendResponse, error)
}) []*multiraftv1.AppendResult {
	t.Helper()
	resp, err := rpc.Recv()
	must(t, err)
	return resp.GetResults()
}

func TestForwardEndsOnClientDisconnect(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		c := newCluster(t, 3)
		topic := c.nodes[1].createTopic(testkit.Context(t), "t", 1, 3)
		leader, other := c.leaderAndFollower()
		k := &proposalHolder{}
		leader.interceptingCore.setInterceptFunc(k.holdIfProposal)

		ctx, cancel := context.WithCancel(testkit.Context(t))
		rpc, err := other.logClient.Append(ctx)
		must(t, err)
		for id := range uint64(5) {
			sendItems(t, rpc, newAppendItem(id, topic, 0, encodeBatch(t, recordbatch.None, "v")))
		}

		testkit.Eventually(t, "all are at the leader", func() bool { return k.len() == 5 })
		cancel()
		testkit.Eventually(t, "nothing is admitted on the way", func() bool {
			return other.inFlightProposalCount() == 0
		})
		k.completeHeldProposals(actors.ProposeResult{Outcome: raftcore.Outcome{Count: 1}})
		if n := leader.inFlightProposalCount(); n != 0 {
			t.Errorf("in-flight proposals on the leader after all completed = %d, want 0", n)
		}
	})
}

func TestProducerIDsAreAllocatedInRanges(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		n := newSingleNode(t)
		ctx := testkit.Context(t)
		resp, err := n.services.InitProducer(ctx, &multiraftv1.InitProducerRequest{})
		must(t, err)

		first := resp.GetProducerId()
		for want := first + 1; want <= first+transactions.ProducerIDsPerRange; want++ {
			resp, err := n.services.InitProducer(ctx, &multiraftv1.InitProducerRequest{})
			must(t, err)
			if resp.GetProducerId() != want || resp.GetEpoch() != 0 {
				t.Fatalf("InitProducer() = %v, want producer ID %d with epoch 0", resp, want)
			}
		}

		next := func() int64 { return n.core.Table().Meta.Allocators().Producer }
		want := first + 2*transactions.ProducerIDsPerRange
		testkit.Eventually(t, "the table shows the second range", func() bool { return next() >= want })
		if got := next(); got != want {
			t.Fatalf("next unallocated producer ID after two ranges = %d, want %d", got, want)
		}
	})
}

func TestProducerIDsAreUniqueAcrossNodes(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		c := newCluster(t, 3)
		ctx := testkit.Context(t)
		seen := map[int64]bool{}
		for i := range 30 {
			var resp *multiraftv1.InitProducerResponse
			retryWhileRetriable(t, func() (err error) {
				resp, err = c.nodes[raftcore.NodeID(i%3+1)].logClient.InitProducer(ctx,
					&multiraftv1.InitProducerRequest{})
				return err
			})

			if id := resp.GetProducerId(); id < 1 || seen[id] {
				t.Fatalf("InitProducer() call %d = %v, want a new positive producer ID", i, resp)
			}
			seen[resp.GetProducerId()] = true
		}
	})
}
