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

// noWish is a wish for a number of replicas that no topic ever has: who has it behind it gets as many as the topic should have.
const noWish = math.MaxUint64

// recover ends the membership of nodes whose disks are gone, and leaves each group that went with them the one replica from which it goes
// on. The groups' own state says the same already, so nothing is a target here. All other replicas are ordered deleted, as far as their
// nodes are there, and the Controller brings the partitions back to the number that their topics should have.
func (m *Machine) recover(c *metav1.Recover, by raftcore.Version, b *store.Batch) raftcore.Outcome {
	if !by.Has(raftcore.FeatureRecovery) {
		return refused(invalid("recover", "cluster version %d does not support disaster recovery", by))
	}
	if err := m.mayRecover(c); err != nil {
		return refused(err)
	}
	m.skipIDs()
	m.nodeCommands.putVoters([]uint64{c.GetVoter()}, b)
	for _, id := range c.GetLost() {
		if _, member := m.state.Node(raftcore.NodeID(id)); member { // a voter need not have registered
			m.nodeCommands.remove(id, b)
		}
	}
	for _, g := range c.GetGroups() {
		m.placementCommands.refound(g, b)
	}
	return raftcore.Outcome{}
}

// mayRecover checks all before anything changes.
func (m *Machine) mayRecover(c *metav1.Recover) error {
	if slices.Contains(c.GetLost(), c.GetVoter()) {
		return invalid("voter", "node %d is listed as lost, so disaster recovery cannot make it the only voter of the metadata Raft group", c.GetVoter())
	}
	if _, err := m.nodeCommands.member(c.GetVoter()); err != nil && !m.nodeCommands.votes(c.GetVoter()) {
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

// What is left of the metadata may be older than what was lost, and ids that were given out since must not come again: a group that nobody
// knows of any more may be on a disk that is left, and a partition would take a new producer for an old one.
const (
	idsSkipped      = 1 << 20 // of topics, groups, producers and targets
	replicasSkipped = 1000    // of each partition, with its next target
)

// skipIDs leaves those of nodes as they are: people read them, and an old disk is refused whatever it is called.
func (t *table) skipIDs() {
	a := t.state.allocators
	a.Topic, a.Group, a.Producer, a.Target = a.Topic+idsSkipped, a.Group+idsSkipped, a.Producer+idsSkipped, a.Target+idsSkipped
	t.state = withAllocators(t.state, a)
}

// renewed returns p with ids for its next target and replicas that were not given out before a recovery.
func (t *table) renewed(p *metav1.Partition) *metav1.Partition {
	if p.GetTargetId() >= t.state.allocators.Target {
		return p
	}
	next := proto.CloneOf(p)
	next.TargetId, next.NextReplicaId = t.state.allocators.Target, nextReplica(p)+replicasSkipped
	return next
}

// refound leaves a partition one replica.
func (m *placementCommands) refound(g *metav1.Recovered, b *store.Batch) {
	p, only := m.state.partition(raftcore.GroupID(g.GetGroupId())), g.GetReplica()
	ids := m.renewed(p)
	next := &metav1.Partition{
		GroupId: p.GetGroupId(), Replicas: p.GetReplicas(), Members: []*metav1.Replica{only},
		TargetId: ids.GetTargetId() + 1, NextReplicaId: max(nextReplica(ids), only.GetReplicaId()+1), ReplicasWish: noWish,
		Cuts: slices.Clone(p.GetCuts()),
	}
	if g.GetCut() != nil {
		next.Cuts = append(next.Cuts, g.GetCut())
	}
	order := ordered{raftcore.NodeID(only.GetNodeId()), Removal{raftcore.GroupID(p.GetGroupId()), raftcore.ReplicaID(only.GetReplicaId())}}
	if m.state.Removes(order.node, order.Removal) { // it had been replaced by what is lost now
		m.state = withoutRemoval(m.state, order)
		b.Delete(m.idKey(removalSpace, only.GetNodeId(), p.GetGroupId(), only.GetReplicaId()))
	}
	m.orderDeleted(p, next.GetMembers(), b)
	m.putPartition(p, next, b)
}

// Cuts returns what a group has lost in recoveries, the latest last.
func (s *State) Cuts(g raftcore.GroupID) []*metav1.Cut { return s.partition(g).GetCuts() }

// NextReplica returns the id of a group's next new replica.
func (s *State) NextReplica(g raftcore.GroupID) raftcore.ReplicaID {
	return raftcore.ReplicaID(nextReplica(s.partition(g)))
}
