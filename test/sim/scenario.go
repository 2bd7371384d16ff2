package main

import (
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/test/sim/sweep"
)

// Timeouts of the scenario's phases, in simulated time.
const (
	bootstrapTimeout = 30 * time.Second
	progressTimeout  = 10 * electionTimeout // time limit for pending requests once a quorum is up
	// Time limit for replicas to converge once all nodes are up.
	convergeTimeout = 60 * electionTimeout
)

func runStandardScenario(seed uint64, logLine func(string)) sweep.Result {
	sim := newSimulation(seed, logLine)
	sc := &standardScenario{sim: sim}
	sc.bootstrap()
	sc.maybeCreateLowReplicationTopic()
	sim.compaction.createTopicAndStartClients()
	sim.aclChecker.enableAuthAndStartClients(sim.topicAdmin.trackedTopics)
	sc.runFaultPhase()

	healTime := sc.stopFaultsAndAwaitProgress()
	sim.joinAndDrainDriver.awaitReplicaReplacement()
	sc.restoreAllNodes()
	sim.aclChecker.awaitACLPropagation()
	sim.consumerGroup.leaveAfterAssignmentSettles()

	// If the fault phase ended early, run until its planned end, so that no scheduled fault is left
	// to disturb the final checks.
	if sim.violation == nil && sim.eventLoop.now < sc.plannedFaultPhaseEnd {
		sim.eventLoop.runUntil(sc.plannedFaultPhaseEnd)
		sc.restoreAllNodes()
	}

	sim.upgrade.finishUpgradeAndCheck()
	sim.compaction.awaitCompacted()
	sc.checkSnapshotLeftoversRemoved()
	sim.joinAndDrainDriver.awaitDrained()
	sim.rebalanceDriver.awaitBalanced(0, unknownDiskUsage)
	sc.checkLeaderBalancing()
	sc.checkQuiescence()
	sc.checkFollowerReads()
	sc.pauseHealthyLeader()
	sc.awaitBucketSettled()

	if sim.violation == nil && !sim.eventLoop.await(convergeTimeout, func() bool {
		return sim.livenessChecker.hasNoPendingWork() && sim.livenessChecker.describeUnconvergedReplica() == ""
	}) {
		sim.failf("liveness", "not alike in the end: %s%s",
			sim.livenessChecker.describePendingWork(), sim.livenessChecker.describeUnconvergedReplica())
	}

	windows := sim.recordChecker.checkFinalLogs()
	sim.network.collectFaultCounts()
	r := sweep.Result{
		Seed:             seed,
		TraceHash:        sim.traceHash,
		SimulatedTime:    sim.eventLoop.now,
		AckedRecords:     sim.workload.ackedRecords,
		FaultCounts:      sim.faultCounts[:],
		RecoveryTime:     healTime,
		PorcupineWindows: windows,
		LogTruncations:   sim.raftChecker.logTruncationCount,
		QuiesceCount:     sim.actorMetrics.Quiescings.Load(),
	}

	if sim.violation != nil {
		r.Violation = sim.violation.String()
	}
	return r
}

// standardScenario is the simulation that every seed runs. It has four phases: bootstrap, fault
// injection, healing and final checks.
type standardScenario struct {
	sim *simulation
	// plannedFaultPhaseEnd is the simulated time at which fault injection is scheduled to stop. One
	// fault (partialLeaveJointFault) can stop it earlier.
	plannedFaultPhaseEnd time.Duration
}

// await runs the simulation until describeObstacle returns "", and fails it if that takes too long.
func (sc *standardScenario) await(limit time.Duration, describeObstacle func() string) {
	if !sc.sim.eventLoop.await(limit, func() bool { return describeObstacle() == "" }) && sc.sim.violation == nil {
		sc.sim.failf("liveness", "after %v: %s", limit, describeObstacle())
	}
}

