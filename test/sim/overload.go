package main

import (
	"fmt"
	"time"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/test/sim/sweep"
)

// The overload scenario (flag -crowd) runs three nodes with thousands of partitions. Unlike in
// other scenarios, the replicas' work takes simulated time. One node loses power while the CPUs and
// disks of the other two are saturated. Soon after the load ends, every partition must have a
// leader again, without any node restart.

// processingCosts is the simulated time that a node's work takes.
type processingCosts struct {
	cpuTimePerActorRun time.Duration // CPU time for a replica to process its queued messages once
	diskTimePerCommit  time.Duration // longest time for one log commit
}

// idleNodeCosts and overloadedNodeCosts were measured on real two-CPU nodes, when idle and when
// overloaded.
var (
	idleNodeCosts = processingCosts{
		cpuTimePerActorRun: 20 * time.Microsecond,
		diskTimePerCommit:  10 * time.Millisecond,
	}
	overloadedNodeCosts = processingCosts{
		cpuTimePerActorRun: 400 * time.Microsecond,
		diskTimePerCommit:  600 * time.Millisecond,
	}
)

const (
	overloadBootstrapTimeout = 2 * time.Minute
	overloadDuration         = 30 * electionTimeout
	// overloadRecoveryTimeout is the time limit for all partitions to regain a leader.
	overloadRecoveryTimeout = 15 * electionTimeout
	overloadCheckInterval   = electionTimeout / 4
	overloadProducerCount   = 3
)

// runOverloadScenario runs the overload scenario for one seed.
func runOverloadScenario(seed uint64, partitions int, logLine func(string)) sweep.Result {
	sim := newSimulationWithoutNodes(seed, logLine)
	sim.processingCosts = &processingCosts{}
	*sim.processingCosts = idleNodeCosts
	sim.config = simConfig{
		nodes:                3,
		partitions:           partitions,
		replicationFactor:    3,
		clockDrifts:          []float64{1, 1.01, 0.99},
		clockSkews:           make([]time.Duration, 3),
		diskLatencyMaxByNode: make([]time.Duration, 3),
	}

	sim.upgrade = rollingUpgrade{sim: sim, initialVersion: raftcore.LatestSupportedVersion}
	sim.joinAndDrainDriver = newJoinAndDrainDriver(sim)
	sim.wrongClockFault.rnd = sim.rnd
	sim.faultInjector.stop()
	sim.startNodes()

	cs := &overloadScenario{sim}
	cs.bootstrap()
	recoveryTime := cs.crashUnderLoad()
	r := sweep.Result{
		Seed:          seed,
		TraceHash:     sim.traceHash,
		AckedRecords:  sim.workload.ackedRecords,
		SimulatedTime: sim.eventLoop.now,
		FaultCounts:   sim.faultCounts[:],
		RecoveryTime:  recoveryTime,
		QuiesceCount:  sim.actorMetrics.Quiescings.Load(),
	}

	if sim.violation != nil {
		r.Violation = sim.violation.String()
	}
	return r
}

// overloadScenario crashes one node of an overloaded cluster and checks that the cluster recovers.
type overloadScenario struct{ sim *simulation }

func (cs *overloadScenario) bootstrap() {
	sim := cs.sim
	if !cs.await(bootstrapTimeout, func() bool {
		return sim.leaderOf(raftcore.MetadataGroup) != nil && sim.livenessChecker.allNodesRegistered()
	}) {
		sim.failf("liveness", "the cluster does not come up")
	}

	for left := sim.config.partitions; left > 0; left -= metadata.PartitionsMax {
		sim.topicAdmin.createNamedTopic(fmt.Sprintf("crowd-%d", len(sim.topicAdmin.trackedTopics)),
			min(left, metadata.PartitionsMax), sim.config.replicationFactor, nil)
	}

	if !cs.await(overloadBootstrapTimeout, func() bool {
		return len(sim.recordChecker.partitionByGroup) == sim.config.partitions && cs.countLeaderlessPartitions() == 0
	}) {
		sim.failf("liveness", "%d of %d partitions are there, %d without a leader",
			len(sim.recordChecker.partitionByGroup), sim.config.partitions, cs.countLeaderlessPartitions())
		return
	}

	for i := range overloadProducerCount {
		p := &producer{
			sim:       sim,
			clientID:  i + 1,
			partition: sim.topicAdmin.trackedTopics[0].partitions[i%len(sim.topicAdmin.trackedTopics[0].partitions)],
		}
		sim.workload.producers = append(sim.workload.producers, p)
		p.produceLoop()
	}
}

