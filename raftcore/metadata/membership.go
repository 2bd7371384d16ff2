package metadata

import (
	"cmp"
	"slices"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

// Member identifies a replica of a Raft group and the node that hosts it.
type Member struct {
	ID   raftcore.ReplicaID
	Node raftcore.NodeID
}

// Target is the desired replica set of a Raft group. ID changes whenever that set does.
type Target struct {
	ID               uint64
	Voters, Learners []Member // a partition's first voter is its preferred leader
	// Damage is set only if the move replaces a corrupt replica with a new one on the same node. It
	// describes the corruption.
	Damage string
	// Reason is why the controller started the move. It is unset unless the move is for automatic
	// rebalancing.
	Reason metav1.MoveReason
}

// Automatic reports whether the controller started this replica move to balance the cluster.
func (t Target) Automatic() bool { return t.Reason != metav1.MoveReason_MOVE_REASON_UNSPECIFIED }

// Nodes returns the node of each voter, in the order of Voters.
func (t Target) Nodes() []raftcore.NodeID { return nodesOf(t.Voters) }

// Removal identifies a replica that a node must delete.
type Removal struct {
	Group   raftcore.GroupID
	Replica raftcore.ReplicaID
}

// replicaRemovalOnNode identifies a replica that must be deleted, and the node that hosts it.
type replicaRemovalOnNode struct {
	node raftcore.NodeID
	Removal
}

func compareReplicaRemovals(a, b Removal) int {
	return cmp.Or(cmp.Compare(a.Group, b.Group), cmp.Compare(a.Replica, b.Replica))
}

// Group describes the Raft group of a partition and the placement of its replicas.
type Group struct {
	ID        raftcore.GroupID
	Topic     *metav1.Topic // Topic is the partition's topic. RaftGroupOfPartition leaves it nil.
	Partition uint32        // index into Topic's partitions
	// Replicas holds the Raft group's initial voters, not its current ones. Each initial voter is
	// bootstrapped with this list as its membership. The first voter in the list starts the first
	// election.
	Replicas []Member
	// Current holds the voters after the last completed replica move. If the Raft group has never
	// moved, it holds the initial voters.
	Current []Member
	// Open is the desired replica set of the move in progress. It is valid only if Moving is true.
	Open   Target
	Moving bool
	// Leaving holds the replicas that an unfinished move added before a newer move replaced it, and
	// that the newer move does not need. They may still be Raft members.
	Leaving []Member
	// Pinned is true if an operator chose the nodes. Automatic moves skip a pinned Raft group.
	Pinned bool

	coordinatorReplicaCount int // desired replica count of a coordinator or the offsets topic; otherwise 0
}

// Node returns the node that hosts a replica. It does not find a replica that was scheduled for
// removal, even if the replica is one of the initial voters.
func (g *Group) Node(id raftcore.ReplicaID) (raftcore.NodeID, bool) {
	for _, set := range [...][]Member{g.Current, g.Open.Voters, g.Leaving} {
		for _, m := range set {
			if m.ID == id {
				return m.Node, true
			}
		}
	}
	return 0, false
}

// Placed returns each replica that may be a member of the Raft group:
//
//   - The current voters.
//   - The desired voters of the replica move in progress.
//   - The replicas that an earlier move added before a newer move replaced it (Leaving).
func (g *Group) Placed() []Member {
	all := slices.Clone(g.Current)
	for _, m := range append(slices.Clone(g.Open.Voters), g.Leaving...) {
		if !slices.Contains(all, m) {
			all = append(all, m)
		}
	}
	return all
}

// DesiredNodes returns the nodes that the Raft group is moving to, or its current nodes if it is not
// moving.
func (g *Group) DesiredNodes() []raftcore.NodeID {
	if g.Moving {
		return g.Open.Nodes()
	}
	return nodesOf(g.Current)
}

// Members returns the Raft group's initial voters, as a map from replica ID to node ID.
func (g *Group) Members() map[raftcore.ReplicaID]raftcore.NodeID {
	members := make(map[raftcore.ReplicaID]raftcore.NodeID, len(g.Replicas))
	for _, m := range g.Replicas {
		members[m.ID] = m.Node
	}
	return members
}

// RaftGroupOfPartition returns the Raft group of a partition. It does not set the Topic and
// Partition fields.
func RaftGroupOfPartition(p *metav1.Partition) Group {
	g := Group{ID: raftcore.GroupID(p.GetGroupId()), Replicas: membersOf(p.GetReplicas()), Pinned: p.GetPinned()}
	g.Current = g.Replicas
	if len(p.GetMembers()) > 0 {
		g.Current = membersOf(p.GetMembers())
	}
	if p.GetTarget() != nil {
		g.Moving = true
		g.Open = targetMembershipOf(p)
	}

	g.Leaving = membersOf(p.GetLeaving())
	return g
}

// Target returns the desired membership of a Raft group. For a partition, it returns false unless a
// replica move is in progress.
//
// For the metadata Raft group, it returns false until the voters are recorded. After that, every
// node is a member, with its node ID as its replica ID.
func (s *State) Target(id raftcore.GroupID) (Target, bool) {
	if id == raftcore.MetadataGroup {
		return s.metadataGroupTargetMembership()
	}
	p := s.partition(id)
	if p.GetTarget() == nil {
		return Target{}, false
	}
	return targetMembershipOf(p), true
}

func targetMembershipOf(p *metav1.Partition) Target {
	t := p.GetTarget()
	return Target{ID: t.GetTargetId(), Voters: membersOf(t.GetVoters()), Damage: t.GetDamage(), Reason: t.GetReason()}
}

// LatestTarget returns the Target.ID of a partition's latest replica move, or 0 if the partition
// has never moved.
func (s *State) LatestTarget(g raftcore.GroupID) (uint64, bool) {
	p := s.partition(g)
	return p.GetTargetId(), p != nil
}

func (s *State) metadataGroupTargetMembership() (Target, bool) {
	if s.metadataVoters == nil {
		return Target{}, false
	}

	t := Target{ID: s.metadataVoters.GetTargetId()}
	for _, n := range s.metadataVoters.GetNodeIds() {
		t.Voters = append(t.Voters, Member{raftcore.ReplicaID(n), raftcore.NodeID(n)})
	}

	for _, n := range s.nodes {
		if id := n.GetNodeId(); !slices.Contains(s.metadataVoters.GetNodeIds(), id) {
			t.Learners = append(t.Learners, Member{raftcore.ReplicaID(id), raftcore.NodeID(id)})
		}
	}
	return t, true
}

// Births calls f, in Raft group ID order, for each replica that a replica move has added on node n,
// whether or not the move has completed. Such a replica starts empty and is filled by a snapshot.
// Initial replicas are not included.
func (s *State) Births(n raftcore.NodeID, f func(raftcore.GroupID, raftcore.ReplicaID)) {
	for _, id := range s.movedRaftGroups {
		p := s.partition(id)
		for _, r := range append(slices.Clone(p.GetTarget().GetVoters()), p.GetMembers()...) {
			if raftcore.NodeID(r.GetNodeId()) == n && !containsReplica(p.GetReplicas(), r) {
				f(id, raftcore.ReplicaID(r.GetReplicaId()))
				break // a node runs only one replica of a Raft group
			}
		}
	}
}

// Removals returns the replicas that a node must delete and has not yet confirmed as deleted,
// sorted by Raft group ID.
func (s *State) Removals(n raftcore.NodeID) []Removal { return s.pendingReplicaRemovals[n] }

// Removes reports whether node n must delete the replica r and has not yet confirmed the deletion.
func (s *State) Removes(n raftcore.NodeID, r Removal) bool {
	_, ok := slices.BinarySearchFunc(s.pendingReplicaRemovals[n], r, compareReplicaRemovals)
	return ok
}

// Removed reports whether a node was removed from the cluster, and returns the ID of its data
// directory. The cluster keeps that ID for at most RemovedNodeHistoryMax removed nodes. For any
// other removed node, storeID is empty.
func (s *State) Removed(n raftcore.NodeID) (storeID string, ok bool) {
	i, ok := slices.BinarySearchFunc(s.removedNodes, uint64(n), compareRemovedNode)
	if ok {
		return s.removedNodes[i].GetStoreId(), true
	}
	if i > 0 || len(s.removedNodes) == 0 || !s.removedNodes[0].GetLower() {
		return "", false
	}

	_, member := s.Node(n)
	// The list of removed nodes has overflowed and dropped its lowest IDs, so a record for node n
	// may have been dropped. Treat n as removed unless it is known to be in use: as a current node,
	// or as a metadata voter that has not registered yet.
	return "", !member && !slices.Contains(s.metadataVoters.GetNodeIds(), uint64(n))
}

// Vouches reports whether the cluster metadata confirms that replica r of Raft group g is on node
// n. Callers use it to validate the sender of a Raft message.
func (s *State) Vouches(g raftcore.GroupID, r raftcore.ReplicaID, n raftcore.NodeID) bool {
	if _, removed := s.Removed(n); removed {
		return false
	}
	if g == raftcore.MetadataGroup {
		return uint64(r) == uint64(n)
	}

	p := s.partition(g)
	if p == nil {
		return false
	}

	group := RaftGroupOfPartition(p)
	node, ok := group.Node(r)
	return ok && node == n
}

// desiredReplicas returns the voters that the partition is moving to, or its current voters if it
// is not moving.
func desiredReplicas(p *metav1.Partition) []*metav1.Replica {
	if p.GetTarget() != nil {
		return p.GetTarget().GetVoters()
	}
	return currentReplicas(p)
}

func currentReplicas(p *metav1.Partition) []*metav1.Replica {
	if len(p.GetMembers()) > 0 {
		return p.GetMembers()
	}
	return p.GetReplicas()
}

// PlacedReplicas returns, without duplicates, the replicas of a partition that are not scheduled
// for removal.
func PlacedReplicas(p *metav1.Partition) []*metav1.Replica { return replicasNotPendingRemoval(p) }

// replicasNotPendingRemoval returns these replicas of p, without duplicates:
//
//   - The current voters.
//   - The desired voters of the replica move in progress.
//   - The replicas that an earlier move added before a newer move replaced it.
func replicasNotPendingRemoval(p *metav1.Partition) []*metav1.Replica {
	all := slices.Clone(currentReplicas(p))
	for _, r := range append(slices.Clone(p.GetTarget().GetVoters()), p.GetLeaving()...) {
		if !containsReplica(all, r) {
			all = append(all, r)
		}
	}
	return all
}

func containsReplica(all []*metav1.Replica, r *metav1.Replica) bool {
	return slices.ContainsFunc(all, func(o *metav1.Replica) bool { return o.GetReplicaId() == r.GetReplicaId() })
}

func membersOf(replicas []*metav1.Replica) []Member {
	members := make([]Member, len(replicas))
	for i, r := range replicas {
		members[i] = Member{raftcore.ReplicaID(r.GetReplicaId()), raftcore.NodeID(r.GetNodeId())}
	}
	return members
}

func nodesOf(members []Member) []raftcore.NodeID {
	nodes := make([]raftcore.NodeID, len(members))
	for i, m := range members {
		nodes[i] = m.Node
	}
	return nodes
}
