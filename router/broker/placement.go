package broker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/internal/quote"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/raftcore/rebalance"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/internal/audit"
	"github.com/multiraftd/multiraftd/router/outcome"
	"github.com/multiraftd/multiraftd/router/reason"
)

// PlacementAdmin moves replicas and leadership between nodes.
type PlacementAdmin struct{ *sharedDeps }

// MovePartition starts a partition move, reports its progress, or cancels it.
func (s *PlacementAdmin) MovePartition(ctx context.Context, req *multiraftv1.MovePartitionRequest) (*multiraftv1.MovePartitionResponse, error) {
	if err := s.callTracker.BeginCall(); err != nil {
		return nil, err
	}
	defer s.callTracker.EndCall()
	ctx, cancel := WithDefaultTimeout(ctx)
	defer cancel()
	switch n := len(req.GetNodes()); {
	// A cancel request must not list nodes, because a metadata leader on an older build would
	// ignore the cancel flag and start a move.
	case req.GetCancel() && (n > 0 || req.GetTargetId() != 0):
		return nil, reason.InvalidField("cancel", "a request to cancel a partition move must not set the \"nodes\" or \"target_id\" field")
	case !req.GetCancel() && n == 0 && req.GetTargetId() == 0:
		return nil, reason.InvalidField("nodes", "the move request must list at least one node")
	case n > metadata.ReplicasMax:
		return nil, reason.InvalidField("nodes", "the move request lists %d nodes, which exceeds the limit of %d", n, metadata.ReplicasMax)
	}
	return runAtLeader(ctx, s.routeFinder, raftcore.MetadataGroup, connLostOutcomeUnknown, req,
		func(ctx context.Context, h *dispatch.Hosted) (*multiraftv1.MovePartitionResponse, error) {
			return s.movePartitionAsLeader(ctx, h, req)
		})
}

func (s *PlacementAdmin) movePartitionAsLeader(ctx context.Context, h *dispatch.Hosted, req *multiraftv1.MovePartitionRequest) (*multiraftv1.MovePartitionResponse, error) {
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
		target := &metav1.SetTarget{GroupId: uint64(g), Voters: req.GetNodes(), Supersede: req.GetSupersede(), Ordered: true}
		if group, _ := s.backend.Table().Meta.Group(g); group.RebuildsInPlace() && !req.GetSupersede() {
			// The rebuild may be waiting for disk space, and cannot be canceled.
			target.Supersede, target.ExpectedTargetId = true, group.Open.ID
		}
		if req.GetCancel() {
			if target = s.buildCancelMoveCommand(g); target == nil {
				audit.SetChangedNothing(ctx, true)
				latest, _ := s.backend.Table().Meta.LatestTarget(g)
				return s.moveProgress(ctx, g, latest), nil
			}
		}
		if id, err = s.proposeTargetReplicas(ctx, h, req, target); err != nil {
			return nil, err
		}
		if !s.awaitMoveApplied(ctx, g, id) {
			return &multiraftv1.MovePartitionResponse{TargetId: id}, nil
		}
		if s.backend.Version().Has(raftcore.FeatureRebalancing) {
			// Wait until the local metadata shows the partition as pinned (excluded from
			// rebalancing). awaitMoveApplied does not cover a request that names the partition's
			// current nodes: such a request pins the partition, but creates no new move ID to wait
			// for.
			awaitLocalMetadata(ctx, s.sharedDeps, func(meta *metadata.State) bool {
				group, exists := meta.Group(g)
				return !exists || group.Pinned
			})
		}
	}
	return s.moveProgress(ctx, g, id), nil
}

// checkMoveReplicaCount rejects a move that would leave fewer replicas than the topic's configs
// require.
func (s *PlacementAdmin) checkMoveReplicaCount(g raftcore.GroupID, nodes []uint64) error {
	t, _, ok := s.backend.Table().Meta.Partition(g)
	if !ok || len(nodes) == 0 || len(t.GetConfig().GetSettings()) == 0 {
		return nil
	}
	_, _, err := applyTopicSettingChanges(s.sharedDeps, t.GetConfig(), uint32(len(nodes)), nil)
	return err
}

