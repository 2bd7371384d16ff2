package main

import (
	"cmp"
	"time"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/test/sim/compacted"
	"github.com/multiraftd/multiraftd/test/sim/queued"
	"github.com/multiraftd/multiraftd/test/sim/sweep"
)

// queueScenario runs the workload of package queued on the cluster of mirrorScenario.
type queueScenario struct {
	*mirrorScenario
	queues     *queued.Workload
	resources  queued.Resources
	clockError time.Duration // the largest difference between two wall clocks
}

// seedRunsQueueScenario selects a third of the seeds for queueScenario.
func seedRunsQueueScenario(seed uint64) bool { return seed%3 == 0 }

func runQueueScenario(seed uint64, logLine func(string)) sweep.Result {
	sc := &queueScenario{mirrorScenario: configureMirrorScenario(seed, logLine)}
	r := sc.runPhases("queues", seed, sc.startNodes, sc.createTopics, sc.injectFaults, sc.healOrRecover,
		sc.transferLeaders, sc.drain, sc.awaitBucketSettled, sc.checkIdleCluster)
	if r.Violation == "" {
		r.AckedRecords = sc.queues.AcceptedRecords
	}
	return r
}

func (sc *queueScenario) startNodes() {
	sim := sc.sim
	c := &sim.config
	c.nodes = min(len(c.clockDrifts), 3+sc.rnd.IntN(2)) // a fourth node lets replicas move
	c.faultPhaseDuration += 2 * time.Second

	// Skewed clocks would hide an early retry, so half of the simulations have none.
	sc.clockError = 2 * clockSkewMax
	if sc.rnd.IntN(2) == 0 {
		sc.clockError = 0
		c.faultWeights[clockJump] = 0
		clear(c.clockSkews)
	}

	// The commands of queues are sized for the production values of these limits.
	c.entryBytesMax = 0
	sim.limits.lowDiskAppendBytesMax = 0

	switch sc.rnd.IntN(8) {
	case 0:
		sim.upgrade.initialVersion = raftcore.OldestRunningVersion
	case 1:
		sim.topicUndeleter.rnd = sc.rnd
	case 2:
		sim.useJournal = true
	}

	sim.recordDeleter = newRecordDeleter(sim, sim.seed)
	sim.compaction.compactedEntryBytesMax = 100 + sc.rnd.IntN(300)
	sim.startNodes()
}

func (sc *queueScenario) createTopics() {
	sim := sc.sim
	sc.coordinatorGroups = sc.bootstrapWithCoordinators(1)

	config := sim.topicAdmin.chooseRetention()
	sc.resources.IsCompacted = sc.rnd.IntN(3) == 0
	if sc.resources.IsCompacted {
		settings := compacted.Generator{Rand: sc.rnd}.FastCompactionSettings()
		_, config = compacted.NewTopic(&settings, true)
	}

	deadLetters := sim.topicAdmin.createTopicWithConfig("dead-letters", 1, 3, nil, nil)
	other := sim.topicAdmin.createTopicWithConfig("other", 1, 3, nil, nil)
	sc.createAndAwait(sim.topicAdmin.trackNewTopic("jobs", sim.config.partitions, 3, config, nil))
	if sim.violation != nil {
		return
	}

	sc.resources.Topic = sc.topic
	sc.resources.OtherTopicID = other.topicID
	sc.resources.Coordinator = sc.coordinatorGroups[0]
	sc.resources.DeadLetters = deadLetters.partitions[0].group
}

func (sc *queueScenario) injectFaults() {
	sim := sc.sim
	duration := sim.config.faultPhaseDuration
	cluster := queueClusterAdapter{mirrorClusterAdapter{sc.mirrorScenario}, sc.clockError}

	sim.faultInjector.start()
	sc.queues = queued.StartWorkload(cluster, sc.rnd, sc.resources)
	sim.recordDeleter.proposeCommandsLoop()
	sim.topicUndeleter.deleteUndeleteLoop()
	if sc.isUpgrading() {
		sim.eventLoop.scheduleAfter(sim.randomDuration(0, duration/2), sim.upgrade.raiseClusterVersion)
	}

	sim.eventLoop.runUntil(sim.eventLoop.now + duration)
}

func (sc *queueScenario) isUpgrading() bool {
	return sc.sim.upgrade.initialVersion < raftcore.LatestSupportedVersion
}

func (sc *queueScenario) healOrRecover() {
	sim := sc.sim
	if sc.isUpgrading() || sim.topicUndeleter.enabled() {
		// These operators do not continue on a recovered cluster.
		sim.faultPhaseOver = true
		sc.startAllNodes()
	} else {
		sc.endFaults(sc.queues.OnDisasterRecovery)
	}

	// After a recovery, the producers now reuse offsets for which workers still have receipts.
	sim.eventLoop.runUntil(sim.eventLoop.now + electionTimeout)
}

// transferLeaders moves the leaders of a healthy cluster back and forth, as a rolling restart does.
func (sc *queueScenario) transferLeaders() {
	sim := sc.sim
	if sc.recovered != nil || sc.rnd.IntN(2) == 0 {
		return
	}

	sim.eventLoop.runUntil(sim.eventLoop.now + 4*electionTimeout)
	sc.queues.SetCalm(true)
	defer sc.queues.SetCalm(false)

	for range 6 {
		sim.eventLoop.runUntil(sim.eventLoop.now + sim.randomDuration(0, 600*time.Millisecond))
		for _, p := range sc.topic.GetPartitions() {
			g := raftcore.GroupID(p.GetGroupId())
			if n := sim.leaderOf(g); n != nil {
				sim.leaderFaultInjector.transferLeadership(&leaderTransferCall{node: n, incarnation: n.incarnation}, g)
			}
		}
	}
}

