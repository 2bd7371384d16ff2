package main

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"time"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/test/sim/mirrored"
	"github.com/multiraftd/multiraftd/test/sim/sweep"
)

// mirrorScenario is a short, separate simulation of three nodes that runs only the workload of
// package mirrored. The faults and the Raft checks are the same as in standardScenario.
type mirrorScenario struct {
	standardScenario
	rnd               *rand.Rand
	coordinatorGroups []raftcore.GroupID
	topic             *metav1.Topic
	workload          *mirrored.Workload
	recovered         *recoveredCluster // nil before a disaster recovery
}

// seedRunsMirrorScenario selects half of the seeds for mirrorScenario.
func seedRunsMirrorScenario(seed uint64) bool { return seed%2 == 1 }

func runMirrorScenario(seed uint64, logLine func(string)) sweep.Result {
	sc := newMirrorScenario(seed, logLine)
	r := sc.runPhases("mirror", seed, sc.createTopic, sc.injectFaults, sc.healOrRecover, sc.finishMigration)
	if r.Violation == "" {
		r.AckedRecords = sc.workload.CheckedRecords
	}
	return r
}

// runPhases stops at the first violation, and reports it under the scenario's name.
func (sc *mirrorScenario) runPhases(name string, seed uint64, phases ...func()) sweep.Result {
	sim := sc.sim
	for _, phase := range phases {
		if sim.violation == nil {
			phase()
		}
	}

	sim.network.collectFaultCounts()
	r := sweep.Result{
		Seed:          seed,
		TraceHash:     sim.traceHash,
		SimulatedTime: sim.eventLoop.now,
		FaultCounts:   sim.faultCounts[:],
	}

	if sim.violation != nil {
		r.Violation = name + ": " + sim.violation.String()
	}
	return r
}

func newMirrorScenario(seed uint64, logLine func(string)) *mirrorScenario {
	sc := configureMirrorScenario(seed, logLine)
	sc.sim.startNodes()
	return sc
}

// configureMirrorScenario returns a scenario whose nodes are not started yet.
func configureMirrorScenario(seed uint64, logLine func(string)) *mirrorScenario {
	sim := newSimulationWithoutNodes(seed, logLine)
	rnd := rand.New(rand.NewPCG(seed, 90))
	sim.mirror = &mirrorScenario{standardScenario: standardScenario{sim: sim}, rnd: rnd}

	c := randomConfig(sim.rnd)
	c.nodes = 3
	c.replicationFactor = 3
	c.partitions = min(c.partitions, 2)
	c.faultPhaseDuration /= 2
	c.faultWeights[producerEpochBumped] = 0 // this fault needs the producers of standardScenario

	// Usually make the cluster fast, so that the copiers keep up with the source.
	if rnd.IntN(4) > 0 {
		c.frameDelayMax = 2*time.Millisecond + c.frameDelayMax/8
		c.frameLossPerMille /= 4
		c.diskLatencyMaxByNode = slices.Repeat([]time.Duration{2 * time.Millisecond}, c.nodes)
	}

	sim.config = c
	sim.limits = randomLimits(seed)
	sim.upgrade.initialVersion = raftcore.LatestSupportedVersion
	sim.leaderFaultInjector.deposeLeaderRand = newDeposeLeaderRand(seed)
	sim.wrongClockFault.rnd = rnd
	sim.joinAndDrainDriver.lastMetadataByNode = map[uint64]*metadata.State{}
	return sim.mirror
}

func (sc *mirrorScenario) createTopic() {
	sim := sc.sim
	sc.coordinatorGroups = sc.bootstrapWithCoordinators(1)

	topic := sim.topicAdmin.trackNewTopic("mirrored", sim.config.partitions, sim.config.replicationFactor, nil, nil)
	command := topic.createCommand
	command.Mirror = &metav1.Mirror{SourceClusterId: "source", SourceTopicId: make([]byte, 16)}
	for range sim.config.partitions {
		command.FirstOffsets = append(command.FirstOffsets, sc.rnd.Int64N(2)*1000)
	}

	sc.createAndAwait(topic)
}

func (sc *mirrorScenario) createAndAwait(topic *trackedTopic) {
	sim := sc.sim
	topic.sendCreate()
	sc.await(bootstrapTimeout, func() string {
		return cmp.Or(sim.livenessChecker.describePendingWork(), sim.livenessChecker.describeUnconvergedReplica())
	})
	sc.topic, _ = sim.nodes[0].routerCore.Table().Meta.Topic(topic.topicID)
}