// bootstrapWithCoordinators waits for the cluster, creates coordinators and returns their Raft
// groups.
func (sc *standardScenario) bootstrapWithCoordinators(count uint32) (groups []raftcore.GroupID) {
	sim := sc.sim
	if !sim.eventLoop.await(bootstrapTimeout, func() bool {
		return sim.leaderOf(raftcore.MetadataGroup) != nil && sim.livenessChecker.allNodesRegistered()
	}) {
		sim.failf("liveness", "the cluster does not come up")
		return nil
	}

	sc.await(bootstrapTimeout, func() string {
		coordinators := sim.nodes[0].routerCore.Table().Meta.Coordinators()
		if coordinators == nil {
			sim.proposeMetadata(nil,
				&metav1.Command{
					Command: &metav1.Command_CreateCoordinators{
						CreateCoordinators: &metav1.CreateCoordinators{Groups: count},
					},
				}, nil)
			return "there are no coordinators"
		}

		for _, p := range coordinators.GetPartitions() {
			groups = append(groups, raftcore.GroupID(p.GetGroupId()))
		}
		return ""
	})
	return groups
}

// bootstrap waits for the cluster, creates the first topic and starts the clients, without faults.
func (sc *standardScenario) bootstrap() {
	sim := sc.sim
	if !sim.eventLoop.await(bootstrapTimeout, func() bool {
		return sim.leaderOf(raftcore.MetadataGroup) != nil && sim.livenessChecker.allNodesRegistered()
	}) {
		sim.failf("liveness", "the cluster does not come up")
		return
	}

	topic := sim.topicAdmin.createTopic(sim.config.partitions, sim.config.replicationFactor)
	if !sim.eventLoop.await(bootstrapTimeout, func() bool {
		return len(topic.partitions) > 0 && sim.livenessChecker.hasLeaders(topic)
	}) {
		sim.failf("liveness", "the topic does not come up")
		return
	}

	sim.rebalanceDriver.addEmptyNode()
	for i := range sim.config.producers + sim.config.nonIdempotentProducers {
		p := &producer{sim: sim, clientID: i + 1, partition: topic.partitions[i%len(topic.partitions)]}
		sim.workload.producers = append(sim.workload.producers, p)
		if i >= sim.config.producers {
			p.produceLoop()
			continue
		}

		sim.workload.allocateProducerID(func(id int64) {
			p.producerID = id
			p.produceLoop()
		})
	}

	for _, l := range topic.partitions {
		sim.singleBatchProducers.startProducersLoop(l)
	}

	sim.consumerGroup.start()
	for i := range sim.config.readers {
		r := &readerClient{sim: sim, id: 100 + i, partitions: topic.partitions}
		sim.workload.readers = append(sim.workload.readers, r)
		r.readLoop()
	}
}

// maybeCreateLowReplicationTopic adds a topic with one or two replicas, and clients for it, in a
// third of the seeds. This covers single-voter Raft groups, where no peer can restore data that is
// lost in a crash.
func (sc *standardScenario) maybeCreateLowReplicationTopic() {
	sim := sc.sim
	rnd := rand.New(rand.NewPCG(sim.seed, 6))
	if sim.violation != nil || rnd.IntN(3) > 0 {
		return
	}

	topic := sim.topicAdmin.createNamedTopic("few", 1, 1+rnd.IntN(2), nil)
	if !sim.eventLoop.await(bootstrapTimeout, func() bool {
		return len(topic.partitions) > 0 && sim.livenessChecker.hasLeaders(topic)
	}) {
		sim.failf("liveness", "the topic with few replicas does not come up")
		return
	}

	sim.workload.startProducer(topic.partitions[0])
	r := &readerClient{sim: sim, id: 100 + len(sim.workload.readers), partitions: topic.partitions}
	sim.workload.readers = append(sim.workload.readers, r)
	r.readLoop()
}

