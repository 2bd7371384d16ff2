package main

import (
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/test/sim/compacted"
	"github.com/multiraftd/multiraftd/test/sim/history"
)

// readerClient is a client that reads from any replica, asks leaders for the end offset, and tails
// partitions.
type readerClient struct {
	sim              *simulation
	id               int
	partitions       []*observedPartition
	stopped          bool
	waitRequestCount uint64
}

func (r *readerClient) readLoop() {
	if r.stopped {
		return
	}

	l := r.partitions[r.sim.rnd.IntN(len(r.partitions))]
	switch r.sim.rnd.IntN(4) {
	case 0:
		r.readEndOffset(l)
	case 1:
		r.waitAndReadNextRecord(l)
	default:
		r.read(l)
	}

	r.sim.workload.afterThinkTime(r.sim.randomDuration(5*time.Millisecond, 60*time.Millisecond), r.readLoop)
}

// read reads from a random offset on a random replica, like the router's Read call.
func (r *readerClient) read(l *observedPartition) {
	n := r.sim.randomNodeIfUp()
	if n == nil || n.paused {
		return
	}

	from := l.firstOffset
	if len(l.valueByOffset) > 0 {
		from += raftcore.Offset(r.sim.rnd.IntN(len(l.valueByOffset) + 1))
	}
	r.readFromNode(n, l, from, false)
}

// readFromNode reads from n's store. If mustHaveData is set, an empty result is a violation.
func (r *readerClient) readFromNode(n *node, l *observedPartition, from raftcore.Offset, mustHaveData bool) {
	v, err := n.routerCore.View()
	if err != nil {
		return // The error comes from an injected fault, or the node is down.
	}
	defer v.Close()

	ref := l.operationHistory.RecordRead(int64(r.sim.eventLoop.now), r.id, l.toHistoryOffset(from))
	p, err := readRecords(v, l.group, from, r.sim.readOptions(1+r.sim.rnd.IntN(2000)))
	var outside *partition.OutOfRangeError
	if errors.As(err, &outside) && n.servesFollowerReads(l.group) &&
		errors.Is(partition.CheckFollowerFetchOffset(from, outside.LogStart, outside.HighWatermark),
			partition.ErrOutOfRange) {
		r.sim.failf("a follower reports an offset as out of range", "node %d, group %d: %v", n.id, l.group, outside)
	}

	switch {
	case errors.As(err, &outside) && outside.Offset > outside.HighWatermark && !mustHaveData:
		r.sim.recordChecker.checkValidOffsetAccepted(n, l.group, outside)
		return
	case errors.As(err, &outside) && outside.Offset < outside.LogStart:
		return // removed by retention or deletion
	case err != nil:
		r.handleReadError(n, l, from, err)
		return
	case r.sim.lacksReplica(n, l.group):
		return
	case mustHaveData && len(p.recordValues) == 0:
		r.sim.failf("readable, and not there", "node %d, group %d: nothing at offset %d, watermark %d",
			n.id, l.group, from, p.highWatermark)
		return
	}

	l.operationHistory.RecordReadResponse(ref, int64(r.sim.eventLoop.now), p.recordValues)
	r.sim.recordChecker.checkRead(n, l, from, p)
	r.checkRecent(n, l, v, p)
}

// handleReadError reports a violation, unless an injected fault explains the error of a read from n's store.
func (r *readerClient) handleReadError(n *node, l *observedPartition, from raftcore.Offset, err error) {
	if !n.hadIOError && !r.sim.corruptionInjector.handleReadError(n, l.group, err) && !errors.Is(err, errIO) &&
		!r.sim.lacksReplica(n, l.group) {
		r.sim.failf("a read fails", "node %d, group %d, from offset %d: %v", n.id, l.group, from, err)
	}
}

// readEndOffset asks a leader for the linearizable log start and high watermark.
func (r *readerClient) readEndOffset(l *observedPartition) {
	if n := r.sim.randomLeaderOf(l.group); n != nil {
		r.readEndOffsetFrom(n, l)
	}
}

