package main

import (
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/multiraftd/multiraftd/actors"
	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/coordinator"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/raftcore/transaction"
	"github.com/multiraftd/multiraftd/test/sim/compacted"
	"github.com/multiraftd/multiraftd/test/sim/sweep"
	"github.com/multiraftd/multiraftd/test/sim/transactional"
)

// transactionScenario is a separate simulation that runs transactional clients (package
// transactional). It passes the applied Raft entries, the replicas' reported offsets and the read
// results to that package's model, which checks them. The faults and the Raft checks are the same
// as in standardScenario.
type transactionScenario struct {
	standardScenario
	rnd    *rand.Rand
	limits transaction.Limits
	// messageDelayPerMille is the chance of an extra delay for a message between a transaction
	// coordinator and a Raft group in the transaction. The usual network faults apply as well.
	messageDelayPerMille int

	coordinatorGroups []raftcore.GroupID
	metadata          *metadata.State // cluster metadata from after the coordinators were created
	partitions        []*observedPartition
	model             *transactional.Model
	modelByGroup      map[raftcore.GroupID]*transactional.Partition
	workload          *transactional.Workload
}

// seedRunsTransactionScenario reports whether this seed runs transactionScenario. A third of the
// seeds do.
func seedRunsTransactionScenario(seed uint64) bool {
	return rand.New(rand.NewPCG(seed, 43)).IntN(3) == 0
}

func runTransactionScenario(seed uint64, logLine func(string)) sweep.Result {
	sc := newTransactionScenario(seed, logLine)
	sim := sc.sim
	for _, phase := range []func(){
		sc.createCoordinators, sc.createTopics, sc.injectFaults, sc.awaitClients, sc.restoreAllNodes,
		sc.awaitTransactionsEnded, sc.checkFinalState, sc.awaitBucketSettled,
	} {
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
		r.Violation = "transactions: " + sim.violation.String()
	}
	return r
}

func newTransactionScenario(seed uint64, logLine func(string)) *transactionScenario {
	sim := newSimulationWithoutNodes(seed, logLine)
	rnd := rand.New(rand.NewPCG(seed, 44))
	sc := &transactionScenario{
		standardScenario:     standardScenario{sim: sim},
		rnd:                  rnd,
		messageDelayPerMille: 20 + rnd.IntN(300),
		modelByGroup:         map[raftcore.GroupID]*transactional.Partition{},
	}

	sc.limits = transaction.Limits{
		Epoch:           5,
		GraceMillis:     500 + rnd.Int64N(2000),
		BeginWaitMillis: 500 + rnd.Int64N(2000),
	}

	sc.model, sim.transactions = transactional.NewModel(transactionalClusterAdapter{sc}), sc

	sim.config = randomConfig(sim.rnd)
	sim.limits = randomLimits(seed)
	sim.upgrade.initialVersion = raftcore.LatestSupportedVersion

	// This fault affects only the non-transactional producers of standardScenario, so disable it.
	sim.config.faultWeights[producerEpochBumped] = 0

	// Usually make the network and the disks fast. A transaction takes many round trips, and on a
	// slow cluster it would rarely overlap with the next transaction.
	if rnd.IntN(4) > 0 {
		sim.config.frameDelayMax = 2*time.Millisecond + sim.config.frameDelayMax/8
		sim.config.frameLossPerMille = sim.config.frameLossPerMille / 4
		sim.config.diskLatencyMaxByNode = slices.Repeat([]time.Duration{2 * time.Millisecond}, sim.config.nodes)
		sim.limits.peerSendDelayMillis = 0
	}

	sim.leaderFaultInjector.deposeLeaderRand = newDeposeLeaderRand(seed)
	sim.wrongClockFault.rnd = rnd
	sim.reassigner, sim.recordDeleter = newPartitionReassigner(sim, seed), newRecordDeleter(sim, seed)
	sim.joinAndDrainDriver.lastMetadataByNode = map[uint64]*metadata.State{}
	if kind := rnd.IntN(4); kind < 2 {
		sim.topicUndeleter = topicUndeleter{sim: sim, rnd: rnd, letsGracePeriodExpire: kind == 1}
	}

	sim.compaction.compactedEntryBytesMax, sim.compaction.keyMapBytes = 100+rnd.IntN(300), rnd.IntN(2)*rnd.IntN(200)
	sim.rebalanceDriver.maybeEnableAutomaticMoves()
	sim.startNodes()
	return sc
}