// runFaultPhase injects faults while the clients work, and creates another topic at a random time.
// The phase ends early once partialLeaveJointFault has hidden the end of a Raft membership change
// from the new members.
func (sc *standardScenario) runFaultPhase() {
	sim := sc.sim
	if sim.violation != nil {
		return
	}

	sim.rebalanceDriver.startOperator()
	sim.faultInjector.start()
	sim.joinAndDrainDriver.scheduleJoinsAndDrain()
	sim.topicAdmin.alterRetentionLoop()
	sim.compaction.alterSettingsLoop()
	sim.eventLoop.scheduleAfter(electionTimeout, sim.wrongClockFault.restartToForgetPeerClocks)
	sim.topicAdmin.scheduleTopicDeletion()
	sim.reassigner.randomReassignmentLoop()
	sim.upgrade.scheduleUpgradeCompletion()
	sim.recordDeleter.proposeCommandsLoop()
	sim.aclChecker.proposeACLChangesLoop()
	sim.corruptionInjector.corruptEntriesLoop()
	sim.topicUndeleter.deleteUndeleteLoop()
	sim.eventLoop.scheduleAfter(sim.randomDuration(0, sim.config.faultPhaseDuration), func() {
		sim.topicAdmin.createTopic(1+sim.rnd.IntN(3), 3)
	})

	length := sim.config.faultPhaseDuration
	if sim.workload.hasIdlePeriods {
		sim.eventLoop.scheduleAfter(sim.randomDuration(0, electionTimeout), sim.workload.startIdlePeriod)
		length += 2 * idlePeriodMax
	}

	sc.plannedFaultPhaseEnd = sim.eventLoop.now + length
	sim.eventLoop.await(length, func() bool { return sim.partialLeaveJointFault.jointConfigExitApplied })
	sim.workload.idleUntil = 0
}

// stopFaultsAndAwaitProgress stops the faults and returns how long the pending requests then take
// to finish. One node may stay unavailable, provided that every Raft group keeps a majority.
func (sc *standardScenario) stopFaultsAndAwaitProgress() time.Duration {
	sim := sc.sim
	if sim.violation != nil {
		return 0
	}

	sim.faultInjector.stop()
	sim.tiering.maybeKeepBucketDown()
	sim.faultPhaseOver = true
	for _, n := range sim.nodes {
		n.healthySince = sim.eventLoop.now
	}

	sim.unavailableNode = sc.maybeMakeNodeUnavailable()
	for _, n := range sim.nodes {
		if n != sim.unavailableNode || n.up {
			n.start()
		}
	}

	for _, p := range sim.workload.producers {
		p.stopped = true
	}

	for _, r := range sim.workload.readers {
		r.stopped = true
	}

	began := sim.eventLoop.now
	if !sim.livenessChecker.awaitIdle() {
		sim.failf("liveness", "not over %v after a quorum has healed: %s",
			progressTimeout, sim.livenessChecker.describePendingWork())
	}
	return sim.eventLoop.now - began
}

// maybeMakeNodeUnavailable makes one node unavailable in half of the simulations, provided that the
// other nodes form a quorum without it. It returns the node, or nil.
func (sc *standardScenario) maybeMakeNodeUnavailable() *node {
	sim := sc.sim
	if sim.randomBoolPerMille(500) && !sim.partialLeaveJointFault.jointConfigExitApplied {
		return nil
	}

	n := sim.nodes[sim.rnd.IntN(len(sim.nodes))]
	if l := sim.randomLeader(); l != nil && sim.randomBoolPerMille(700) {
		n = l
	}
	if sim.partialLeaveJointFault.jointConfigExitApplied {
		n = sim.partialLeaveJointFault.leader
	}
	if !sim.membershipChecker.hasQuorumWithout(n) {
		return nil
	}

	switch {
	case !n.up:
		n.restartDisabled = true
		sim.logf("node %d stays down", n.id)
	case sim.randomBoolPerMille(250):
		n.crash()
		n.restartDisabled = true
		sim.logf("node %d goes down permanently", n.id)
	case sim.randomBoolPerMille(333):
		sim.network.isolate(n)
		sim.logf("node %d is isolated permanently", n.id)
	case sim.randomBoolPerMille(500):
		n.disk.stall(forever)
		sim.logf("node %d's disk stalls permanently", n.id)
	default:
		n.pauseProcess()
		sim.logf("node %d is paused permanently", n.id)
	}

	return n
}

