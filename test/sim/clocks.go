package main

import (
	"math/rand/v2"
	"time"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

// Most clocks are right, more or less, as NTP keeps them: what they show differs by at most twice skewMax, however fast
// the node ticks. In some worlds that of one node is years off, from the start or for a while: fewer than half of the
// voters of a group with three replicas, which must not lose a record by it.

// skewMax is how far a clock may be off that is right.
const skewMax = time.Second

// year is by how much a clock is off at least that is wrong.
const year = 365 * 24 * time.Hour

// wrongClock is the one that is years off.
type wrongClock struct {
	w    *world
	rnd  *rand.Rand
	node uint64 // 0 = none is, in this world
	by   time.Duration
}

// drawWrongClock draws from a sequence of its own, as drawParting does.
func drawWrongClock(w *world, seed uint64, nodes int) wrongClock {
	c := wrongClock{w: w, rnd: rand.New(rand.NewPCG(seed, 8))}
	if c.rnd.IntN(2) == 0 {
		return c
	}
	c.node, c.by = 1+c.rnd.Uint64N(uint64(nodes)), time.Duration(1+c.rnd.IntN(20))*year
	if c.rnd.IntN(2) == 0 {
		c.by = -c.by
	}
	return c
}

// turnClock makes the wrong clock wrong, from the beginning in half of the worlds that have one, or right again.
func (c *wrongClock) turnClock() {
	w := c.w
	if c.node == 0 {
		return
	}
	if n := w.nodes[c.node-1]; w.loop.now > 0 || c.rnd.IntN(2) == 0 {
		if n.clock.wrong != 0 {
			n.clock.wrong = 0
			w.tell("node %d's clock is right again", n.id)
		} else {
			n.clock.wrong = c.by
			w.fire(clockWrong, "node %d's clock is off by %v years", n.id, int(c.by/year))
		}
	}
	w.loop.after(electionTimeout+time.Duration(c.rnd.Int64N(int64(20*electionTimeout))), c.turnClock)
}

// isNow says that a time is not years off.
func (c *wrongClock) isNow(millis int64) bool {
	off := millis - epochMillis - c.w.loop.now.Milliseconds()
	return max(off, -off) < (year / 2).Milliseconds()
}

// watchTimes looks at what leaders write into their entries. It is years off only where there was no telling which clock is
// right: with less than three voters, or when the leader has not heard all others since it started.
func (c *wrongClock) watchTimes(n *node, env *raftv1.Envelope) {
	l := c.w.records.logs[raftcore.GroupID(env.GetGroupId())]
	if l == nil || c.node == 0 || l.ages.ahead {
		return
	}
	for _, e := range env.GetEntries() {
		entry, err := raftcore.DecodeEntry(e.GetData())
		if err != nil || c.isNow(entry.Time) {
			continue
		}
		l.ages.ahead = c.by > 0
		proposed := time.Duration(entry.Time-epochMillis)*time.Millisecond - c.by
		if s := n.status(l.group); s != nil && entry.Origin == (raftcore.Origin{Replica: s.Replica, Start: n.self.Start}) && n.clock.knewClocks(s.Voters, proposed-2*electionTimeout) {
			c.w.violate("an entry is of another year", "node %d, group %d: entry %d, proposed at %v, though it knew the clocks of %v", n.id, l.group, e.GetIndex(), proposed, s.Voters)
		}
		return
	}
}

// desert leaves those alone who might tell which clock is wrong. Either all others restart, and the node with the wrong one,
// if it leads, leads on without hearing anybody; or one of the others is not heard for a while, and all have started since.
func (c *wrongClock) desert() {
	w := c.w
	if c.node == 0 || !w.faults.faulty {
		return
	}
	w.loop.after(2*electionTimeout+time.Duration(c.rnd.Int64N(int64(4*electionTimeout))), c.desert)
	odd := w.nodes[c.node-1]
	if odd.clock.wrong == 0 || !odd.up {
		return
	}
	silent := w.nodes[c.rnd.IntN(len(w.nodes))]
	if silent != odd {
		w.fire(cutOff, "node %d is cut off, while the clock of node %d is wrong", silent.id, odd.id)
		for _, n := range w.nodes {
			if n != silent {
				w.network.cut(silent.id, n.id, desertedMax)
			}
		}
	}
	for _, n := range w.nodes {
		if n.up && (n != odd || silent != odd) {
			n.crash()
			w.fire(crash, "node %d loses power, while the clock of node %d is wrong", n.id, odd.id)
			n.restartLater(electionTimeout)
		}
	}
}

// desertedMax is long enough for a leader to be elected, to wait for a third clock, and to look at what is old.
const desertedMax = 4 * electionTimeout

// nodeClock is a node's clock, with its drift and skew.
type nodeClock struct {
	n     *node
	drift float64       // of its clock: 1.05 = runs 5 % fast
	skew  time.Duration // of what it shows, while it is right
	wrong time.Duration // on top, while it is not
	// rightClocks are the other nodes whose clocks it knows to be right, and since when.
	rightClocks map[uint64]time.Duration
}

// NowMillis is part of actors.Clock.
func (nc *nodeClock) NowMillis() int64 {
	return epochMillis + (nc.n.w.loop.now + nc.skew + nc.wrong).Milliseconds()
}

// SteadyMillis is part of actors.Clock: nobody sets it, and it runs as fast as the node ticks.
func (nc *nodeClock) SteadyMillis() int64 {
	return int64(float64(nc.n.w.loop.now.Milliseconds()) * nc.drift)
}

// hearClocks takes note of whose clocks a node knows to be right, and since when in this life.
func (nc *nodeClock) hearClocks(from uint64, f *raftv1.Frame) {
	for _, c := range f.GetControls() {
		if c.GetTimeMs() == 0 {
			continue
		}
		if !nc.n.w.wrongClock.isNow(c.GetTimeMs()) {
			delete(nc.rightClocks, from)
		} else if _, known := nc.rightClocks[from]; !known {
			nc.rightClocks[from] = nc.n.w.loop.now
		}
	}
}

// knewClocks says that at some time a node knew the clocks of three or more voters, all but the wrong one.
func (nc *nodeClock) knewClocks(voters []raftcore.NodeID, at time.Duration) bool {
	for _, v := range voters {
		since, known := nc.rightClocks[uint64(v)]
		if uint64(v) != nc.n.w.wrongClock.node && uint64(v) != nc.n.id && (!known || since > at) {
			return false
		}
	}
	return len(voters) >= 3
}

// epochMillis is the wall clock at the beginning of time.
const epochMillis = 1_700_000_000_000
