package main

import (
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/multiraftd/multiraftd/actors"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/test/sim/compacted"
	"github.com/multiraftd/multiraftd/test/sim/sweep"
)

const (
	// largeRecordBytes makes records outweigh entry headers and metadata, as they do on a real disk.
	largeRecordBytes = 4096
	// smallDiskBytesMin gives a disk at least as many journal segments as a real node would.
	smallDiskBytesMin = 256 * journalSegmentBytes
	// longCompactionLag is a minimum compaction lag that outlasts the scenario.
	longCompactionLag = time.Hour
)

// smallDiskScenario tests that the cluster's own work fits on its disks. It writes records, stops
// the clients, and shrinks the disks until they are up to 70% full. It then combines compaction
// of a backlog with outages, a drain, a higher replication factor and rebalancing.
type smallDiskScenario struct {
	standardScenario
	rnd      *rand.Rand
	settings compacted.Settings // of the keyed topic, once compaction is on
	// backlogEnds holds, for each keyed partition, the offset that compaction must reach.
	backlogEnds []raftcore.Offset
	skippedTime time.Duration // simulated time during which no node ran
}

// seedRunsSmallDiskScenario selects one seed in six.
func seedRunsSmallDiskScenario(seed uint64) bool {
	return rand.New(rand.NewPCG(seed, 95)).IntN(6) == 0
}

func runSmallDiskScenario(seed uint64, logLine func(string)) sweep.Result {
	sc := newSmallDiskScenario(seed, logLine)
	sim := sc.sim

	for _, phase := range []func(){
		sc.createTopics, sc.writeBacklog, sc.maybeWriteWithinLag, sc.shrinkDisks, sc.runBackgroundWork,
		sc.awaitBacklogCompacted, sc.checkSpaceReclaimed, sc.checkWaitingMovesFinish,
	} {
		if sim.violation == nil {
			phase()
		}
	}

	sim.network.collectFaultCounts()

	r := sweep.Result{
		Seed: seed, TraceHash: sim.traceHash, SimulatedTime: sim.eventLoop.now - sc.skippedTime,
		AckedRecords: sim.workload.ackedRecords, FaultCounts: sim.faultCounts[:],
	}
	if sim.violation != nil {
		r.Violation = "small disks: " + sim.violation.String()
	}
	return r
}

func newSmallDiskScenario(seed uint64, logLine func(string)) *smallDiskScenario {
	sim := newSimulationWithoutNodes(seed, logLine)
	rnd := rand.New(rand.NewPCG(seed, 96))
	sim.upgrade.initialVersion = raftcore.LatestSupportedVersion
	sim.wrongClockFault.rnd = rnd
	sim.useJournal = true
	sim.schedulesJournalGC = true

	sim.config = randomConfig(sim.rnd)
	sim.config.replicationFactor = 3
	sim.config.entryBytesMax = 0
	sim.config.recordPaddingBytes = largeRecordBytes
	sim.config.faultPhaseDuration *= 2
	sim.config.faultIntervalMax *= 3
	sim.config.snapshots = snapshotConfig{chunkBytes: 2 * largeRecordBytes, metadataCommandIntervalMax: time.Minute}
	sim.limits.lowDiskAppendBytesMax = largeRecordBytes
	sim.limits.raftLimits.AppendBytesMax = 4 * largeRecordBytes

	// Injected moves bypass the broker core, which checks that a manual move fits.
	sim.config.faultWeights[partitionMoved] = 0
	sim.config.faultWeights[fullDisk] = 0

	sim.joinAndDrainDriver = newJoinAndDrainDriver(sim)
	sim.joinAndDrainDriver.replaceDeadNodeAfterTicks = min(1, rnd.IntN(4)) * (20 + rnd.IntN(30))
	sim.rebalanceDriver.racks = strings.Split("abcabc", "")
	sim.rebalanceDriver.ticksStableBeforeMove = 10 + rnd.IntN(30)

	// The key map needs about 21 bytes per key, so the backlog takes one pass or several.
	keys := 20 + rnd.IntN(100)
	sim.compaction = compactionDriver{
		sim:                    sim,
		generator:              compacted.Generator{Rand: rnd, UniformKeys: keys, ValueBytes: largeRecordBytes},
		modelByGroup:           map[raftcore.GroupID]*compacted.Partition{},
		keyMapBytes:            400 + rnd.IntN(1000),
		compactedEntryBytesMax: (2 + rnd.IntN(3)) * largeRecordBytes,
	}

	sim.startNodes()
	return &smallDiskScenario{standardScenario: standardScenario{sim: sim}, rnd: rnd}
}