func (r *readerClient) readEndOffsetFrom(n *node, l *observedPartition) {
	call := &endOffsetCall{
		reader:      r,
		partition:   l,
		historyRef:  l.operationHistory.RecordOffsetsRequest(int64(r.sim.eventLoop.now), r.id),
		node:        n,
		incarnation: n.incarnation,
	}

	r.sim.eventLoop.scheduleAfter(r.sim.randomDuration(time.Millisecond/10, clientDelayMax), func() {
		if n.stillRunning(call.incarnation) {
			n.pendingRequests[call] = true
			n.routerCore.Dispatch(dispatch.Routed{Group: l.group, Msg: &actors.ReadEndOffset{Reply: call}})
		}
	})
}

type endOffsetCall struct {
	reader      *readerClient
	partition   *observedPartition
	historyRef  history.OpRef
	node        *node
	incarnation int
}

// OnEndOffset implements actors.EndOffsetReply.
func (c *endOffsetCall) OnEndOffset(start, high raftcore.Offset, term uint64, err error) {
	sim := c.reader.sim
	if c.node.stillRunning(c.incarnation) {
		delete(c.node.pendingRequests, c)
	}
	if err != nil || !c.node.stillRunning(c.incarnation) {
		return
	}

	sim.addToTraceHash(uint64(start), uint64(high), term)
	sim.eventLoop.scheduleAfter(sim.randomDuration(time.Millisecond/10, clientDelayMax), func() {
		c.partition.operationHistory.RecordOffsetsResponse(c.historyRef, int64(sim.eventLoop.now),
			c.partition.toHistoryOffset(start), c.partition.toHistoryOffset(high))
	})
}

// waitAndReadNextRecord waits for the next record on a random replica and then reads it there.
func (r *readerClient) waitAndReadNextRecord(l *observedPartition) {
	n := r.sim.randomNodeIfUp()
	if n == nil || r.sim.lacksReplica(n, l.group) {
		return
	}

	r.waitRequestCount++
	next := l.firstOffset + raftcore.Offset(len(l.valueByOffset))
	incarnation := n.incarnation
	reply := make(chan error, 1)
	n.routerCore.Dispatch(dispatch.Routed{
		Group: l.group,
		Msg:   &actors.WaitReadableRequest{ID: uint64(r.id)<<32 | r.waitRequestCount, Offset: next, Reply: reply},
	})
	h, _ := n.routerCore.Table().Replica(l.group)
	r.pollForNextRecord(n, incarnation, h.Replica, l, next, reply)
}

func (r *readerClient) pollForNextRecord(
	n *node, incarnation int, replica raftcore.ReplicaID, l *observedPartition, next raftcore.Offset, reply chan error,
) {
	if r.stopped || !n.stillRunning(incarnation) {
		return
	}

	select {
	case err := <-reply:
		if err == nil && !n.paused {
			// The node has replied that a new record exists, so the read must return it. The
			// exception is a replica that was replaced since the reply: the node may have found it
			// corrupt and created an empty one.
			h, ok := n.routerCore.Table().Replica(l.group)
			r.readFromNode(n, l, next, !ok || h.Replica == replica)
		}
	default:
		r.sim.eventLoop.scheduleAfter(10*time.Millisecond, func() {
			r.pollForNextRecord(n, incarnation, replica, l, next, reply)
		})
	}
}

// startKeyedReadersLoop starts clients that each read keyed partition l from start to end (see
// keyedPartitionReader). It starts them at random intervals until fault injection ends.
func (d *compactionDriver) startKeyedReadersLoop(l *observedPartition) {
	sim := d.sim
	if sim.faultPhaseOver {
		return
	}

	if n := sim.randomLeaderOf(l.group); n != nil {
		r := &keyedPartitionReader{
			driver:       d,
			partition:    l,
			table:        l.compactionModel.NewKeyValueTable(),
			node:         n,
			incarnation:  n.incarnation,
			thinkTimeMax: 20 * time.Millisecond << d.rnd.IntN(8),
		}

		n.pendingRequests[r] = true
		n.routerCore.Dispatch(dispatch.Routed{Group: l.group, Msg: &actors.ReadEndOffset{Reply: r}})
	}

	sim.workload.afterThinkTime(time.Duration(d.rnd.Int64N(int64(electionTimeout/2))), func() {
		d.startKeyedReadersLoop(l)
	})
}

// keyedPartitionReader is a client that reads a partition with keyed records once from start to
// end, like an application that restores its state. It often switches to another replica, and may
// take many seconds.
type keyedPartitionReader struct {
	driver       *compactionDriver
	partition    *observedPartition
	table        *compacted.KeyValueTable
	thinkTimeMax time.Duration
	// node is the target of the next request. The first request goes to a partition leader.
	node *node
	// incarnation identifies the process lifetime of the leader that got the first request. The
	// reply is ignored if that process has crashed since.
	incarnation int
}