func (sc *transactionScenario) createCoordinators() {
	sc.coordinatorGroups = sc.bootstrapWithCoordinators(uint32(1 + min(sc.rnd.IntN(3), 1)))
	sc.metadata = sc.sim.nodes[0].routerCore.Table().Meta
}

// createTopics creates two output topics. The second is often compacted, and is sometimes deleted
// permanently during the fault phase.
func (sc *transactionScenario) createTopics() {
	sim := sc.sim
	config := sim.topicAdmin.chooseRetention()
	if s := (compacted.Generator{Rand: sc.rnd}).FastCompactionSettings(); sc.rnd.IntN(2) == 0 {
		_, config = compacted.NewTopic(&s, true)
	}

	first := sim.topicAdmin.createTopic(1+sc.rnd.IntN(2), sim.config.replicationFactor)
	second := sim.topicAdmin.createTopicWithConfig("second", 1, 3, config, nil)
	sc.await(bootstrapTimeout, sim.livenessChecker.describePendingWork)
	sc.partitions = slices.Concat(first.partitions, second.partitions)
	for _, l := range sc.partitions {
		sc.modelByGroup[l.group] = sc.model.AddPartition(l.group)
	}

	if sim.violation == nil && (sim.topicUndeleter.letsGracePeriodExpire || sc.rnd.IntN(8) == 0) {
		sim.eventLoop.scheduleAfter(sim.randomDuration(electionTimeout, sim.config.faultPhaseDuration), func() {
			sc.modelByGroup[second.partitions[0].group].IsDeleted = true
			second.delete()
		})
	}
}

func (sc *transactionScenario) injectFaults() {
	sim := sc.sim
	sim.rebalanceDriver.startOperator()
	sim.faultInjector.start()
	sc.workload = transactional.StartWorkload(sc.model, sc.rnd)
	sc.readLoop()
	sim.topicAdmin.alterRetentionLoop()
	sim.reassigner.randomReassignmentLoop()
	sim.recordDeleter.proposeCommandsLoop()
	sim.topicUndeleter.deleteUndeleteLoop()
	sim.eventLoop.runUntil(sim.eventLoop.now + sim.config.faultPhaseDuration)
}

// awaitClients stops the faults and checks that every transactional application then commits a
// transaction again.
func (sc *transactionScenario) awaitClients() {
	sc.stopFaultsAndAwaitProgress()
	sc.await(3*progressTimeout, sc.workload.DescribeRunningClient)
}

func (sc *transactionScenario) awaitTransactionsEnded() {
	sc.await(progressTimeout, func() string {
		return cmp.Or(sc.workload.DescribeUnansweredRequest(), sc.describeUnfinishedTransaction())
	})
}

// describeUnfinishedTransaction describes a transaction that is still open in a coordinator or a
// partition, or whose markers are not all confirmed. It returns "" if there is none.
func (sc *transactionScenario) describeUnfinishedTransaction() string {
	for _, g := range sc.sim.activeRaftGroups() {
		reference := sc.sim.stateMachineChecker.referenceByGroup[g]
		if reference == nil {
			continue
		}

		switch m := reference.stateMachine.(type) {
		case *partition.StateMachine:
			if p := sc.modelByGroup[g]; m.Transactions().HasOpen() || p != nil && p.HasOpenRecords() {
				return fmt.Sprintf("group %d has open transactions: %v", g, m.Transactions().AllOpen())
			}
		case *coordinator.StateMachine:
			if open := m.OffsetCommitTransactions().AllOpen(); len(open) > 0 {
				return fmt.Sprintf("group %d has pending offsets: %v", g, open)
			}
			for _, t := range m.Transactions().All() {
				if t.GetOpen() != nil || len(t.GetEnding()) > 0 {
					return fmt.Sprintf("group %d has an unfinished transaction: %v", g, t)
				}
			}
		}
	}
	return ""
}

