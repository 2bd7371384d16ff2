package main

import (
	"math/rand/v2"
	"time"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

// Most clocks are roughly right, as under NTP: they differ by at most twice skewMax, regardless of
// tick drift. In some simulations one node's clock is years off, from the start or for a while.
// That node is a minority in a group of three, so the group must not lose records because of it.

// skewMax is the largest error of a correct clock.
const skewMax = time.Second

// year is the smallest offset by which the wrongClock fault sets a clock ahead or behind.
const year = 365 * 24 * time.Hour

// wrongClock sets one node's clock years ahead or behind.
type wrongClock struct {
	sim    *simulation
	rnd    *rand.Rand
	nodeID uint64 // ID of the node with the wrong clock; 0 if there is none
	offset time.Duration
}

// newWrongClock gives one node a wrong clock in half of the seeds.
func newWrongClock(sim *simulation, seed uint64, nodes int) wrongClock {
	c := wrongClock{sim: sim, rnd: rand.New(rand.NewPCG(seed, 8))}
	if c.rnd.IntN(2) == 0 {
		return c
	}
	c.nodeID, c.offset = 1+c.rnd.Uint64N(uint64(nodes)), time.Duration(1+c.rnd.IntN(20))*year
	if c.rnd.IntN(2) == 0 {
		c.offset = -c.offset
	}
	return c
}

// toggleLoop switches the node's clock between wrong and correct at random intervals. Half of the
// time it starts out wrong.
func (c *wrongClock) toggleLoop() {
	sim := c.sim
	if c.nodeID == 0 {
		return
	}
	if n := sim.nodes[c.nodeID-1]; sim.loop.now > 0 || c.rnd.IntN(2) == 0 {
		if n.clock.faultOffset != 0 {
			n.clock.faultOffset = 0
			sim.logf("node %d's clock is right again", n.id)
		} else {
			n.clock.faultOffset = c.offset
			sim.recordFault(clockWrong, "node %d's clock is off by %v years", n.id, int(c.offset/year))
		}
	}
	sim.loop.after(electionTimeout+time.Duration(c.rnd.Int64N(int64(20*electionTimeout))), c.toggleLoop)
}

// isPlausible reports whether a timestamp is within half a year of the true time.
func (c *wrongClock) isPlausible(millis int64) bool {
	off := millis - epochMillis - c.sim.loop.now.Milliseconds()
	return max(off, -off) < (year / 2).Milliseconds()
}

// checkEntryTimes checks the timestamps that a leader writes into entries. A timestamp may be years
// off only if the leader could not identify the wrong clock. That is the case if the group has
// fewer than three voters, or if the leader has not yet received every voter's time.
func (c *wrongClock) checkEntryTimes(n *node, env *raftv1.Envelope) {
	l := c.sim.recordChecker.logs[raftcore.GroupID(env.GetGroupId())]
	if l == nil || c.nodeID == 0 || l.retention.logClockAhead {
		return
	}
	for _, e := range env.GetEntries() {
		entry, err := raftcore.DecodeEntry(e.GetData())
		if err != nil || c.isPlausible(entry.Time) {
			continue
		}
		l.retention.logClockAhead = c.offset > 0
		proposed := time.Duration(entry.Time-epochMillis)*time.Millisecond - c.offset
		if s := n.status(l.group); s != nil && entry.Origin == (raftcore.Origin{Replica: s.Replica, Start: n.identity.Start}) && n.clock.knewCorrectClocks(s.Voters, proposed-2*electionTimeout) {
			c.sim.failf("an entry is of another year", "node %d, group %d: entry %d, proposed at %v, though it knew the clocks of %v", n.id, l.group, e.GetIndex(), proposed, s.Voters)
		}
		return
	}
}

// hideCorrectClocks keeps the nodes from outvoting the wrong clock, in one of two ways:
//   - All other nodes restart while the node with the wrong clock keeps running.
//   - All nodes restart while the outbound links of a node with a correct clock are cut.
func (c *wrongClock) hideCorrectClocks() {
	sim := c.sim
	if c.nodeID == 0 || !sim.faults.enabled {
		return
	}
	sim.loop.after(2*electionTimeout+time.Duration(c.rnd.Int64N(int64(4*electionTimeout))), c.hideCorrectClocks)
	wrongNode := sim.nodes[c.nodeID-1]
	if wrongNode.clock.faultOffset == 0 || !wrongNode.up {
		return
	}
	silent := sim.nodes[c.rnd.IntN(len(sim.nodes))]
	if silent != wrongNode {
		sim.recordFault(nodeIsolated, "node %d is cut off, while the clock of node %d is wrong", silent.id, wrongNode.id)
		for _, n := range sim.nodes {
			if n != silent {
				sim.network.cut(silent.id, n.id, clockIsolationTime)
			}
		}
	}
	for _, n := range sim.nodes {
		if n.up && (n != wrongNode || silent != wrongNode) {
			n.crash()
			sim.recordFault(nodeCrashed, "node %d loses power, while the clock of node %d is wrong", n.id, wrongNode.id)
			n.restartLater(electionTimeout)
		}
	}
}

// clockIsolationTime is how long hideCorrectClocks cuts a node's links. It is long enough for a
// leader to be elected, stop waiting for the isolated node's time, and run a retention check.
const clockIsolationTime = 4 * electionTimeout

// nodeClock is a node's clock, with its drift and skew.
type nodeClock struct {
	n           *node
	drift       float64       // speed; 1.05 runs 5% fast
	skew        time.Duration // error of a correct clock
	faultOffset time.Duration // additional error while the clock is wrong
	// correctPeerSince records, per peer, since when this node has seen a correct clock from it.
	correctPeerSince map[uint64]time.Duration
}

// NowMillis is part of actors.Clock.
func (nc *nodeClock) NowMillis() int64 {
	return epochMillis + (nc.n.sim.loop.now + nc.skew + nc.faultOffset).Milliseconds()
}

// SteadyMillis is part of actors.Clock. It is monotonic and runs at the node's tick speed.
func (nc *nodeClock) SteadyMillis() int64 {
	return int64(float64(nc.n.sim.loop.now.Milliseconds()) * nc.drift)
}

// observePeerClock updates correctPeerSince from the timestamps in a received frame.
func (nc *nodeClock) observePeerClock(from uint64, f *raftv1.Frame) {
	for _, c := range f.GetControls() {
		if c.GetTimeMs() == 0 {
			continue
		}
		if !nc.n.sim.wrongClock.isPlausible(c.GetTimeMs()) {
			delete(nc.correctPeerSince, from)
		} else if _, known := nc.correctPeerSince[from]; !known {
			nc.correctPeerSince[from] = nc.n.sim.loop.now
		}
	}
}

// knewCorrectClocks reports whether, at the given time, the node had received the time of every
// voter with a correct clock. It returns false for fewer than three voters.
func (nc *nodeClock) knewCorrectClocks(voters []raftcore.NodeID, at time.Duration) bool {
	for _, v := range voters {
		since, known := nc.correctPeerSince[uint64(v)]
		if uint64(v) != nc.n.sim.wrongClock.nodeID && uint64(v) != nc.n.id && (!known || since > at) {
			return false
		}
	}
	return len(voters) >= 3
}

// epochMillis is the Unix time at which a simulation starts.
const epochMillis = 1_700_000_000_000