// OnEndOffset implements actors.EndOffsetReply.
func (r *keyedPartitionReader) OnEndOffset(start, high raftcore.Offset, _ uint64, err error) {
	sim := r.driver.sim
	g := r.partition.group
	if !r.node.stillRunning(r.incarnation) {
		return
	}

	h, ok := r.node.routerCore.Table().Replica(g)
	delete(r.node.pendingRequests, r)
	if err != nil || !ok {
		return
	}

	// Defer the rest, because the leader publishes its CleanEnd (the offset up to which compaction
	// is complete) only after this callback returns.
	sim.eventLoop.scheduleAfter(0, func() {
		leader := h.Status.Load()
		if leader == nil || leader.Failure != "" {
			return
		}

		r.table.SetLeaderOffsets(start, high, leader.CleanEnd)
		// Prefer to read from a replica whose compaction lags behind the leader's. Such a replica
		// is the harder case, because it may still hold values of deleted keys.
		for _, n := range sim.nodes {
			if s := n.status(g); s != nil && s.CleanEnd < leader.CleanEnd {
				r.node = n
			}
		}
		r.readLoop()
	})
}

func (r *keyedPartitionReader) readLoop() {
	sim, rnd := r.driver.sim, r.driver.rnd
	if r.table.IsComplete() {
		r.driver.failOnError(nil, r.partition.group, r.table.Check())
		sim.recordFault(keyedPartitionFullyRead, "")
		return
	}

	if err := r.readChunk(); errors.Is(err, partition.ErrOutOfRange) {
		return // retention or a client has deleted the next records
	} else if err != nil {
		r.driver.failOnError(r.node, r.partition.group, err)
	}

	if rnd.IntN(3) == 0 {
		r.node = sim.nodes[rnd.IntN(len(sim.nodes))]
	}
	sim.eventLoop.scheduleAfter(time.Duration(rnd.Int64N(int64(r.thinkTimeMax))), r.readLoop)
}

// readChunk reads the next records from r.node, or does nothing if that node cannot serve the read.
// It ignores errors that an injected fault has caused.
func (r *keyedPartitionReader) readChunk() error {
	sim := r.driver.sim
	n := r.node
	g := r.partition.group
	if !n.up || n.paused || sim.lacksReplica(n, g) {
		return nil
	}

	err := withReplicaView(n.routerCore.View, g, func(s compacted.ReplicaView) error {
		return r.table.ReadChunk(s, sim.readOptions(1+r.driver.rnd.IntN(2000)))
	})
	_, isViolation := errors.AsType[*compacted.Violation](err)
	if err != nil && !isViolation && (n.hadIOError || sim.corruptionInjector.handleReadError(n, g, err)) {
		return nil
	}
	return err
}

// servesFollowerReads reports whether n's follower replica of Raft group g would serve a consumer
// from the same rack.
func (n *node) servesFollowerReads(g raftcore.GroupID) bool {
	if n.status(g) == nil {
		return false
	}
	h, _ := n.routerCore.Table().Replica(g)
	return h.ServesFollowerReads()
}

// followerStalenessMax is how long a follower that lacks a committed record may continue to serve
// consumers.
const followerStalenessMax = 4 * electionTimeout

// followerReadCheck checks that up-to-date followers serve consumer reads, and that stale followers
// refuse them. It runs on a healthy cluster that loses no messages, because lost messages can delay
// the moment at which a follower starts to refuse.
type followerReadCheck struct {
	sim *simulation
	rnd *rand.Rand
	// highWatermarks holds a time series for each partition, with one sample per awaitPollInterval.
	// A sample is the maximum high watermark among the replicas.
	highWatermarks map[raftcore.GroupID][]raftcore.Offset
}