// checkFinalState checks that each input record has exactly one output, that all Raft groups
// quiesce, and that every replica has stored the right state.
func (sc *transactionScenario) checkFinalState() {
	sim := sc.sim
	if !sim.eventLoop.await(progressTimeout, sc.workload.CheckOutputsAndLeaveGroups()) {
		sim.failf("liveness", "the final offsets are not stable after %v", progressTimeout)
	}

	sc.await(convergeTimeout, func() string {
		return cmp.Or(sim.livenessChecker.describeUnquiescedReplica(), sim.livenessChecker.describeUnconvergedReplica())
	})
	for _, g := range sim.activeRaftGroups() {
		sim.stateMachineChecker.checkVotersStoredState(g)
	}

	for _, l := range sc.partitions {
		if l.deletionRequested || sim.violation != nil {
			continue
		}
		n := sim.leaderOf(l.group)
		for next, ok := n.status(l.group).LogStart, true; ok && next < n.status(l.group).HighWatermark; {
			next, ok = sc.read(n, l, next, true)
		}
	}
}

// readLoop reads from random replicas until the fault phase ends.
func (sc *transactionScenario) readLoop() {
	sim := sc.sim
	if sim.faultPhaseOver {
		return
	}

	sim.eventLoop.scheduleAfter(sim.randomDuration(0, 100*time.Millisecond), sc.readLoop)
	l := sc.partitions[sc.rnd.IntN(len(sc.partitions))]
	n := sim.nodes[sc.rnd.IntN(len(sim.nodes))]
	if s := n.status(l.group); s != nil && !n.paused {
		sc.read(n, l, s.LogStart+raftcore.Offset(sc.rnd.Int64N(int64(s.HighWatermark-s.LogStart)+1)),
			sc.rnd.IntN(4) > 0)
	}
}

// read reads one chunk from node n and checks it. It returns the next offset, or false if the read
// has failed.
func (sc *transactionScenario) read(
	n *node, l *observedPartition, from raftcore.Offset, committedOnly bool,
) (next raftcore.Offset, ok bool) {
	opts := sc.sim.readOptions(1 + sc.rnd.IntN(2000))
	opts.ReadCommitted, opts.WithTransactionMarkers = committedOnly, sc.rnd.IntN(2) == 0
	chunk, err := readChunk(n.routerCore.View, l.group, from, opts)
	if model := sc.modelByGroup[l.group]; err == nil {
		model.CheckOffsets(chunk.LogStart, chunk.LastStable, chunk.HighWatermark, l.retention.requestedDeleteOffset)
		if sc.sim.violation == nil {
			err = model.CheckRead(from, opts, &chunk)
		}
	} else if n.hadIOError || errors.Is(err, partition.ErrOutOfRange) || errors.Is(err, store.ErrReplicaDeleted) {
		// Skip this read, because the error is expected. Either an I/O error was injected, or the
		// replica's data on disk briefly differs from the status that the replica has published.
		return 0, false
	}

	if err != nil {
		sc.sim.failf("a read fails", "node %d, group %d, from offset %d: %v", n.id, l.group, from, err)
	}
	return chunk.Next, sc.sim.violation == nil
}

func readChunk(
	openView func() (store.View, error), g raftcore.GroupID, from raftcore.Offset, opts partition.ReadOptions,
) (_ partition.Chunk, err error) {
	v, err := openView()
	if err != nil {
		return partition.Chunk{}, err
	}
	defer func() { err = errors.Join(err, v.Close()) }()

	chunk, _, err := readView(v, g, from, opts)
	return chunk, err
}

// onEntryApplied passes an entry to the model when the first replica has applied it. sc may be nil.
func (sc *transactionScenario) onEntryApplied(g raftcore.GroupID, a *compacted.AppliedEntry) {
	if sc == nil || a == nil {
		return
	}

	// A partition aborts a transaction by itself (as "orphaned") if the coordinator's marker never
	// comes. Here, that is allowed only for a deleted topic: the coordinator writes no markers to
	// it, although its replicas may keep running for a while.
	isDeleted := sc.modelByGroup[g] != nil && sc.modelByGroup[g].IsDeleted

	for _, o := range a.Outcomes {
		if effect, ok := o.Value.(transaction.Effect); ok && effect.Orphaned && !isDeleted {
			sc.sim.failf("a transaction is orphaned without a disaster recovery", "group %d: %v", g, effect.Closed)
		}
	}

	if model := sc.modelByGroup[g]; model != nil {
		if err := model.Apply(&a.Entry, a.Outcomes); err != nil {
			sc.sim.failf("an accepted payload cannot be decoded", "group %d, entry %d: %v", g, a.Position.Index, err)
		}
	} else if slices.Contains(sc.coordinatorGroups, g) {
		sc.model.ApplyCoordinatorEntry(a.Position.Term, &a.Entry, a.Outcomes)
	}
}

