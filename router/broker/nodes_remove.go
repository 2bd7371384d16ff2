package broker

import (
	"context"
	"errors"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/reason"
)

// removeNodeAsLeader checks and proposes one removal at a time. Two removals that are each safe can
// together cost the metadata Raft group its quorum.
func (s *NodeAdmin) removeNodeAsLeader(ctx context.Context, h *dispatch.Hosted, c *metav1.RemoveNode) error {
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
	s.callTracker.PollUntil(ctx, func() bool {
		err = CheckNodeRemoval(s.backend, c)
		return !errors.Is(err, errQuorumUnconfirmed) || h.Board.Load().Role != raftcore.Leader
	})
	if err != nil {
		return err
	}

	_, err = s.proposer.proposeCommand(ctx, h, &metav1.Command{Command: &metav1.Command_RemoveNode{RemoveNode: c}})
	if err != nil {
		return err
	}

	// The next caller must see this removal. The removal has succeeded even if the wait is cut
	// short.
	s.callTracker.PollUntil(ctx, func() bool {
		_, removed := s.backend.Table().Meta.Removed(raftcore.NodeID(c.GetNodeId()))
		return removed
	})
	return nil
}

// awaitEarlierCommands waits until the metadata replica h has applied its whole log, and confirms
// that h still leads. The log may hold a removal from an earlier leader or from a canceled call.
func (s *NodeAdmin) awaitEarlierCommands(ctx context.Context, h *dispatch.Hosted) error {
	before := h.Board.Load()
	applied := s.callTracker.PollUntil(ctx, func() bool {
		st := h.Board.Load()
		return st.Applied >= before.Last || st.Role != raftcore.Leader
	})
	if !applied {
		return reason.Errorf(reason.NoLeader,
			"cannot remove a node yet: the metadata Raft group has not committed its earlier commands; retry shortly")
	}

	_, err := s.proposer.linearizableLogBounds(ctx, false, raftcore.MetadataGroup)
	return err
}
