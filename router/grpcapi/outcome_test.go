package grpcapi

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/multiraftd/multiraftd/actors"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/coordinator"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/reason"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// withRejection is like withReplicaError, but the state machine rejects every proposal with err.
func (r *rpcErrorFixture) withRejection(err error, call func() error) func() error {
	return func() error {
		r.interceptingCore.setInterceptFunc(func(it dispatch.Routed) bool {
			m, ok := it.Msg.(*actors.Propose)
			if ok {
				rejected := raftcore.Outcome{Verdict: raftcore.Refused, Value: err}
				m.Reply.OnProposalResult(actors.ProposeResult{Outcome: rejected})
			}
			return ok
		})
		defer r.interceptingCore.setInterceptFunc(nil)
		return call()
	}
}

// addUndispatchedCases adds cases in which the node rejects a request before a replica receives it.
func (r *rpcErrorFixture) addUndispatchedCases(rpc string, call func() error, reasons ...reason.Reason) {
	for _, want := range reasons {
		r.addCase(rpc, want, r.withReplicaError(reason.Errorf(want, "not dispatched"), call))
	}
}

// addMultiStepErrorCases replaces addReplicaErrorCases for an RPC that may keep waiting in the
// replica after it has taken effect.
func (r *rpcErrorFixture) addMultiStepErrorCases(rpc string, call func() error) {
	r.addUndispatchedCases(rpc, call, reason.NotLeader, reason.NoLeader, reason.ReplicaFailed, reason.Overloaded)
	for _, err := range []error{&actors.NotLeaderError{Leader: 9}, actors.ErrStopped} {
		r.addCase(rpc, reason.OutcomeUnknown, r.withReplicaError(err, call))
	}
}

// startHeldAppend returns an Append stream with one item, which the returned holder keeps pending.
func (r *rpcErrorFixture) startHeldAppend() (multiraftv1.LogService_AppendClient, *proposalHolder) {
	holder := &proposalHolder{}
	r.interceptingCore.setInterceptFunc(holder.holdIfProposal)

	rpc, err := r.logClient.Append(r.ctx)
	must(r.t, err)
	sendItems(r.t, rpc, newAppendItem(1, r.topicID, 0, encodeBatch(r.t, recordbatch.None, "v")))
	testkit.Eventually(r.t, "the append is dispatched", func() bool { return holder.len() == 1 })
	return rpc, holder
}

// appendUntilDrainEnds stops a separate node while an append is pending, and returns the append's error.
// The node sends it either as the append's result, or as the error that ends the stream.
func (r *rpcErrorFixture) appendUntilDrainEnds() error {
	stopping := newErrorFixture(r.t)
	rpc, _ := stopping.startHeldAppend()
	stopping.services.Close()

	resp, err := rpc.Recv()
	if err != nil {
		return err
	}
	return rpcErrorFromAppendError(resp.GetResults()[0].GetError())
}

// A rejected request ends an Append stream only after the earlier appends have their results.
func TestOutcomeOfAppendBeforeBadRequest(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClockUpTo(t, time.Hour, func(t *testing.T) {
		rpc, holder := newErrorFixture(t).startHeldAppend()
		sendItems(t, rpc, make([]*multiraftv1.AppendItem, pendingItemsPerStreamMax+1)...)
		synctest.Wait()

		holder.completeHeldProposals(actors.ProposeResult{Outcome: raftcore.Outcome{Verdict: raftcore.Accepted}})
		if got := recvAppendResults(t, rpc); got[0].GetReceipt() == nil {
			t.Errorf("result of the pending append = %v, want a receipt", got)
		}

		_, err := rpc.Recv()
		wantReason(t, err, reason.InvalidArgument)
	})
}