func (sc *mirrorScenario) injectFaults() {
	sim := sc.sim
	duration := sim.config.faultPhaseDuration

	sim.faultInjector.start()
	sc.workload = mirrored.StartWorkload(mirrorClusterAdapter{sc}, sc.rnd, sc.topic, sc.coordinatorGroups[0], duration)
	sim.eventLoop.runUntil(sim.eventLoop.now + duration)
}

func (sc *mirrorScenario) healOrRecover() {
	sc.endFaults(func() {
		survivingEnds := map[raftcore.GroupID]raftcore.Offset{}
		for _, d := range sc.recovered.recoveryPlan.GroupRecoveries {
			survivingEnds[d.Group] = d.SurvivingEndOffset
		}

		sc.workload.OnDisasterRecovery(survivingEnds)
	})
}

// endFaults ends the faults. In a quarter of the simulations, only one disk survives them.
func (sc *mirrorScenario) endFaults(onRecovery func()) {
	sim := sc.sim
	var survivors []*node
	if sc.rnd.IntN(4) == 0 {
		sc.recovered, survivors, _ = (&disasterScenario{sim}).loseDisks()
	}

	sim.faultPhaseOver = true
	if sc.recovered == nil {
		sc.startAllNodes()
		return
	}

	onRecovery()
	sc.recovered.start(survivors)
}

// finishMigration checks that the mirror catches up, and that a promotion makes it writable.
func (sc *mirrorScenario) finishMigration() {
	sc.workload.StopSource()
	sc.await(3*progressTimeout, sc.workload.DescribeDifference)

	sc.workload.Promote()
	sc.await(progressTimeout, sc.workload.DescribeUnwritablePartition)

	for _, g := range sc.sim.activeRaftGroups() {
		sc.sim.stateMachineChecker.checkVotersStoredState(g)
	}
}

// mirrorClusterAdapter implements mirrored.Cluster.
type mirrorClusterAdapter struct{ *mirrorScenario }

func (c mirrorClusterAdapter) After(d time.Duration, f func()) { c.sim.eventLoop.scheduleAfter(d, f) }
func (c mirrorClusterAdapter) InjectsFaults() bool             { return c.sim.faultInjector.enabled }
func (c mirrorClusterAdapter) Logf(format string, args ...any) { c.sim.logf(format, args...) }

func (c mirrorClusterAdapter) Failf(invariant, format string, args ...any) {
	c.sim.failf(invariant, format, args...)
}

func (c mirrorClusterAdapter) CountEvent(e mirrored.Event) {
	c.sim.recordFault(firstMirrorEvent+faultKind(e), "")
}

func (c mirrorClusterAdapter) Leader(g raftcore.GroupID) mirrored.Node {
	if c.recovered != nil {
		if n := c.recovered.leader(g); n != nil {
			return recoveredMirrorNode{n}
		}
	} else if n := c.sim.randomLeaderOf(g); n != nil {
		return mirrorNode{nodeIncarnation{n, n.incarnation}}
	}
	return nil
}

// mirrorNode implements mirrored.Node before a disaster recovery.
type mirrorNode struct{ nodeIncarnation }

func (n mirrorNode) Dispatch(g raftcore.GroupID, msg any) { n.node.dispatchRequest(g, msg) }
func (n mirrorNode) Metadata() *metadata.State            { return n.node.routerCore.Table().Meta }

func (n mirrorNode) Read(g raftcore.GroupID, from raftcore.Offset) (partition.Chunk, error) {
	sim := n.node.sim
	return readChunk(n.node.memStore.View, g, from, sim.readOptions(1<<20))
}

// recoveredMirrorNode implements mirrored.Node after a disaster recovery.
type recoveredMirrorNode struct{ *recoveredNode }

func (n recoveredMirrorNode) IsRunning() bool           { return true }
func (n recoveredMirrorNode) Metadata() *metadata.State { return n.routerCore.Table().Meta }

func (n recoveredMirrorNode) Dispatch(g raftcore.GroupID, msg any) {
	n.routerCore.Dispatch(dispatch.Routed{Group: g, Msg: msg})
}

func (n recoveredMirrorNode) Read(g raftcore.GroupID, from raftcore.Offset) (partition.Chunk, error) {
	return readChunk(n.kv.View, g, from, n.sim.readOptions(1<<20))
}
