package metadata

import (
	"math"
	"slices"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/leadership"
)

// RackLayout describes which nodes are in which rack. Health checks, the controller and the
// simulator all use it to evaluate the placement of a Raft group's voters, so that they reach the
// same conclusions. Nodes without a rack count as one rack.
type RackLayout struct {
	rackByNode      map[raftcore.NodeID]string
	racks           []string       // sorted racks with at least one non-draining node
	nodeCountByRack map[string]int // number of non-draining nodes per rack
	drainingNodes   []raftcore.NodeID
}

// NewRackLayout returns the layout of the given nodes.
func NewRackLayout(nodes []*metav1.Node) RackLayout {
	l := RackLayout{rackByNode: make(map[raftcore.NodeID]string, len(nodes)), nodeCountByRack: map[string]int{}}
	for _, n := range nodes {
		id := raftcore.NodeID(n.GetNodeId())
		l.rackByNode[id] = n.GetRack()
		if n.GetState() == metav1.NodeState_NODE_STATE_DRAINING {
			l.drainingNodes = append(l.drainingNodes, id)
			continue
		}

		l.nodeCountByRack[n.GetRack()]++
		if l.nodeCountByRack[n.GetRack()] == 1 {
			l.racks = append(l.racks, n.GetRack())
		}
	}

	slices.Sort(l.racks)
	return l
}

// Rack returns the rack of node n.
func (l RackLayout) Rack(n raftcore.NodeID) string { return l.rackByNode[n] }

// Racks returns the sorted names of the racks that have a node which is not draining.
func (l RackLayout) Racks() []string { return l.racks }

// NodeCount returns the number of nodes in a rack that are not draining.
func (l RackLayout) NodeCount(rack string) int { return l.nodeCountByRack[rack] }

// AllNodesHaveRacks reports whether every node that is not draining has a rack.
func (l RackLayout) AllNodesHaveRacks() bool { return len(l.racks) > 0 && l.nodeCountByRack[""] == 0 }

// CountInRack returns how many of the nodes are in a rack.
func (l RackLayout) CountInRack(nodes []raftcore.NodeID, rack string) (count int) {
	for _, n := range nodes {
		if l.rackByNode[n] == rack {
			count++
		}
	}
	return count
}

// RackWithMostVoters returns the rack with the most voters, and reports whether the Raft group
// would lose its majority without that rack. In a tie, it returns the rack that comes first in
// voters.
func (l RackLayout) RackWithMostVoters(voters []raftcore.NodeID) (rack string, critical bool) {
	most := 0
	for _, n := range voters {
		if count := l.CountInRack(voters, l.rackByNode[n]); count > most {
			rack, most = l.rackByNode[n], count
		}
	}
	return rack, most > 0 && 2*most >= len(voters)
}

// RackSpreadGain returns how much the spread of voters over racks improves if one voter moves
// between the two given nodes. The result is positive if the spread becomes more even, 0 if it is
// unchanged, and negative if it becomes less even.
func (l RackLayout) RackSpreadGain(voters []raftcore.NodeID, from, to raftcore.NodeID) int {
	if l.rackByNode[from] == l.rackByNode[to] {
		return 0
	}
	return l.CountInRack(voters, l.rackByNode[from]) - l.CountInRack(voters, l.rackByNode[to]) - 1
}

// BestRank returns the lowest rank that p gives to a rack of the nodes.
func (l RackLayout) BestRank(nodes []raftcore.NodeID, p leadership.Preference) int {
	best := math.MaxInt
	for _, n := range nodes {
		best = min(best, p.Rank(l.rackByNode[n]))
	}
	return best
}

// PreferenceGain returns how much the BestRank of the voters improves if one of them moves between
// the two given nodes.
func (l RackLayout) PreferenceGain(voters []raftcore.NodeID, from, to raftcore.NodeID, p leadership.Preference) int {
	after := p.Rank(l.rackByNode[to])
	for _, n := range voters {
		if n != from {
			after = min(after, p.Rank(l.rackByNode[n]))
		}
	}
	return l.BestRank(voters, p) - after
}

// CanImproveRackTolerance reports whether the voters would lose their majority if one rack failed,
// and moving one voter from that rack to a non-draining node would spread them more evenly. It
// always returns false if some non-draining node has no rack.
func (l RackLayout) CanImproveRackTolerance(voters []raftcore.NodeID) bool {
	rack, critical := l.RackWithMostVoters(voters)
	if !critical || !l.AllNodesHaveRacks() {
		return false
	}

	most := l.CountInRack(voters, rack)
	staying := slices.DeleteFunc(slices.Clone(voters), func(n raftcore.NodeID) bool {
		return slices.Contains(l.drainingNodes, n)
	})
	return slices.ContainsFunc(l.racks, func(other string) bool {
		return l.CountInRack(voters, other) <= most-2 && l.CountInRack(staying, other) < l.nodeCountByRack[other]
	})
}

// MetadataVotersMax returns how many voters the metadata Raft group should have at most. That is
// normally five. It is three if three voters would survive the loss of any one rack, but five would
// not. For example, if five nodes are in the racks a, a, a, b and c, then five voters would lose
// their majority with rack a.
func (l RackLayout) MetadataVotersMax() int {
	// Five voters survive the loss of a rack only if no rack holds more than two of them.
	usable := 0
	for _, rack := range l.racks {
		usable += min(l.nodeCountByRack[rack], MetadataVotersMax/2)
	}

	if l.AllNodesHaveRacks() && len(l.racks) >= 3 && usable < MetadataVotersMax {
		return 3
	}
	return MetadataVotersMax
}