// checkFollowerReads checks that all followers serve consumer reads. In a third of the seeds, it
// then blocks replication to or from one node while clients append, and checks that stale followers
// refuse reads.
func (sc *standardScenario) checkFollowerReads() {
	sim := sc.sim
	c := &followerReadCheck{sim, rand.New(rand.NewPCG(sim.seed, 392)), map[raftcore.GroupID][]raftcore.Offset{}}

	// Skip the replication fault below if this simulation has shortened the queue for control
	// messages between nodes. A short queue drops messages, and the check of stale followers needs
	// a cluster that loses none.
	c.awaitFollowersServing()
	if sim.violation != nil || c.rnd.IntN(3) > 0 || sim.limits.transportLimits.ControlMessagesMax > 0 {
		return
	}

	const length = followerStalenessMax + 4*electionTimeout
	c.stopReplication(sim.nodes[c.rnd.IntN(len(sim.nodes))], length)

	// Wait for a random time before the appends below, so that they sometimes start after the Raft
	// groups have quiesced. The appends may also end while replication is still blocked.
	c.runFor(time.Duration(c.rnd.Int64N(int64(2 * electionTimeout))))
	for _, p := range sim.workload.producers {
		if slices.Contains(sim.activeRaftGroups(), p.partition.group) { // skip producers of deleted topics
			p.stopped = false
			p.produceLoop()
		}
	}

	busy := time.Duration(c.rnd.Int64N(int64(3 * electionTimeout)))
	c.runFor(busy)
	for _, p := range sim.workload.producers {
		p.stopped = true
	}

	c.runFor(length - 2*electionTimeout - busy)
	sc.restoreAllNodes()
	c.awaitFollowersServing()
}

// stopReplication injects one fault that can make the follower replicas on node n fall behind.
func (c *followerReadCheck) stopReplication(n *node, length time.Duration) {
	sim := c.sim
	if c.rnd.IntN(3) == 0 {
		// With a nearly full disk, n receives heartbeats but drops large appends.
		sim.diskFullInjector.fillOneDisk(n, actors.DiskSpaceCritical, length)
		return
	}

	// Block either the messages that n sends or those that it receives, for one peer or for all.
	inbound := c.rnd.IntN(2) == 0
	only := c.rnd.IntN(2 * len(sim.nodes))
	for i, m := range sim.nodes {
		from, to := n.id, m.id
		if inbound {
			from, to = to, from
		}
		if m != n && (only == i || only >= len(sim.nodes)) {
			sim.recordFault(linkCutOneWay, "nothing goes from node %d to node %d for %v", from, to, length)
			sim.network.blockLink(from, to, length)
		}
	}
}

func (c *followerReadCheck) partitionGroups() []raftcore.GroupID {
	return slices.DeleteFunc(c.sim.activeRaftGroups(), func(g raftcore.GroupID) bool {
		return c.sim.recordChecker.partitionByGroup[g] == nil
	})
}

func (c *followerReadCheck) runFor(d time.Duration) {
	c.sim.eventLoop.await(d, func() bool {
		for _, g := range c.partitionGroups() {
			c.checkStaleFollowersRefuse(g)
		}
		return false
	})
}

func (c *followerReadCheck) checkStaleFollowersRefuse(g raftcore.GroupID) {
	var highest, required raftcore.Offset
	if i := len(c.highWatermarks[g]) - int(followerStalenessMax/awaitPollInterval); i >= 0 {
		required = c.highWatermarks[g][i]
	}

	for _, n := range c.sim.nodes {
		if n.status(g) == nil {
			continue
		}

		h, _ := n.routerCore.Table().Replica(g)
		stored := h.Status.StoredBounds().HighWatermark
		highest = max(highest, stored)
		if stored < required && n.servesFollowerReads(g) {
			c.sim.failf("a stale follower serves consumers",
				"node %d, group %d: its high watermark is %d, but another replica had %d at least %v ago",
				n.id, g, stored, required, followerStalenessMax)
		}
	}

	c.highWatermarks[g] = append(c.highWatermarks[g], highest)
}

// awaitFollowersServing waits until every voter that is not a leader serves consumers.
func (c *followerReadCheck) awaitFollowersServing() {
	sim := c.sim
	var refusing *actors.Status
	if !sim.eventLoop.await(progressTimeout, func() bool {
		refusing = nil
		for _, g := range c.partitionGroups() {
			for _, n := range sim.nodes {
				s := n.status(g)
				if s != nil && s.Role != raftcore.Leader && s.Damage == "" && slices.Contains(s.VoterIDs, s.Replica) &&
					!n.servesFollowerReads(g) {
					refusing = s
				}
			}
		}
		return refusing == nil
	}) {
		sim.failf("liveness", "a follower of a healthy cluster refuses consumers: %+v", refusing)
	}
}