// startAllNodes ends all faults, and starts every node that is down or has failed.
func (sc *standardScenario) startAllNodes() {
	sim := sc.sim
	sim.faultInjector.stop()
	sim.unavailableNode = nil
	for _, n := range sim.nodes {
		n.restartDisabled = false
		if n.up && (n.hadIOError || n.hasFailedReplica()) {
			n.crash() // an operator would restart a node with a failed replica
		}
		n.start()
	}
}

// restoreAllNodes starts all nodes and waits until the replicas of each Raft group have converged.
func (sc *standardScenario) restoreAllNodes() {
	sim := sc.sim
	if sim.violation != nil {
		return
	}

	sc.startAllNodes()
	if !sim.eventLoop.await(convergeTimeout, func() bool {
		return sim.livenessChecker.hasNoPendingWork() && sim.livenessChecker.describeUnconvergedReplica() == ""
	}) && sim.violation == nil {
		sim.failf("liveness", "replicas have not converged %v after all faults healed: %s%s", convergeTimeout,
			sim.livenessChecker.describePendingWork(), sim.livenessChecker.describeUnconvergedReplica())
	}

	if !sim.eventLoop.await(reassignTimeout, func() bool {
		return sim.livenessChecker.describePendingReassignment() == "" && sim.livenessChecker.hasNoPendingWork() &&
			sim.livenessChecker.describeUnconvergedReplica() == ""
	}) && sim.violation == nil {
		sim.failf("liveness", "reassignments have not settled %v after all faults healed: %s %s%s",
			reassignTimeout, sim.livenessChecker.describePendingReassignment(),
			sim.livenessChecker.describePendingWork(), sim.livenessChecker.describeUnconvergedReplica())
	}

	for _, g := range sim.activeRaftGroups() {
		sim.stateMachineChecker.checkVotersStoredState(g)
	}
}

// pauseHealthyLeader sometimes pauses a leader of a healthy cluster for about an election timeout.
// After the pause, the leader must keep leading unless another leader was elected meanwhile. It
// must not mistake its own pause for silence from its followers. checkStepDown verifies this.
func (sc *standardScenario) pauseHealthyLeader() {
	sim := sc.sim
	if sim.violation != nil || !sim.randomBoolPerMille(pauseLeaderPerMille) {
		return
	}

	sim.eventLoop.runUntil(sim.eventLoop.now + faultFreeDurationMin + 2*electionTimeout)
	groups := sim.activeRaftGroups()
	n := sim.leaderOf(groups[sim.rnd.IntN(len(groups))])
	if n == nil || sim.violation != nil {
		return
	}

	n.pauseProcess()
	sim.eventLoop.runUntil(sim.eventLoop.now + sim.randomDuration(electionTimeout, 3*electionTimeout/2))
	n.resumeProcess()
	if !sim.eventLoop.await(progressTimeout, sim.livenessChecker.hasNoPendingWork) ||
		!sim.eventLoop.await(convergeTimeout, func() bool {
			return sim.livenessChecker.describeUnconvergedReplica() == ""
		}) {
		sim.failf("liveness", "not over %v after a drill: %s%s", progressTimeout,
			sim.livenessChecker.describePendingWork(), sim.livenessChecker.describeUnconvergedReplica())
	}
}

const pauseLeaderPerMille = 200

// quiescenceCheckPerMille is how many of 1,000 simulations run checkQuiescence.
const quiescenceCheckPerMille = 400

// quiesceTimeout is how long the Raft groups of a healthy cluster may take to quiesce (stop
// heartbeats) after clients stop. It covers a leader's idle timeout on the slowest simulated clock,
// plus any leadership transfers that leader balancing still makes.
const quiesceTimeout = 12 * electionTimeout

