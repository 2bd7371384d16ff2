package main

import (
	"slices"
	"time"

	"github.com/multiraftd/multiraftd/transport"
)

// network connects the simulated nodes, and tracks which links between them are cut. Each direction
// of a link can be cut separately.
type network struct {
	sim                *simulation
	inProcessTransport *transport.InprocNetwork
	blockCountByLink   map[[2]uint64]int // active faults that cut each link, keyed by {from, to}
	// reconnectCountByLink counts the reconnect calls for each {from, to} link. A timer that would
	// end a link cut does nothing if this count has changed since the cut.
	reconnectCountByLink map[[2]uint64]int
	// healAllFaultsCount counts the calls of faultInjector.stop, which restores all links. The
	// timer that ends a link cut does nothing if this count has changed since the cut began.
	healAllFaultsCount int
	// lossy is true while messages are being lost or delivered very late.
	lossy bool
	// lastReconnectAt is the most recent time at which a cut link was restored.
	lastReconnectAt time.Duration
}

func newNetwork(sim *simulation) network {
	inproc := transport.NewInprocNetwork(sim.eventLoop.scheduleAfter, func(n uint64) uint64 {
		return sim.rnd.Uint64N(n)
	})
	inproc.OnCorruptFrame = func(err error) { sim.failf("a frame is corrupt", "%v", err) }

	return network{
		sim: sim, blockCountByLink: map[[2]uint64]int{}, reconnectCountByLink: map[[2]uint64]int{},
		inProcessTransport: inproc,
	}
}

func (nw *network) injectNetworkPartition(k faultKind, n *node) {
	sim := nw.sim
	length := sim.randomDuration(50*time.Millisecond, 4*time.Second)
	switch k {
	case linkCutOneWay:
		m := sim.randomOtherNode(n)
		sim.recordFault(k, "nothing goes from node %d to node %d for %v", n.id, m.id, length)
		nw.blockLink(n.id, m.id, length)
	case nodeIsolated:
		sim.recordFault(k, "node %d is cut off for %v", n.id, length)
		for _, m := range sim.nodes {
			if m != n {
				nw.blockLink(n.id, m.id, length)
				nw.blockLink(m.id, n.id, length)
			}
		}
	case outboundLinksCut:
		sim.recordFault(k, "messages from node %d are dropped for %v", n.id, length)
		for _, m := range sim.nodes {
			if m == n {
				continue
			}
			nw.blockLink(n.id, m.id, length)
			if sim.randomBoolPerMille(500) { // also cut some inbound links
				nw.blockLink(m.id, n.id, length)
			}
		}
	case networkSplit:
		side := sim.rnd.IntN(1 << len(sim.nodes))
		sim.recordFault(k, "the network splits for %v, sides %0*b", length, len(sim.nodes), side)
		for i, a := range sim.nodes {
			for j, b := range sim.nodes {
				if side>>i&1 != side>>j&1 {
					nw.blockLink(a.id, b.id, length)
				}
			}
		}
	}
}

// blockLink cuts one direction of a link for the duration d. If several cuts overlap, the link is
// restored when the last one ends.
func (nw *network) blockLink(from, to uint64, d time.Duration) {
	at := [2]uint64{from, to}
	nw.blockCountByLink[at]++
	if nw.blockCountByLink[at] == 1 {
		nw.inProcessTransport.CutLink(from, to)
	}

	epoch := nw.healAllFaultsCount
	linkEpoch := nw.reconnectCountByLink[at]
	nw.sim.eventLoop.scheduleAfter(d, func() {
		// Do nothing if the link was restored early, by network.reconnect or faultInjector.stop.
		if epoch != nw.healAllFaultsCount || linkEpoch != nw.reconnectCountByLink[at] {
			return
		}

		nw.blockCountByLink[at]--
		if nw.blockCountByLink[at] == 0 {
			nw.inProcessTransport.RestoreLink(from, to)
		}
		nw.lastReconnectAt = nw.sim.eventLoop.now
	})
}

