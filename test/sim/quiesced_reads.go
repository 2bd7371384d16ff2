package main

import (
	"slices"
	"time"

	"github.com/multiraftd/multiraftd/actors"
	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/test/sim/sweep"
)

// checkTermPublished checks that a replica has published the term of a Raft message that it sends
// (invariant 78). A pre-vote names a term that neither side has entered.
func (n *node) checkTermPublished(env *raftv1.Envelope) {
	if t := env.GetType(); t == raftv1.MessageType_MESSAGE_TYPE_PRE_VOTE ||
		t == raftv1.MessageType_MESSAGE_TYPE_PRE_VOTE_RESPONSE || n.routerCore == nil {
		return
	}

	h, ok := n.routerCore.Table().Replica(raftcore.GroupID(env.GetGroupId()))
	if !ok || uint64(h.Replica) != env.GetFromReplica() {
		return
	}
	if term := h.Status.CurrentTerm(); term != 0 && term < env.GetTerm() {
		n.sim.failf("a term is sent before it is published", "%v, group %d: sends %v in term %d, has published %d",
			n, env.GetGroupId(), env.GetType(), env.GetTerm(), term)
	}
}

// checkTermsOfResponsesPublished applies checkTermPublished to a write that is being queued. On a real
// node, the Responder can send its responses before the replica's loop iteration ends.
func (n *node) checkTermsOfResponsesPublished(w *actors.WriteRequest) {
	for _, response := range w.PeerResponses {
		n.checkTermPublished(response.Envelope)
	}
}

// quiescedReadScenario reads the end offset of an idle partition, and then elects a new leader without
// the knowledge of the old one, which stays quiesced. Random faults rarely reach that state.
type quiescedReadScenario struct {
	*maintenanceScenario
	writer *producer
	group  raftcore.GroupID
	// ackedEnd is the offset after the records that the writer has had acknowledged.
	ackedEnd raftcore.Offset
}

func runQuiescedReadScenario(seed uint64, logLine func(string)) sweep.Result {
	sim := newSimulationWithoutNodes(seed, logLine)
	nodes := 3 + sim.rnd.IntN(3)
	sim.config = simConfig{
		nodes:                nodes,
		replicationFactor:    nodes,
		clockDrifts:          slices.Repeat([]float64{1}, nodes),
		clockSkews:           make([]time.Duration, nodes),
		diskLatencyMaxByNode: slices.Repeat([]time.Duration{2 * time.Millisecond}, nodes),
	}

	sim.upgrade.initialVersion = raftcore.LatestSupportedVersion
	sim.joinAndDrainDriver = newJoinAndDrainDriver(sim)
	sim.joinAndDrainDriver.replaceDeadNodeAfterTicks = 0
	sim.joinAndDrainDriver.ticksPerMinute = actors.TicksPerMinuteDefault
	sim.wrongClockFault.rnd = sim.rnd
	sim.faultInjector.stop()
	sim.startNodes()

	sc := &quiescedReadScenario{maintenanceScenario: &maintenanceScenario{sim: sim, rnd: sim.rnd}}
	return sc.runPhases("quiesced reads", sc.createTopic, sc.appendBatch, sc.readWhileIdle, sc.deposeLeader)
}

func (sc *quiescedReadScenario) createTopic() {
	sim := sc.sim
	sc.mustAwait("the bootstrap", func() bool {
		return sim.leaderOf(raftcore.MetadataGroup) != nil && sim.livenessChecker.allNodesRegistered()
	})

	topic := sim.topicAdmin.createTopicWithConfig("idle", 1, sim.config.replicationFactor, nil, nil)
	if sc.mustAwait("the topic", func() bool { return len(topic.partitions) > 0 }) {
		sc.writer = &producer{sim: sim, clientID: 1, producerID: 1, partition: topic.partitions[0]}
		sc.group = sc.writer.partition.group
		sim.workload.producers = []*producer{sc.writer}
	}
}

func (sc *quiescedReadScenario) appendBatch() {
	sc.writer.addBatch()
	if sc.mustAwait("an acknowledgement", func() bool { return len(sc.writer.unackedBatches) == 0 }) {
		sc.ackedEnd = raftcore.Offset(sc.sim.workload.ackedRecords)
	}
}