// checkQuiescence waits until all partitions have quiesced (stopped heartbeats while idle), and
// then injects one fault. Every Raft group must then have a leader and store new records within
// progressTimeout.
func (sc *standardScenario) checkQuiescence() {
	sim := sc.sim
	if sim.violation != nil || !sim.randomBoolPerMille(quiescenceCheckPerMille) {
		return
	}

	if sim.randomBoolPerMille(500) { // lose messages while the Raft groups quiesce
		sim.network.makeLossy()
		sim.eventLoop.runUntil(sim.eventLoop.now + sim.randomDuration(idlePeriodMin, idlePeriodMax))
		sim.faultInjector.stop()
	}

	if !sim.eventLoop.await(quiesceTimeout, func() bool {
		return sim.livenessChecker.describeUnquiescedReplica() == ""
	}) {
		sim.failf("liveness", "not quiet %v after clients have stopped: %s",
			quiesceTimeout, sim.livenessChecker.describeUnquiescedReplica())
		return
	}

	sc.injectFaultWhileQuiesced()
	for _, p := range sim.workload.producers {
		if slices.Contains(sim.activeRaftGroups(), p.partition.group) { // skip producers of deleted topics
			p.stopped = false
			p.produceLoop()
		}
	}

	sim.eventLoop.runUntil(sim.eventLoop.now + electionTimeout)
	for _, p := range sim.workload.producers {
		p.stopped = true
	}

	if sim.unavailableNode == nil {
		sim.faultInjector.stop()
	}
	if !sim.eventLoop.await(progressTimeout, sim.livenessChecker.hasNoPendingWork) {
		sim.failf("liveness", "not over %v after quiet groups were startled: %s",
			progressTimeout, sim.livenessChecker.describePendingWork())
	}

	// Let the Raft groups quiesce while one node is unavailable. That node must still catch up when
	// it returns.
	if sim.unavailableNode != nil && sim.seed%2 == 0 {
		sim.eventLoop.await(quiesceTimeout, sim.livenessChecker.leadersQuiesced)
	}
	sc.restoreAllNodes()
}

// injectFaultWhileQuiesced injects one fault, usually at a leader.
func (sc *standardScenario) injectFaultWhileQuiesced() {
	sim := sc.sim
	n := sim.nodes[sim.rnd.IntN(len(sim.nodes))]
	if l := sim.randomLeader(); l != nil && sim.randomBoolPerMille(700) {
		n = l
	}
	if !sim.membershipChecker.hasQuorumWithout(n) {
		return
	}

	for _, m := range sim.nodes {
		m.healthySince = sim.eventLoop.now
	}

	switch sim.rnd.IntN(6) {
	case 0:
		n.crash()
		sim.recordFault(nodeCrashed, "node %d loses power while groups are quiet, and stays down", n.id)
		n.restartDisabled, sim.unavailableNode = true, n
		if sim.randomBoolPerMille(500) {
			sim.faultInjector.notifyPeersOfExit(n)
		}
	case 1:
		sim.network.isolate(n)
		sim.recordFault(nodeIsolated, "node %d is cut off while groups are quiet", n.id)
		sim.unavailableNode = n
	case 2:
		n.pauseProcess()
		sim.unavailableNode = n
		sim.recordFault(nodePaused, "node %d is paused while groups are quiet", n.id)
	case 3: // Crash the node and restart it before its peers notice.
		n.crash()
		sim.recordFault(nodeCrashed, "node %d loses power while groups are quiet", n.id)
		n.restartLater(electionTimeout / 4)
	case 4:
		m := sim.randomOtherNode(n)
		sim.recordFault(peerExitFalselyReported, "node %d is wrongly notified that node %d has exited", m.id, n.id)
		m.routerCore.Gone(n.id)
	default: // Drop some of the messages that would wake the quiesced Raft groups.
		sim.network.makeLossy()
	}

	sim.eventLoop.runUntil(sim.eventLoop.now + sim.randomDuration(0, 3*electionTimeout))
}

// leaderBalanceCheckPerMille is how many of 1,000 simulations run checkLeaderBalancing.
const leaderBalanceCheckPerMille = 200

