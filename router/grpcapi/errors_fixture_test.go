package grpcapi

import (
	"context"
	"fmt"
	"slices"
	"testing"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/broker/flow"
	"github.com/multiraftd/multiraftd/router/broker/request"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/reason"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// errorCase is a test case: a call of one RPC that must fail with a given error reason.
type errorCase struct {
	rpcName    string
	wantReason reason.Reason
	call       func() error
}

// rpcErrorFixture is a single node with a list of cases that make its RPCs fail.
type rpcErrorFixture struct {
	*testNode
	ctx            context.Context
	topicID        uint64
	closedServices *Services
	cases          []errorCase
}

func newErrorFixture(t *testing.T) *rpcErrorFixture {
	n := newSingleNode(t)
	r := &rpcErrorFixture{testNode: n, ctx: testkit.Context(t)}
	r.topicID = n.createTopic(r.ctx, "t", 1, 1)
	n.appendValues(r.ctx, r.topicID, 0, "v")
	r.closedServices = NewServices(n.servicesConfig)
	r.closedServices.Close()
	return r
}

func (r *rpcErrorFixture) addCase(rpc string, want reason.Reason, call func() error) {
	r.cases = append(r.cases, errorCase{rpc, want, call})
}

// withReplicaError returns a function that runs call while every replica responds with err. This
// affects proposals, end offset queries, leadership transfers and coordinator requests.
func (r *rpcErrorFixture) withReplicaError(err error, call func() error) func() error {
	return func() error {
		r.interceptingCore.setInterceptFunc(func(it dispatch.Routed) bool {
			switch m := it.Msg.(type) {
			case *actors.Propose:
				m.Reply.OnProposalResult(actors.ProposeResult{Err: err})
			case *actors.ReadEndOffset:
				m.Reply.OnEndOffset(0, 0, 0, err)
			case *actors.TransferLeadership:
				m.Reply.OnTransferResult(0, err)
			case *actors.ConsumerGroupRequest:
				m.Request.Refuse(err)
			case *actors.TransactionRequest, *actors.TransactionalOffsetCommit, *actors.ShareRequest:
				actors.FailRequest(m, err)
			default:
				return false
			}
			return true
		})
		defer r.interceptingCore.setInterceptFunc(nil)
		return call()
	}
}

// addReplicaErrorCases adds one case for each error that an RPC returns when its replica cannot
// serve the request, such as NOT_LEADER. It skips the reasons in except.
func (r *rpcErrorFixture) addReplicaErrorCases(rpc string, call func() error, except ...reason.Reason) {
	for want, err := range map[reason.Reason]error{
		reason.NotLeader:      &actors.NotLeaderError{Leader: 9},
		reason.NoLeader:       &actors.NotLeaderError{},
		reason.ReplicaFailed:  actors.ErrStopped,
		reason.OutcomeUnknown: actors.ErrOutcomeUnknown,
		reason.Overloaded:     actors.ErrOverloaded,
	} {
		if !slices.Contains(except, want) {
			r.addCase(rpc, want, r.withReplicaError(err, call))
		}
	}
}

// addMetadataErrorCases adds one case for each error with which the metadata state machine can
// reject an RPC.
func (r *rpcErrorFixture) addMetadataErrorCases(rpc string, call func() error, errs ...error) {
	for _, err := range errs {
		r.addCase(rpc, request.ClassifyError(err, metadata.EmptyState()).Reason,
			r.withRejection(fmt.Errorf("%w: planted", err), call))
	}
}

// withFullDisk wraps call so that it runs while the disk is nearly full.
func (n *testNode) withFullDisk(call func() error) func() error {
	return func() error {
		n.diskSpace.Set(actors.DiskSpaceLow)
		defer n.diskSpace.Set(actors.DiskSpaceEnough)
		return call()
	}
}

func (n *testNode) withReadLimitReached(call func() error) func() error {
	return func() error {
		n.services.broker.CallTracker.ConcurrentReadsMax = 0
		defer func() { n.services.broker.CallTracker.ConcurrentReadsMax = flow.DefaultConcurrentReadsMax }()
		return call()
	}
}
