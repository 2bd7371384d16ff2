package main

import (
	"math/rand/v2"
	"time"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

// Most simulated clocks are accurate to within clockSkewMax, as under NTP. In some simulations one
// node's clock is years off, from the start or for a while. A Raft group of three then still has a
// majority of correct clocks. Retention follows that majority, so it must not delete records early.

// clockSkewMax is the largest error of a correct clock.
const clockSkewMax = time.Second

// year is the smallest offset by which wrongClockFault sets a clock ahead or behind.
const year = 365 * 24 * time.Hour

// wrongClockFault sets one node's clock years ahead or behind.
type wrongClockFault struct {
	sim         *simulation
	rnd         *rand.Rand
	nodeID      uint64 // ID of the node with the wrong clock; 0 if there is none
	clockOffset time.Duration
}

// newWrongClockFault gives one node a wrong clock in half of the seeds.
func newWrongClockFault(sim *simulation, seed uint64, nodes int) wrongClockFault {
	c := wrongClockFault{sim: sim, rnd: rand.New(rand.NewPCG(seed, 8))}
	if c.rnd.IntN(2) == 0 {
		return c
	}

	c.nodeID, c.clockOffset = 1+c.rnd.Uint64N(uint64(nodes)), time.Duration(1+c.rnd.IntN(20))*year
	if c.rnd.IntN(2) == 0 {
		c.clockOffset = -c.clockOffset
	}
	return c
}

// toggleWrongClockLoop switches one node's clock between a wrong and the correct time at random
// intervals. In half of the cases, the clock is wrong from the start.
func (c *wrongClockFault) toggleWrongClockLoop() {
	sim := c.sim
	if c.nodeID == 0 {
		return
	}

	if n := sim.nodes[c.nodeID-1]; sim.eventLoop.now > 0 || c.rnd.IntN(2) == 0 {
		if n.clock.injectedOffset != 0 {
			n.clock.injectedOffset = 0
			sim.logf("node %d's clock is right again", n.id)
		} else {
			n.clock.injectedOffset = c.clockOffset
			sim.recordFault(clockWrong, "node %d's clock is off by %v years", n.id, int(c.clockOffset/year))
		}
	}

	sim.eventLoop.scheduleAfter(electionTimeout+time.Duration(c.rnd.Int64N(int64(20*electionTimeout))),
		c.toggleWrongClockLoop)
}

// isPlausibleTime reports whether a timestamp is within half a year of the true time.
func (c *wrongClockFault) isPlausibleTime(millis int64) bool {
	off := millis - startUnixMillis - c.sim.eventLoop.now.Milliseconds()
	return max(off, -off) < (year / 2).Milliseconds()
}

// checkEntryTimestamps checks the timestamps that a leader writes into log entries. If one node's
// clock is years off, the leader must not use that time once it can identify the wrong clock. It
// can do so in a Raft group of at least three voters, after it has received the time of every
// voter.
func (c *wrongClockFault) checkEntryTimestamps(n *node, env *raftv1.Envelope) {
	l := c.sim.recordChecker.partitionByGroup[raftcore.GroupID(env.GetGroupId())]
	if l == nil || c.nodeID == 0 || l.retention.hasFutureTimestamps {
		return
	}

	for _, e := range env.GetEntries() {
		entry, err := raftcore.DecodeEntry(e.GetData())
		if err != nil || c.isPlausibleTime(entry.Time) {
			continue
		}

		l.retention.hasFutureTimestamps = c.clockOffset > 0
		proposed := time.Duration(entry.Time-startUnixMillis)*time.Millisecond - c.clockOffset
		s := n.status(l.group)
		if s != nil && entry.Origin == (raftcore.Origin{Replica: s.Replica, Start: n.storedIdentity.Start}) &&
			n.clock.couldDetectWrongClock(s.Voters, proposed-2*electionTimeout) {
			c.sim.failf("an entry is of another year",
				"node %d, group %d: entry %d, proposed at %v, though it knew the clocks of %v",
				n.id, l.group, e.GetIndex(), proposed, s.Voters)
		}

		return
	}
}

// restartToForgetPeerClocks tests that nodes do not trust a wrong clock when they have few other
// clocks to compare it with. It restarts nodes, so that they forget the correct clock readings from
// their peers. It injects one of two faults:
//   - All nodes restart, except the node with the wrong clock.
//   - All nodes restart, and the outbound links of one node with a correct clock are cut.
func (c *wrongClockFault) restartToForgetPeerClocks() {
	sim := c.sim
	if c.nodeID == 0 || !sim.faultInjector.enabled {
		return
	}

	sim.eventLoop.scheduleAfter(2*electionTimeout+time.Duration(c.rnd.Int64N(int64(4*electionTimeout))),
		c.restartToForgetPeerClocks)
	wrongNode := sim.nodes[c.nodeID-1]
	if wrongNode.clock.injectedOffset == 0 || !wrongNode.up {
		return
	}

	silent := sim.nodes[c.rnd.IntN(len(sim.nodes))]
	if silent != wrongNode {
		sim.recordFault(nodeIsolated, "node %d is cut off, while the clock of node %d is wrong",
			silent.id, wrongNode.id)
		for _, n := range sim.nodes {
			if n != silent {
				sim.network.blockLink(silent.id, n.id, correctClockIsolationTime)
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

// correctClockIsolationTime is how long restartToForgetPeerClocks isolates a node that has a
// correct clock. It is long enough for the other nodes to elect a leader, stop waiting for that
// node's clock reading, and delete expired records.
const correctClockIsolationTime = 4 * electionTimeout

// nodeClock is a node's clock, with its drift and skew.
type nodeClock struct {
	node           *node
	drift          float64       // speed relative to true time; 1.05 runs 5% fast
	skew           time.Duration // offset from true time while the clock is correct
	injectedOffset time.Duration // additional error while the clock is wrong
	// peerClockCorrectSince holds, by peer ID, the time since which all clock readings from that
	// peer have been correct.
	peerClockCorrectSince map[uint64]time.Duration
}

// NowMillis implements actors.Clock.
func (nc *nodeClock) NowMillis() int64 {
	return startUnixMillis + (nc.node.sim.eventLoop.now + nc.skew + nc.injectedOffset).Milliseconds()
}

// SteadyMillis implements actors.Clock. It is monotonic and runs at the node's tick speed.
func (nc *nodeClock) SteadyMillis() int64 {
	return int64(float64(nc.node.sim.eventLoop.now.Milliseconds()) * nc.drift)
}

// observePeerClock reads the peer's clock values from frame f, and records in peerClockCorrectSince
// whether that peer's clock is correct.
func (nc *nodeClock) observePeerClock(from uint64, f *raftv1.Frame) {
	for _, c := range f.GetControls() {
		if c.GetTimeMs() == 0 {
			continue
		}
		if !nc.node.sim.wrongClockFault.isPlausibleTime(c.GetTimeMs()) {
			delete(nc.peerClockCorrectSince, from)
		} else if _, known := nc.peerClockCorrectSince[from]; !known {
			nc.peerClockCorrectSince[from] = nc.node.sim.eventLoop.now
		}
	}
}

// couldDetectWrongClock reports whether the node had enough information to detect a wrong clock at
// the given time, by comparing the voters' clocks. That takes at least three voters, and a clock
// reading from every voter whose clock is correct.
func (nc *nodeClock) couldDetectWrongClock(voters []raftcore.NodeID, at time.Duration) bool {
	for _, v := range voters {
		since, known := nc.peerClockCorrectSince[uint64(v)]
		if uint64(v) != nc.node.sim.wrongClockFault.nodeID && uint64(v) != nc.node.id && (!known || since > at) {
			return false
		}
	}
	return len(voters) >= 3
}

// startUnixMillis is the Unix time at which a simulation starts.
const startUnixMillis = 1_700_000_000_000
