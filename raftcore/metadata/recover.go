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

// replicasWishReset is a ReplicasWish that never equals a topic's. A partition with this value is
// brought back to its topic's replication factor.
const replicasWishReset = math.MaxUint64

// recover applies a disaster recovery. It removes the nodes whose disks are lost and reduces each
// affected group to one surviving replica. The groups' own Raft state already reflects this, so no
// target is opened. The other replicas on the remaining nodes are scheduled for removal, and the
// controller later restores each partition's replication factor.
func (m *Machine) recover(c *metav1.Recover, entryVersion raftcore.Version, b *store.Batch) raftcore.Outcome {
	if !entryVersion.Has(raftcore.FeatureRecovery) {
		return refused(invalid("recover", "cluster version %d does not support disaster recovery", entryVersion))
	}
	if err := m.validateRecover(c); err != nil {
		return refused(err)
	}
	m.skipIDs()
	m.nodeCommands.putVoters([]uint64{c.GetVoter()}, b)
	for _, id := range c.GetLost() {
		// A voter may not have registered yet.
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
		return invalid("voter", "node %d is listed as lost, so disaster recovery cannot make it the only voter of the metadata Raft group", c.GetVoter())
	}
	if _, err := m.nodeCommands.member(c.GetVoter()); err != nil && !m.nodeCommands.isVoter(c.GetVoter()) {
		return err
	}
	for _, g := range c.GetGroups() {
		if m.state.partition(raftcore.GroupID(g.GetGroupId())) == nil {
			return fmt.Errorf("%w: %d", ErrUnknownGroup, g.GetGroupId())
		}
		if _, err := m.nodeCommands.member(g.GetReplica().GetNodeId()); err != nil {
			return err
		}
	}
	return nil
}

// The surviving metadata may be older than the lost metadata, so recovery skips a range of IDs that
// may have been allocated since. Otherwise a new group could collide with a forgotten group on a
// surviving disk, or a partition could mistake a new producer for an old one.
const (
	idsSkipped      = 1 << 20 // topic, group, producer and target IDs
	replicasSkipped = 1000    // replica IDs of each partition, at its next target
)

// skipIDs advances the allocators after a recovery. Node IDs are not skipped: operators read them,
// and an old disk is rejected whatever its node ID is.
func (t *machineState) skipIDs() {
	a := t.state.allocators
	a.Topic, a.Group, a.Producer, a.Target = a.Topic+idsSkipped, a.Group+idsSkipped, a.Producer+idsSkipped, a.Target+idsSkipped
	t.state = withAllocators(t.state, a)
}

// withFreshIDs returns p with its next target ID and replica ID advanced past any that may have
// been allocated before a recovery.
func (t *machineState) withFreshIDs(p *metav1.Partition) *metav1.Partition {
	if p.GetTargetId() >= t.state.allocators.Target {
		return p
	}
	next := proto.CloneOf(p)
	next.TargetId, next.NextReplicaId = t.state.allocators.Target, nextReplica(p)+replicasSkipped
	return next
}

// resetToSurvivor makes the surviving replica the only member of its partition.
func (m *placementCommands) resetToSurvivor(g *metav1.Recovered, b *store.Batch) {
	p, only := m.state.partition(raftcore.GroupID(g.GetGroupId())), g.GetReplica()
	ids := m.withFreshIDs(p)
	next := &metav1.Partition{
		GroupId: p.GetGroupId(), Replicas: p.GetReplicas(), Members: []*metav1.Replica{only},
		TargetId: ids.GetTargetId() + 1, NextReplicaId: max(nextReplica(ids), only.GetReplicaId()+1), ReplicasWish: replicasWishReset,
		Cuts: slices.Clone(p.GetCuts()),
	}
	if g.GetCut() != nil {
		next.Cuts = append(next.Cuts, g.GetCut())
	}
	order := nodeRemoval{raftcore.NodeID(only.GetNodeId()), Removal{raftcore.GroupID(p.GetGroupId()), raftcore.ReplicaID(only.GetReplicaId())}}
	// The survivor had been replaced by a replica that is now lost, so cancel its removal.
	if m.state.Removes(order.node, order.Removal) {
		m.state = withoutRemoval(m.state, order)
		b.Delete(m.idKey(removalSpace, only.GetNodeId(), p.GetGroupId(), only.GetReplicaId()))
	}
	m.scheduleRemovals(p, next.GetMembers(), b)
	m.putPartition(p, next, b)
}

// Cuts returns the data loss that each disaster recovery caused in a group, oldest first.
func (s *State) Cuts(g raftcore.GroupID) []*metav1.Cut { return s.partition(g).GetCuts() }

// NextReplica returns the ID that the group's next new replica will get.
func (s *State) NextReplica(g raftcore.GroupID) raftcore.ReplicaID {
	return raftcore.ReplicaID(nextReplica(s.partition(g)))
}