func (nw *network) configuredFaults() transport.NetworkFaults {
	sim := nw.sim
	return transport.NetworkFaults{
		FlushDelay:               time.Duration(sim.limits.peerSendDelayMillis) * time.Millisecond,
		LossPerMille:             sim.config.frameLossPerMille,
		DuplicatePerMille:        sim.config.frameDuplicatePerMille,
		AllowReordering:          sim.config.reorderFrames,
		DelayMin:                 time.Millisecond,
		DelayMax:                 sim.config.frameDelayMax,
		LongDelayPerMille:        sim.config.lateFramePerMille,
		DelayedDuplicatePerMille: sim.config.lateDuplicatePerMille,
		LongDelayMax:             lateFrameDelayMax,
		ChunkLossPerMille:        max(sim.config.frameLossPerMille, sim.config.snapshots.chunkLossPerMille),
		ChunkCorruptPerMille:     sim.config.snapshots.chunkCorruptPerMille,
	}
}

// isolate cuts a node off from all others, in both directions and without a time limit.
func (nw *network) isolate(n *node) {
	for _, m := range nw.sim.nodes {
		if m != n {
			nw.blockLink(n.id, m.id, forever)
			nw.blockLink(m.id, n.id, forever)
		}
	}
}

// collectFaultCounts copies the transport's counters into the simulation's fault counts.
func (nw *network) collectFaultCounts() {
	sim := nw.sim
	c := nw.inProcessTransport.Counters()
	sim.faultCounts[frameLost] = c.FramesLost.Load()
	sim.faultCounts[frameDuplicated] = c.FramesDuplicated.Load()
	sim.faultCounts[frameReordered] = c.FramesReordered.Load()
	sim.faultCounts[frameVeryLate] = c.FramesDelayed.Load()
	sim.faultCounts[snapshotChunkLost], sim.faultCounts[snapshotChunkCorrupted] =
		c.SnapshotChunksLost.Load(), c.SnapshotChunksCorrupted.Load()
	sim.faultCounts[snapshotInstalled] = sim.actorMetrics.SnapshotsInstalled.Load()
	if sim.config.frameDelayMax > 2*time.Millisecond {
		sim.faultCounts[frameDelayed] = c.FramesSent.Load()
	}
}

// countMessageLosses implements dispatch.Config.MessageLosses for all nodes. A lost or reordered
// frame counts too, because a real connection would have to break for that.
func (nw *network) countMessageLosses() uint64 {
	c := nw.inProcessTransport.Counters()
	losses := c.FramesLost.Load() + c.FramesReordered.Load() + c.ConnectionsOpened.Load() + c.ConnectionsLost.Load() +
		c.NodeReportsCoalesced.Load()
	c.Each(func(name, _, _, _ string, v uint64) {
		if name == "transport_controls_dropped_total" || name == "transport_reports_dropped_total" {
			losses += v
		}
	})
	return losses
}

// makeLossy makes the network drop a third of all frames.
func (nw *network) makeLossy() {
	f := nw.configuredFaults()
	f.LossPerMille = 333
	nw.inProcessTransport.SetFaults(f)
	nw.lossy = true
}

// isIsolated reports whether all of a node's outbound links are cut.
func (nw *network) isIsolated(n *node) bool {
	return !slices.ContainsFunc(nw.sim.nodes, func(m *node) bool {
		return m != n && nw.blockCountByLink[[2]uint64{n.id, m.id}] == 0
	})
}

// hasBlockedLinks reports whether any direction of any link is cut.
func (nw *network) hasBlockedLinks() bool {
	for _, count := range nw.blockCountByLink { // any match will do: the order does not matter
		if count > 0 {
			return true
		}
	}
	return false
}

// reconnect restores one direction of a link, however many faults have cut it.
func (nw *network) reconnect(from, to uint64) {
	at := [2]uint64{from, to}
	if nw.blockCountByLink[at] > 0 {
		nw.inProcessTransport.RestoreLink(from, to)
		nw.lastReconnectAt = nw.sim.eventLoop.now
	}
	nw.blockCountByLink[at] = 0
	nw.reconnectCountByLink[at]++
}

func (nw *network) canReach(from, to *node) bool {
	return from == to ||
		nw.blockCountByLink[[2]uint64{from.id, to.id}] == 0 && nw.blockCountByLink[[2]uint64{to.id, from.id}] == 0
}

const forever = 1000 * time.Hour
