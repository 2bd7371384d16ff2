package admin

import (
	"context"
	"slices"
	"time"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/reason"
)

// spaceReportWaitElectionTimeouts limits how long a move waits for missing status reports.
const spaceReportWaitElectionTimeouts = 2

// spacePlanner provides the controller's view of the nodes' disks. Like rebalanceStatusSource, it
// is separate from Backend, which is public API.
type spacePlanner interface {
	ReserveSpace(raftcore.GroupID, []raftcore.NodeID) <-chan dispatch.SpaceResponse
	NodesLowOnSpace() []raftcore.NodeID
}

var _ spacePlanner = (*dispatch.Core)(nil)

// reserveSpaceForMove rejects a move whose new replicas do not fit, and otherwise reserves their
// space. A move to a node that reports no disk is accepted. That node checks the space itself when
// it receives the data.
func (s *PlacementAdmin) reserveSpaceForMove(
	ctx context.Context, g raftcore.GroupID, req *multiraftv1.MovePartitionRequest,
) error {
	planner, ok := s.deps.Backend.(spacePlanner)
	added := addedNodes(s.deps.Backend.Table().Meta, g, req.GetNodes())
	if !ok || len(added) == 0 {
		return nil
	}

	wait := spaceReportWaitElectionTimeouts * s.deps.Config.ElectionTimeout
	if deadline, ok := ctx.Deadline(); ok {
		wait = min(wait, time.Until(deadline)/2)
	}

	waitCtx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()

	var resp dispatch.SpaceResponse
	var err error
	s.deps.CallTracker.PollUntil(waitCtx, func() bool {
		select {
		case resp = <-planner.ReserveSpace(g, added):
			return !resp.Provisional
		case <-ctx.Done():
			err = ctx.Err()
		case <-s.deps.CallTracker.DrainEndedCtx.Done():
			err = reason.Errorf(reason.Stopping, "cannot check the disk space for the move: the node is stopping")
		}
		return true
	})

	if err != nil || resp.Err == nil {
		return err
	}

	return reason.InvalidField("nodes",
		"cannot move partition %d of topic %s: %v; choose another node, free space, or wait for other moves to finish",
		req.GetPartition(), req.GetTopic(), resp.Err)
}

// addedNodes returns the registered nodes that would get a new replica if g moved to nodes. The
// metadata state machine rejects the unregistered ones.
func addedNodes(meta *metadata.State, g raftcore.GroupID, nodes []uint64) (added []raftcore.NodeID) {
	group, _ := meta.Group(g)
	for _, n := range nodes {
		id := raftcore.NodeID(n)
		_, registered := meta.Node(id)
		if registered && !slices.Contains(group.DesiredNodes(), id) {
			added = append(added, id)
		}
	}
	return added
}

// nodesToAvoid returns the nodes that should get no new partitions with this replication factor.
func (s *TopicAdmin) nodesToAvoid(replicas uint32) []uint64 {
	planner, ok := s.deps.Backend.(spacePlanner)
	if !ok {
		return s.unavailableNodes()
	}

	return s.deps.Backend.Table().Meta.NodesToAvoid(int(replicas), s.unavailableNodes(),
		planner.NodesLowOnSpace())
}
