package admin

import (
	"context"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/internal/audit"
	"github.com/multiraftd/multiraftd/router/internal/operation"
	"github.com/multiraftd/multiraftd/router/internal/routing"
	"github.com/multiraftd/multiraftd/router/reason"
)

// DrainNode starts or cancels moving all replicas off a node, and returns the progress.
func (s *NodeAdmin) DrainNode(
	ctx context.Context, req *multiraftv1.DrainNodeRequest,
) (*multiraftv1.DrainNodeResponse, error) {
	if err := s.deps.CallTracker.BeginCall(); err != nil {
		return nil, err
	}
	defer s.deps.CallTracker.EndCall()

	ctx, cancel := operation.WithDefaultTimeout(ctx)
	defer cancel()

	if req.GetNodeId() == 0 {
		return nil, reason.InvalidField("node_id", "this field is required")
	}

	return routing.RunAtLeader(ctx, s.deps.Routes, raftcore.MetadataGroup, routing.ConnLostOutcomeUnknown, req,
		func(ctx context.Context, h *dispatch.Hosted) (*multiraftv1.DrainNodeResponse, error) {
			return s.drainNodeAsLeader(ctx, h, req)
		})
}

func (s *NodeAdmin) drainNodeAsLeader(
	ctx context.Context, h *dispatch.Hosted, req *multiraftv1.DrainNodeRequest,
) (*multiraftv1.DrainNodeResponse, error) {
	want := metav1.NodeState_NODE_STATE_DRAINING
	if req.GetCancel() {
		want = metav1.NodeState_NODE_STATE_UNSPECIFIED
	}

	// Clients repeat the request to poll for progress, so propose only if the state changes.
	n, known := s.deps.Backend.Table().Meta.Node(raftcore.NodeID(req.GetNodeId()))

	// Audit the request as having changed nothing, unless ProposeCommand runs below.
	audit.SetChangedNothing(ctx, true)
	if !known || n.GetState() != want {
		_, err := s.deps.Proposer.ProposeCommand(ctx, h, &metav1.Command{
			Command: &metav1.Command_SetNodeState{SetNodeState: &metav1.SetNodeState{
				NodeId: req.GetNodeId(), State: want}},
		})
		if err != nil {
			return nil, err
		}
	}

	return s.drainProgress(ctx, raftcore.NodeID(req.GetNodeId())), nil
}

func (s *NodeAdmin) drainProgress(ctx context.Context, n raftcore.NodeID) *multiraftv1.DrainNodeResponse {
	var status *multiraftv1.NodeStatusResponse
	if s.deps.Backend.Liveness().Alive(n) {
		status = s.deps.Status.QueryRaftGroupStatus(ctx, []raftcore.NodeID{n}, nil)[n]
	}
	return DrainProgress(s.deps.Backend, n, status)
}
