package main

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/multiraftd/multiraftd/actors"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/test/sim/sweep"
)

// scriptedFaultScenario runs one short script on a healthy cluster. Each script builds a state that
// random faults rarely reach, because it needs several events to coincide.
type scriptedFaultScenario struct {
	*maintenanceScenario
	topic  *trackedTopic
	writer *producer
}

// seedRunsScriptedFaultScenario selects one seed in four.
func seedRunsScriptedFaultScenario(seed uint64) bool {
	return rand.New(rand.NewPCG(seed, 170)).IntN(4) == 0
}

func runScriptedFaultScenario(seed uint64, logLine func(string)) sweep.Result {
	const nodes = 4 // a move needs a node without a replica
	sim := newSimulationWithoutNodes(seed, logLine)
	sim.config = simConfig{
		nodes:                nodes,
		replicationFactor:    3,
		clockDrifts:          slices.Repeat([]float64{1}, nodes),
		clockSkews:           make([]time.Duration, nodes),
		diskLatencyMaxByNode: slices.Repeat([]time.Duration{2 * time.Millisecond}, nodes),
		recordPaddingBytes:   commitProbeBytes,
	}

	sim.limits.lowDiskAppendBytesMax = commitProbeBytes - 1
	sim.upgrade.initialVersion = raftcore.LatestSupportedVersion
	sim.joinAndDrainDriver = newJoinAndDrainDriver(sim)
	sim.joinAndDrainDriver.replaceDeadNodeAfterTicks = 0
	// Leader balancing starts after a minute. A script must end before that moves a leader.
	sim.joinAndDrainDriver.ticksPerMinute = actors.TicksPerMinuteDefault
	sim.wrongClockFault.rnd = sim.rnd
	sim.consumerGroup = newEmptyConsumerGroup(sim, sim.rnd)
	sim.faultInjector.stop()
	sim.startNodes()

	sc := &scriptedFaultScenario{maintenanceScenario: &maintenanceScenario{sim: sim, rnd: sim.rnd}}
	scripts := []func(){
		sc.isolateCoordinatorBeforeSync, sc.convertStableConsumerGroup, sc.fillFollowerDisk,
		sc.delayJointExitUnderLoad, sc.advanceControllerClock,
	}
	return sc.runPhases("scripted faults", sc.bootstrap, scripts[sim.rnd.IntN(len(scripts))])
}

// bootstrap creates a coordinator and a partition, and waits for their leaders.
func (sc *scriptedFaultScenario) bootstrap() {
	sim := sc.sim
	coordinators := (&standardScenario{sim: sim}).bootstrapWithCoordinators(1)
	if sim.violation != nil {
		return
	}

	sim.consumerGroup.coordinatorRaftGroup = coordinators[0]
	sc.topic = sim.topicAdmin.createTopicWithConfig("scripted", 1, sim.config.replicationFactor, nil, nil)
	if !sc.mustAwait("the topic", func() bool { return len(sc.topic.partitions) > 0 }) {
		return
	}

	sc.writer = &producer{sim: sim, clientID: 1, producerID: 1, partition: sc.topic.partitions[0]}
	sim.workload.producers = []*producer{sc.writer}
	sim.eventLoop.runUntil(sim.eventLoop.now + 3*electionTimeout)
	sc.mustAwait("the leaders", func() bool {
		return !slices.ContainsFunc(sim.activeRaftGroups(), func(g raftcore.GroupID) bool {
			return sim.leaderOf(g) == nil
		})
	})
}

func (sc *scriptedFaultScenario) awaitPartitionsAssigned() bool {
	return sc.mustAwait("the assignment", func() bool { return sc.sim.consumerGroup.describeAssignmentProblem() == "" })
}

// isolateCoordinatorBeforeSync cuts the coordinator off from its followers between JoinGroup and
// SyncGroup. The consumer must get its assignment only from the next coordinator.
func (sc *scriptedFaultScenario) isolateCoordinatorBeforeSync() {
	sim, group := sc.sim, sc.sim.consumerGroup
	member := group.newMember()
	var isolated *node
	group.onAssignmentComputed = func() {
		group.onAssignmentComputed = nil
		isolated = member.coordinatorNode
		sim.recordFault(nodeIsolated, "%v is cut off before it can replicate an assignment", isolated)
		sim.network.isolate(isolated)
	}

	member.joinGroup()
	if sc.mustAwait("a SyncGroup response", func() bool { return group.latestGeneration > 0 }) &&
		member.coordinatorNode == isolated {
		sim.failf("a minority acknowledges an assignment", "%v, generation %d", isolated, group.latestGeneration)
	}
}