// drain checks that every record becomes finished or dead, in some simulations on full disks. A
// real node starts no delivery on a critical disk. The workers here do, to produce
// acknowledgements.
func (sc *queueScenario) drain() {
	sim := sc.sim
	sc.queues.Drain()

	if sc.recovered == nil && !sc.resources.IsCompacted && sc.rnd.IntN(3) == 0 {
		sc.restoreAllNodes()
		for _, n := range sim.nodes {
			sim.diskFullInjector.fillOneDisk(n, actors.DiskSpaceCritical, forever)
		}

		accepted := sc.queues.AcceptedRecords
		sc.awaitQueues(false)
		if sc.queues.AcceptedRecords > accepted {
			sc.queues.CountEvent(queued.DrainedOnFullDisks)
		}
		sim.faultInjector.stop()
	}

	sc.awaitQueues(true)
}

// awaitQueues polls less often than await, because each poll reads all records.
func (sc *queueScenario) awaitQueues(withDeadLetters bool) {
	loop := &sc.sim.eventLoop
	sc.await(convergeTimeout, func() string {
		loop.runUntil(loop.now + electionTimeout/2)
		return cmp.Or(sc.queues.DescribeUnfinishedWork(withDeadLetters), sc.queues.DescribeUnansweredRequest())
	})
}

// checkIdleCluster checks that the Raft groups quiesce, although the workers still fetch.
func (sc *queueScenario) checkIdleCluster() {
	sim := sc.sim
	if sc.recovered != nil {
		return
	}

	sc.await(convergeTimeout, func() string {
		return cmp.Or(sim.livenessChecker.describeUnquiescedReplica(), sim.livenessChecker.describeUnconvergedReplica())
	})
	sc.awaitQueues(true)

	for _, g := range sim.activeRaftGroups() {
		sim.stateMachineChecker.checkVotersStoredState(g)
	}
}

// queueClusterAdapter implements queued.Cluster.
type queueClusterAdapter struct {
	mirrorClusterAdapter
	clockError time.Duration
}

func (c queueClusterAdapter) NowMillis() int64 {
	return startUnixMillis + c.sim.eventLoop.now.Milliseconds()
}
func (c queueClusterAdapter) ClockErrorMillis() int64 { return c.clockError.Milliseconds() }
func (c queueClusterAdapter) CountEvent(e queued.Event) {
	c.sim.recordFault(firstQueueEvent+faultKind(e), "")
}

func (c queueClusterAdapter) Sections() partition.SectionSource { return c.sim.tiering.sections() }

func (c queueClusterAdapter) SectionsWithFaults() partition.SectionSource {
	return c.sim.tiering.sectionsWithFaults()
}

func (c queueClusterAdapter) Leader(g raftcore.GroupID) queued.Node {
	switch n := c.mirrorClusterAdapter.Leader(g).(type) {
	case mirrorNode:
		return queueNode{n}
	case recoveredMirrorNode:
		return recoveredQueueNode{n}
	}
	return nil
}

func (c queueClusterAdapter) ElectStaleLeader(g raftcore.GroupID) {
	sim := c.sim
	source := sim.leaderOf(raftcore.MetadataGroup)
	if source == nil {
		return
	}

	stale := sim.randomOtherNode(source)
	sim.network.blockLink(source.id, stale.id, sim.randomDuration(electionTimeout, 3*electionTimeout))
	sim.eventLoop.scheduleAfter(sim.randomDuration(0, electionTimeout), func() {
		if n := sim.leaderOf(g); n != nil && n != stale {
			call := &leaderTransferCall{node: n, incarnation: n.incarnation, to: raftcore.NodeID(stale.id)}
			sim.leaderFaultInjector.transferLeadership(call, g)
		}
	})
}

// queueNode implements queued.Node before a disaster recovery.
type queueNode struct{ mirrorNode }

func (n queueNode) Version() raftcore.Version { return n.node.routerCore.Version() }
func (n queueNode) PublishedStatus(g raftcore.GroupID) *actors.PublishedStatus {
	return publishedStatusOf(n.node.routerCore, g)
}
func (n queueNode) SteadyMillis() int64 { return n.node.clock.SteadyMillis() }

func (n queueNode) View() (store.View, error) {
	return n.node.memStore.View()
}

func (n queueNode) RejectsAppend(g raftcore.GroupID) bool {
	return n.node.sim.diskFullInjector.rejectsAppend(n.node, g)
}

// recoveredQueueNode implements queued.Node after a disaster recovery.
type recoveredQueueNode struct{ recoveredMirrorNode }

func (n recoveredQueueNode) Version() raftcore.Version { return n.routerCore.Version() }
func (n recoveredQueueNode) PublishedStatus(g raftcore.GroupID) *actors.PublishedStatus {
	return publishedStatusOf(n.routerCore, g)
}
func (recoveredQueueNode) RejectsAppend(raftcore.GroupID) bool { return false }

func (n recoveredQueueNode) View() (store.View, error) {
	return n.kv.View()
}

func publishedStatusOf(core *dispatch.Core, g raftcore.GroupID) *actors.PublishedStatus {
	h, ok := core.Table().Replica(g)
	if !ok || h.Status.Load() == nil {
		return nil
	}
	return h.Status
}
