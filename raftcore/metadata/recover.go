package metadata

import (
	"fmt"
	"math"
	"slices"

	"google.golang.org/protobuf/proto"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// replicationRequestUnmet is a value for a partition's ReplicasWish, the number of the last
// replication factor request that it has handled. It matches no request, so the partition is
// brought back to its topic's replication factor.
const replicationRequestUnmet = math.MaxUint64

// applyRecovery applies a disaster recovery. It removes the nodes whose disks are lost and reduces
// each affected Raft group to one surviving replica. The groups' own Raft state already reflects
// this, so no replica move is started. The other replicas on the remaining nodes are scheduled for
// removal, and the controller later restores each partition's replication factor.
func (m *Machine) applyRecovery(c *metav1.Recover, entryVersion raftcore.Version, b *store.Batch) raftcore.Outcome {
	if !entryVersion.Has(raftcore.FeatureRecovery) {
		return refusedOutcome(invalidFieldErrorf("recover", "cluster version %d does not support disaster recovery", entryVersion))
	}
	if err := m.validateRecover(c); err != nil {
		return refusedOutcome(err)
	}
	m.skipIDsAfterRecovery()
	m.nodeCommands.putVoters([]uint64{c.GetVoter()}, b)
	for _, id := range c.GetLost() {
		// A lost node has no record to remove if it was a voter that never registered.
		if _, member := m.state.Node(raftcore.NodeID(id)); member {
			m.nodeCommands.remove(id, b)
		}
	}
	for _, g := range c.GetGroups() {
		m.placementCommands.resetToSurvivor(g, b)
	}
	return raftcore.Outcome{}
}

// validateRecover checks the whole command before anything is changed.
func (m *Machine) validateRecover(c *metav1.Recover) error {
	if slices.Contains(c.GetLost(), c.GetVoter()) {
		return invalidFieldErrorf("voter", "node %d is listed as lost, so disaster recovery cannot make it the only voter of the metadata Raft group", c.GetVoter())
	}
	if _, err := m.nodeCommands.lookupMember(c.GetVoter()); err != nil && !m.nodeCommands.isMetadataVoter(c.GetVoter()) {
		return err
	}
	for _, g := range c.GetGroups() {
		if m.state.partition(raftcore.GroupID(g.GetGroupId())) == nil {
			return fmt.Errorf("%w: %d", ErrUnknownRaftGroup, g.GetGroupId())
		}
		if _, err := m.nodeCommands.lookupMember(g.GetReplica().GetNodeId()); err != nil {
			return err
		}
	}
	return nil
}

// The surviving metadata may be older than the lost metadata, so recovery skips a range of IDs that
// may have been allocated since. Otherwise a new group could collide with a forgotten group on a
// surviving disk, or a partition could mistake a new producer for an old one.
const (
	recoverySkippedIDs        = 1 << 20 // topic, group, producer and target IDs
	recoverySkippedReplicaIDs = 1000    // replica IDs of each partition, at its next replica move
)

// skipIDsAfterRecovery advances the allocators after a recovery. Node IDs are not skipped:
// operators read them, and an old disk is rejected whatever its node ID is.
func (t *machineState) skipIDsAfterRecovery() {
	a := t.state.allocators
	a.Topic, a.Group, a.Producer, a.Target = a.Topic+recoverySkippedIDs, a.Group+recoverySkippedIDs, a.Producer+recoverySkippedIDs, a.Target+recoverySkippedIDs
	t.state = withAllocators(t.state, a)
}

// withPostRecoveryIDs returns p with its counters for replica move (target) IDs and replica IDs
// advanced past any that may have been allocated before a disaster recovery.
func (t *machineState) withPostRecoveryIDs(p *metav1.Partition) *metav1.Partition {
	if p.GetTargetId() >= t.state.allocators.Target {
		return p
	}
	next := proto.CloneOf(p)
	next.TargetId, next.NextReplicaId = t.state.allocators.Target, nextReplicaID(p)+recoverySkippedReplicaIDs
	return next
}

// resetToSurvivor makes the surviving replica the only member of its partition.
func (m *placementCommands) resetToSurvivor(g *metav1.Recovered, b *store.Batch) {
	p, only := m.state.partition(raftcore.GroupID(g.GetGroupId())), g.GetReplica()
	ids := m.withPostRecoveryIDs(p)
	next := &metav1.Partition{
		GroupId: p.GetGroupId(), Replicas: p.GetReplicas(), Members: []*metav1.Replica{only},
		TargetId: ids.GetTargetId() + 1, NextReplicaId: max(nextReplicaID(ids), only.GetReplicaId()+1), ReplicasWish: replicationRequestUnmet,
		Cuts: slices.Clone(p.GetCuts()),
	}
	if g.GetCut() != nil {
		next.Cuts = append(next.Cuts, g.GetCut())
	}
	order := nodeRemoval{raftcore.NodeID(only.GetNodeId()), Removal{raftcore.GroupID(p.GetGroupId()), raftcore.ReplicaID(only.GetReplicaId())}}
	// The surviving replica may be scheduled for removal, if a replica that is now lost had
	// replaced it. Cancel that removal.
	if m.state.Removes(order.node, order.Removal) {
		m.state = withoutRemoval(m.state, order)
		b.Delete(m.idKey(replicaRemovalKeySpace, only.GetNodeId(), p.GetGroupId(), only.GetReplicaId()))
	}
	m.scheduleRemovals(p, next.GetMembers(), b)
	m.putPartition(p, next, b)
}

// Cuts returns the data loss that each disaster recovery caused in a group, oldest first.
func (s *State) Cuts(g raftcore.GroupID) []*metav1.Cut { return s.partition(g).GetCuts() }

// NextReplica returns the ID that the group's next new replica will get.
func (s *State) NextReplica(g raftcore.GroupID) raftcore.ReplicaID {
	return raftcore.ReplicaID(nextReplicaID(s.partition(g)))
}