// checkReplicaOffsets checks the offsets that a replica has published. sc may be nil.
func (sc *transactionScenario) checkReplicaOffsets(s *actors.Status) {
	if sc != nil && sc.modelByGroup[s.Group] != nil {
		sc.modelByGroup[s.Group].CheckOffsets(s.LogStart, s.LastStable, s.HighWatermark,
			sc.sim.recordChecker.partitionByGroup[s.Group].retention.requestedDeleteOffset)
	}
}

// sendMessage sends a message between a transaction coordinator and a Raft group that takes part in
// a transaction. It sometimes delays the message or a copy of it, so that later messages overtake
// it. If sc is nil, it delays nothing.
func (sc *transactionScenario) sendMessage(from *node, to uint64, env *raftv1.Envelope) {
	sim := from.sim
	incarnation := from.incarnation
	if sc != nil && sim.faultInjector.enabled && sc.rnd.IntN(1000) < sc.messageDelayPerMille {
		late := proto.CloneOf(env)
		sim.recordFault(transactionMessageDelayed, "")
		sim.eventLoop.scheduleAfter(sim.randomDuration(0, 100*time.Millisecond<<sc.rnd.IntN(5)), func() {
			if from.stillRunning(incarnation) {
				from.transportLink.Send(to, late)
			}
		})

		if sc.rnd.IntN(3) > 0 {
			return
		}
	}
	from.transportLink.Send(to, env)
}

// transactionalClusterAdapter implements transactional.Cluster.
type transactionalClusterAdapter struct{ *transactionScenario }

func (c transactionalClusterAdapter) Now() time.Duration { return c.sim.eventLoop.now }

func (c transactionalClusterAdapter) After(d time.Duration, f func()) {
	c.sim.eventLoop.scheduleAfter(d, f)
}

func (c transactionalClusterAdapter) InjectsFaults() bool             { return c.sim.faultInjector.enabled }
func (c transactionalClusterAdapter) Logf(format string, args ...any) { c.sim.logf(format, args...) }

func (c transactionalClusterAdapter) Failf(invariant, format string, args ...any) {
	c.sim.failf(invariant, format, args...)
}

func (c transactionalClusterAdapter) CountEvent(e transactional.Event) {
	c.sim.recordFault(firstTransactionEvent+faultKind(e), "")
}

func (c transactionalClusterAdapter) AnyNodeWasPaused() bool {
	return slices.ContainsFunc(c.sim.nodes, func(n *node) bool { return n.pauseCount > 0 })
}

func (c transactionalClusterAdapter) CoordinatorOf(id string) raftcore.GroupID {
	i, _ := c.metadata.CoordinatorOf(id) // cannot fail: the coordinators were created earlier
	return c.coordinatorGroups[i]
}

func (c transactionalClusterAdapter) Leader(g raftcore.GroupID) transactional.Node {
	n := c.sim.leaderOf(g)
	if c.InjectsFaults() {
		n = c.sim.randomLeaderOf(g)
	}
	if n == nil {
		return nil
	}
	return nodeIncarnation{n, n.incarnation}
}

// nodeIncarnation implements transactional.Node.
type nodeIncarnation struct {
	node        *node
	incarnation int
}

func (n nodeIncarnation) String() string  { return n.node.String() }
func (n nodeIncarnation) IsRunning() bool { return n.node.stillRunning(n.incarnation) }

func (n nodeIncarnation) Dispatch(g raftcore.GroupID, msg any) {
	n.node.dispatchRequest(g, msg)
	n.node.sim.transactions.maybeStopDuringEnd(n.node, msg)
}

// maybeStopDuringEnd sometimes stops a node that has just received an EndTxn request, in a quarter
// of the seeds. The drain is so short that the request is often still pending at its end.
func (sc *transactionScenario) maybeStopDuringEnd(n *node, msg any) {
	m, ok := msg.(*actors.TransactionRequest)
	if !ok || sc.sim.seed%4 != 3 || !sc.sim.faultInjector.enabled || n.stopping || n.paused {
		return
	}

	_, isEnd := m.Request.(*transaction.EndRequest)
	if isEnd && sc.rnd.IntN(8) == 0 {
		sc.sim.recordFault(gracefulStop, "node %d stops while it ends a transaction", n.id)
		n.stopAfterDrain(sc.sim.randomDuration(0, 10*time.Millisecond))
	}
}
