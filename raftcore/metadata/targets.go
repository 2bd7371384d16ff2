package metadata

import (
	"fmt"
	"slices"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// placementCommands say where the replicas of groups should be.
type placementCommands struct {
	*table
	nodeCommands *nodeCommands
}

// setTarget opens a target. The one that is open or reached already is a Duplicate, so that a retry and a
// second controller do no harm; the outcome's value is the *Target in every accepted case. If the order is asked
// for, the same nodes in another one are another target, since the first should lead, but not one that the open one
// has to make room for.
func (m *placementCommands) setTarget(c *metav1.SetTarget, b *store.Batch) raftcore.Outcome {
	if raftcore.GroupID(c.GetGroupId()) == raftcore.MetadataGroup {
		return m.setVoters(c.GetVoters(), b)
	}
	p := m.state.partition(raftcore.GroupID(c.GetGroupId()))
	if p == nil {
		return refused(fmt.Errorf("%w: %d", ErrUnknownGroup, c.GetGroupId()))
	}
	if err := validateVoters(c.GetVoters(), ReplicasMax); err != nil {
		return refused(err)
	}
	same := sameNodes(wanted(p), c.GetVoters())
	if same && (!c.GetOrdered() || slices.EqualFunc(wanted(p), c.GetVoters(), func(r *metav1.Replica, n uint64) bool { return r.GetNodeId() == n })) {
		return raftcore.Outcome{Verdict: raftcore.Duplicate, Value: &Target{ID: p.GetTargetId(), Voters: membersOf(wanted(p))}}
	}
	if p.GetTarget() != nil && !c.GetSupersede() && !same {
		open := Target{ID: p.GetTargetId(), Voters: membersOf(wanted(p))}
		return refused(&TargetOpenError{raftcore.GroupID(p.GetGroupId()), open})
	}
	for _, n := range c.GetVoters() {
		if err := m.mayHost(p, n); err != nil {
			return refused(err)
		}
	}
	next := retarget(m.renewed(p), c.GetVoters())
	t, _, _ := m.state.Partition(raftcore.GroupID(p.GetGroupId()))
	next.ReplicasWish = wishAfter(t, p, c)
	m.putPartition(p, next, b)
	return raftcore.Outcome{Value: &Target{ID: next.GetTargetId(), Voters: membersOf(next.GetTarget().GetVoters())}}
}

// setVoters changes the voters of the metadata group. The first time it records them.
func (m *placementCommands) setVoters(nodes []uint64, b *store.Batch) raftcore.Outcome {
	if err := validateVoters(nodes, MetadataVotersMax); err != nil {
		return refused(err)
	}
	before := m.state.voters
	if before != nil {
		for _, n := range nodes {
			known, err := m.nodeCommands.member(n)
			switch stays := m.nodeCommands.votes(n); {
			case err != nil && !stays: // a recorded voter need not have registered
				return refused(err)
			case !stays && known.GetState() == metav1.NodeState_NODE_STATE_DRAINING:
				return refused(fmt.Errorf("%w: node %d", ErrNodeDraining, n))
			}
		}
	}
	verdict := raftcore.Duplicate
	if before == nil || !slices.Equal(slices.Sorted(slices.Values(before.GetNodeIds())), slices.Sorted(slices.Values(nodes))) {
		m.nodeCommands.putVoters(slices.Clone(nodes), b)
		verdict = raftcore.Accepted
	}
	t, _ := m.state.Target(raftcore.MetadataGroup)
	return raftcore.Outcome{Verdict: verdict, Value: &t}
}

func validateVoters(nodes []uint64, most int) error {
	if len(nodes) < 1 || len(nodes) > most {
		return invalid("voters", "%d nodes are listed as voters, but the Raft group must have 1 to %d", len(nodes), most)
	}
	for i, n := range nodes {
		if n == 0 {
			return invalid("voters", "0 is not a valid node ID")
		}
		if slices.Contains(nodes[:i], n) {
			return invalid("voters", "node %d is listed twice as a voter", n)
		}
	}
	return nil
}

// mayHost says whether a node may keep or take a replica of p.
func (m *placementCommands) mayHost(p *metav1.Partition, node uint64) error {
	if _, err := m.nodeCommands.member(node); err != nil {
		return err
	}
	if replicaOn(p, node) != nil {
		return nil // it stays, also on a draining node
	}
	return m.mayTake(p, node)
}

// mayTake says whether a node may take a new replica of p.
func (m *placementCommands) mayTake(p *metav1.Partition, node uint64) error {
	n, err := m.nodeCommands.member(node)
	if err != nil {
		return err
	}
	if n.GetState() == metav1.NodeState_NODE_STATE_DRAINING {
		return fmt.Errorf("%w: node %d", ErrNodeDraining, node)
	}
	for _, r := range m.state.Removals(raftcore.NodeID(node)) {
		if r.Group == raftcore.GroupID(p.GetGroupId()) {
			return fmt.Errorf("%w: node %d, Raft group %d", ErrRemovalPending, node, r.Group)
		}
	}
	return nil
}

// replicaOn returns the replica of p on a node that was not ordered deleted. There is at most one that runs, the latest: it has
// replaced the others, which were damaged.
func replicaOn(p *metav1.Partition, node uint64) (latest *metav1.Replica) {
	for _, r := range placed(p) {
		if r.GetNodeId() == node && r.GetReplicaId() > latest.GetReplicaId() {
			latest = r
		}
	}
	return latest
}

// retarget returns p with a new target on these nodes, whose replicas stay.
func retarget(p *metav1.Partition, nodes []uint64) *metav1.Partition {
	voters := make([]*metav1.Replica, len(nodes))
	for i, n := range nodes {
		if voters[i] = replicaOn(p, n); voters[i] == nil {
			voters[i] = &metav1.Replica{NodeId: n}
		}
	}
	return withTarget(p, voters)
}

// withTarget returns p with a new target. Voters without an id are new replicas. Those that only the target before it wanted are
// leaving.
func withTarget(p *metav1.Partition, voters []*metav1.Replica) *metav1.Partition {
	next := &metav1.Partition{
		GroupId: p.GetGroupId(), Replicas: p.GetReplicas(), Members: p.GetMembers(),
		TargetId: p.GetTargetId() + 1, NextReplicaId: nextReplica(p), Cuts: p.GetCuts(),
	}
	next.Target = &metav1.Target{TargetId: next.GetTargetId()}
	for _, r := range voters {
		if r.GetReplicaId() == 0 {
			r = &metav1.Replica{ReplicaId: next.GetNextReplicaId(), NodeId: r.GetNodeId()}
			next.NextReplicaId++
		}
		next.Target.Voters = append(next.Target.Voters, r)
	}
	for _, r := range placed(p) {
		if !contains(next.Target.Voters, r) && !contains(current(p), r) {
			next.Leaving = append(next.Leaving, r)
		}
	}
	return next
}

// nextReplica returns the id of a partition's next new replica.
func nextReplica(p *metav1.Partition) uint64 {
	next := p.GetNextReplicaId()
	if next == 0 {
		for _, r := range p.GetReplicas() {
			next = max(next, r.GetReplicaId()+1)
		}
	}
	return next
}

// putPartition stores what a partition has become, and counts where it is.
func (m *placementCommands) putPartition(before, after *metav1.Partition, b *store.Batch) {
	m.hosts.count(before, -1)
	m.hosts.count(after, 1)
	m.state = withPartition(m.state, after)
	set(b, m.idKey(partitionSpace, after.GetGroupId()), after)
}

// groupSettled closes a target that the group has reached.
func (m *placementCommands) groupSettled(c *metav1.GroupSettled, b *store.Batch) raftcore.Outcome {
	p := m.state.partition(raftcore.GroupID(c.GetGroupId()))
	switch {
	case p == nil:
		return refused(fmt.Errorf("%w: %d", ErrUnknownGroup, c.GetGroupId()))
	case c.GetTargetId() > p.GetTargetId() || c.GetTargetId() == 0:
		return refused(invalid("target_id", "unknown replica move ID %d: the Raft group's latest move has ID %d", c.GetTargetId(), p.GetTargetId()))
	case p.GetTarget() == nil || c.GetTargetId() != p.GetTargetId():
		return raftcore.Outcome{Verdict: raftcore.Duplicate}
	}
	after := &metav1.Partition{
		GroupId: p.GetGroupId(), Replicas: p.GetReplicas(), Members: p.GetTarget().GetVoters(),
		TargetId: p.GetTargetId(), NextReplicaId: p.GetNextReplicaId(), ReplicasWish: p.GetReplicasWish(), Cuts: p.GetCuts(),
	}
	m.orderDeleted(p, after.GetMembers(), b)
	m.putPartition(p, after, b)
	return raftcore.Outcome{}
}

// orderDeleted orders the replicas of p deleted, but for those that stay. A removed node has nothing to do.
func (m *placementCommands) orderDeleted(p *metav1.Partition, stay []*metav1.Replica, b *store.Batch) {
	var gone []ordered
	for _, r := range placed(p) {
		if _, ok := m.state.Node(raftcore.NodeID(r.GetNodeId())); !ok || contains(stay, r) {
			continue
		}
		gone = append(gone, ordered{raftcore.NodeID(r.GetNodeId()), Removal{raftcore.GroupID(p.GetGroupId()), raftcore.ReplicaID(r.GetReplicaId())}})
		set(b, m.idKey(removalSpace, r.GetNodeId(), p.GetGroupId(), r.GetReplicaId()),
			&metav1.Removal{NodeId: r.GetNodeId(), GroupId: p.GetGroupId(), ReplicaId: r.GetReplicaId()})
	}
	m.state = withRemovals(m.state, gone)
}

// replicaGone takes a node's confirmation. One that nobody waits for changes nothing.
func (m *placementCommands) replicaGone(c *metav1.ReplicaGone, b *store.Batch) raftcore.Outcome {
	o := ordered{raftcore.NodeID(c.GetNodeId()), Removal{raftcore.GroupID(c.GetGroupId()), raftcore.ReplicaID(c.GetReplicaId())}}
	if !m.state.Removes(o.node, o.Removal) {
		return raftcore.Outcome{Verdict: raftcore.Duplicate}
	}
	m.state = withoutRemoval(m.state, o)
	b.Delete(m.idKey(removalSpace, c.GetNodeId(), c.GetGroupId(), c.GetReplicaId()))
	return raftcore.Outcome{}
}

// sameNodes compares sets: another order is no other membership.
func sameNodes(replicas []*metav1.Replica, nodes []uint64) bool {
	return len(replicas) == len(nodes) && !slices.ContainsFunc(replicas, func(r *metav1.Replica) bool { return !slices.Contains(nodes, r.GetNodeId()) })
}
