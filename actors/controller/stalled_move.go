package controller

import (
	"cmp"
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

// largeMoveBytesMin is the size from which a partial copy is worth waiting for.
const largeMoveBytesMin = 64 << 20

// awaitsDestinationRestart reports whether a large move should wait for a destination that is down,
// instead of losing its progress. The wait ends before the node's replicas would be replaced.
func (c *controller) awaitsDestinationRestart(g metadata.Group) bool {
	waitTicks := c.cfg.RebalanceAfterTicks / 2
	if c.cfg.ReplaceAfterTicks > 0 {
		waitTicks = min(waitTicks, c.cfg.ReplaceAfterTicks/2)
	}

	isLost := func(m metadata.Member) bool {
		return c.latestClusterTick.TicksSinceLastMessage[m.Node] >= waitTicks || c.isOutOfSpace(g, m)
	}
	return c.replicaSize(g).Bytes >= largeMoveBytesMin && !slices.ContainsFunc(c.arrivingReplicas(g), isLost)
}

// abandonFullDestination redirects or cancels a move whose destination has run out of disk space,
// and reports whether it did.
func (p *planningRound) abandonFullDestination(g metadata.Group) bool {
	c := p.controller
	for _, m := range c.arrivingReplicas(g) {
		if !c.isOutOfSpace(g, m) {
			continue
		}

		next := p.nodesAfterAbandoning(g, m)
		if next == nil || slices.ContainsFunc(next, p.isRemoved) {
			continue
		}

		c.cfg.Logger.Warn("stopping a replica move, because its destination is out of disk space",
			"group", g.ID, "destination", m.Node, "nodes", next)
		command := p.setTargetReplicas(g.ID, next, true)
		command.ExpectedTargetId = g.Open.ID
		command.Ordered = g.Pinned // keeps the partition pinned
		p.moveSlots.take(c.copyingNodes(g, next))

		return true
	}
	return false
}

// nodesAfterAbandoning returns the nodes that g should move to because the arriving replica full is
// out of space. It returns nil if the move has to stay open.
func (p *planningRound) nodesAfterAbandoning(g metadata.Group, full metadata.Member) []raftcore.NodeID {
	original := metadata.Target{Voters: g.Current}.Nodes()

	switch {
	case slices.Contains(original, full.Node):
		if !p.mayRedirectRebuild(g, full) {
			return nil
		}
		return p.redirectMove(g, full.Node, full.Node)

	case g.Pinned && !slices.ContainsFunc(original, p.isRemoved):
		return original // an operator's move is redirected only if it cannot be canceled

	default:
		return p.redirectMove(g, full.Node, p.healthiestSource(g))
	}
}

// mayRedirectRebuild reports whether the replica m, which is rebuilt in place, may go to another
// node. Its own node first gets a minute to free the old copy.
func (p *planningRound) mayRedirectRebuild(g metadata.Group, m metadata.Member) bool {
	c := p.controller
	r := c.space.refusals[raftGroupNodeKey{g.ID, m.Node}]
	keepsRefusing := r.lastTick == c.nowTicks && r.lastTick-r.firstTick >= c.cfg.MinuteTicks

	return keepsRefusing && !g.Pinned && !p.moveSlots.isClusterBusy(0)
}

// healthiestSource returns the node that is most worth keeping among those that g is moving away
// from. It returns 0 if the move only adds replicas. g must have a leader.
func (p *planningRound) healthiestSource(g metadata.Group) raftcore.NodeID {
	sources := slices.DeleteFunc(slices.Clone(g.Current), func(m metadata.Member) bool {
		return slices.Contains(g.Open.Nodes(), m.Node)
	})
	if len(sources) == 0 {
		return 0
	}

	healthy := p.healthyVoters(g, g.Open.Voters, p.controller.leaderReport(g.ID))
	rank := func(m metadata.Member) int {
		switch {
		case p.isRemoved(m.Node):
			return 3
		case !p.controller.isAlive(m.Node):
			return 2
		case !slices.Contains(healthy, uint64(m.ID)):
			return 1
		default:
			return 0
		}
	}

	return slices.MinFunc(sources, func(a, b metadata.Member) int { return cmp.Compare(rank(a), rank(b)) }).Node
}

// redirectMove returns the nodes of g's move, with the destination full replaced by another node or
// else by source. It returns nil if no other node has room and there is no source to return to. A
// move that only adds replicas must stay open, because it records the higher replication factor.
func (p *planningRound) redirectMove(g metadata.Group, full, source raftcore.NodeID) []raftcore.NodeID {
	next := g.Open.Nodes()
	taken := map[raftcore.NodeID]bool{}
	racks := map[string]int{}

	for _, m := range g.Current {
		taken[m.Node] = true
	}

	for _, n := range withoutNode(next, full) {
		taken[n] = true
		racks[p.rackOf(n)]++
	}

	picked, _ := p.pickNodeForReplica(g, source, taken, racks)
	replacement := cmp.Or(picked, source, full)
	if replacement == full {
		return nil
	}

	p.replicasPerNode[full]--
	p.replicasPerNode[replacement]++
	next[slices.Index(next, full)] = replacement

	return next
}

func (s *sharedPlannerState) isRemoved(n raftcore.NodeID) bool {
	_, member := s.clusterMetadata.Node(n)
	return !member
}