// readWhileIdle checks that the leader of a quiesced Raft group serves a read, and that no replica wakes.
func (sc *quiescedReadScenario) readWhileIdle() {
	sim := sc.sim
	if !sc.mustAwait("quiescence", func() bool { return sim.livenessChecker.describeUnquiescedReplica() == "" }) {
		return
	}

	leader := sim.leaderOf(sc.group)
	before := leader.status(sc.group)
	read := sc.startRead(leader)
	if sc.awaitReads(read) && (read.err != nil || leader.status(sc.group) != before) {
		sim.failf("a read wakes an idle Raft group", "%v, group %d: error %v", leader, sc.group, read.err)
	}
}

// deposeLeader makes a majority elect another leader and commit a batch. The old leader is asked for
// the end offset before, during and after that.
func (sc *quiescedReadScenario) deposeLeader() {
	sim := sc.sim
	old := sim.leaderOf(sc.group)
	var peers []*node
	for _, i := range sc.rnd.Perm(len(sim.nodes)) {
		if sim.nodes[i] != old {
			peers = append(peers, sim.nodes[i])
		}
	}

	// The responses to this read arrive after the election, and must not confirm the later reads.
	majority := peers[:len(sim.nodes)/2+1]
	delayMax := sim.randomDuration(0, 3*electionTimeout)
	for _, m := range majority {
		sim.network.inProcessTransport.SetExtraDelay(m.id, old.id, delayMax)
	}

	reads := []*checkedRead{sc.startRead(old)}
	sim.eventLoop.runUntil(sim.eventLoop.now + sim.randomDuration(0, tickInterval))

	// The other peers remain in the old term, and keep confirming it.
	for _, m := range majority {
		for _, other := range peers[len(majority):] {
			sim.network.blockLink(m.id, other.id, 2*electionTimeout)
		}
		m.routerCore.Gone(old.id)
	}

	sim.recordFault(leaderDeposed, "%v is succeeded while group %d is quiesced", old, sc.group)
	hasSuccessor := func() bool { return !slices.Contains([]*node{nil, old}, sim.leaderOf(sc.group)) }
	if !sim.eventLoop.await(electionTimeout, hasSuccessor) {
		sc.awaitReads(reads...)
		return // the old leader has woken and kept its followers, or the vote was split
	}

	sc.writer.leader = raftcore.NodeID(sim.leaderOf(sc.group).id)
	sc.appendBatch()

	// A late response resembles the awaited one only if both queries are for as many reads.
	for range 1 + sc.rnd.IntN(3) {
		sim.eventLoop.runUntil(sim.eventLoop.now + sim.randomDuration(0, electionTimeout/2))
		reads = append(reads, sc.startRead(old))
	}
	sc.awaitReads(reads...)
}

func (sc *quiescedReadScenario) startRead(n *node) *checkedRead {
	read := &checkedRead{node: n, ackedEnd: sc.ackedEnd}
	n.routerCore.Dispatch(dispatch.Routed{Group: sc.group, Msg: &actors.ReadEndOffset{Reply: read}})
	return read
}

func (sc *quiescedReadScenario) awaitReads(reads ...*checkedRead) bool {
	return sc.mustAwait("the end offset", func() bool {
		return !slices.ContainsFunc(reads, func(r *checkedRead) bool { return !r.isFinished })
	})
}

// checkedRead is a read of the end offset that must fail, or include the records that were
// acknowledged before it began.
type checkedRead struct {
	node       *node
	ackedEnd   raftcore.Offset
	isFinished bool
	err        error
}

// OnEndOffset implements actors.EndOffsetReply.
func (r *checkedRead) OnEndOffset(_, high raftcore.Offset, term uint64, err error) {
	r.isFinished, r.err = true, err
	if err == nil && high < r.ackedEnd {
		r.node.sim.failf("a deposed leader returns an old offset", "%v returns %d in term %d; acknowledged were %d",
			r.node, high, term, r.ackedEnd)
	}
}