// buildCancelMoveCommand returns the command that cancels a partition move, by making the original
// nodes the desired replica set again. It returns nil if Raft group g is not moving.
//
// A new replica that is still a learner is simply dropped. If the Raft group is already in joint
// consensus, it first completes that membership change, and the original nodes then rejoin as
// learners. Those nodes still have their data, because it is deleted only when a move completes.
func (s *PlacementAdmin) buildCancelMoveCommand(g raftcore.GroupID) *metav1.SetTarget {
	group, _ := s.backend.Table().Meta.Group(g)
	if !group.Moving {
		return nil
	}
	t := &metav1.SetTarget{GroupId: uint64(g), Supersede: true, Ordered: true}
	for _, m := range group.Current {
		t.Voters = append(t.Voters, uint64(m.Node))
	}
	return t
}

func (s *PlacementAdmin) proposeTargetReplicas(ctx context.Context, h *dispatch.Hosted, req *multiraftv1.MovePartitionRequest, t *metav1.SetTarget) (id uint64, err error) {
	o, err := s.proposer.proposeCommand(ctx, h, &metav1.Command{Command: &metav1.Command_SetTarget{SetTarget: t}})

	var invalid *metadata.InvalidError
	if t.GetExpectedTargetId() != 0 && errors.As(err, &invalid) && invalid.Field == "expected_target_id" {
		// Another move has replaced the rebuild, so this request may no longer supersede anything.
		t.Supersede, t.ExpectedTargetId = false, 0
		return s.proposeTargetReplicas(ctx, h, req, t)
	}

	var open *metadata.MoveInProgressError
	if errors.As(err, &open) {
		return 0, reason.Errorf(reason.MoveInProgress, "partition %d of topic %s is already moving to nodes %v; wait for the move to finish, or cancel it with %s",
			req.GetPartition(), req.GetTopic(), open.Target.Nodes(), quote.Command("mrctl partition move %s %s --cancel", req.GetTopic(), req.GetPartition()))
	}
	if err != nil {
		return 0, err
	}
	target, ok := o.Value.(*metadata.Target)
	if !ok {
		return 0, reason.Errorf(reason.ReplicaFailed, "internal error: the metadata state machine returned %T for SetTarget", o.Value)
	}
	return target.ID, nil
}

// awaitMoveApplied waits until this node has applied the command that started the partition move
// with the given ID.
func (s *PlacementAdmin) awaitMoveApplied(ctx context.Context, g raftcore.GroupID, moveID uint64) bool {
	return s.callTracker.PollUntil(ctx, func() bool {
		latest, ok := s.backend.Table().Meta.LatestTarget(g)
		return !ok || latest >= moveID
	})
}

func (s *PlacementAdmin) lookupPartitionRaftGroup(topic string, partition uint32) (raftcore.GroupID, error) {
	table := s.backend.Table()
	t, ok := table.Meta.TopicByName(topic)
	if !ok {
		return 0, errUnknownTopic(table, "no topic named %.80q", topic)
	}
	if int64(partition) >= int64(len(t.GetPartitions())) {
		return 0, errUnknownPartition(t, partition)
	}
	return raftcore.GroupID(t.GetPartitions()[partition].GetGroupId()), nil
}

func (s *PlacementAdmin) moveProgress(ctx context.Context, g raftcore.GroupID, moveID uint64) *multiraftv1.MovePartitionResponse {
	resp := &multiraftv1.MovePartitionResponse{TargetId: moveID}
	meta := s.backend.Table().Meta
	group, _ := meta.Group(g)
	resp.Done, resp.Pinned = !group.Moving, group.Pinned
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
		if s.backend.Liveness().Alive(m.Node) {
			nodes = append(nodes, m.Node)
		}
	}
	var leader *multiraftv1.ReplicaStatus
	for _, status := range s.statusCollector.queryRaftGroupStatus(ctx, nodes, []uint64{uint64(g)}) {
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
	resp.Voters, resp.Learners = leader.GetVoters(), leader.GetLearners()
	resp.Waits = cmp.Or(leader.GetWaits(), "the controller to record the move as complete")
	for _, n := range resp.GetLearners() {
		if !s.backend.Liveness().Alive(raftcore.NodeID(n)) {
			resp.Waits = fmt.Sprintf("node %d, which is not alive", n)
		}
	}
	return resp
}