// Every write that is with a replica when the drain ends has an unknown outcome.
func TestOutcomeAtEndOfDrain(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClockUpTo(t, time.Hour, func(t *testing.T) {
		r := newErrorFixture(t)
		awaitCoordinators(t, r.testNode)

		reqs := r.newProducerRequests(r.topicID, "producer")
		reqs.init.Producer = reqs.end.GetProducer()
		abort := &multiraftv1.AbortTransactionRequest{TransactionalId: "producer"}
		producer := multiraftv1.NewTransactionServiceClient(r.clientConn)
		admin := multiraftv1.NewTransactionAdminServiceClient(r.clientConn)
		consumer := multiraftv1.NewConsumerServiceClient(r.clientConn)
		calls := map[string]func(context.Context) error{
			"InitTransactions":         bindUnaryCall(producer.InitTransactions, reqs.init),
			"CommitTransactionOffsets": bindUnaryCall(producer.CommitTransactionOffsets, reqs.offsets),
			"EndTransaction":           bindUnaryCall(producer.EndTransaction, reqs.end),
			"AbortTransaction":         bindUnaryCall(admin.AbortTransaction, abort),
			"CommitOffsets":            bindUnaryCall(consumer.CommitOffsets, reqs.offsets.GetCommit()),
			"DrainNode": bindUnaryCall(r.adminClient.DrainNode,
				&multiraftv1.DrainNodeRequest{NodeId: 1}),
		}

		r.interceptingCore.setInterceptFunc(func(dispatch.Routed) bool { return true })
		wantUnknownOutcomes(r.ctx, t, calls, r.services.Close)
	})
}

// A forwarded write has an unknown outcome if the connection to the leader breaks, even if the
// write is safe to repeat.
func TestOutcomeOfForwardedWrite(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClockUpTo(t, time.Hour, func(t *testing.T) {
		c := newCluster(t, 3)
		ctx := testkit.Context(t)
		awaitCoordinators(t, c.nodes[1], c.nodes[2], c.nodes[3])

		meta := c.nodes[1].core.Table().Meta
		index, _ := meta.CoordinatorOf("g")
		group := raftcore.GroupID(meta.Coordinators().GetPartitions()[index].GetGroupId())
		leader := c.nodes[1].core.Leader(group).Node
		other := c.nodes[leader%3+1]

		c.nodes[leader].interceptingCore.setInterceptFunc(func(it dispatch.Routed) bool { return it.Group == group })
		consumer := multiraftv1.NewConsumerServiceClient(other.clientConn)
		wantUnknownOutcomes(ctx, t, map[string]func(context.Context) error{
			"ConsumerHeartbeat": bindUnaryCall(consumer.ConsumerHeartbeat, newHeartbeatRequest("g", "m", 0)),
		}, c.nodes[leader].server.grpcServer.Stop)
	})
}

// wantUnknownOutcomes starts the calls, and runs interrupt once they are all blocked.
func wantUnknownOutcomes(
	ctx context.Context, t *testing.T, calls map[string]func(context.Context) error, interrupt func(),
) {
	t.Helper()
	results := map[string]chan error{}
	for name, call := range calls {
		result := make(chan error, 1)
		results[name] = result
		go func() { result <- call(ctx) }()
	}

	synctest.Wait()
	interrupt()

	for name, result := range results {
		err := <-result
		if rpcErrorFromStatus(err).reason != reason.OutcomeUnknown {
			t.Errorf("interrupted %s = %v, want OUTCOME_UNKNOWN", name, err)
		}
	}
}

// A heartbeat first adds the member, and then reads its offsets. A failure of the read is not
// definite.
func TestOutcomeOfFailedSecondStep(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		r := newErrorFixture(t)
		awaitCoordinators(t, r.testNode)
		r.interceptingCore.setInterceptFunc(func(it dispatch.Routed) bool {
			m, ok := it.Msg.(*actors.ConsumerGroupRequest)
			if !ok {
				return false
			}

			fetch, ok := m.Request.(*coordinator.OffsetFetchRequest)
			if ok {
				fetch.Refuse(&actors.NotLeaderError{Leader: 9})
			}
			return ok
		})

		consumer := multiraftv1.NewConsumerServiceClient(r.clientConn)
		_, err := consumer.ConsumerHeartbeat(r.ctx, newHeartbeatRequest("g", "m", 0))
		wantReason(t, err, reason.OutcomeUnknown)
	})
}

// A committed move succeeds even if the topic is not in the forwarding node's metadata.
func TestOutcomeOfMoveWithoutLocalTopic(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		c := newCluster(t, 3)
		ctx := testkit.Context(t)
		leader := c.nodes[1].core.Leader(raftcore.MetadataGroup).Node
		other := c.nodes[leader%3+1]
		testkit.Eventually(t, "all nodes are known", func() bool { return len(other.core.Table().Meta.Nodes()) == 3 })

		withoutTopic := other.core.Table()
		c.nodes[leader].createTopic(ctx, "t", 1, 3)
		other.interceptingCore.frozenTable.Store(withoutTopic)

		must(t, other.direct().Move(ctx, "t", 0, []uint64{3, 2, 1}))
	})
}
