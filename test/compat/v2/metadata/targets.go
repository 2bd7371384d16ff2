package metadata

import (
	"fmt"
	"slices"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// startReplicaMove starts moving a Raft group to a target replica set. On success, the outcome's
// value is the *TargetMembership. Repeating the command is harmless: the result is Duplicate if the
// Raft group already has that replica set or is moving to it.
//
// If the command sets Ordered, the first node becomes the preferred leader. A command that only
// reorders the nodes is accepted even during another move.
func (m *Machine) startReplicaMove(c *metav1.SetTarget, b *store.Batch) raftcore.Outcome {
	if raftcore.GroupID(c.GetGroupId()) == raftcore.MetadataGroup {
		return m.setMetadataVoters(c.GetVoters(), b)
	}
	p := m.state.partition(raftcore.GroupID(c.GetGroupId()))
	if p == nil {
		return refusedOutcome(fmt.Errorf("%w: %d", ErrUnknownGroup, c.GetGroupId()))
	}
	if err := validateVoters(c.GetVoters(), ReplicasMax); err != nil {
		return refusedOutcome(err)
	}
	same := sameNodes(desiredReplicas(p), c.GetVoters())
	if same && (!c.GetOrdered() || slices.EqualFunc(desiredReplicas(p), c.GetVoters(), func(r *metav1.Replica, n uint64) bool { return r.GetNodeId() == n })) {
		return raftcore.Outcome{Verdict: raftcore.Duplicate, Value: &TargetMembership{ID: p.GetTargetId(), Voters: membersOf(desiredReplicas(p))}}
	}
	if p.GetTarget() != nil && !c.GetSupersede() && !same {
		open := TargetMembership{ID: p.GetTargetId(), Voters: membersOf(desiredReplicas(p))}
		return refusedOutcome(&MoveInProgressError{raftcore.GroupID(p.GetGroupId()), open})
	}
	for _, n := range c.GetVoters() {
		if err := m.validateReplicaHost(p, n); err != nil {
			return refusedOutcome(err)
		}
	}
	next := withTargetReplicas(p, c.GetVoters())
	m.putPartition(p, next, b)
	return raftcore.Outcome{Value: &TargetMembership{ID: next.GetTargetId(), Voters: membersOf(next.GetTarget().GetVoters())}}
}

// setMetadataVoters records or changes the voters of the metadata group.
func (m *Machine) setMetadataVoters(nodes []uint64, b *store.Batch) raftcore.Outcome {
	if err := validateVoters(nodes, MetadataVotersMax); err != nil {
		return refusedOutcome(err)
	}
	before := m.state.metadataVoters
	if before != nil {
		for _, n := range nodes {
			known, err := m.lookupClusterNode(n)
			switch stays := m.isMetadataVoter(n); {
			case err != nil && !stays: // a recorded voter may not have registered yet
				return refusedOutcome(err)
			case !stays && known.GetState() == metav1.NodeState_NODE_STATE_DRAINING:
				return refusedOutcome(fmt.Errorf("%w: node %d", ErrNodeDraining, n))
			}
		}
	}
	verdict := raftcore.Duplicate
	if before == nil || !slices.Equal(slices.Sorted(slices.Values(before.GetNodeIds())), slices.Sorted(slices.Values(nodes))) {
		m.putMetadataVoters(slices.Clone(nodes), b)
		verdict = raftcore.Accepted
	}
	t, _ := m.state.TargetMembership(raftcore.MetadataGroup)
	return raftcore.Outcome{Verdict: verdict, Value: &t}
}

func validateVoters(nodes []uint64, votersMax int) error {
	if len(nodes) < 1 || len(nodes) > votersMax {
		return invalidFieldError("voters", "%d nodes, must be 1 to %d", len(nodes), votersMax)
	}
	for i, n := range nodes {
		if n == 0 {
			return invalidFieldError("voters", "node 0 is none")
		}
		if slices.Contains(nodes[:i], n) {
			return invalidFieldError("voters", "node %d is named twice", n)
		}
	}
	return nil
}

// validateReplicaHost checks that a node may keep its replica of p or get a new one.
func (m *Machine) validateReplicaHost(p *metav1.Partition, node uint64) error {
	n, err := m.lookupClusterNode(node)
	if err != nil {
		return err
	}
	if replicaOnNode(p, node) != nil {
		return nil // even a draining node may keep its replica
	}
	if n.GetState() == metav1.NodeState_NODE_STATE_DRAINING {
		return fmt.Errorf("%w: node %d", ErrNodeDraining, node)
	}
	for _, r := range m.state.PendingReplicaRemovals(raftcore.NodeID(node)) {
		if r.Group == raftcore.GroupID(p.GetGroupId()) {
			return fmt.Errorf("%w: node %d, group %d", ErrRemovalPending, node, r.Group)
		}
	}
	return nil
}

// replicaOnNode returns the node's replica of p that is not scheduled for removal, or nil. There is
// at most one.
func replicaOnNode(p *metav1.Partition, node uint64) *metav1.Replica {
	for _, r := range placedReplicas(p) {
		if r.GetNodeId() == node {
			return r
		}
	}
	return nil
}

// withTargetReplicas returns a copy of p that is moving to the given nodes. If this replaces a move
// in progress, the replicas that only the old move needed are added to the Leaving list.
func withTargetReplicas(p *metav1.Partition, nodes []uint64) *metav1.Partition {
	next := &metav1.Partition{
		GroupId: p.GetGroupId(), Replicas: p.GetReplicas(), Members: p.GetMembers(),
		TargetId: p.GetTargetId() + 1, NextReplicaId: p.GetNextReplicaId(),
	}
	if next.NextReplicaId == 0 {
		for _, r := range p.GetReplicas() {
			next.NextReplicaId = max(next.NextReplicaId, r.GetReplicaId()+1)
		}
	}
	next.Target = &metav1.Target{TargetId: next.GetTargetId()}
	for _, n := range nodes {
		r := replicaOnNode(p, n)
		if r == nil {
			r = &metav1.Replica{ReplicaId: next.GetNextReplicaId(), NodeId: n}
			next.NextReplicaId++
		}
		next.Target.Voters = append(next.Target.Voters, r)
	}
	for _, r := range placedReplicas(p) {
		if !containsReplica(next.Target.Voters, r) && !containsReplica(currentReplicas(p), r) {
			next.Leaving = append(next.Leaving, r)
		}
	}
	return next
}

// putPartition stores a changed partition and updates the node loads.
func (m *Machine) putPartition(before, after *metav1.Partition, b *store.Batch) {
	m.nodeLoads.adjustReplicaCounts(before, -1)
	m.nodeLoads.adjustReplicaCounts(after, 1)
	m.state = m.state.withPartition(after)
	putProtoInBatch(b, m.storeKeyForIDs(partitionKeySpace, after.GetGroupId()), after)
}

// completeMove records that a Raft group has reached its target replica set, and schedules the
// replicas outside that set for removal.
func (m *Machine) completeMove(c *metav1.GroupSettled, b *store.Batch) raftcore.Outcome {
	p := m.state.partition(raftcore.GroupID(c.GetGroupId()))
	switch {
	case p == nil:
		return refusedOutcome(fmt.Errorf("%w: %d", ErrUnknownGroup, c.GetGroupId()))
	case c.GetTargetId() > p.GetTargetId() || c.GetTargetId() == 0:
		return refusedOutcome(invalidFieldError("target_id", "%d, the latest is %d", c.GetTargetId(), p.GetTargetId()))
	case p.GetTarget() == nil || c.GetTargetId() != p.GetTargetId():
		return raftcore.Outcome{Verdict: raftcore.Duplicate}
	}
	after := &metav1.Partition{
		GroupId: p.GetGroupId(), Replicas: p.GetReplicas(), Members: p.GetTarget().GetVoters(),
		TargetId: p.GetTargetId(), NextReplicaId: p.GetNextReplicaId(),
	}
	m.scheduleReplicaRemovals(p, after.GetMembers(), b)
	m.putPartition(p, after, b)
	return raftcore.Outcome{}
}

// scheduleReplicaRemovals schedules the replicas of p for deletion. It skips those listed in keep
// and those on removed nodes.
func (m *Machine) scheduleReplicaRemovals(p *metav1.Partition, keep []*metav1.Replica, b *store.Batch) {
	var removals []replicaRemovalOnNode
	for _, r := range placedReplicas(p) {
		if _, ok := m.state.Node(raftcore.NodeID(r.GetNodeId())); !ok || containsReplica(keep, r) {
			continue
		}
		removals = append(removals, replicaRemovalOnNode{raftcore.NodeID(r.GetNodeId()), ReplicaRemoval{raftcore.GroupID(p.GetGroupId()), raftcore.ReplicaID(r.GetReplicaId())}})
		putProtoInBatch(b, m.storeKeyForIDs(replicaRemovalKeySpace, r.GetNodeId(), p.GetGroupId(), r.GetReplicaId()),
			&metav1.Removal{NodeId: r.GetNodeId(), GroupId: p.GetGroupId(), ReplicaId: r.GetReplicaId()})
	}
	m.state = m.state.withReplicaRemovals(removals)
}

// confirmReplicaDeleted records that a node has deleted a replica. If no such removal is pending,
// the command is a Duplicate.
func (m *Machine) confirmReplicaDeleted(c *metav1.ReplicaGone, b *store.Batch) raftcore.Outcome {
	o := replicaRemovalOnNode{raftcore.NodeID(c.GetNodeId()), ReplicaRemoval{raftcore.GroupID(c.GetGroupId()), raftcore.ReplicaID(c.GetReplicaId())}}
	if !m.state.IsRemovalPending(o.node, o.ReplicaRemoval) {
		return raftcore.Outcome{Verdict: raftcore.Duplicate}
	}
	m.state = m.state.withoutReplicaRemoval(o)
	b.Delete(m.storeKeyForIDs(replicaRemovalKeySpace, c.GetNodeId(), c.GetGroupId(), c.GetReplicaId()))
	return raftcore.Outcome{}
}

// sameNodes reports whether the replicas are on exactly the given nodes, in any order.
func sameNodes(replicas []*metav1.Replica, nodes []uint64) bool {
	return len(replicas) == len(nodes) && !slices.ContainsFunc(replicas, func(r *metav1.Replica) bool { return !slices.Contains(nodes, r.GetNodeId()) })
}
