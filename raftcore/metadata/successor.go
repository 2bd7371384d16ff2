package metadata

import (
	"slices"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

// Successor returns the node that has replaced node n, or nil if there is none. A node has replaced
// n if it is up and advertises the peer address of n, while n is down. isUp reports whether a node
// is up.
//
// The relation is not stored. It ends when n returns at another address, and it is reversed when n
// returns at the same address in place of its successor.
func (s *State) Successor(n raftcore.NodeID, isUp func(raftcore.NodeID) bool) *metav1.Node {
	old, _ := s.Node(n)
	if old.GetPeerAddr() == "" || isUp(n) {
		return nil
	}

	for _, other := range slices.Backward(s.nodes) {
		if other.GetPeerAddr() == old.GetPeerAddr() && isUp(raftcore.NodeID(other.GetNodeId())) {
			return other
		}
	}
	return nil
}

// CanRebuildWithout reports whether a majority of the Raft group's current voters is not lost. Only
// then can the Raft group elect a leader and copy its data to new replicas.
func (g *Group) CanRebuildWithout(isLost func(raftcore.NodeID) bool) bool {
	left := slices.DeleteFunc(nodesOf(g.Current), isLost)
	return len(left) > len(g.Current)/2
}
