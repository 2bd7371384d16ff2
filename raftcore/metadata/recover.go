package metadata

import (
	"fmt"
	"math"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/multiraftd/multiraftd/internal/lineage"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// replicationFactorChangePending marks a partition that the controller must bring back to its
// topic's replication factor. It is a value for Partition.ReplicasWish. The controller acts
// whenever that counter differs from the topic's counter of the same name, and a topic's counter
// never reaches this value.
const replicationFactorChangePending = math.MaxUint64

// applyDisasterRecovery applies a disaster recovery. It removes the nodes whose disks are lost, and
// makes one surviving replica the only member of each affected Raft group. That Raft group's other
// replicas are scheduled for removal.
//
// Only the metadata has to change, because the recovery has already rewritten the membership in
// each surviving replica's Raft state. The controller later restores each partition's replication
// factor.
func (m *StateMachine) applyDisasterRecovery(
	c *metav1.Recover, entryVersion raftcore.Version, b *store.Batch,
) raftcore.Outcome {
	if !entryVersion.Has(raftcore.FeatureMinorityRecovery) {
		return refusedOutcome(invalidFieldErrorf("recover", "cluster version %d does not support disaster recovery",
			entryVersion))
	}
	if err := m.validateDisasterRecovery(c); err != nil {
		return refusedOutcome(err)
	}

	m.skipIDsAfterRecovery()
	m.deleteSessionKey(b)
	m.nodeCommandHandler.putMetadataVoters([]uint64{c.GetVoter()}, b)
	for _, id := range c.GetLost() {
		// A lost node that never registered has no record to remove.
		if _, member := m.state.Node(raftcore.NodeID(id)); member {
			m.nodeCommandHandler.markNodeRemoved(id, b)
		}
	}

	for _, g := range c.GetGroups() {
		p := m.state.partition(raftcore.GroupID(g.GetGroupId()))
		m.placementCommandHandler.putPartition(p, m.placementCommandHandler.keepSurvivingReplica(p, g, b), b)
	}

	m.placementCommandHandler.recoverDeletedTopics(c.GetDeletedGroups(), b)
	m.clampShareStartOffsets(c, b)
	return raftcore.Outcome{}
}

// validateDisasterRecovery checks the whole command before anything is changed.
func (m *StateMachine) validateDisasterRecovery(c *metav1.Recover) error {
	if slices.Contains(c.GetLost(), c.GetVoter()) {
		return invalidFieldErrorf("voter",
			"node %d is listed as lost, so disaster recovery cannot make it the only voter of the "+
				"metadata Raft group", c.GetVoter())
	}

	if _, err := m.nodeCommandHandler.lookupCurrentNode(c.GetVoter()); err != nil &&
		!m.nodeCommandHandler.isMetadataVoter(c.GetVoter()) {
		return err
	}

	for _, g := range c.GetGroups() {
		if m.state.partition(raftcore.GroupID(g.GetGroupId())) == nil {
			return fmt.Errorf("%w: %d", ErrUnknownRaftGroup, g.GetGroupId())
		}
	}

	for _, g := range slices.Concat(c.GetGroups(), c.GetDeletedGroups()) {
		if _, err := m.nodeCommandHandler.lookupCurrentNode(g.GetReplica().GetNodeId()); err != nil {
			return err
		}
	}

	return nil
}

// Disaster recovery skips a range of IDs, because the lost replicas of the metadata may have
// allocated IDs that the surviving replica does not know of. Otherwise a new Raft group could
// collide with an old one on a surviving disk, or a partition could mistake a new producer for an
// old one.
const (
	idsToSkipOnRecovery = lineage.IDsSkippedByRecovery
	// replicaIDsToSkipOnRecovery is how many replica IDs a partition skips after a disaster
	// recovery. The partition skips them when its replicas next change.
	replicaIDsToSkipOnRecovery = 1000
)

// skipIDsAfterRecovery advances the ID allocators past any IDs that lost nodes may have allocated
// before a disaster recovery.
//
// Node IDs are the exception, so that they stay small enough for operators to type. Reusing a lost
// node's ID is safe: if that node's disk reappears, the cluster rejects it regardless of its node
// ID.
func (t *machineState) skipIDsAfterRecovery() {
	a := t.state.idAllocators
	a.Topic = a.Topic + idsToSkipOnRecovery
	a.Group = a.Group + idsToSkipOnRecovery
	a.Producer = a.Producer + idsToSkipOnRecovery
	a.Target = a.Target + idsToSkipOnRecovery
	t.state = withIDAllocators(t.state, a)
}

// withIDsSkippedAfterRecovery keeps partition p from reusing IDs that lost nodes may have allocated
// before a disaster recovery. It returns a copy of p with a higher replica move ID and a higher
// next replica ID, or p itself if no IDs need skipping.
func (t *machineState) withIDsSkippedAfterRecovery(p *metav1.Partition) *metav1.Partition {
	if p.GetTargetId() >= t.state.idAllocators.Target {
		return p
	}
	next := proto.CloneOf(p)
	next.TargetId = t.state.idAllocators.Target
	next.NextReplicaId = nextReplicaID(p) + replicaIDsToSkipOnRecovery
	return next
}

// recoverDeletedTopics records the surviving replicas of topics that can still be undeleted.
func (m *placementCommandHandler) recoverDeletedTopics(groups []*metav1.Recovered, b *store.Batch) {
	if len(groups) == 0 {
		return
	}

	recovered := map[uint64]*metav1.Recovered{}
	for _, g := range groups {
		recovered[g.GetGroupId()] = g
	}

	for _, d := range m.state.deletedTopics {
		next := proto.CloneOf(d)
		for i, p := range next.GetTopic().GetPartitions() {
			if g := recovered[p.GetGroupId()]; g != nil {
				next.Topic.Partitions[i] = m.keepSurvivingReplica(p, g, b)
			}
		}

		m.state = withDeletedTopic(withoutDeletedTopic(m.state, d), next)
		putProtoMessage(b, m.storeKeyForIDs(deletedTopicKeySpace, next.GetTopic().GetTopicId()), next)
	}
}

// keepSurvivingReplica returns p with the replica in g as its only member. It schedules any other
// surviving replicas for removal.
func (m *placementCommandHandler) keepSurvivingReplica(
	p *metav1.Partition, g *metav1.Recovered, b *store.Batch,
) *metav1.Partition {
	only := g.GetReplica()
	ids := m.withIDsSkippedAfterRecovery(p)
	next := &metav1.Partition{
		GroupId:       p.GetGroupId(),
		Replicas:      p.GetReplicas(),
		Members:       []*metav1.Replica{only},
		TargetId:      ids.GetTargetId() + 1,
		NextReplicaId: max(nextReplicaID(ids), only.GetReplicaId()+1),
		ReplicasWish:  replicationFactorChangePending,
		Cuts:          slices.Clone(p.GetCuts()),
	}

	if g.GetCut() != nil {
		next.Cuts = append(next.Cuts, g.GetCut())
	}

	order := replicaRemovalOnNode{
		raftcore.NodeID(only.GetNodeId()),
		Removal{raftcore.GroupID(p.GetGroupId()), raftcore.ReplicaID(only.GetReplicaId())},
	}
	// The surviving replica may already be scheduled for removal, if an earlier move replaced it
	// with a replica that is now lost. Cancel that removal.
	if m.state.Removes(order.node, order.Removal) {
		m.state = withoutReplicaRemoval(m.state, order)
		b.Delete(m.storeKeyForIDs(replicaRemovalKeySpace, only.GetNodeId(), p.GetGroupId(), only.GetReplicaId()))
	}

	m.scheduleReplicaRemovals(p, next.GetMembers(), b)
	return next
}

// Cuts returns one element for each disaster recovery of a Raft group, oldest first. Each element
// describes which records may have been lost in that recovery.
func (s *State) Cuts(g raftcore.GroupID) []*metav1.Cut { return s.partition(g).GetCuts() }

// PartitionRecoveries returns the numbers of the disaster recoveries in all partitions' Cuts, in ascending order.
func (s *State) PartitionRecoveries() (numbers []uint64) {
	for t := range s.Topics() {
		for _, p := range t.GetPartitions() {
			for _, cut := range p.GetCuts() {
				numbers = append(numbers, cut.GetRecovery())
			}
		}
	}

	slices.Sort(numbers)
	return slices.Compact(numbers)
}

// NextReplica returns the ID that the Raft group's next new replica will get.
func (s *State) NextReplica(g raftcore.GroupID) raftcore.ReplicaID {
	return raftcore.ReplicaID(nextReplicaID(s.partition(g)))
}

// NextReplica is like State.NextReplica, but also accepts a partition of a deleted topic.
func (g Group) NextReplica() raftcore.ReplicaID {
	return raftcore.ReplicaID(nextReplicaID(g.Topic.GetPartitions()[g.Partition]))
}
