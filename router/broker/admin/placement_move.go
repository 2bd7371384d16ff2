package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/internal/healthkind"
	"github.com/multiraftd/multiraftd/internal/usertext"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/broker/audit"
	"github.com/multiraftd/multiraftd/router/broker/request"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/reason"
)

// MovePartition starts a partition move, reports its progress, or cancels it.
func (s *PlacementAdmin) MovePartition(
	ctx context.Context, req *multiraftv1.MovePartitionRequest,
) (*multiraftv1.MovePartitionResponse, error) {
	ctx, endCall, err := request.BeginCall(ctx, s.deps.CallTracker)
	if err != nil {
		return nil, err
	}
	defer endCall()

	switch n := len(req.GetNodes()); {
	case req.GetCancel() && (n > 0 || req.GetTargetId() != 0):
		return nil, reason.InvalidField("cancel",
			"a request to cancel a partition move must not set the \"nodes\" or \"target_id\" field")
	case !req.GetCancel() && n == 0 && req.GetTargetId() == 0:
		return nil, reason.InvalidField("nodes", "the move request must list at least one node")
	case n > metadata.ReplicasMax:
		return nil, reason.InvalidField("nodes", "the move request lists %d nodes, which exceeds the limit of %d",
			n, metadata.ReplicasMax)
	}

	return request.RunAtLeader(ctx, s.deps.Routes, raftcore.MetadataGroup, request.ConnLostOutcomeUnknown, req,
		func(ctx context.Context, h *dispatch.ReplicaHandle) (*multiraftv1.MovePartitionResponse, error) {
			return s.movePartitionAsLeader(ctx, h, req)
		})
}

func (s *PlacementAdmin) movePartitionAsLeader(
	ctx context.Context, h *dispatch.ReplicaHandle, req *multiraftv1.MovePartitionRequest,
) (*multiraftv1.MovePartitionResponse, error) {
	g, err := s.lookupPartitionRaftGroup(req.GetTopic(), req.GetPartition())
	if err != nil {
		return nil, err
	}

	id := req.GetTargetId()
	if id == 0 {
		if err := s.checkMoveReplicaCount(g, req.GetNodes()); err != nil {
			return nil, err
		}
		if err := s.reserveSpaceForMove(ctx, g, req); err != nil {
			return nil, err
		}

		target := &metav1.SetTarget{
			GroupId:   uint64(g),
			Voters:    req.GetNodes(),
			Supersede: req.GetSupersede(),
			Ordered:   true,
		}

		if group, _ := s.deps.Backend.Table().Meta.Group(g); group.RebuildsInPlace() && !req.GetSupersede() {
			// The rebuild may be waiting for disk space, and cannot be canceled.
			target.Supersede = true
			target.ExpectedTargetId = group.Open.ID
		}

		if req.GetCancel() {
			target = s.buildCancelMoveCommand(g)
			if target == nil {
				audit.SetChangedNothing(ctx, true)
				latest, _ := s.deps.Backend.Table().Meta.LatestTarget(g)
				return s.moveProgress(ctx, g, latest), nil
			}
		}

		id, err = s.proposeTargetReplicas(ctx, h, req, target)
		if err != nil {
			return nil, err
		}
		if !s.awaitMoveApplied(ctx, g, id) {
			return &multiraftv1.MovePartitionResponse{TargetId: id}, nil
		}

		// Wait until the local metadata shows the partition as pinned (excluded from
		// rebalancing). awaitMoveApplied does not cover a request that names the partition's
		// current nodes: such a request pins the partition, but creates no new move ID to wait
		// for.
		awaitLocalMetadata(ctx, s.deps, func(meta *metadata.State) bool {
			group, exists := meta.Group(g)
			return !exists || group.Pinned
		})
	}

	return s.moveProgress(ctx, g, id), nil
}

// checkMoveReplicaCount rejects a move that would leave fewer replicas than the topic's configs
// require.
func (s *PlacementAdmin) checkMoveReplicaCount(g raftcore.GroupID, nodes []uint64) error {
	t, _, ok := s.deps.Backend.Table().Meta.Partition(g)
	if !ok || len(nodes) == 0 || len(t.GetConfig().GetSettings()) == 0 {
		return nil
	}
	_, _, err := applyTopicSettingChanges(topicValidationProperties(s.deps, t.GetConfig(), uint32(len(nodes))), nil)
	return err
}

// buildCancelMoveCommand returns the command that cancels a partition move, by making the original
// nodes the desired replica set again. It returns nil if Raft group g is not moving.
//
// A new replica that is still a learner is simply dropped. If the Raft group is already in joint
// consensus, it first completes that membership change, and the original nodes then rejoin as
// learners. Those nodes still have their data, because it is deleted only when a move completes.
func (s *PlacementAdmin) buildCancelMoveCommand(g raftcore.GroupID) *metav1.SetTarget {
	group, _ := s.deps.Backend.Table().Meta.Group(g)
	if !group.Moving {
		return nil
	}

	t := &metav1.SetTarget{GroupId: uint64(g), Supersede: true, Ordered: true}
	for _, m := range group.Current {
		t.Voters = append(t.Voters, uint64(m.Node))
	}
	return t
}

