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

// TargetMembership is the desired replica set of a Raft group. Its ID changes whenever the replica
// set does.
type TargetMembership struct {
	ID               uint64
	Voters, Learners []Member // a partition's first voter is its preferred leader
}

// Nodes returns the node of each voter, in the order of Voters.
func (t TargetMembership) Nodes() []raftcore.NodeID { return nodesOf(t.Voters) }

// ReplicaRemoval identifies a replica that a node must delete.
type ReplicaRemoval struct {
	Group   raftcore.GroupID
	Replica raftcore.ReplicaID
}

// replicaRemovalOnNode is a ReplicaRemoval together with the node that must perform it.
type replicaRemovalOnNode struct {
	node raftcore.NodeID
	ReplicaRemoval
}

func compareRemoval(a, b ReplicaRemoval) int {
	return cmp.Or(cmp.Compare(a.Group, b.Group), cmp.Compare(a.Replica, b.Replica))
}

// Group describes the Raft group of a partition and the placement of its replicas.
type Group struct {
	ID        raftcore.GroupID
	Topic     *metav1.Topic // nil if the Group was built by GroupOf
	Partition uint32        // index into Topic's partitions
	// InitialVoters are the Raft group's initial voters. Each of them is bootstrapped with this
	// full list, and the first one starts the first election.
	InitialVoters []Member
	// CurrentVoters are the voters after the last completed move, or the initial voters if the Raft
	// group has never moved.
	CurrentVoters []Member
	// MoveTarget is the target replica set of the move in progress. It is valid only if Moving is
	// true.
	MoveTarget TargetMembership
	Moving     bool
	// LeavingReplicas lists replicas that were added for a move that another move then replaced.
	// They may still be Raft members.
	LeavingReplicas []Member
}

// NodeOfReplica returns the node that hosts a replica. It returns false if the replica is unknown
// or already scheduled for deletion.
func (g *Group) NodeOfReplica(id raftcore.ReplicaID) (raftcore.NodeID, bool) {
	for _, set := range [...][]Member{g.CurrentVoters, g.MoveTarget.Voters, g.LeavingReplicas} {
		for _, m := range set {
			if m.ID == id {
				return m.Node, true
			}
		}
	}
	return 0, false
}

// PlacedReplicas returns every replica that may be a Raft member: the current voters, the voters of
// a move in progress, and the leaving replicas. Each is listed once.
func (g *Group) PlacedReplicas() []Member {
	all := slices.Clone(g.CurrentVoters)
	for _, m := range append(slices.Clone(g.MoveTarget.Voters), g.LeavingReplicas...) {
		if !slices.Contains(all, m) {
			all = append(all, m)
		}
	}
	return all
}

// InitialMembers returns the node of each initial replica, by replica ID.
func (g *Group) InitialMembers() map[raftcore.ReplicaID]raftcore.NodeID {
	members := make(map[raftcore.ReplicaID]raftcore.NodeID, len(g.InitialVoters))
	for _, m := range g.InitialVoters {
		members[m.ID] = m.Node
	}
	return members
}

// GroupOf returns the Raft group of a partition.
func GroupOf(p *metav1.Partition) Group {
	g := Group{ID: raftcore.GroupID(p.GetGroupId()), InitialVoters: membersOf(p.GetReplicas())}
	if g.CurrentVoters = g.InitialVoters; len(p.GetMembers()) > 0 {
		g.CurrentVoters = membersOf(p.GetMembers())
	}
	if p.GetTarget() != nil {
		g.Moving, g.MoveTarget = true, TargetMembership{ID: p.GetTarget().GetTargetId(), Voters: membersOf(p.GetTarget().GetVoters())}
	}
	g.LeavingReplicas = membersOf(p.GetLeaving())
	return g
}