// TransferLeader transfers a partition's leadership to another replica.
func (s *PlacementAdmin) TransferLeader(ctx context.Context, req *multiraftv1.TransferLeaderRequest) (*multiraftv1.TransferLeaderResponse, error) {
	if err := s.callTracker.BeginCall(); err != nil {
		return nil, err
	}
	defer s.callTracker.EndCall()
	ctx, cancel := WithDefaultTimeout(ctx)
	defer cancel()
	g, err := s.lookupPartitionRaftGroup(req.GetTopic(), req.GetPartition())
	if err != nil {
		return nil, toClientError(s.backend, err)
	}
	return runAtLeader(ctx, s.routeFinder, g, connLostOutcomeUnknown, req,
		func(ctx context.Context, h *dispatch.Hosted) (*multiraftv1.TransferLeaderResponse, error) {
			to, err := s.transferLeaderWhenEligible(ctx, h, raftcore.NodeID(req.GetNodeId()))
			return &multiraftv1.TransferLeaderResponse{Leader: uint64(to)}, mapIncompleteTransfer(err)
		})
}

// mapIncompleteTransfer returns NO_SUCCESSOR if the new leader was asked to take over but has not
// done so, and err otherwise. This is the exception to invariant 56: Go clients retry
// OUTCOME_UNKNOWN, and each attempt would block the partition's appends for an election timeout.
func mapIncompleteTransfer(err error) error {
	unknown, ok := errors.AsType[*outcome.UnknownError](err)
	if ok && matchesAnyError(unknown.Cause, []error{actors.ErrTransferTimeout, actors.ErrTransferAbandoned}) {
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
func (s *PlacementAdmin) transferLeaderWhenEligible(ctx context.Context, h *dispatch.Hosted, to raftcore.NodeID) (leader raftcore.NodeID, err error) {
	wait := eligibleLeaderWaitMax
	if deadline, ok := ctx.Deadline(); ok {
		// Stop waiting before the client's deadline, so that the client still receives the error.
		wait = min(wait, time.Until(deadline)/2)
	}
	waitCtx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	s.callTracker.PollUntil(waitCtx, func() bool {
		leader, err = s.transferLocalLeadership(ctx, h, to)
		st := h.Board.Load()
		return !errors.Is(err, actors.ErrNoEligibleNewLeader) || st == nil || !slices.Contains(st.Voters, to)
	})
	return leader, err
}

func (s *PlacementAdmin) transferLocalLeadership(ctx context.Context, h *dispatch.Hosted, to raftcore.NodeID) (raftcore.NodeID, error) {
	if to == s.backend.Node() {
		audit.SetChangedNothing(ctx, true)
		return to, nil // this node is already the leader
	}
	return callReplica(ctx, s.sharedDeps, h.Group, func(reply func(raftcore.NodeID, error)) any {
		return &actors.TransferLeadership{ToNode: to, Reply: leaderTransferReply(reply)}
	})
}

const featureNameRebalancing = "automatic rebalancing"

// rebalancingListEntriesMax limits each list of moves or partitions in a DescribeRebalancing
// response.
const rebalancingListEntriesMax = 1000

// rebalanceStatusSource provides the plan of automatic replica moves. dispatch.Core implements it.
// The method is not in Backend, because Backend is public API and adding a method would break
// compatibility.
type rebalanceStatusSource interface{ RebalanceStatus() *rebalance.Status }

var _ rebalanceStatusSource = (*dispatch.Core)(nil)

// DescribeRebalancing returns the controller's plan of automatic moves. If the metadata leader is
// unreachable, the response has no plan.
func (s *PlacementAdmin) DescribeRebalancing(ctx context.Context, req *multiraftv1.DescribeRebalancingRequest) (*multiraftv1.DescribeRebalancingResponse, error) {
	if err := s.callTracker.BeginCall(); err != nil {
		return nil, err
	}
	defer s.callTracker.EndCall()
	if resp, ok, err := forwardStatusQueryToLeader[multiraftv1.DescribeRebalancingResponse](ctx, s.routeFinder, req); ok || err != nil {
		return resp, toClientError(s.backend, err)
	}
	if !s.backend.Version().Has(raftcore.FeatureRebalancing) {
		return nil, errNeedsUpgrade(s.backend, featureNameRebalancing, raftcore.FeatureRebalancing)
	}
	meta := s.backend.Table().Meta
	resp := &multiraftv1.DescribeRebalancingResponse{Enabled: metadata.RebalancingEnabled(meta)}
	for _, t := range meta.Topics() {
		for i, p := range t.GetPartitions() {
			if !p.GetPinned() {
				continue
			}
			if resp.PinnedCount++; len(resp.Pinned) < rebalancingListEntriesMax {
				resp.Pinned = append(resp.Pinned, &multiraftv1.PinnedPartition{Topic: t.GetName(), Partition: uint32(i)})
			}
		}
	}
	var status *rebalance.Status
	if source, ok := s.backend.(rebalanceStatusSource); ok {
		status = source.RebalanceStatus()
	}
	if status == nil {
		return resp, nil
	}
	wait := time.Duration(status.WaitTicks) * (s.cfg.ElectionTimeout / actors.ElectionTicksDefault)
	resp.HasPlan, resp.WaitMs, resp.WaitingForNodes = true, wait.Milliseconds(), nodeIDsToUint64(status.WaitingFor)
	resp.Running, resp.Planned = automaticMovesToAPI(meta, status.Running), automaticMovesToAPI(meta, status.Planned)
	resp.Completed = &multiraftv1.AutomaticMoves{Count: uint32(status.CompletedMoves), Bytes: status.CompletedBytes}
	return resp, nil
}

var moveReasonToAPI = map[metav1.MoveReason]multiraftv1.AutomaticMoveReason{
	metav1.MoveReason_MOVE_REASON_RACK:          multiraftv1.AutomaticMoveReason_AUTOMATIC_MOVE_REASON_RACK,
	metav1.MoveReason_MOVE_REASON_DISK:          multiraftv1.AutomaticMoveReason_AUTOMATIC_MOVE_REASON_DISK,
	metav1.MoveReason_MOVE_REASON_REPLICA_COUNT: multiraftv1.AutomaticMoveReason_AUTOMATIC_MOVE_REASON_REPLICA_COUNT,
}

func automaticMovesToAPI(meta *metadata.State, moves []rebalance.Move) *multiraftv1.AutomaticMoves {
	list := new(multiraftv1.AutomaticMoves)
	for _, m := range moves {
		topic, partition, ok := meta.Partition(m.Group)
		if !ok {
			continue // the topic was deleted after the plan was made
		}
		list.Count, list.Bytes = list.Count+1, list.Bytes+m.Bytes
		if len(list.Moves) < rebalancingListEntriesMax {
			list.Moves = append(list.Moves, &multiraftv1.AutomaticMove{Topic: topic.GetName(), Partition: partition,
				FromNode: uint64(m.From), ToNode: uint64(m.To), Bytes: m.Bytes, Reason: moveReasonToAPI[m.Reason]})
		}
	}
	return list
}

// runRebalancingRequest calls change on the metadata leader, to serve a request that alters replica
// rebalancing. It fails if the cluster version does not support rebalancing. Before forwarding, it
// also checks that every node's build supports rebalancing, so that the request cannot reach a
// leader that lacks the RPC.
func runRebalancingRequest[T any](ctx context.Context, s *PlacementAdmin, req proto.Message, change func(context.Context, *dispatch.Hosted) (*T, error)) (*T, error) {
	if err := s.callTracker.BeginCall(); err != nil {
		return nil, err
	}
	defer s.callTracker.EndCall()
	ctx, cancel := WithDefaultTimeout(ctx)
	defer cancel()
	if known, _ := s.backend.Table().Meta.KnownByAll(); !known.Has(raftcore.FeatureRebalancing) {
		return nil, errNeedsUpgrade(s.backend, featureNameRebalancing, raftcore.FeatureRebalancing)
	}
	return runAtLeader(ctx, s.routeFinder, raftcore.MetadataGroup, connLostOutcomeUnknown, req, func(ctx context.Context, h *dispatch.Hosted) (*T, error) {
		if !s.backend.Version().Has(raftcore.FeatureRebalancing) {
			return nil, errNeedsUpgrade(s.backend, featureNameRebalancing, raftcore.FeatureRebalancing)
		}
		return change(ctx, h)
	})
}

// SetRebalancing turns automatic replica moves on or off.
func (s *PlacementAdmin) SetRebalancing(ctx context.Context, req *multiraftv1.SetRebalancingRequest) (*multiraftv1.SetRebalancingResponse, error) {
	return runRebalancingRequest(ctx, s, req, func(ctx context.Context, h *dispatch.Hosted) (*multiraftv1.SetRebalancingResponse, error) {
		// Record the cluster version in the metadata first. A new cluster turns rebalancing on when
		// its version is first recorded. If that happened later, it could overwrite the client's
		// setting.
		if err := (&TopicAdmin{s.sharedDeps}).raiseClusterVersion(ctx, h); err != nil {
			return nil, err
		}
		c := &metav1.SetRebalancing{Enabled: req.GetEnabled()}
		if _, err := s.proposer.proposeCommand(ctx, h, &metav1.Command{Command: &metav1.Command_SetRebalancing{SetRebalancing: c}}); err != nil {
			return nil, err
		}
		awaitLocalMetadata(ctx, s.sharedDeps, func(meta *metadata.State) bool { return metadata.RebalancingEnabled(meta) == c.GetEnabled() })
		return &multiraftv1.SetRebalancingResponse{}, nil
	})
}

// UnpinPartitions allows automatic moves of one partition, or of all partitions of a topic.
func (s *PlacementAdmin) UnpinPartitions(ctx context.Context, req *multiraftv1.UnpinPartitionsRequest) (*multiraftv1.UnpinPartitionsResponse, error) {
	return runRebalancingRequest(ctx, s, req, func(ctx context.Context, h *dispatch.Hosted) (*multiraftv1.UnpinPartitionsResponse, error) {
		g, err := s.lookupPartitionRaftGroup(req.GetTopic(), req.GetPartition())
		if err != nil {
			return nil, err
		}
		// topic is nil if it was just deleted. The metadata state machine then rejects the command.
		topic, _, _ := s.backend.Table().Meta.Partition(g)
		c := &metav1.UnpinPartitions{TopicId: topic.GetTopicId(), Partition: req.Partition}
		o, err := s.proposer.proposeCommand(ctx, h, &metav1.Command{Command: &metav1.Command_UnpinPartitions{UnpinPartitions: c}})
		if err != nil {
			return nil, err
		}
		unpinned, ok := o.Value.(int)
		if !ok {
			return nil, reason.Errorf(reason.ReplicaFailed, "internal error: the metadata state machine returned %T for UnpinPartitions", o.Value)
		}
		awaitLocalMetadata(ctx, s.sharedDeps, func(meta *metadata.State) bool {
			if c.Partition != nil {
				group, _ := meta.Group(g)
				return !group.Pinned
			}
			t, _ := meta.Topic(c.GetTopicId())
			return !slices.ContainsFunc(t.GetPartitions(), (*metav1.Partition).GetPinned)
		})
		return &multiraftv1.UnpinPartitionsResponse{Unpinned: uint32(unpinned)}, nil
	})
}
