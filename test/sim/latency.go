package main

import (
	"math/rand/v2"
	"time"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/test/sim/sweep"
)

// latencyScenario checks that no client waits for the work that a replica postpones until its next
// tick (invariants 57 and 58). On a cluster without faults, it suspends the ticks and appends a
// record. The record must be acknowledged, and a reader on any replica must receive it.
type latencyScenario struct {
	*maintenanceScenario
	group raftcore.GroupID
}

const (
	latencyRoundCount = 40
	// latencyTimeout is enough for the round trips and disk writes of one append and its read.
	latencyTimeout = electionTimeout / 2
)

// seedRunsLatencyScenario reports whether this seed runs latencyScenario. One in five does.
func seedRunsLatencyScenario(seed uint64) bool {
	return rand.New(rand.NewPCG(seed, 131)).IntN(5) == 0
}

func runLatencyScenario(seed uint64, logLine func(string)) sweep.Result {
	sim := newSimulationWithoutNodes(seed, logLine)
	sim.config = simConfig{
		nodes:             3,
		replicationFactor: []int{1, 2, 3, 3, 3}[sim.rnd.IntN(5)],
		clockDrifts:       []float64{1, 1, 1},
		clockSkews:        make([]time.Duration, 3),
	}

	// Different speeds let a follower's acknowledgment arrive before or after the leader's write.
	for range sim.config.nodes {
		latencyMax := []time.Duration{2 * time.Millisecond, 20 * time.Millisecond}[sim.rnd.IntN(2)]
		sim.config.diskLatencyMaxByNode = append(sim.config.diskLatencyMaxByNode, latencyMax)
	}

	sim.upgrade.initialVersion = raftcore.LatestSupportedVersion
	sim.joinAndDrainDriver = newJoinAndDrainDriver(sim)
	// Leader balancing starts after a minute. The scenario must end before that moves its leader.
	sim.joinAndDrainDriver.ticksPerMinute = actors.TicksPerMinuteDefault
	sim.wrongClockFault.rnd = sim.rnd
	sim.faultInjector.stop()
	sim.startNodes()

	sc := &latencyScenario{maintenanceScenario: &maintenanceScenario{sim: sim}}
	return sc.runPhases("latency", sc.createPartition, sc.appendAndReadInRounds)
}

func (sc *latencyScenario) createPartition() {
	sim := sc.sim
	if !sim.eventLoop.await(bootstrapTimeout, func() bool {
		return sim.leaderOf(raftcore.MetadataGroup) != nil && sim.livenessChecker.allNodesRegistered()
	}) {
		sim.failf("liveness", "the cluster does not come up")
		return
	}

	topic := sim.topicAdmin.createNamedTopic("latency", 1, sim.config.replicationFactor, nil)
	if !sim.eventLoop.await(bootstrapTimeout, func() bool {
		return len(topic.partitions) > 0 && sim.livenessChecker.hasLeaders(topic)
	}) {
		sim.failf("liveness", "the topic does not come up")
		return
	}

	sc.group = topic.partitions[0].group
	sim.eventLoop.runUntil(sim.eventLoop.now + 3*electionTimeout)
}

// appendAndReadInRounds lets the ticks run between the rounds. The Raft group then sometimes
// quiesces, and requests for commit updates expire.
func (sc *latencyScenario) appendAndReadInRounds() {
	sim := sc.sim
	var replicaNodes []*node
	for _, n := range sim.nodes {
		if n.status(sc.group) != nil {
			replicaNodes = append(replicaNodes, n)
		}
	}

	readerNode := replicaNodes[0]
	for round := 0; round < latencyRoundCount && sim.violation == nil; round++ {
		if sim.rnd.IntN(10) == 0 {
			readerNode = replicaNodes[sim.rnd.IntN(len(replicaNodes))]
		}

		sim.ticksSuspended = true
		sc.appendAndRead(readerNode, uint64(round))
		sim.ticksSuspended = false
		sim.eventLoop.runUntil(sim.eventLoop.now + sim.randomDuration(2*tickInterval, 5*tickInterval))
	}
}

// appendAndRead appends one record. The reader arrives before the append or after its
// acknowledgment.
func (sc *latencyScenario) appendAndRead(readerNode *node, value uint64) {
	sim := sc.sim
	leader := sim.leaderOf(sc.group)
	if leader == nil {
		sim.failf("liveness", "group %d has lost its leader without a fault", sc.group)
		return
	}

	batch, err := recordbatch.Encode(nil, recordbatch.None,
		[]recordbatch.Record{{Value: encodeRecordValue(value), TimestampMillis: 1}})
	if err != nil {
		panic("mrsim: cannot encode a batch: " + err.Error())
	}

	offset := leader.status(sc.group).HighWatermark
	var isRead func() bool
	if sim.randomBoolPerMille(500) {
		isRead = sc.startReader(readerNode, offset)
	}

	reply := new(storedProposalResult)
	leader.routerCore.Dispatch(dispatch.Routed{
		Group: sc.group,
		Msg:   &actors.Propose{Command: partition.NewAppend(batch, partition.AppendOptions{}), Reply: reply},
	})
	if !sim.eventLoop.await(latencyTimeout, func() bool { return reply.result != nil }) || reply.result.Err != nil {
		sim.failf("an append waits for a tick", "group %d, offset %d: result %+v", sc.group, offset, reply.result)
		return
	}

	if isRead == nil {
		isRead = sc.startReader(readerNode, offset)
	}
	if !sim.eventLoop.await(latencyTimeout, isRead) {
		sim.failf("a reader waits for a tick", "node %d, group %d, offset %d", readerNode.id, sc.group, offset)
	}
}

// startReader waits for a record like a gRPC or a Kafka consumer. It returns a function that
// reports whether the reader has been notified of the record.
func (sc *latencyScenario) startReader(n *node, offset raftcore.Offset) (isRead func() bool) {
	if sc.sim.randomBoolPerMille(500) {
		reply := make(chan error, 1)
		n.routerCore.Dispatch(dispatch.Routed{
			Group: sc.group,
			Msg:   &actors.WaitReadableRequest{Offset: offset, Reply: reply},
		})
		return func() bool { return len(reply) > 0 && <-reply == nil }
	}

	replica, _ := n.routerCore.Table().Replica(sc.group)
	w := &recordWatcher{published: replica.Status, offset: offset, mustCheck: true}
	w.watch.Watcher = w
	w.isRecordReadable()
	return w.isRecordReadable
}

type storedProposalResult struct{ result *actors.ProposeResult }

// OnProposalResult implements actors.ProposeReply.
func (s *storedProposalResult) OnProposalResult(r actors.ProposeResult) { s.result = &r }

// recordWatcher checks for a record only when its watch has ended.
type recordWatcher struct {
	published             *actors.PublishedStatus
	watch                 actors.Watch
	offset                raftcore.Offset
	mustCheck, isReadable bool
}

// ReplicaChanged implements actors.Watcher.
func (w *recordWatcher) ReplicaChanged(visible bool) { w.mustCheck = w.mustCheck || visible }

func (w *recordWatcher) isRecordReadable() bool {
	if w.mustCheck && !w.isReadable {
		w.mustCheck = false
		w.published.Watch(&w.watch)
		w.isReadable = w.published.StoredBounds().HighWatermark > w.offset
	}

	if w.isReadable {
		w.published.Unwatch(&w.watch)
	}
	return w.isReadable
}
