package metadata

import (
	"fmt"
	"slices"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// placementCommandHandler applies the commands that change which nodes host a Raft group's
// replicas.
type placementCommandHandler struct {
	*machineState
	nodeHandler *nodeCommandHandler
}

// startReplicaMove starts a replica move by recording a Raft group's desired replica set. On
// success, the outcome's Value is the *Target. If the Raft group already has that replica set or is
// moving to it, the outcome is raftcore.Duplicate. Retries and commands from a second controller
// are therefore harmless.
//
// c.Ordered is true if an operator requested the move. Such a move has extra effects:
//
//   - The order of its nodes matters, because the first is the preferred leader. A move that only
//     reorders the nodes is accepted even during another move.
//   - It replaces an automatic move that is in progress.
//   - It pins the partition, so that automatic rebalancing skips it. Any other move unpins the
//     partition.
func (m *placementCommandHandler) startReplicaMove(
	c *metav1.SetTarget, entryVersion raftcore.Version, b *store.Batch,
) raftcore.Outcome {
	if raftcore.GroupID(c.GetGroupId()) == raftcore.MetadataGroup {
		return m.setMetadataVoters(c.GetVoters(), b)
	}

	p := m.state.partition(raftcore.GroupID(c.GetGroupId()))
	if p == nil {
		return refusedOutcome(fmt.Errorf("%w: %d", ErrUnknownRaftGroup, c.GetGroupId()))
	}
	if err := validateVoters(c.GetVoters(), ReplicasMax); err != nil {
		return refusedOutcome(err)
	}

	supportsRebalancing := entryVersion.Has(raftcore.FeatureRebalancing)
	if supportsRebalancing && c.GetReason() != metav1.MoveReason_MOVE_REASON_UNSPECIFIED &&
		(p.GetPinned() || !m.state.RebalancingEnabled()) {
		return refusedOutcome(fmt.Errorf("%w: Raft group %d", ErrAutomaticMoveDisabled, c.GetGroupId()))
	}
	if expected := c.GetExpectedTargetId(); supportsRebalancing && expected != 0 && expected != p.GetTargetId() {
		return refusedOutcome(invalidFieldErrorf("expected_target_id", "the Raft group's latest move has ID %d, not %d",
			p.GetTargetId(), expected))
	}

	overridesAutomatic := c.GetOrdered() && p.GetTarget().GetReason() != metav1.MoveReason_MOVE_REASON_UNSPECIFIED
	same := sameNodes(desiredReplicas(p), c.GetVoters())
	if same && !overridesAutomatic &&
		(!c.GetOrdered() ||
			slices.EqualFunc(desiredReplicas(p), c.GetVoters(), func(r *metav1.Replica, n uint64) bool {
				return r.GetNodeId() == n
			})) {
		if supportsRebalancing && c.GetOrdered() && !p.GetPinned() {
			return m.pinWithoutMoving(p, b)
		}
		return raftcore.Outcome{
			Verdict: raftcore.Duplicate,
			Value:   &Target{ID: p.GetTargetId(), Voters: membersOf(desiredReplicas(p))},
		}
	}

	if p.GetTarget() != nil && !c.GetSupersede() && !overridesAutomatic && !same {
		open := Target{ID: p.GetTargetId(), Voters: membersOf(desiredReplicas(p))}
		return refusedOutcome(&MoveInProgressError{raftcore.GroupID(p.GetGroupId()), open})
	}

	for _, n := range c.GetVoters() {
		if err := m.validateNodeForReplica(p, n); err != nil {
			return refusedOutcome(err)
		}
	}

	next := withTargetNodes(m.withIDsSkippedAfterRecovery(p), c.GetVoters())
	t, _, _ := m.state.Partition(raftcore.GroupID(p.GetGroupId()))
	next.ReplicasWish = nextReplicationFactorRevision(t, p, c)
	if supportsRebalancing {
		next.Pinned = c.GetOrdered()
		next.Target.Reason = c.GetReason()
	}

	m.putPartition(p, next, b)
	return raftcore.Outcome{Value: &Target{ID: next.GetTargetId(), Voters: membersOf(next.GetTarget().GetVoters())}}
}

// setMetadataVoters records or changes the voters of the metadata Raft group.
func (m *placementCommandHandler) setMetadataVoters(nodes []uint64, b *store.Batch) raftcore.Outcome {
	if err := validateVoters(nodes, MetadataVotersMax); err != nil {
		return refusedOutcome(err)
	}

	before := m.state.metadataVoters
	if before != nil {
		for _, n := range nodes {
			known, err := m.nodeHandler.lookupCurrentNode(n)
			switch stays := m.nodeHandler.isMetadataVoter(n); {
			case err != nil && !stays:
				// Reject a new voter that is not a registered node. An existing voter is exempt,
				// because it may not have registered yet.
				return refusedOutcome(err)
			case !stays && known.GetState() == metav1.NodeState_NODE_STATE_DRAINING:
				return refusedOutcome(fmt.Errorf("%w: node %d", ErrNodeDraining, n))
			}
		}
	}

	verdict := raftcore.Duplicate
	if before == nil ||
		!slices.Equal(slices.Sorted(slices.Values(before.GetNodeIds())), slices.Sorted(slices.Values(nodes))) {
		m.nodeHandler.putMetadataVoters(slices.Clone(nodes), b)
		verdict = raftcore.Accepted
	}

	t, _ := m.state.Target(raftcore.MetadataGroup)
	return raftcore.Outcome{Verdict: verdict, Value: &t}
}

func validateVoters(nodes []uint64, votersMax int) error {
	if len(nodes) < 1 || len(nodes) > votersMax {
		return invalidFieldErrorf("voters", "%d nodes are listed as voters, but the Raft group must have 1 to %d",
			len(nodes), votersMax)
	}

	for i, n := range nodes {
		if n == 0 {
			return invalidFieldErrorf("voters", "0 is not a valid node ID")
		}
		if slices.Contains(nodes[:i], n) {
			return invalidFieldErrorf("voters", "node %d is listed twice as a voter", n)
		}
	}

	return nil
}

// validateNodeForReplica checks that a node may keep its replica of partition p, or may get a new
// one.
func (m *placementCommandHandler) validateNodeForReplica(p *metav1.Partition, node uint64) error {
	if _, err := m.nodeHandler.lookupCurrentNode(node); err != nil {
		return err
	}
	if newestReplicaOn(p, node) != nil {
		return nil // even a draining node may keep its replica
	}
	return m.validateNewReplica(p, node)
}

// validateNewReplica checks that a node may get a new replica of p.
func (m *placementCommandHandler) validateNewReplica(p *metav1.Partition, node uint64) error {
	n, err := m.nodeHandler.lookupCurrentNode(node)
	if err != nil {
		return err
	}
	if n.GetState() == metav1.NodeState_NODE_STATE_DRAINING {
		return fmt.Errorf("%w: node %d", ErrNodeDraining, node)
	}

	for _, r := range m.state.Removals(raftcore.NodeID(node)) {
		if r.Group == raftcore.GroupID(p.GetGroupId()) {
			return fmt.Errorf("%w: node %d, Raft group %d", ErrReplicaRemovalPending, node, r.Group)
		}
	}
	return nil
}

// newestReplicaOn returns the node's newest replica of p, or nil. It ignores replicas that are
// scheduled for removal. A node has several replicas of p only while a corrupt one is being
// replaced, and runs only the newest.
func newestReplicaOn(p *metav1.Partition, node uint64) (latest *metav1.Replica) {
	for _, r := range replicasNotPendingRemoval(p) {
		if r.GetNodeId() == node && r.GetReplicaId() > latest.GetReplicaId() {
			latest = r
		}
	}
	return latest
}

// withTargetNodes returns a copy of p that is moving to the given nodes. Nodes that already have a
// replica keep it.
func withTargetNodes(p *metav1.Partition, nodes []uint64) *metav1.Partition {
	voters := make([]*metav1.Replica, len(nodes))
	for i, n := range nodes {
		voters[i] = newestReplicaOn(p, n)
		if voters[i] == nil {
			voters[i] = &metav1.Replica{NodeId: n}
		}
	}
	return withTargetReplicas(p, voters)
}

// withTargetReplicas returns a copy of partition p that is moving to the given voters. A voter with
// replica ID 0 gets a new ID. If an earlier, unfinished move has added replicas that the new move
// does not need, the copy lists them in its Leaving field.
func withTargetReplicas(p *metav1.Partition, voters []*metav1.Replica) *metav1.Partition {
	next := &metav1.Partition{
		GroupId: p.GetGroupId(), Replicas: p.GetReplicas(), Members: p.GetMembers(),
		TargetId: p.GetTargetId() + 1, NextReplicaId: nextReplicaID(p), Cuts: p.GetCuts(),
	}
	next.Target = &metav1.Target{TargetId: next.GetTargetId()}

	for _, r := range voters {
		if r.GetReplicaId() == 0 {
			r = &metav1.Replica{ReplicaId: next.GetNextReplicaId(), NodeId: r.GetNodeId()}
			next.NextReplicaId++
		}
		next.Target.Voters = append(next.Target.Voters, r)
	}

	for _, r := range replicasNotPendingRemoval(p) {
		if !containsReplica(next.Target.Voters, r) && !containsReplica(currentReplicas(p), r) {
			next.Leaving = append(next.Leaving, r)
		}
	}
	return next
}

// nextReplicaID returns the ID that the partition's next new replica will get.
func nextReplicaID(p *metav1.Partition) uint64 {
	next := p.GetNextReplicaId()
	if next == 0 {
		for _, r := range p.GetReplicas() {
			next = max(next, r.GetReplicaId()+1)
		}
	}
	return next
}

// putPartition stores a changed partition and updates the node loads.
func (m *placementCommandHandler) putPartition(before, after *metav1.Partition, b *store.Batch) {
	m.nodeLoads.adjustLoadForPartition(before, -1)
	m.nodeLoads.adjustLoadForPartition(after, 1)
	m.state = withPartition(m.state, after)
	putProtoMessage(b, m.storeKeyForIDs(partitionKeySpace, after.GetGroupId()), after)
}

// completeReplicaMove completes a replica move once the Raft group has reached the desired replica
// set. The replicas outside that set are scheduled for removal.
func (m *placementCommandHandler) completeReplicaMove(c *metav1.GroupSettled, b *store.Batch) raftcore.Outcome {
	p := m.state.partition(raftcore.GroupID(c.GetGroupId()))
	switch {
	case p == nil:
		return refusedOutcome(fmt.Errorf("%w: %d", ErrUnknownRaftGroup, c.GetGroupId()))
	case c.GetTargetId() > p.GetTargetId() || c.GetTargetId() == 0:
		return refusedOutcome(invalidFieldErrorf("target_id",
			"unknown replica move ID %d: the Raft group's latest move has ID %d", c.GetTargetId(), p.GetTargetId()))
	case p.GetTarget() == nil || c.GetTargetId() != p.GetTargetId():
		return raftcore.Outcome{Verdict: raftcore.Duplicate}
	}

	after := &metav1.Partition{
		GroupId:       p.GetGroupId(),
		Replicas:      p.GetReplicas(),
		Members:       p.GetTarget().GetVoters(),
		TargetId:      p.GetTargetId(),
		NextReplicaId: p.GetNextReplicaId(),
		ReplicasWish:  p.GetReplicasWish(),
		Cuts:          p.GetCuts(),
		Pinned:        p.GetPinned(),
	}

	m.scheduleReplicaRemovals(p, after.GetMembers(), b)
	m.putPartition(p, after, b)
	return raftcore.Outcome{}
}

// scheduleReplicaRemovals schedules the replicas of p for removal. It skips the replicas in keep
// and those on removed nodes.
func (m *placementCommandHandler) scheduleReplicaRemovals(p *metav1.Partition, keep []*metav1.Replica, b *store.Batch) {
	var removals []replicaRemovalOnNode
	for _, r := range replicasNotPendingRemoval(p) {
		if _, ok := m.state.Node(raftcore.NodeID(r.GetNodeId())); !ok || containsReplica(keep, r) {
			continue
		}

		removals = append(removals, replicaRemovalOnNode{
			raftcore.NodeID(r.GetNodeId()),
			Removal{raftcore.GroupID(p.GetGroupId()), raftcore.ReplicaID(r.GetReplicaId())},
		})
		putProtoMessage(b, m.storeKeyForIDs(replicaRemovalKeySpace, r.GetNodeId(), p.GetGroupId(), r.GetReplicaId()),
			&metav1.Removal{NodeId: r.GetNodeId(), GroupId: p.GetGroupId(), ReplicaId: r.GetReplicaId()})
	}
	m.state = withReplicaRemovals(m.state, removals)
}

// confirmReplicaDeleted records that a node has deleted a replica. If the replica was not scheduled
// for removal, nothing changes and the outcome is raftcore.Duplicate.
func (m *placementCommandHandler) confirmReplicaDeleted(c *metav1.ReplicaGone, b *store.Batch) raftcore.Outcome {
	o := replicaRemovalOnNode{
		raftcore.NodeID(c.GetNodeId()),
		Removal{raftcore.GroupID(c.GetGroupId()), raftcore.ReplicaID(c.GetReplicaId())},
	}
	if !m.state.Removes(o.node, o.Removal) {
		return raftcore.Outcome{Verdict: raftcore.Duplicate}
	}

	m.state = withoutReplicaRemoval(m.state, o)
	b.Delete(m.storeKeyForIDs(replicaRemovalKeySpace, c.GetNodeId(), c.GetGroupId(), c.GetReplicaId()))
	return raftcore.Outcome{}
}

// sameNodes reports whether the replicas are on exactly the given nodes, in any order.
func sameNodes(replicas []*metav1.Replica, nodes []uint64) bool {
	return len(replicas) == len(nodes) &&
		!slices.ContainsFunc(replicas, func(r *metav1.Replica) bool { return !slices.Contains(nodes, r.GetNodeId()) })
}