// convertStableConsumerGroup adds a KIP-848 member while classic members read all partitions.
// consumerGroup.startReading checks that a partition never has two consumers.
func (sc *scriptedFaultScenario) convertStableConsumerGroup() {
	sim, group := sc.sim, sc.sim.consumerGroup
	group.serverSideAssignment = true
	for range 1 + sc.rnd.IntN(consumersMax-1) {
		group.newMember().startInMixedGroup(true)
	}
	if !sc.awaitPartitionsAssigned() {
		return
	}

	sim.eventLoop.runUntil(sim.eventLoop.now + sim.randomDuration(0, heartbeatInterval))
	member := group.newMember()
	member.startInMixedGroup(false)
	sc.mustAwait("the new member's partitions", func() bool { return len(member.ownerEpochByPartition) > 0 })
	sc.awaitPartitionsAssigned()
}

// appendLoop keeps the partition busy until the simulation ends.
func (sc *scriptedFaultScenario) appendLoop() {
	if sc.writer.belowInFlightLimit() {
		sc.writer.addBatch()
	}
	sc.sim.eventLoop.scheduleAfter(sc.sim.randomDuration(time.Millisecond, tickInterval), sc.appendLoop)
}

// pickFollower returns the voters of the partition, and the index of a random follower among them.
func (sc *scriptedFaultScenario) pickFollower() (voters []raftcore.NodeID, follower int) {
	g := sc.writer.partition.group
	s := sc.sim.leaderOf(g).status(g)
	return s.Voters, (slices.Index(s.Voters, s.Node) + 1 + sc.rnd.IntN(len(s.Voters)-1)) % len(s.Voters)
}

// fillFollowerDisk makes a follower drop all records while it still receives heartbeats. It must
// refuse consumers until it has caught up.
func (sc *scriptedFaultScenario) fillFollowerDisk() {
	const length = followerStalenessMax + electionTimeout
	sim := sc.sim
	voters, follower := sc.pickFollower()
	check := &followerReadCheck{sim, sc.rnd, map[raftcore.GroupID][]raftcore.Offset{}}

	sc.appendLoop()
	check.awaitFollowersServing()
	sim.diskFullInjector.fillOneDisk(sim.node(voters[follower]), actors.DiskSpaceCritical, length)
	check.runFor(length)
	check.awaitFollowersServing()
}

// delayJointExitUnderLoad moves a follower, and keeps the Raft group in the joint configuration.
// The leader reports the move's ID only after an entry has committed in that configuration, which
// takes client writes. checkOutgoingVotersNotDeleted checks that the controller still waits.
func (sc *scriptedFaultScenario) delayJointExitUnderLoad() {
	sim, g := sc.sim, sc.writer.partition.group
	voters, follower := sc.pickFollower()
	target := &metav1.SetTarget{GroupId: uint64(g), Ordered: true}
	for _, n := range sim.nodes {
		if raftcore.NodeID(n.id) != voters[follower] {
			target.Voters = append(target.Voters, n.id)
		}
	}

	sim.delayedLeaveJointFault.dropDeadlineByEntry = map[groupIndexKey]time.Duration{}
	sim.delayedLeaveJointFault.isAlwaysActive = true
	sc.appendLoop()
	sc.commitCommand(&metav1.Command{Command: &metav1.Command_SetTarget{SetTarget: target}})
	sc.mustAwait("the move", func() bool { return sim.lacksReplica(sim.node(voters[follower]), g) })
}

// advanceControllerClock deletes the topic, and then sets the clock of the metadata leader a year
// ahead. trackedTopic.undelete checks that the topic can still be restored.
func (sc *scriptedFaultScenario) advanceControllerClock() {
	sim, topic := sc.sim, sc.topic
	leader := sim.leaderOf(raftcore.MetadataGroup)
	topic.softDeleted, topic.everSoftDeleted = true, true
	deletion := &metav1.DeleteTopic{TopicId: topic.topicID, Waits: true, TimeMs: leader.clusterTimeMillis()}
	sc.commitCommand(&metav1.Command{Command: &metav1.Command_DeleteTopic{DeleteTopic: deletion}})

	leader.clock.injectedOffset = year
	sim.recordFault(clockWrong, "the clock of %v is a year ahead", leader)
	sim.eventLoop.runUntil(sim.eventLoop.now + 4*electionTimeout)

	sim.topicUndeleter.rnd = sc.rnd
	topic.undelete()
	sc.mustAwait("the undeletion", func() bool { return !topic.softDeleted })
}
