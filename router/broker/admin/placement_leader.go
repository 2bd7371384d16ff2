package admin

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/multiraftd/multiraftd/actors"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/leadership"
	"github.com/multiraftd/multiraftd/router/broker/audit"
	"github.com/multiraftd/multiraftd/router/broker/request"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/outcome"
	"github.com/multiraftd/multiraftd/router/reason"
)

// TransferLeader transfers a partition's leadership to another replica.
func (s *PlacementAdmin) TransferLeader(
	ctx context.Context, req *multiraftv1.TransferLeaderRequest,
) (*multiraftv1.TransferLeaderResponse, error) {
	ctx, endCall, err := request.BeginCall(ctx, s.deps.CallTracker)
	if err != nil {
		return nil, err
	}
	defer endCall()

	g, err := s.lookupPartitionRaftGroup(req.GetTopic(), req.GetPartition())
	if err != nil {
		return nil, request.ClientError(s.deps.Backend, err)
	}

	if to := req.GetNodeId(); slices.Contains(s.deps.Backend.Table().Meta.DemotedNodes(), raftcore.NodeID(to)) {
		return nil, reason.Errorf(reason.NoSuccessor, "node %d is demoted, and would hand the leadership back; "+
			"first run mrctl node demote %d --cancel", to, to)
	}

	return request.RunAtLeader(ctx, s.deps.Routes, g, request.ConnLostOutcomeUnknown, req,
		func(ctx context.Context, h *dispatch.ReplicaHandle) (*multiraftv1.TransferLeaderResponse, error) {
			to, err := s.transferLeaderWhenEligible(ctx, h, raftcore.NodeID(req.GetNodeId()))
			return &multiraftv1.TransferLeaderResponse{Leader: uint64(to)}, mapIncompleteTransfer(err)
		})
}

// mapIncompleteTransfer returns NO_SUCCESSOR if the new leader was asked to take over but has not
// done so, and err otherwise. This is the exception to invariant 56: Go clients retry
// OUTCOME_UNKNOWN, and each attempt would block the partition's appends for an election timeout.
func mapIncompleteTransfer(err error) error {
	unknown, ok := errors.AsType[*outcome.UnknownError](err)
	if ok && (errors.Is(unknown.Cause, actors.ErrTransferTimeout) ||
		errors.Is(unknown.Cause, actors.ErrTransferAbandoned)) {
		return reason.Errorf(reason.NoSuccessor, "%v; the leader may still change", unknown.Cause)
	}
	return err
}

// leaderTransferReply delivers the result of a leadership transfer to the waiting call.
type leaderTransferReply func(newLeader raftcore.NodeID, err error)

// OnTransferResult implements actors.TransferReply.
func (reply leaderTransferReply) OnTransferResult(to raftcore.NodeID, err error) { reply(to, err) }

// eligibleLeaderWaitMax is how long a leadership transfer waits for the intended new leader to
// become eligible to lead.
const eligibleLeaderWaitMax = 2 * time.Second

// transferLeaderWhenEligible transfers leadership to the given node. If that node is a voter but is
// not eligible to lead, it retries briefly, and appends continue meanwhile.
//
// A healthy node can look ineligible for a moment. The leader learns only after a delay that a
// follower has restarted or caught up. Also, two late heartbeats are enough to make a node look
// unresponsive.
func (s *PlacementAdmin) transferLeaderWhenEligible(
	ctx context.Context, h *dispatch.ReplicaHandle, to raftcore.NodeID,
) (leader raftcore.NodeID, err error) {
	wait := eligibleLeaderWaitMax
	if deadline, ok := ctx.Deadline(); ok {
		// Stop waiting before the client's deadline, so that the client still receives the error.
		wait = min(wait, time.Until(deadline)/2)
	}

	waitCtx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()

	s.deps.CallTracker.PollUntil(waitCtx, func() bool {
		leader, err = s.transferLocalLeadership(ctx, h, to)
		st := h.Status.Load()
		return !errors.Is(err, actors.ErrNoEligibleNewLeader) || st == nil || !slices.Contains(st.Voters, to)
	})
	return leader, err
}

func (s *PlacementAdmin) transferLocalLeadership(
	ctx context.Context, h *dispatch.ReplicaHandle, to raftcore.NodeID,
) (raftcore.NodeID, error) {
	if to == s.deps.Backend.Node() {
		audit.SetChangedNothing(ctx, true)
		return to, nil // this node is already the leader
	}
	return request.CallReplica(ctx, s.deps.Deps, h.Group, func(reply func(raftcore.NodeID, error)) actors.Request {
		return &actors.TransferLeadership{
			ToNode: to, Reply: leaderTransferReply(reply), Reason: leadership.ReasonOperator,
		}
	})
}
