package main

import (
	"math/rand/v2"
	"time"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/router/dispatch"
)

// leaderFaultInjector forces leadership changes, and keeps old leaders from learning about them.
type leaderFaultInjector struct {
	sim              *simulation
	deposeLeaderRand *rand.Rand // random stream for deposeLeaderDuringRead; nil disables that fault
}

// transferRandomLeadership asks the leader of a random Raft group to transfer its leadership.
func (lf *leaderFaultInjector) transferRandomLeadership() {
	sim := lf.sim
	groups := sim.activeRaftGroups()
	g := groups[sim.rnd.IntN(len(groups))]
	n := sim.leaderOf(g)
	if n == nil {
		return
	}

	call := &leaderTransferCall{node: n, incarnation: n.incarnation}
	if sim.randomBoolPerMille(500) {
		call.to = raftcore.NodeID(sim.randomOtherNode(n).id)
	}

	if call.to != 0 && sim.faultInjector.enabled && sim.randomBoolPerMille(staleLeaderFaultPerMille) {
		sim.workload.scheduleEndOffsetReads(n, g, leaderTransferDelay, 5)
		sim.eventLoop.scheduleAfter(leaderTransferDelay, func() {
			if n.stillRunning(call.incarnation) {
				lf.hideTransferFromOldLeader(n, uint64(call.to), g)
				lf.transferLeadership(call, g)
			}
		})
		return
	}

	lf.transferLeadership(call, g)
}

// stopGracefully mimics a graceful shutdown: the node starts transferring its leaderships and exits
// shortly after, whether or not the transfers have finished.
func (lf *leaderFaultInjector) stopGracefully(n *node) {
	sim := lf.sim
	if !n.up || n.paused {
		return
	}

	n.routerCore.Leave()
	led := 0
	for _, g := range sim.activeRaftGroups() {
		if sim.leaderOf(g) == n {
			lf.transferLeadership(&leaderTransferCall{node: n, incarnation: n.incarnation}, g)
			led++
		}
	}

	sim.recordFault(gracefulStop, "node %d stops gracefully while leading %d groups", n.id, led)
	n.stopAfterDrain(sim.randomDuration(10*time.Millisecond, 2*electionTimeout))
}

// stopAfterDrain lets the node serve its pending requests for the given time. The node then fails
// the remaining requests, exits, and restarts later.
func (n *node) stopAfterDrain(drain time.Duration) {
	sim, incarnation := n.sim, n.incarnation
	n.stopping = true

	sim.eventLoop.scheduleAfter(drain, func() {
		if n.stillRunning(incarnation) {
			sim.outcomeChecker.endDrain(n)
			n.crash()
			n.restartLater(2 * electionTimeout)
			sim.faultInjector.notifyPeersOfExit(n)
		}
	})
}

// leaderTransferDelay is how long a fault waits before it transfers leadership. The wait is long
// enough for some client reads to complete first.
const leaderTransferDelay = 200 * time.Millisecond

func (lf *leaderFaultInjector) transferLeadership(call *leaderTransferCall, g raftcore.GroupID) {
	call.node.pendingRequests[call] = true
	call.node.routerCore.Dispatch(dispatch.Routed{
		Group: g,
		Msg:   &actors.TransferLeadership{ToNode: call.to, Reply: call},
	})
}

type leaderTransferCall struct {
	node        *node
	incarnation int
	to          raftcore.NodeID
}

// OnTransferResult implements actors.TransferReply.
func (c *leaderTransferCall) OnTransferResult(to raftcore.NodeID, err error) {
	sim := c.node.sim
	if !c.node.stillRunning(c.incarnation) {
		return
	}

	delete(c.node.pendingRequests, c)
	if err != nil {
		return
	}

	sim.recordFault(leadershipTransferred, "node %d hands over to node %d", c.node.id, to)
	if c.to != 0 && to != c.to {
		sim.failf("a transfer ends elsewhere", "from node %d to node %d, asked was %d", c.node.id, to, c.to)
	}
}

// staleLeaderFaultPerMille is the chance of injecting a fault that tries to provoke a stale read
// from a deposed leader.
const staleLeaderFaultPerMille = 500

// maybeReconnectStaleLeader sometimes tries to provoke a stale read, after node n has been elected
// leader of g. If the old leader still acts as leader, it reconnects the old leader to every node
// except n. It then makes readers ask the old leader for the end offset.
func (lf *leaderFaultInjector) maybeReconnectStaleLeader(n *node, g raftcore.GroupID) {
	sim := lf.sim
	old := lf.findStaleLeader(n, g)
	if old == nil || !sim.faultInjector.enabled || !sim.randomBoolPerMille(staleLeaderFaultPerMille) {
		return
	}

	sim.recordFault(staleLeaderReconnected, "node %d, which led group %d, is to meet all but node %d", old.id, g, n.id)
	reconnectAfter := sim.randomDuration(0, electionTimeout/2)
	sim.network.blockLink(old.id, n.id, reconnectAfter+electionTimeout)
	sim.network.blockLink(n.id, old.id, reconnectAfter+electionTimeout)

	epoch := sim.network.healAllFaultsCount
	sim.eventLoop.scheduleAfter(reconnectAfter, func() {
		// Do nothing if the scenario has healed all faults in the meantime. After that, the
		// scenario may have isolated a node on purpose, and reconnecting would undo the isolation.
		if epoch != sim.network.healAllFaultsCount {
			return
		}

		for _, m := range sim.nodes {
			if m != old && m != n {
				sim.network.reconnect(old.id, m.id)
				sim.network.reconnect(m.id, old.id)
			}
		}
	})
	sim.workload.scheduleEndOffsetReads(old, g, reconnectAfter+50*time.Millisecond, 1)
}

