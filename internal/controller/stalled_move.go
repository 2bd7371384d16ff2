package controller

import (
	"slices"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// isMoveStalled reports whether a move waits for a destination that is down or out of disk space.
func (c *controller) isMoveStalled(g metadata.Group) bool {
	return slices.ContainsFunc(c.arrivingReplicas(g), func(m metadata.Member) bool {
		return c.isDown(m.Node) || c.isOutOfSpace(g, m)
	})
}

// abandonFullDestination redirects or cancels a move whose destination has run out of disk space,
// and reports whether it did. An operator's move is never redirected.
func (p *planningRound) abandonFullDestination(g metadata.Group) bool {
	c := p.controller
	original := metadata.Target{Voters: g.Current}.Nodes()

	arriving := c.arrivingReplicas(g)
	i := slices.IndexFunc(arriving, func(m metadata.Member) bool {
		// A replica that replaces another one on the same node has no original to return to.
		return c.isOutOfSpace(g, m) && !slices.Contains(original, m.Node)
	})
	if i < 0 {
		return false
	}

	full, next := arriving[i].Node, original
	if !g.Pinned {
		next = p.nodesWithoutDestination(g, full)
	}

	hasRemovedNode := slices.ContainsFunc(next, func(n raftcore.NodeID) bool {
		_, member := p.clusterMetadata.Node(n)
		return !member
	})
	if next == nil || hasRemovedNode {
		if g.Pinned { // otherwise, the search for another node has recorded the shortage
			p.recordSpaceShortage(g, 0, []raftcore.NodeID{full})
		}
		return false
	}

	c.cfg.Logger.Warn("stopping a replica move, because its destination is out of disk space",
		"group", g.ID, "destination", full, "nodes", next)
	command := p.setTargetReplicas(g.ID, next, true)
	command.ExpectedTargetId = g.Open.ID
	command.Ordered = g.Pinned // keeps the partition pinned

	return true
}

// nodesWithoutDestination returns the nodes of g's move, with the destination full replaced by
// another node or by the move's source. It returns nil if the move only adds replicas and no other
// node has room. Such a move must stay open, because it records the higher replication factor.
func (p *planningRound) nodesWithoutDestination(g metadata.Group, full raftcore.NodeID) []raftcore.NodeID {
	next := g.Open.Nodes()
	taken, racks := map[raftcore.NodeID]bool{}, map[string]int{}

	var source raftcore.NodeID
	for _, m := range g.Current {
		taken[m.Node] = true
		if !slices.Contains(next, m.Node) {
			source = m.Node
		}
	}
	for _, n := range withoutNode(next, full) {
		taken[n] = true
		racks[p.rackOf(n)]++
	}

	replacement, _ := p.pickNodeForReplica(g, source, taken, racks)
	if replacement == 0 {
		replacement = source
	}
	if replacement == 0 {
		return nil
	}

	p.replicasPerNode[full]--
	p.replicasPerNode[replacement]++
	next[slices.Index(next, full)] = replacement

	return next
}
