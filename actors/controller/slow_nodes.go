package controller

import (
	"maps"
	"slices"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// SlowNodeFactor is how many times slower than the other links a slow node's links must be.
const SlowNodeFactor = 4

const (
	// A node is demoted once it has been slow for this many election timeouts.
	slowElectionTimeoutsMin = 2
	// A demotion ends once the node has not been slow for a hold time. The time doubles with each
	// demotion, because a node may be slow only while it leads.
	demotionHoldMinutesMin = 5
	demotionHoldMinutesMax = 60
)

// nodePair identifies a link. The lower node ID comes first.
type nodePair [2]raftcore.NodeID

func pairOf(a, b raftcore.NodeID) nodePair { return nodePair{min(a, b), max(a, b)} }

// linksOf returns the values for the links from node n to the given nodes.
func linksOf[V any](n raftcore.NodeID, nodes []raftcore.NodeID, links map[nodePair]V) (own []V) {
	for _, other := range nodes {
		if other != n {
			own = append(own, links[pairOf(n, other)])
		}
	}
	return own
}

// linksWithout returns the values for the links among the given nodes, except for those of node n.
func linksWithout[V any](n raftcore.NodeID, nodes []raftcore.NodeID, links map[nodePair]V) (rest []V) {
	others := slices.DeleteFunc(slices.Clone(nodes), func(other raftcore.NodeID) bool { return other == n })
	for i, a := range others {
		rest = append(rest, linksOf(a, others[:i], links)...)
	}
	return rest
}

// linkDelays holds the longer of each link's two round-trip times, in milliseconds. A link without
// an entry is fast.
type linkDelays map[nodePair]uint32

// typical returns the round-trip time that most links of node n reach.
func (d linkDelays) typical(n raftcore.NodeID, nodes []raftcore.NodeID) uint32 {
	own := linksOf(n, nodes, d)
	if len(own) < 2 {
		return 0
	}

	slices.Sort(own)
	return own[(len(own)-1)/2]
}

// isSlow reports whether most links of node n to the other nodes are slow, both by slowMillis and
// compared with the links among those nodes. A cluster that is slow as a whole has no slow node.
func (d linkDelays) isSlow(n raftcore.NodeID, nodes []raftcore.NodeID, slowMillis uint32) bool {
	typical := d.typical(n, nodes)
	if typical < slowMillis {
		return false
	}

	rest := linksWithout(n, nodes, d)
	slices.Sort(rest)
	return typical/SlowNodeFactor >= rest[len(rest)/2]
}

// slowness is what the controller has observed about one node's links in its term.
type slowness struct {
	// lastSlowTick and lastFastTick start at the first observation.
	lastSlowTick, lastFastTick int
	holdMinutes                int // of the latest demotion; 0 if there was none recently
	congestion                 congestion
}

// planDemotions demotes a node that stays slow, and ends the demotion of one that has recovered.
func (p *planningRound) planDemotions() {
	c, meta := p.controller, p.clusterMetadata
	if c.cfg.SlowRoundTripMillis == 0 {
		return
	}

	maps.DeleteFunc(c.slownessByNode, func(n raftcore.NodeID, _ *slowness) bool {
		_, isMember := meta.Node(n)
		return !isMember
	})

	// A slow node may miss its reports, and then its peers still report the delay of its frames.
	var reporting []raftcore.NodeID
	delays, losses := linkDelays{}, linkLosses{}
	for _, n := range meta.Nodes() {
		id := raftcore.NodeID(n.GetNodeId())
		if c.recentNodeReport(id) != nil {
			reporting = append(reporting, id)
		}
		for _, d := range c.recentNodeReport(id).GetDelays() {
			link := pairOf(id, raftcore.NodeID(d.GetNodeId()))
			delays[link] = max(delays[link], d.GetRoundTripMs())
			losses[link] = losses[link].plus(Segments{d.GetSegmentsSent(), d.GetSegmentsRetransmitted()})
		}
	}

	freeSlots := meta.DemotedNodesMax() - len(meta.DemotedNodes())
	for _, n := range meta.Nodes() {
		id := raftcore.NodeID(n.GetNodeId())
		s := c.observeSlowness(id, reporting, delays, losses)
		fastMinutes := (c.nowTicks - s.lastSlowTick) / c.cfg.MinuteTicks

		switch n.GetDemotion() {
		case metav1.Demotion_DEMOTION_UNSPECIFIED:
			if fastMinutes >= 2*demotionHoldMinutesMax {
				s.holdMinutes = 0
			}
			if freeSlots > 0 && c.nowTicks-s.lastFastTick >= slowElectionTimeoutsMin*c.cfg.ElectionTicks {
				freeSlots--
				s.holdMinutes = min(max(2*s.holdMinutes, demotionHoldMinutesMin), demotionHoldMinutesMax)
				p.proposeDemotion(id, metav1.Demotion_DEMOTION_SLOW)
			}
		case metav1.Demotion_DEMOTION_SLOW:
			if fastMinutes >= max(s.holdMinutes, demotionHoldMinutesMin) {
				p.proposeDemotion(id, metav1.Demotion_DEMOTION_UNSPECIFIED)
			}
		}
	}
}

func (c *controller) observeSlowness(
	n raftcore.NodeID, nodes []raftcore.NodeID, delays linkDelays, losses linkLosses,
) *slowness {
	s := c.slownessByNode[n]
	if s == nil {
		s = &slowness{lastSlowTick: c.nowTicks, lastFastTick: c.nowTicks}
		c.slownessByNode[n] = s
	}

	isCongested := s.congestion.observe(losses.isSlow(n, nodes), delays.typical(n, nodes), c.nowTicks,
		c.cfg.ElectionTicks)
	if isCongested || delays.isSlow(n, nodes, c.cfg.SlowRoundTripMillis) {
		s.lastSlowTick = c.nowTicks
	} else {
		s.lastFastTick = c.nowTicks
	}
	return s
}

func (p *planningRound) proposeDemotion(n raftcore.NodeID, demotion metav1.Demotion) {
	p.metadataCommands = append(p.metadataCommands, metadata.NewSetDemotionCommand(n, demotion, true))
}