// mustAwait runs the simulation until isMet returns true, and fails it after a timeout.
func (sc *smallDiskScenario) mustAwait(event string, isMet func() bool) bool {
	if !sc.sim.eventLoop.await(convergeTimeout, isMet) {
		sc.sim.failf("liveness", "waited %v for %s", convergeTimeout, event)
	}
	return sc.sim.violation == nil
}

// createTopics creates a plain topic and a keyed topic, whose compaction is still off.
func (sc *smallDiskScenario) createTopics() {
	sim, keyed := sc.sim, &sc.sim.compaction
	if !sc.mustAwait("the cluster to start", func() bool {
		meta := sim.rebalanceDriver.Metadata()
		return meta != nil && meta.Version() == raftcore.LatestSupportedVersion &&
			sim.livenessChecker.allNodesRegistered()
	}) {
		return
	}

	sc.settings = keyed.generator.FastCompactionSettings()
	model, config := compacted.NewTopic(&sc.settings, false)
	partitions := 1 + sc.rnd.IntN(2)
	for range partitions {
		keyed.failOnError(nil, 0, model.AddPartition(0))
	}

	keyed.model = model
	keyed.topic = sim.topicAdmin.createTopicWithConfig(keyedTopicName, partitions, 3, config, nil)
	plain := sim.topicAdmin.createTopicWithConfig("plain", 1+sc.rnd.IntN(4), 3, nil, nil)
	sc.mustAwait("the topics", sim.livenessChecker.hasNoPendingWork)

	for i, p := range keyed.topic.partitions {
		p.compactionModel = model.Partitions[i]
	}

	for i, p := range slices.Concat(keyed.topic.partitions, plain.partitions) {
		writer := &producer{sim: sim, clientID: i + 1, producerID: int64(i + 1), partition: p, stopped: true}
		sim.workload.producers = append(sim.workload.producers, writer)
	}
}

// write appends a random number of batches to each partition. Each producer has one batch in
// flight, so that a leader change leaves no rejected batches in the log.
func (sc *smallDiskScenario) write(batchesMin, batchesMax int) {
	producers := sc.sim.workload.producers
	var targets []int
	for _, p := range producers {
		targets = append(targets, p.batchCount+batchesMin+sc.rnd.IntN(batchesMax-batchesMin))
	}

	sc.mustAwait("the appends", func() bool {
		for i, p := range producers {
			if len(p.unackedBatches) == 0 && p.batchCount < targets[i] {
				p.addBatch()
			}
		}
		return sc.sim.livenessChecker.hasNoPendingWork()
	})
}

func (sc *smallDiskScenario) writeBacklog() {
	sc.write(15, 60)
	sc.restoreAllNodes()

	for _, p := range sc.sim.compaction.model.Partitions {
		sc.backlogEnds = append(sc.backlogEnds, p.Summary().HighWatermark)
	}
}

// maybeWriteWithinLag lets the backlog grow older than a minimum compaction lag, and then appends
// records that the lag holds back until the end. The nodes are down meanwhile, to save CPU time.
func (sc *smallDiskScenario) maybeWriteWithinLag() {
	sim := sc.sim
	if sc.rnd.IntN(2) == 0 {
		return
	}

	sc.settings.MinCompactionLagMillis = longCompactionLag.Milliseconds()
	sc.settings.MaxCompactionLagMillis = longCompactionLag.Milliseconds()
	for _, n := range sim.nodes {
		n.crash()
	}

	sc.skippedTime = longCompactionLag + time.Minute
	sim.eventLoop.runUntil(sim.eventLoop.now + sc.skippedTime)

	sc.restoreAllNodes()
	sc.write(1, 10)
	sc.restoreAllNodes()
	sim.recordFault(recordsHeldBackByLag, "a minimum lag holds back the records from offsets %v", sc.backlogEnds)
}

// shrinkDisks sizes every disk relative to its use. Nodes that join later get small disks too.
func (sc *smallDiskScenario) shrinkDisks() {
	sim := sc.sim
	sim.resizeDisks(func(v *volume) {
		usedPercent := []uint64{40, 56, 62, 66, 68, 70}[sc.rnd.IntN(6)]
		capacity := max(smallDiskBytesMin+sc.rnd.Uint64N(smallDiskBytesMin/2), v.storeBytes()*100/usedPercent)
		v.resize(capacity, usedPercent)
	})

	sim.diskSpaceChecker.forbidsLowDisk = true

	// A real disk does not shrink, so let the new sizes reach the controller.
	sim.eventLoop.runUntil(sim.eventLoop.now + diskFullReportDelayMax)
}