func (s *PlacementAdmin) proposeTargetReplicas(
	ctx context.Context, h *dispatch.ReplicaHandle, req *multiraftv1.MovePartitionRequest, t *metav1.SetTarget,
) (id uint64, err error) {
	o, err := s.deps.Proposer.ProposeCommand(ctx, h, &metav1.Command{Command: &metav1.Command_SetTarget{SetTarget: t}})

	var invalid *metadata.InvalidError
	if t.GetExpectedTargetId() != 0 && errors.As(err, &invalid) && invalid.Field == "expected_target_id" {
		// Another move has replaced the rebuild, so this request may no longer supersede anything.
		t.Supersede = false
		t.ExpectedTargetId = 0
		return s.proposeTargetReplicas(ctx, h, req, t)
	}

	if open, ok := errors.AsType[*metadata.MoveInProgressError](err); ok {
		return 0, reason.Errorf(reason.MoveInProgress,
			"partition %d of topic %s is already moving to nodes %v; wait for the move to finish, or cancel it with %s",
			req.GetPartition(), req.GetTopic(), open.Target.Nodes(),
			usertext.Command("mrctl partition move %s %s --cancel", req.GetTopic(), req.GetPartition()))
	}

	if err != nil {
		return 0, err
	}

	target, ok := o.Value.(*metadata.Target)
	if !ok {
		return 0, reason.Errorf(reason.ReplicaFailed,
			"internal error: the metadata state machine returned %T for SetTarget", o.Value)
	}
	return target.ID, nil
}

// awaitMoveApplied waits until this node has applied the command that started the partition move
// with the given ID.
func (s *PlacementAdmin) awaitMoveApplied(ctx context.Context, g raftcore.GroupID, moveID uint64) bool {
	return s.deps.AwaitMetadata(ctx, func(meta *metadata.State) bool {
		latest, ok := meta.LatestTarget(g)
		return !ok || latest >= moveID
	})
}

// findSlowCopy returns the finding that a copy in g cannot end. Its bytes do not count as progress.
func findSlowCopy(findings []actors.Finding, g raftcore.GroupID) (actors.Finding, bool) {
	for _, f := range findings {
		if f.Kind == healthkind.CopyTooSlow && f.Group == g {
			return f, true
		}
	}
	return actors.Finding{}, false
}

func (s *PlacementAdmin) moveProgress(
	ctx context.Context, g raftcore.GroupID, moveID uint64,
) *multiraftv1.MovePartitionResponse {
	resp := &multiraftv1.MovePartitionResponse{TargetId: moveID}
	meta := s.deps.Backend.Table().Meta
	group, _ := meta.Group(g)
	resp.Done = !group.Moving
	resp.Pinned = group.Pinned
	if racks := metadata.NewRackLayout(meta.Nodes()); racks.CanImproveRackTolerance(group.DesiredNodes()) {
		resp.CriticalRack, _ = racks.RackWithMostVoters(group.DesiredNodes())
	}

	for _, m := range group.Current {
		resp.Voters = append(resp.Voters, uint64(m.Node))
	}

	if resp.GetDone() {
		return resp
	}

	var nodes []raftcore.NodeID
	for _, m := range group.Placed() {
		if s.deps.Backend.Liveness().Alive(m.Node) {
			nodes = append(nodes, m.Node)
		}
	}

	var leader *multiraftv1.ReplicaStatus
	for _, status := range s.deps.Status.QueryRaftGroupStatus(ctx, nodes, []uint64{uint64(g)}) {
		for _, st := range status.GetReplicas() {
			if st.GetRole() == multiraftv1.ReplicaRole_REPLICA_ROLE_LEADER && st.GetTerm() >= leader.GetTerm() {
				leader = st
			}
		}
	}

	if leader == nil {
		resp.Waits = "a leader"
		return resp
	}

	resp.Voters = leader.GetVoters()
	resp.Learners = leader.GetLearners()
	resp.Copied = leader.GetCopied()
	resp.Waits = cmp.Or(leader.GetWaits(), "the controller to start or complete the move")
	if f, isSlow := findSlowCopy(s.deps.Backend.Findings(), g); isSlow {
		resp.Copied = nil
		resp.Waits += "; " + f.What + "; try: " + f.Try
	}

	for _, n := range resp.GetLearners() {
		if !s.deps.Backend.Liveness().Alive(raftcore.NodeID(n)) {
			resp.Waits = fmt.Sprintf("node %d, which is not alive", n)
		}
	}
	return resp
}
