package admin

import (
	"context"
	"errors"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/broker/request"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/reason"
)

// removeNodeAsLeader checks and proposes one removal at a time. Two removals that are each safe can
// together cost the metadata Raft group its quorum.
func (s *NodeAdmin) removeNodeAsLeader(ctx context.Context, h *dispatch.ReplicaHandle, c *metav1.RemoveNode) error {
	select {
	case s.removalSlot <- struct{}{}:
		defer func() { <-s.removalSlot }()
	case <-ctx.Done():
		return ctx.Err()
	}

	if err := s.persistMetadataVoters(ctx, h); err != nil {
		return err
	}
	if err := s.awaitEarlierCommands(ctx, h); err != nil {
		return err
	}

	var err error
	s.deps.CallTracker.PollUntil(ctx, func() bool {
		err = CheckNodeRemoval(s.deps.Backend, c)
		return !errors.Is(err, errQuorumUnconfirmed) || h.Status.Load().Role != raftcore.Leader
	})
	if err != nil {
		return err
	}

	_, err = s.deps.Proposer.ProposeCommand(ctx, h, &metav1.Command{Command: &metav1.Command_RemoveNode{RemoveNode: c}})
	if err != nil {
		return err
	}

	// The next caller must see this removal. The removal has succeeded even if the wait is cut
	// short.
	s.deps.AwaitMetadata(ctx, func(meta *metadata.State) bool {
		_, removed := meta.Removed(raftcore.NodeID(c.GetNodeId()))
		return removed
	})
	return nil
}

// awaitEarlierCommands waits until the metadata replica h has applied its whole log, and confirms
// that h still leads. The log may hold a removal from an earlier leader or from a canceled call.
func (s *NodeAdmin) awaitEarlierCommands(ctx context.Context, h *dispatch.ReplicaHandle) error {
	before := h.Status.Load()
	applied := s.deps.CallTracker.PollUntil(ctx, func() bool {
		st := h.Status.Load()
		return st.Applied >= before.Last || st.Role != raftcore.Leader
	})
	if !applied {
		return reason.Errorf(reason.NoLeader,
			"cannot remove a node yet: the metadata Raft group has not committed its earlier commands; retry shortly")
	}

	return s.deps.Proposer.AwaitCurrentMetadata(ctx)
}

// RemoveNode permanently removes a node from the cluster.
func (s *NodeAdmin) RemoveNode(
	ctx context.Context, req *multiraftv1.RemoveNodeRequest,
) (*multiraftv1.RemoveNodeResponse, error) {
	ctx, endCall, err := request.BeginCall(ctx, s.deps.CallTracker)
	if err != nil {
		return nil, err
	}
	defer endCall()

	if req.GetNodeId() == 0 {
		return nil, reason.InvalidField("node_id", "this field is required")
	}

	return request.RunAtLeader(ctx, s.deps.Routes, raftcore.MetadataGroup, request.ConnLostOutcomeUnknown, req,
		func(ctx context.Context, h *dispatch.ReplicaHandle) (*multiraftv1.RemoveNodeResponse, error) {
			c := &metav1.RemoveNode{NodeId: req.GetNodeId(), Force: req.GetForce(), Forget: true}
			return &multiraftv1.RemoveNodeResponse{}, s.removeNodeAsLeader(ctx, h, c)
		})
}
