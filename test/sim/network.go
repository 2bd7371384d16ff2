package main

import (
	"slices"
	"time"

	"github.com/multiraftd/multiraftd/transport"
)

// network connects the nodes and tracks which directions are cut.
type network struct {
	w       *world
	net     *transport.Inproc
	cuts    map[[2]uint64]int // how many faults cut a direction now
	cutEras map[[2]uint64]int // how often all of them were healed at once
	era     int               // counts the times that all cuts were healed at once
	lossy   bool              // the network loses messages, or delivers them very late
	// connected is since when nothing has been cut.
	connected time.Duration
}

func newNetwork(w *world) network {
	return network{
		w: w, cuts: map[[2]uint64]int{}, cutEras: map[[2]uint64]int{},
		net: transport.NewInproc(w.loop.after, func(n uint64) uint64 { return w.rnd.Uint64N(n) }),
	}
}

func (nw *network) partition(k faultKind, n *node) {
	w := nw.w
	heal := w.between(50*time.Millisecond, 4*time.Second)
	switch k {
	case cutOneWay:
		m := w.other(n)
		w.fire(k, "nothing goes from node %d to node %d for %v", n.id, m.id, heal)
		nw.cut(n.id, m.id, heal)
	case cutOff:
		w.fire(k, "node %d is cut off for %v", n.id, heal)
		for _, m := range w.nodes {
			if m != n {
				nw.cut(n.id, m.id, heal)
				nw.cut(m.id, n.id, heal)
			}
		}
	case muted:
		w.fire(k, "nobody hears node %d for %v", n.id, heal)
		for _, m := range w.nodes {
			if m == n {
				continue
			}
			nw.cut(n.id, m.id, heal)
			if w.chance(500) { // it hears some of them
				nw.cut(m.id, n.id, heal)
			}
		}
	case split:
		side := w.rnd.IntN(1 << len(w.nodes))
		w.fire(k, "the network splits for %v, sides %0*b", heal, len(w.nodes), side)
		for i, a := range w.nodes {
			for j, b := range w.nodes {
				if side>>i&1 != side>>j&1 {
					nw.cut(a.id, b.id, heal)
				}
			}
		}
	}
}

// cut closes one direction for a while. Several faults may hold it closed.
func (nw *network) cut(from, to uint64, d time.Duration) {
	at := [2]uint64{from, to}
	if nw.cuts[at]++; nw.cuts[at] == 1 {
		nw.net.Cut(from, to)
	}
	era, cutEra := nw.era, nw.cutEras[at]
	nw.w.loop.after(d, func() {
		if era != nw.era || cutEra != nw.cutEras[at] { // all were healed at once
			return
		}
		if nw.cuts[at]--; nw.cuts[at] == 0 {
			nw.net.Heal(from, to)
		}
		nw.connected = nw.w.loop.now
	})
}

func (nw *network) networkShape() transport.Faults {
	w := nw.w
	return transport.Faults{
		Pause:        time.Duration(w.limits.pauseMillis) * time.Millisecond,
		LossPerMille: w.shape.lossPerMille, DuplicatePerMille: w.shape.dupPerMille, Reorder: w.shape.reorder,
		DelayMin: time.Millisecond, DelayMax: w.shape.delayMax, LatePerMille: w.shape.latePerMille, LateCopyPerMille: w.shape.lateCopyPerMille, LateMax: lateMax,
		ChunkLossPerMille: max(w.shape.lossPerMille, w.shape.snapshots.lossPerMille), ChunkSpoilPerMille: w.shape.snapshots.spoilPerMille,
	}
}

// isolate closes both directions between a node and all others, for good.
func (nw *network) isolate(n *node) {
	for _, m := range nw.w.nodes {
		if m != n {
			nw.cut(n.id, m.id, forever)
			nw.cut(m.id, n.id, forever)
		}
	}
}

// networkFaults takes over what the network has counted.
func (nw *network) networkFaults() {
	w := nw.w
	c := nw.net.Counters()
	w.fired[lost], w.fired[doubled], w.fired[overtaken], w.fired[late] = c.FramesLost.Load(), c.FramesDoubled.Load(), c.FramesOvertaken.Load(), c.FramesLate.Load()
	w.fired[chunkLost], w.fired[chunkSpoilt] = c.SnapshotChunksLost.Load(), c.SnapshotChunksSpoilt.Load()
	w.fired[logReplaced] = w.counters.SnapshotsInstalled.Load()
	if w.shape.delayMax > 2*time.Millisecond {
		w.fired[delayed] = c.FramesSent.Load()
	}
}

// unsettle makes the network lose a third of what is sent.
func (nw *network) unsettle() {
	f := nw.networkShape()
	f.LossPerMille = 333
	nw.net.SetFaults(f)
	nw.lossy = true
}

// alone says that nobody hears a node, for good.
func (nw *network) alone(n *node) bool {
	return !slices.ContainsFunc(nw.w.nodes, func(m *node) bool { return m != n && nw.cuts[[2]uint64{n.id, m.id}] == 0 })
}

// cutNow says whether any direction is cut.
func (nw *network) cutNow() bool {
	for _, count := range nw.cuts { // any of them, in any order
		if count > 0 {
			return true
		}
	}
	return false
}

// reconnect ends whatever holds a direction closed.
func (nw *network) reconnect(from, to uint64) {
	at := [2]uint64{from, to}
	if nw.cuts[at] > 0 {
		nw.net.Heal(from, to)
		nw.connected = nw.w.loop.now
	}
	nw.cuts[at] = 0
	nw.cutEras[at]++
}

func (nw *network) reaches(from, to *node) bool {
	return from == to || nw.cuts[[2]uint64{from.id, to.id}] == 0 && nw.cuts[[2]uint64{to.id, from.id}] == 0
}

const forever = 1000 * time.Hour
