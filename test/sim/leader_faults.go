package main

import (
	"math/rand/v2"
	"time"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/router/dispatch"
)

// leaderFaults forces leadership changes, and keeps old leaders from learning about them.
type leaderFaults struct {
	w        *world
	usurping *rand.Rand // nil = not in this world
}

// handOver asks a leader to let another one lead.
func (lf *leaderFaults) handOver() {
	w := lf.w
	groups := w.groups()
	g := groups[w.rnd.IntN(len(groups))]
	n := w.leaderOf(g)
	if n == nil {
		return
	}
	call := &transferCall{n: n, life: n.life}
	if w.chance(500) {
		call.to = raftcore.NodeID(w.other(n).id)
	}
	if call.to != 0 && w.faults.faulty && w.chance(staleMille) {
		w.clients.askForEnds(n, g, transferDelay, 5)
		w.loop.after(transferDelay, func() {
			if n.alive(call.life) {
				lf.leaveInTheDark(n, uint64(call.to), g)
				lf.transfer(call, g)
			}
		})
		return
	}
	lf.transfer(call, g)
}

// tellToStop does with a node what its operator does: it hands over what it leads, and ends a little later, whatever has
// come of that.
func (lf *leaderFaults) tellToStop(n *node) {
	w := lf.w
	if !n.up || n.paused {
		return
	}
	n.core.Leave()
	led := 0
	for _, g := range w.groups() {
		if w.leaderOf(g) == n {
			lf.transfer(&transferCall{n: n, life: n.life}, g)
			led++
		}
	}
	w.fire(toldToStop, "node %d is told to stop, and leads %d groups", n.id, led)
	life := n.life
	n.stopping = true
	w.loop.after(w.between(10*time.Millisecond, 2*electionTimeout), func() {
		if n.alive(life) {
			n.crash()
			n.restartLater(2 * electionTimeout)
			w.faults.spreadNews(n)
		}
	})
}

// transferDelay is long enough for some reads to be answered.
const transferDelay = 200 * time.Millisecond

func (lf *leaderFaults) transfer(call *transferCall, g raftcore.GroupID) {
	call.n.open[call] = true
	call.n.core.Dispatch(dispatch.Routed{Group: g, Msg: &actors.Transfer{To: call.to, Reply: call}})
}

type transferCall struct {
	n    *node
	life int
	to   raftcore.NodeID
}

// Transferred is part of actors.TransferReply.
func (c *transferCall) Transferred(to raftcore.NodeID, err error) {
	w := c.n.w
	if !c.n.alive(c.life) {
		return
	}
	delete(c.n.open, c)
	if err != nil {
		return
	}
	w.fire(handedOver, "node %d hands over to node %d", c.n.id, to)
	if c.to != 0 && to != c.to {
		w.violate("a transfer ends elsewhere", "from node %d to node %d, asked was %d", c.n.id, to, c.to)
	}
}

// staleMille is how often two leaders of a group are led into temptation.
const staleMille = 500

// strikeStale is for when a group has a new leader and the old one has not heard of it: in a while the old one sees all
// the others again, which know better, but not the new one; and readers ask it for the end just then.
func (lf *leaderFaults) strikeStale(n *node, g raftcore.GroupID) {
	w := lf.w
	old := lf.staleLeader(n, g)
	if old == nil || !w.faults.faulty || !w.chance(staleMille) {
		return
	}
	w.fire(staleMet, "node %d, which led group %d, is to meet all but node %d", old.id, g, n.id)
	meet := w.between(0, electionTimeout/2)
	w.network.cut(old.id, n.id, meet+electionTimeout)
	w.network.cut(n.id, old.id, meet+electionTimeout)
	era := w.network.era
	w.loop.after(meet, func() {
		if era != w.network.era { // who is cut off in the calm stays so
			return
		}
		for _, m := range w.nodes {
			if m != old && m != n {
				w.network.reconnect(old.id, m.id)
				w.network.reconnect(m.id, old.id)
			}
		}
	})
	w.clients.askForEnds(old, g, meet+50*time.Millisecond, 1)
}

// leaveInTheDark lets a leader that hands over hear nothing of its successor, nor be heard by others who would answer
// it. What they sent before still arrives, late.
func (lf *leaderFaults) leaveInTheDark(old *node, successor uint64, g raftcore.GroupID) {
	w := lf.w
	d := w.between(electionTimeout/2, 2*electionTimeout)
	w.fire(staleLeft, "node %d, which hands group %d over to node %d, hears nothing of it for %v", old.id, g, successor, d)
	for _, m := range w.nodes {
		switch m.id {
		case old.id:
		case successor:
			w.network.cut(successor, old.id, d)
		default:
			w.network.cut(old.id, m.id, d)
		}
	}
	w.clients.askForEnds(old, g, d, 5)
}

// staleLeader returns a node that leads a group in an earlier term than n, as far as it knows.
func (lf *leaderFaults) staleLeader(n *node, g raftcore.GroupID) *node {
	for _, m := range lf.w.nodes {
		if s := m.status(g); m != n && s != nil && s.Role == raftcore.Leader && s.Term < n.status(g).Term {
			return m
		}
	}
	return nil
}

// drawUsurping draws from a sequence of its own, as drawParting does.
func drawUsurping(seed uint64) *rand.Rand {
	if rnd := rand.New(rand.NewPCG(seed, 5)); rnd.IntN(3) == 0 {
		return rnd
	}
	return nil
}

func (lf *leaderFaults) usurpLater() {
	if lf.usurping != nil {
		lf.w.loop.after(electionTimeout/2+time.Duration(lf.usurping.Int64N(int64(2*electionTimeout))), lf.usurp)
	}
}

// usurp lets a leader ask whether it still leads, and be told so when it does no more: the answers are slow, and those who
// gave them have heard since, wrongly, that it has ended. Questions that it has asked in between must not be taken for
// answered.
func (lf *leaderFaults) usurp() {
	w := lf.w
	if !w.faults.faulty {
		return
	}
	defer lf.usurpLater()
	logs := w.clients.readers[lf.usurping.IntN(len(w.clients.readers))].logs
	if len(logs) == 0 {
		return
	}
	g := logs[lf.usurping.IntN(len(logs))].group
	old := w.leaderOf(g)
	if old == nil {
		return
	}
	d := electionTimeout/2 + time.Duration(lf.usurping.Int64N(int64(electionTimeout)))
	w.fire(usurped, "node %d, which leads group %d, is answered up to %v later, and succeeded", old.id, g, d)
	for _, m := range w.nodes {
		w.network.net.Slow(m.id, old.id, d)
	}
	w.clients.askForEnds(old, g, time.Millisecond, 1)
	w.loop.after(clientDelayMax+w.shape.delayMax+5*time.Millisecond, func() { lf.succeed(old, g, d) })
}

func (lf *leaderFaults) succeed(old *node, g raftcore.GroupID, d time.Duration) {
	w := lf.w
	if !w.faults.faulty || !old.up {
		return
	}
	for _, m := range w.nodes {
		if m == old {
			continue
		}
		w.network.cut(old.id, m.id, d)
		if m.up {
			m.core.Gone(old.id)
		}
	}
	w.clients.askForEnds(old, g, d, 5)
	w.loop.after(d, func() {
		for _, m := range w.nodes {
			w.network.net.Slow(m.id, old.id, 0)
		}
	})
}
