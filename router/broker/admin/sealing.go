package admin

import (
	"context"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/broker/request"
	"github.com/multiraftd/multiraftd/router/dispatch"
)

// SetSealing pauses or resumes sealing on all nodes.
func (s *NodeAdmin) SetSealing(
	ctx context.Context, req *multiraftv1.SetSealingRequest,
) (*multiraftv1.SetSealingResponse, error) {
	ctx, endCall, err := request.BeginCall(ctx, s.deps.CallTracker)
	if err != nil {
		return nil, err
	}
	defer endCall()

	return request.RunAtLeader(ctx, s.deps.Routes, raftcore.MetadataGroup, request.ConnLostOutcomeUnknown, req,
		func(ctx context.Context, h *dispatch.ReplicaHandle) (*multiraftv1.SetSealingResponse, error) {
			c := &metav1.AlterCluster{SealingPaused: new(req.GetPaused())}
			_, err := s.deps.Proposer.ProposeCommand(ctx, h,
				&metav1.Command{Command: &metav1.Command_AlterCluster{AlterCluster: c}})
			if err != nil {
				return nil, err
			}

			awaitLocalMetadata(ctx, s.deps, func(meta *metadata.State) bool {
				return meta.IsSealingPaused() == req.GetPaused()
			})
			return new(multiraftv1.SetSealingResponse), nil
		})
}