// hideTransferFromOldLeader keeps a leader from learning that its leadership transfer has
// succeeded. It drops messages from the new leader to the old one. It also drops the old leader's
// messages to the other nodes, because their responses would reveal the new term. Messages already
// in flight still arrive.
func (lf *leaderFaultInjector) hideTransferFromOldLeader(old *node, successor uint64, g raftcore.GroupID) {
	sim := lf.sim
	d := sim.randomDuration(electionTimeout/2, 2*electionTimeout)
	sim.recordFault(oldLeaderUnawareOfTransfer,
		"node %d transfers leadership of group %d to node %d and does not learn the outcome for %v",
		old.id, g, successor, d)

	for _, m := range sim.nodes {
		switch m.id {
		case old.id:
		case successor:
			sim.network.blockLink(successor, old.id, d)
		default:
			sim.network.blockLink(old.id, m.id, d)
		}
	}

	sim.workload.scheduleEndOffsetReads(old, g, d, 5)
}

// findStaleLeader returns a node that still acts as leader of g in an earlier term than n, or nil.
func (lf *leaderFaultInjector) findStaleLeader(n *node, g raftcore.GroupID) *node {
	for _, m := range lf.sim.nodes {
		if s := m.status(g); m != n && s != nil && s.Role == raftcore.Leader && s.Term < n.status(g).Term {
			return m
		}
	}
	return nil
}

// newDeposeLeaderRand returns the random stream for deposeLeaderDuringRead. For two thirds of the
// seeds it returns nil, which disables that fault.
func newDeposeLeaderRand(seed uint64) *rand.Rand {
	if rnd := rand.New(rand.NewPCG(seed, 5)); rnd.IntN(3) == 0 {
		return rnd
	}
	return nil
}

func (lf *leaderFaultInjector) scheduleDeposeLeader() {
	if lf.deposeLeaderRand != nil {
		lf.sim.eventLoop.scheduleAfter(
			electionTimeout/2+time.Duration(lf.deposeLeaderRand.Int64N(int64(2*electionTimeout))),
			lf.deposeLeaderDuringRead)
	}
}

// pickGroupToDepose returns the Raft group whose leader deposeLeaderDuringRead will depose. That is
// a partition that has readers or, in the transaction scenario, a coordinator's Raft group. The
// mirror scenario uses any Raft group.
func (lf *leaderFaultInjector) pickGroupToDepose() (raftcore.GroupID, bool) {
	if lf.sim.mirror != nil {
		groups := lf.sim.activeRaftGroups()
		return groups[lf.deposeLeaderRand.IntN(len(groups))], true
	}
	if t := lf.sim.transactions; t != nil {
		return t.coordinatorGroups[lf.deposeLeaderRand.IntN(len(t.coordinatorGroups))], true
	}

	readers := lf.sim.workload.readers
	logs := readers[lf.deposeLeaderRand.IntN(len(readers))].partitions
	if len(logs) == 0 {
		return 0, false
	}
	return logs[lf.deposeLeaderRand.IntN(len(logs))].group, true
}

// deposeLeaderDuringRead tries to provoke a stale linearizable read. It delays the responses to a
// leader's ReadIndex heartbeats, and meanwhile makes the followers elect a new leader. The old
// leader must not use those late responses to confirm later reads.
func (lf *leaderFaultInjector) deposeLeaderDuringRead() {
	sim := lf.sim
	if !sim.faultInjector.enabled {
		return
	}
	defer lf.scheduleDeposeLeader()

	g, ok := lf.pickGroupToDepose()
	if !ok {
		return
	}

	old := sim.leaderOf(g)
	if old == nil {
		return
	}

	d := electionTimeout/2 + time.Duration(lf.deposeLeaderRand.Int64N(int64(electionTimeout)))
	sim.recordFault(leaderDeposed, "node %d, which leads group %d, is answered up to %v later, and succeeded",
		old.id, g, d)
	for _, m := range sim.nodes {
		sim.network.inProcessTransport.SetExtraDelay(m.id, old.id, d)
	}

	sim.workload.scheduleEndOffsetReads(old, g, time.Millisecond, 1)
	sim.eventLoop.scheduleAfter(clientDelayMax+sim.config.frameDelayMax+5*time.Millisecond, func() {
		lf.forceElection(old, g, d)
	})
}

func (lf *leaderFaultInjector) forceElection(old *node, g raftcore.GroupID, d time.Duration) {
	sim := lf.sim
	if !sim.faultInjector.enabled || !old.up {
		return
	}

	for _, m := range sim.nodes {
		if m == old {
			continue
		}
		sim.network.blockLink(old.id, m.id, d)
		if m.up {
			m.routerCore.Gone(old.id)
		}
	}

	sim.workload.scheduleEndOffsetReads(old, g, d, 5)
	sim.eventLoop.scheduleAfter(d, func() {
		for _, m := range sim.nodes {
			sim.network.inProcessTransport.SetExtraDelay(m.id, old.id, 0)
		}
	})
}