// checkLeaderBalancing checks that the controller moves each Raft group's leadership at most once
// per minute. To save time, the simulation configures the controller with fewer ticks per minute.
// The check observes a healthy cluster for three of these short minutes.
//
// The check is skipped if the simulation has lowered ControlMessagesMax, the size of the queue for
// control messages to a peer. A short queue drops messages when several Raft groups quiesce
// together. A follower that misses one starts an election, which would look like a leadership move.
func (sc *standardScenario) checkLeaderBalancing() {
	sim := sc.sim
	if sim.violation != nil || !sim.randomBoolPerMille(leaderBalanceCheckPerMille) ||
		sim.limits.transportLimits.ControlMessagesMax > 0 {
		return
	}

	minute := time.Duration(sim.joinAndDrainDriver.ticksPerMinute) * tickInterval
	// shortestMinute is how much simulated time passes while the fastest node clock counts one
	// minute.
	shortestMinute := time.Duration(float64(minute) * 100 / (100 + clockDriftPercentMax))
	leaders := map[raftcore.GroupID]leaderInfo{}
	movedAt := map[raftcore.GroupID]time.Duration{}

	for end := sim.eventLoop.now + 3*minute + 2*electionTimeout; sim.eventLoop.now < end && sim.violation == nil; {
		for _, g := range sim.activeRaftGroups() {
			n := sim.leaderOf(g)
			if n == nil || sim.tiering.isWithoutBucket(g) {
				continue
			}

			now := (leaderInfo{node: n.id, incarnation: n.incarnation})
			before := leaders[g]
			leaders[g] = now
			if before == now || before == (leaderInfo{}) {
				continue
			}

			last, movedBefore := movedAt[g]
			if movedBefore && sim.eventLoop.now-last < shortestMinute-leaderTransferDelayTolerance {
				sim.failf("a leader moves twice in a minute", "group %d: after %v, a minute is %v",
					g, sim.eventLoop.now-last, minute)
			}

			movedAt[g] = sim.eventLoop.now
			sim.recordFault(leaderRebalanced, "")
		}
		sim.eventLoop.runUntil(sim.eventLoop.now + awaitPollInterval)
	}
}

// leaderTransferDelayTolerance allows for the delay between a leadership transfer request and its
// visible effect.
const leaderTransferDelayTolerance = electionTimeout / 2

// checkSnapshotLeftoversRemoved checks that the nodes have deleted two kinds of obsolete data from
// their key-value stores: replica state that an installed snapshot has replaced, and partly
// received snapshots. It also checks that each node's in-memory metadata matches the metadata log.
func (sc *standardScenario) checkSnapshotLeftoversRemoved() {
	sim := sc.sim
	if sim.violation != nil {
		return
	}

	var where *node
	clean := func() bool {
		i := slices.IndexFunc(sim.nodes, func(n *node) bool { return n.up && n.hasSnapshotLeftovers() })
		if i >= 0 {
			where = sim.nodes[i]
		}
		return i < 0
	}
	if !sim.eventLoop.await(snapshotCleanupTimeout, clean) && sim.violation == nil {
		sim.failf("keys of other generations stay", "on node %d", where.id)
	}

	for _, n := range sim.nodes {
		n.checkMetadataInMemory()
	}
}

// snapshotCleanupTimeout is how long keys left over from a snapshot transfer may remain on a disk.
// It is longer than the time after which a replica discards an unfinished snapshot.
const snapshotCleanupTimeout = 40 * electionTimeout

func (n *node) hasSnapshotLeftovers() bool {
	for _, g := range n.routerCore.Table().Groups() {
		v, err := n.memStore.View()
		if err != nil {
			return false
		}

		s, err := store.InspectReplica(v, g)
		if err != nil && !errors.Is(err, store.ErrReplicaDeleted) {
			n.sim.failf("the store can't be read", "node %d, group %d: %v", n.id, g, err)
		}
		if err == nil && s.HasLeftoverData {
			return true
		}
	}
	return false
}