// TargetMembership returns the desired replica set of a Raft group. A partition has one only while
// it is being moved.
//
// The metadata Raft group always has one, once its voters are recorded. Every node is a voter or
// learner of that group, and its replica ID equals its node ID.
func (s *State) TargetMembership(id raftcore.GroupID) (TargetMembership, bool) {
	if id == raftcore.MetadataGroup {
		return s.metadataGroupMembership()
	}
	p := s.partition(id)
	if p.GetTarget() == nil {
		return TargetMembership{}, false
	}
	return TargetMembership{ID: p.GetTarget().GetTargetId(), Voters: membersOf(p.GetTarget().GetVoters())}, true
}

// LatestMoveID returns the ID of a partition's latest move, or 0 if it was never moved.
func (s *State) LatestMoveID(g raftcore.GroupID) (uint64, bool) {
	p := s.partition(g)
	return p.GetTargetId(), p != nil
}

func (s *State) metadataGroupMembership() (TargetMembership, bool) {
	if s.metadataVoters == nil {
		return TargetMembership{}, false
	}
	t := TargetMembership{ID: s.metadataVoters.GetTargetId()}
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

// ForEachAddedReplica calls f for each replica that a partition move has added on node n, in Raft
// group ID order. Such a replica starts empty and receives a snapshot.
func (s *State) ForEachAddedReplica(n raftcore.NodeID, f func(raftcore.GroupID, raftcore.ReplicaID)) {
	for _, id := range s.movedRaftGroups {
		p := s.partition(id)
		for _, r := range append(slices.Clone(p.GetTarget().GetVoters()), p.GetMembers()...) {
			if raftcore.NodeID(r.GetNodeId()) == n && !containsReplica(p.GetReplicas(), r) {
				f(id, raftcore.ReplicaID(r.GetReplicaId()))
				break // a node has only one replica of a group
			}
		}
	}
}

// PendingReplicaRemovals returns the replicas that a node must delete and has not yet confirmed as
// deleted, sorted by group ID.
func (s *State) PendingReplicaRemovals(n raftcore.NodeID) []ReplicaRemoval {
	return s.pendingReplicaRemovals[n]
}

// IsRemovalPending reports whether node n still has to delete the replica r.
func (s *State) IsRemovalPending(n raftcore.NodeID, r ReplicaRemoval) bool {
	_, ok := slices.BinarySearchFunc(s.pendingReplicaRemovals[n], r, compareRemoval)
	return ok
}

// RemovedNode reports whether a node was removed from the cluster, and returns its store ID. The
// store ID is empty if it has expired (see NodesRemovedMax).
func (s *State) RemovedNode(n raftcore.NodeID) (storeID string, ok bool) {
	i, ok := slices.BinarySearchFunc(s.removedNodes, uint64(n), compareRemovedNodeID)
	if ok {
		return s.removedNodes[i].GetStoreId(), true
	}
	if i > 0 || len(s.removedNodes) == 0 || !s.removedNodes[0].GetLower() {
		return "", false
	}
	_, member := s.Node(n)
	// The records of the oldest removed nodes have expired. An ID in that range counts as removed,
	// unless it belongs to a current node or to a metadata voter that has not registered yet.
	return "", !member && !slices.Contains(s.metadataVoters.GetNodeIds(), uint64(n))
}

// HasReplicaOnNode reports whether the metadata places replica r of Raft group g on node n. It is
// used to validate the sender of Raft messages.
func (s *State) HasReplicaOnNode(g raftcore.GroupID, r raftcore.ReplicaID, n raftcore.NodeID) bool {
	if _, removed := s.RemovedNode(n); removed {
		return false
	}
	if g == raftcore.MetadataGroup {
		return uint64(r) == uint64(n)
	}
	p := s.partition(g)
	if p == nil {
		return false
	}
	group := GroupOf(p)
	node, ok := group.NodeOfReplica(r)
	return ok && node == n
}

// desiredReplicas returns the voters that a partition is being moved to, or its current voters if
// no move is in progress.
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

// placedReplicas returns all replicas of a partition that were not scheduled for removal, each
// once.
func placedReplicas(p *metav1.Partition) []*metav1.Replica {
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
