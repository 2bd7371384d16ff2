package admin

import (
	"context"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/broker/request"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/reason"
)

// DemoteNode makes a node transfer its leaderships, or ends its demotion.
func (s *NodeAdmin) DemoteNode(
	ctx context.Context, req *multiraftv1.DemoteNodeRequest,
) (*multiraftv1.DemoteNodeResponse, error) {
	ctx, endCall, err := request.BeginCall(ctx, s.deps.CallTracker)
	if err != nil {
		return nil, err
	}
	defer endCall()

	if req.GetNodeId() == 0 {
		return nil, reason.InvalidField("node_id", "this field is required")
	}

	id, want := raftcore.NodeID(req.GetNodeId()), metav1.Demotion_DEMOTION_MANUAL
	if req.GetCancel() {
		want = metav1.Demotion_DEMOTION_UNSPECIFIED
	}

	return request.RunAtLeader(ctx, s.deps.Routes, raftcore.MetadataGroup, request.ConnLostOutcomeUnknown, req,
		func(ctx context.Context, h *dispatch.ReplicaHandle) (*multiraftv1.DemoteNodeResponse, error) {
			_, err := s.deps.Proposer.ProposeCommand(ctx, h, metadata.NewSetDemotionCommand(id, want, false))
			if err != nil {
				return nil, err
			}

			awaitLocalMetadata(ctx, s.deps, func(meta *metadata.State) bool {
				n, _ := meta.Node(id)
				return n.GetDemotion() == want
			})
			return new(multiraftv1.DemoteNodeResponse), nil
		})
}
