package rebalance

import (
	"cmp"
	"slices"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// Disk usage thresholds, as fractions of a disk's size.
const (
	// Replicas move off a disk that is at least diskMoveUsageMin full, to a disk that is at least
	// diskMoveGapMin emptier.
	diskMoveUsageMin = 0.70
	diskMoveGapMin   = 0.20
	// A count move may fill a disk up to countMoveUsageMax, or up to countMoveGapMax above the
	// emptiest disk.
	countMoveUsageMax = 0.60
	countMoveGapMax   = 0.10
	// No move fills a disk beyond usageMax.
	usageMax = 0.90
)

// Node is a running node that may gain and lose replicas.
type Node struct {
	ID        raftcore.NodeID
	DiskBytes uint64 // size of the disk; 0 if unknown
	// UsedBytes includes the replicas that are moving to the node.
	UsedBytes uint64
	// LeavingBytes is the part of UsedBytes that belongs to replicas which are moving away or have
	// just done so. Their space is freed with a delay.
	LeavingBytes uint64
	// RefusesReplicas is true if the node must not get replicas, for example because its disk has
	// stalled.
	RefusesReplicas bool
}

// Group is a Raft group with its placement after any move in progress.
type Group struct {
	ID    raftcore.GroupID
	Nodes []raftcore.NodeID
	Bytes uint64 // size of one replica
	// Fixed is true if the group must not move. Its replicas still count toward their nodes' load.
	Fixed bool
}

// Move replaces a group's replica on node From with a new one on node To.
type Move struct {
	Group    raftcore.GroupID
	From, To raftcore.NodeID
	Bytes    uint64
	Reason   metav1.MoveReason
}

// Plan returns the moves that balance the cluster, in the order in which they should start. It
// updates the Nodes of each group to the planned placement. A group with a replica on a node that
// is not in nodes does not move.
func Plan(racks metadata.RackLayout, nodes []Node, groups []Group) []Move {
	p := &planner{racks: racks, nodeByID: make(map[raftcore.NodeID]*plannedNode, len(nodes))}
	for _, n := range nodes {
		p.nodeByID[n.ID] = &plannedNode{Node: n}
		p.nodes = append(p.nodes, p.nodeByID[n.ID])
	}
	var movable []*Group
	for i := range groups {
		if g := &groups[i]; p.addGroup(g) {
			movable = append(movable, g)
		}
	}
	for _, g := range movable {
		for p.planRackMove(g) {
		}
	}
	p.planDiskMoves()
	p.planCountMoves()
	return p.moves
}

// planner holds the state of the cluster after the moves planned so far.
type planner struct {
	racks    metadata.RackLayout
	nodes    []*plannedNode
	nodeByID map[raftcore.NodeID]*plannedNode
	moves    []Move
}

type plannedNode struct {
	Node
	replicaCount int
	// candidates lists the groups that may move off the node. It is not updated by planned moves, so
	// a plan never moves the same replica twice.
	candidates []*Group
}

// usageWith returns the disk usage after the node has received the given bytes. It assumes that no
// space is freed in the meantime.
func (n *plannedNode) usageWith(bytes uint64) float64 { return n.fractionOfDisk(n.UsedBytes + bytes) }

// usageWithout returns the disk usage after the given bytes and all leaving replicas are freed.
func (n *plannedNode) usageWithout(bytes uint64) float64 {
	return n.fractionOfDisk(n.UsedBytes - min(n.UsedBytes, n.LeavingBytes+bytes))
}

func (n *plannedNode) fractionOfDisk(bytes uint64) float64 {
	if n.DiskBytes == 0 {
		return 0
	}
	return float64(bytes) / float64(n.DiskBytes)
}

func compareReplicaCounts(a, b *plannedNode) int {
	return cmp.Or(cmp.Compare(a.replicaCount, b.replicaCount), cmp.Compare(a.ID, b.ID))
}

// addGroup adds a group's replicas to their nodes, and reports whether the group may move.
func (p *planner) addGroup(g *Group) bool {
	movable := !g.Fixed && !slices.ContainsFunc(g.Nodes, func(id raftcore.NodeID) bool { return p.nodeByID[id] == nil })
	for _, id := range g.Nodes {
		if n := p.nodeByID[id]; n != nil {
			n.replicaCount++
			if movable {
				n.candidates = append(n.candidates, g)
			}
		}
	}
	return movable
}

// canMove reports whether a move meets the conditions that apply in every phase.
func (p *planner) canMove(g *Group, from, to *plannedNode) bool {
	return !to.RefusesReplicas && slices.Contains(g.Nodes, from.ID) && !slices.Contains(g.Nodes, to.ID) &&
		to.usageWith(g.Bytes) <= usageMax && p.racks.SpreadGain(g.Nodes, from.ID, to.ID) >= 0
}

func (p *planner) addMove(g *Group, from, to *plannedNode, reason metav1.MoveReason) {
	g.Nodes[slices.Index(g.Nodes, from.ID)] = to.ID
	from.replicaCount, from.LeavingBytes = from.replicaCount-1, from.LeavingBytes+g.Bytes
	to.replicaCount, to.UsedBytes = to.replicaCount+1, to.UsedBytes+g.Bytes
	p.moves = append(p.moves, Move{g.ID, from.ID, to.ID, g.Bytes, reason})
}

// planRackMove moves one replica out of the group's critical rack, and reports whether it did. It
// takes the replica from the node with the most replicas, which saves a count move later. The
// destination is in the rack with the fewest of the group's replicas.
func (p *planner) planRackMove(g *Group) bool {
	if !p.racks.Repairable(g.Nodes) {
		return false
	}
	rack, _ := p.racks.CriticalRack(g.Nodes)
	var from, to *plannedNode
	for _, id := range g.Nodes { // on a tie the later node wins, because the first is the preferred leader
		if n := p.nodeByID[id]; p.racks.Rack(id) == rack && (from == nil || n.replicaCount >= from.replicaCount) {
			from = n
		}
	}
	bestGain := 0
	for _, n := range p.nodes {
		gain := p.racks.SpreadGain(g.Nodes, from.ID, n.ID)
		if p.canMove(g, from, n) && (gain > bestGain || to != nil && gain == bestGain && n.replicaCount < to.replicaCount) {
			to, bestGain = n, gain
		}
	}
	if to != nil {
		p.addMove(g, from, to, metav1.MoveReason_MOVE_REASON_RACK)
	}
	return to != nil
}

// planDiskMoves moves replicas off full disks. It starts with the fullest disk and its largest
// replica.
func (p *planner) planDiskMoves() {
	fullestFirst := slices.Clone(p.nodes)
	slices.SortStableFunc(fullestFirst, func(a, b *plannedNode) int { return cmp.Compare(b.usageWithout(0), a.usageWithout(0)) })
	for _, from := range fullestFirst {
		if from.usageWithout(0) < diskMoveUsageMin {
			continue
		}
		slices.SortStableFunc(from.candidates, func(a, b *Group) int { return cmp.Compare(b.Bytes, a.Bytes) })
		for _, g := range from.candidates {
			if g.Bytes == 0 || from.usageWithout(0) < diskMoveUsageMin {
				break
			}
			if to := p.emptiestDiskFor(g, from); to != nil {
				p.addMove(g, from, to, metav1.MoveReason_MOVE_REASON_DISK)
			}
		}
	}
}

// emptiestDiskFor returns the destination for a disk move, or nil if no disk is empty enough.
func (p *planner) emptiestDiskFor(g *Group, from *plannedNode) (best *plannedNode) {
	for _, n := range p.nodes {
		emptyEnough := n.DiskBytes > 0 && n.usageWith(0)+diskMoveGapMin <= from.usageWithout(0) && n.usageWith(g.Bytes) <= from.usageWithout(g.Bytes)
		if emptyEnough && p.canMove(g, from, n) && (best == nil || n.usageWith(g.Bytes) < best.usageWith(g.Bytes)) {
			best = n
		}
	}
	return best
}

// planCountMoves evens out the number of replicas per node. It takes each node's replicas in a
// fixed pseudo-random order, so that every topic contributes its share.
func (p *planner) planCountMoves() {
	for _, n := range p.nodes {
		slices.SortFunc(n.candidates, func(a, b *Group) int { return cmp.Compare(shuffleKey(a.ID, n.ID), shuffleKey(b.ID, n.ID)) })
	}
	// Each pair of nodes passes over the source's candidates once, which bounds the cost of a plan.
	examined := map[[2]raftcore.NodeID]int{}
	for p.planCountMove(examined) {
	}
}

// planCountMove plans one count move, and reports whether there was one.
func (p *planner) planCountMove(examined map[[2]raftcore.NodeID]int) bool {
	slices.SortFunc(p.nodes, compareReplicaCounts)
	emptiest := p.lowestDiskUsage()
	for _, from := range slices.Backward(p.nodes) {
		for _, to := range p.nodes {
			if from.replicaCount-to.replicaCount < 2 {
				break
			}
			pair := [2]raftcore.NodeID{from.ID, to.ID}
			i := slices.IndexFunc(from.candidates[examined[pair]:], func(g *Group) bool {
				limit := max(countMoveUsageMax, min(emptiest, from.usageWithout(g.Bytes))+countMoveGapMax)
				return to.usageWith(g.Bytes) <= limit && p.canMove(g, from, to)
			})
			if i < 0 {
				examined[pair] = len(from.candidates)
				continue
			}
			examined[pair] += i + 1
			p.addMove(from.candidates[examined[pair]-1], from, to, metav1.MoveReason_MOVE_REASON_REPLICA_COUNT)
			return true
		}
	}
	return false
}

// lowestDiskUsage returns the usage of the emptiest disk of known size, or 1 if there is none.
func (p *planner) lowestDiskUsage() float64 {
	lowest := 1.0
	for _, n := range p.nodes {
		if n.DiskBytes > 0 {
			lowest = min(lowest, n.usageWithout(0))
		}
	}
	return lowest
}

// shuffleKey returns a pseudo-random number that is unique per group on a node.
func shuffleKey(g raftcore.GroupID, n raftcore.NodeID) uint64 {
	const odd = 0x9e3779b97f4a7c15 // multiplying by an odd number permutes the 64-bit integers
	x := (uint64(g) + uint64(n)<<32) * odd
	return (x ^ x>>32) * odd
}
