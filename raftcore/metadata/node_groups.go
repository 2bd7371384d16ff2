package metadata

import (
	"fmt"
	"slices"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

// GroupKind is the purpose of a Raft group.
type GroupKind uint8

// The kinds of Raft groups.
const (
	KindMetadata GroupKind = iota
	KindPartition
	KindCoordinator
	// KindDeletedPartition is a partition of a deleted topic that can still be undeleted. Its
	// replicas keep their data, but neither run nor move.
	KindDeletedPartition
)

// ListedGroup is an element of the list of all Raft groups. For the metadata Raft group, Topic is
// nil and Current holds the desired voters.
type ListedGroup struct {
	Group
	Kind GroupKind
}

// AllGroups lists every Raft group: the metadata Raft group, then partitions and coordinators in ID
// order, then the partitions of deleted topics. Code that decides whether a node is needed must use
// this list or GroupsOnNode, so that it cannot overlook a kind of Raft group.
func (s *State) AllGroups() []ListedGroup {
	desired, _ := s.metadataGroupTargetMembership() // empty until the voters are recorded
	all := []ListedGroup{{Group{ID: raftcore.MetadataGroup, Current: desired.Voters}, KindMetadata}}

	s.Groups(func(g Group) bool {
		kind := KindPartition
		if g.Topic == s.coordinatorTopic {
			kind = KindCoordinator
		}
		all = append(all, ListedGroup{g, kind})
		return true
	})

	for _, d := range s.deletedTopics {
		for i := range d.GetTopic().GetPartitions() {
			all = append(all, ListedGroup{s.raftGroupOfPartition(d.GetTopic(), uint32(i)), KindDeletedPartition})
		}
	}
	return all
}

// GroupsOnNode lists the Raft groups in which node n votes or is about to vote. It covers both the
// source and the destination of a move in progress.
func (s *State) GroupsOnNode(n raftcore.NodeID) []ListedGroup {
	return slices.DeleteFunc(s.AllGroups(), func(g ListedGroup) bool { return !slices.Contains(g.PlacedNodes(), n) })
}

// PlacedNodes returns the nodes of the replicas that Placed returns.
func (g *Group) PlacedNodes() []raftcore.NodeID { return nodesOf(g.Placed()) }

// NodeUse summarizes the Raft groups that need a node.
type NodeUse struct {
	Partitions, Coordinators int // numbers of replicas
	IsMetadataVoter          bool
	// DeletedTopic names a deleted topic that could not be undeleted without the node, if any.
	DeletedTopic string
}

// UseOfNode returns what node n is needed for. The result is zero if n can be removed.
func (s *State) UseOfNode(n raftcore.NodeID) NodeUse {
	return s.useOfNodeAt(n, raftcore.LatestSupportedVersion)
}

// useOfNodeAt is UseOfNode as all builds that support cluster version v compute it.
func (s *State) useOfNodeAt(n raftcore.NodeID, v raftcore.Version) (use NodeUse) {
	fullCheck := v.Has(raftcore.FeatureFullRemovalCheck)

	for _, g := range s.GroupsOnNode(n) {
		switch g.Kind {
		case KindMetadata:
			use.IsMetadataVoter = true
		case KindPartition:
			use.Partitions++
		case KindCoordinator:
			if fullCheck {
				use.Coordinators++
			}
		case KindDeletedPartition:
			needed := s.quorumNeedsNode(g.Current, n) || fullCheck && s.quorumNeedsNode(g.Open.Voters, n)
			if needed && use.DeletedTopic == "" {
				use.DeletedTopic = g.Topic.GetName()
			}
		}
	}

	return use
}

// quorumNeedsNode reports whether n is among the voters, and the other voters that still belong to
// the cluster are not a majority.
func (s *State) quorumNeedsNode(voters []Member, n raftcore.NodeID) bool {
	others := 0
	for _, m := range voters {
		if _, member := s.Node(m.Node); member && m.Node != n {
			others++
		}
	}
	return slices.Contains(nodesOf(voters), n) && others <= len(voters)/2
}

// RemovalError returns a *NodeInUseError for node n, or nil if u is zero.
func (u NodeUse) RemovalError(n raftcore.NodeID) error {
	if u == (NodeUse{}) {
		return nil
	}

	return &NodeInUseError{
		Node:             n,
		ReplicaCount:     u.Partitions,
		CoordinatorCount: u.Coordinators,
		IsMetadataVoter:  u.IsMetadataVoter,
		DeletedTopic:     u.DeletedTopic,
	}
}

func (m *nodeCommandHandler) validateRemoveNode(c *metav1.RemoveNode, entryVersion raftcore.Version) error {
	id := raftcore.NodeID(c.GetNodeId())

	switch {
	case m.state.metadataVoters == nil:
		return ErrMetadataVotersUnknown
	case len(m.state.removedNodes) == RemovedNodeHistoryMax && !c.GetForget():
		return &LimitError{"removed nodes", RemovedNodeHistoryMax}
	case m.isMetadataVoter(c.GetNodeId()) && len(m.state.metadataVoters.GetNodeIds()) == 1:
		return fmt.Errorf("%w: node %d is the only voter in the metadata Raft group", ErrNodeInUse, id)
	case c.GetForce():
		return nil
	}

	return m.state.useOfNodeAt(id, entryVersion).RemovalError(id)
}