// runBackgroundWork starts each kind of work at a random time. Half of the simulations inject the
// standard faults too. All nodes run again at the end.
func (sc *smallDiskScenario) runBackgroundWork() {
	sim := sc.sim
	length := sc.sim.config.faultPhaseDuration
	if sc.rnd.IntN(2) == 0 {
		sim.faultInjector.start()
	}

	compactionOn := compacted.SettingsChange{Settings: sc.settings, Compacting: new(true)}
	startCompaction := func() { sim.compaction.alterSettings(compactionOn) }
	for _, start := range []func(){startCompaction, sc.takeDownNodes, sc.raiseReplicationFactor} {
		if sc.rnd.IntN(4) > 0 {
			sim.eventLoop.scheduleAfter(sim.randomDuration(0, length/2), start)
		}
	}

	sim.joinAndDrainDriver.scheduleJoinsAndDrain()
	sim.eventLoop.runUntil(sim.eventLoop.now + length)

	// Only the leader keeps entries for a follower that is down. After a leader change, that
	// follower needs a snapshot.
	leader := sim.leaderOf(sim.compaction.topic.partitions[0].group)
	if leader != nil && sc.rnd.IntN(2) == 0 {
		leader.crash()
	}

	sim.faultInjector.stop()
	sim.faultPhaseOver = true
	for _, n := range sim.nodes {
		if n.up && n.hadIOError {
			n.crash()
		}
		n.restartDisabled = false
		n.healthySince = sim.eventLoop.now
		n.start()
	}

	sim.compaction.awaitSettingsAltered(compactionOn)
}

// takeDownNodes crashes one node or its whole rack for the rest of the fault phase.
func (sc *smallDiskScenario) takeDownNodes() {
	sim := sc.sim
	rackOf := sc.sim.rebalanceDriver.rackOf
	chosen := sim.nodes[sc.rnd.IntN(len(sim.nodes))]
	losesRack := sc.rnd.IntN(2) == 0

	for _, n := range sim.nodes {
		if n.up && (n == chosen || losesRack && rackOf(n.id) == rackOf(chosen.id)) {
			n.restartDisabled = true
			n.crash()
			sim.recordFault(nodeCrashed, "%v stays down", n)
		}
	}
}

// raiseReplicationFactor gives a topic a fourth replica, if enough nodes remain after a drain.
func (sc *smallDiskScenario) raiseReplicationFactor() {
	const replicas = 4
	sim := sc.sim
	if len(sim.nodes) < replicas || len(sim.nodes) == replicas && sim.joinAndDrainDriver.willDrainNode {
		return
	}

	topic := sim.topicAdmin.trackedTopics[sc.rnd.IntN(len(sim.topicAdmin.trackedTopics))]
	alter := &metav1.AlterTopic{TopicId: topic.topicID, Replicas: new(uint32(replicas))}
	command := &metav1.Command{Command: &metav1.Command_AlterTopic{AlterTopic: alter}}

	sim.proposeMetadata(nil, command, func(res actors.ProposeResult) {
		if res.Err == nil && res.Outcome.Verdict == raftcore.Accepted {
			sim.recordFault(replicationFactorChanged, "topic %d is to have %d replicas", topic.topicID, replicas)
		}
	})
}

// awaitBacklogCompacted checks that compaction finishes on the small disks, however slowly.
func (sc *smallDiskScenario) awaitBacklogCompacted() {
	sim := sc.sim
	for i, p := range sim.compaction.model.Partitions {
		for sim.violation == nil && p.Summary().CleanEnd < sc.backlogEnds[i] {
			before := sc.compactionCommandCount()
			if !sim.eventLoop.await(compactionRunTimeout, func() bool { return sc.compactionCommandCount() > before }) {
				sim.failf("liveness", "compaction makes no progress for %v: %+v", compactionRunTimeout, p.Summary())
			}
		}
	}
}

func (sc *smallDiskScenario) compactionCommandCount() (count uint64) {
	for _, p := range sc.sim.compaction.model.Partitions {
		count += p.Summary().Revision
	}
	return count
}

// checkSpaceReclaimed takes the live data from the simulator's models, not from the product's
// accounting.
func (sc *smallDiskScenario) checkSpaceReclaimed() {
	sc.sim.diskSpaceChecker.awaitReclaimed(func(p *observedPartition) int {
		if p.compactionModel != nil {
			return p.compactionModel.RetainedRecordCount() * largeRecordBytes
		}
		return len(p.valueByOffset) * largeRecordBytes
	})
	sc.sim.recordFault(diskSpaceReclaimed, "")
}

// checkWaitingMovesFinish enlarges the disks. The replicas that did not fit must then be placed,
// and all replicas must have the right records.
func (sc *smallDiskScenario) checkWaitingMovesFinish() {
	sim := sc.sim
	sim.resizeDisks((*volume).enlarge)

	sim.joinAndDrainDriver.awaitDrained()
	sc.restoreAllNodes()
	if sim.violation == nil {
		sim.recordChecker.checkFinalLogs()
	}
}