// crashUnderLoad crashes one node while the others are busy. It returns how long the cluster takes
// to recover after the load ends.
func (cs *overloadScenario) crashUnderLoad() time.Duration {
	sim := cs.sim
	n := sim.nodes[sim.rnd.IntN(len(sim.nodes))]
	*sim.processingCosts = overloadedNodeCosts
	n.crash()
	sim.recordFault(nodeCrashed, "node %d loses power, and the others are busy", n.id)

	for _, m := range sim.nodes {
		if m != n {
			m.routerCore.Gone(n.id)
		}
	}

	for end := sim.eventLoop.now + overloadDuration; sim.eventLoop.now < end && sim.violation == nil; {
		cs.await(5*electionTimeout, func() bool { return false })
		cs.logProgress()
	}

	*sim.processingCosts = idleNodeCosts
	sim.logf("the others are busy no more")
	began := sim.eventLoop.now
	allLed := cs.await(overloadRecoveryTimeout, func() bool { return cs.countLeaderlessPartitions() == 0 })
	cs.logProgress()
	if !allLed {
		sim.failf("an overload does not pass", "%d of %d partitions have no leader %v after it",
			cs.countLeaderlessPartitions(), len(sim.recordChecker.partitionByGroup), overloadRecoveryTimeout)
	}

	for _, p := range sim.workload.producers {
		p.stopped = true
	}

	if !cs.await(progressTimeout, sim.livenessChecker.hasNoPendingWork) {
		sim.failf("liveness", "not over %v after all partitions have a leader: %s",
			progressTimeout, sim.livenessChecker.describePendingWork())
	}
	return sim.eventLoop.now - began
}

func (cs *overloadScenario) logProgress() {
	c := &cs.sim.actorMetrics
	cs.sim.logf("%d partitions have no leader; %d elections, %d terms, %d writes wait",
		cs.countLeaderlessPartitions(), c.Elections.Load(), c.TermChanges.Load(), c.QueueWrites.Load())
}

// countLeaderlessPartitions counts the partitions without a leader.
func (cs *overloadScenario) countLeaderlessPartitions() (n int) {
	for g := range cs.sim.recordChecker.partitionByGroup { // only counts: the order does not matter
		if cs.sim.leaderOf(g) == nil {
			n++
		}
	}
	return n
}

// await runs the simulation until cond holds, and reports whether that happened within limit. It
// checks the replicas only once per overloadCheckInterval, because there are too many to check
// after every actor run.
func (cs *overloadScenario) await(limit time.Duration, cond func() bool) bool {
	sim := cs.sim
	for end := sim.eventLoop.now + limit; sim.violation == nil && sim.eventLoop.now < end; {
		sim.eventLoop.runUntil(sim.eventLoop.now + overloadCheckInterval)
		for _, n := range sim.nodes {
			sim.raftChecker.checkReplicasOnNode(n)
		}
		if cond() {
			return true
		}
	}
	return false
}

// cpuQueue simulates a node's CPU. It runs the node's partition replicas and log writer in FIFO
// order, and each run takes simulated time.
type cpuQueue struct {
	node        *node
	incarnation int
	queue       []func()
	busy        bool
}

// newActorDispatcher returns the dispatcher for a node that is starting. Outside the overload
// scenario, actors take no time and run in random order.
func (n *node) newActorDispatcher() actor.Dispatcher {
	if n.sim.processingCosts == nil {
		return mailboxDispatcher{n, n.incarnation}
	}
	return &cpuQueue{node: n, incarnation: n.incarnation}
}

// Schedule implements actor.Dispatcher.
func (p *cpuQueue) Schedule(f func()) {
	p.queue = append(p.queue, f)
	if !p.busy {
		p.busy = true
		p.node.sim.eventLoop.scheduleAfter(p.node.sim.processingCosts.cpuTimePerActorRun, p.runNext)
	}
}

func (p *cpuQueue) runNext() {
	if !p.node.stillRunning(p.incarnation) {
		return
	}

	f := p.queue[0]
	p.queue[0] = nil
	p.queue = p.queue[1:]
	f()
	p.busy = len(p.queue) > 0
	if p.busy {
		p.node.sim.eventLoop.scheduleAfter(p.node.sim.processingCosts.cpuTimePerActorRun, p.runNext)
	}
}

// Throughput implements actor.Dispatcher.
func (p *cpuQueue) Throughput() int { return 1 << 30 }
