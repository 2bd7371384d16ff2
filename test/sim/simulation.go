package main

import (
	crand "crypto/rand"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"time"

	cmap "github.com/orcaman/concurrent-map"
	"google.golang.org/protobuf/proto"

	"github.com/multiraftd/multiraftd/actors"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/partition"
)

// simulation is one simulated cluster with its clients, derived from a seed. It runs in one
// goroutine.
//
// It holds the nodes, the hash of the event trace, and components such as fault injectors and
// checkers. Each component keeps its own state, and reaches the other components through the
// simulation.
type simulation struct {
	seed      uint64
	rnd       *rand.Rand
	eventLoop eventLoop
	network   network
	nodes     []*node

	config simConfig
	limits loweredLimits
	// useJournal is true if the nodes store Raft entries in the journal (append-only files shared
	// by all of a node's replicas).
	useJournal bool
	// schedulesJournalGC is true if journal garbage is collected on the production schedule,
	// instead of after random commits.
	schedulesJournalGC bool
	// sizeNewDisk, if not nil, sets the size of a joining node's disk.
	sizeNewDisk func(*volume)
	// processingCosts holds the simulated CPU and disk time of a node's work. It is nil except in
	// the scenario that tests overload.
	processingCosts *processingCosts

	faultCounts  [numFaultKinds]uint64
	traceHash    uint64
	writeLogLine func(string) // nil disables the event log
	violation    *violation
	actorMetrics actors.Counters // actor metrics, shared by all nodes

	// unavailableNode is the node that stays down or unreachable while the simulator checks that
	// the other nodes make progress. It may be nil.
	unavailableNode *node
	faultPhaseOver  bool
	// ticksSuspended makes all nodes skip their ticks, so that work which waits for a tick is
	// stuck.
	ticksSuspended bool

	// Clients and operators.
	workload             workload
	topicAdmin           topicAdmin
	firstOffsetPicker    firstOffsetPicker
	singleBatchProducers singleBatchProducers
	recordDeleter        recordDeleter
	topicUndeleter       topicUndeleter
	reassigner           partitionReassigner
	joinAndDrainDriver   joinAndDrainDriver
	rebalanceDriver      rebalanceDriver
	upgrade              rollingUpgrade
	compaction           compactionDriver
	consumerGroup        *consumerGroup       // nil if there is no consumer group
	aclChecker           *aclChecker          // nil if there are no users or ACLs
	transactions         *transactionScenario // nil in other scenarios
	mirror               *mirrorScenario      // nil except in the mirror, registry and queue scenarios
	tiering              *tieringDriver       // nil if there is no bucket

	// Fault injectors.
	faultInjector          faultInjector
	leaderFaultInjector    leaderFaultInjector
	diskFullInjector       diskFullInjector
	partialLeaveJointFault hiddenJointExitFault
	delayedLeaveJointFault delayedJointExitFault
	wrongClockFault        wrongClockFault
	corruptionInjector     corruptionInjector

	// Invariant checks.
	raftChecker         raftChecker
	membershipChecker   membershipChecker
	stateMachineChecker stateMachineChecker
	diskSpaceChecker    diskSpaceChecker
	recordChecker       recordChecker
	outcomeChecker      outcomeChecker
	livenessChecker     livenessChecker
}

// violation describes a broken invariant.
type violation struct {
	At        time.Duration
	Invariant string
	Details   string
}

func (v *violation) String() string {
	return fmt.Sprintf("at %v: %s: %s", v.At, v.Invariant, v.Details)
}

// seededReader replaces crypto/rand.Reader, so that the simulation is deterministic. etcd/raft's
// election timeouts, and the random ID that a node picks at each start, then derive from the seed.
type seededReader struct{ *rand.Rand }

// Read implements io.Reader.
func (e seededReader) Read(p []byte) (int, error) {
	for i := range p {
		p[i] = byte(e.Uint32())
	}
	return len(p), nil
}

// init reduces the shard count of the concurrent maps that protoactor uses for its actor registry.
// The simulator is single-threaded, so it needs no sharding. It creates an actor system at every
// node start, and allocating the default 32,768 shards would take a third of its run time.
func init() { cmap.SHARD_COUNT = 1 }

// newSimulation configures a simulation from the seed and starts its nodes.
func newSimulation(seed uint64, logLine func(string)) *simulation {
	sim := newSimulationWithoutNodes(seed, logLine)
	sim.config = randomConfig(sim.rnd)
	sim.config.snapshots = randomSnapshotConfig(seed)
	sim.joinAndDrainDriver = newJoinAndDrainDriver(sim)
	sim.workload.hasIdlePeriods = seedHasIdlePeriods(seed)
	sim.partialLeaveJointFault = newHiddenJointExitFault(sim, seed)
	sim.leaderFaultInjector.deposeLeaderRand = newDeposeLeaderRand(seed)
	sim.limits, sim.upgrade = randomLimits(seed), newRollingUpgrade(sim, seed)
	sim.singleBatchProducers, sim.reassigner = newSingleBatchProducers(sim, seed), newPartitionReassigner(sim, seed)
	sim.wrongClockFault = newWrongClockFault(sim, seed, sim.config.nodes)
	sim.consumerGroup = newConsumerGroup(sim, seed)
	sim.aclChecker = newACLChecker(sim, seed)
	sim.recordDeleter, sim.delayedLeaveJointFault = newRecordDeleter(sim, seed), newDelayedJointExitFault(sim, seed)
	sim.firstOffsetPicker = newFirstOffsetPicker(seed)
	sim.useJournal = seedEnablesJournal(seed)
	sim.corruptionInjector = newCorruptionInjector(sim, seed)
	sim.topicUndeleter = newTopicUndeleter(sim, seed)
	sim.compaction = newCompactionDriver(sim, seed)
	sim.rebalanceDriver.maybeEnableAutomaticMoves()
	sim.startNodes()
	return sim
}

// newSimulationWithoutNodes returns a simulation without nodes. It replaces crypto/rand.Reader, so
// a process can run only one simulation at a time.
func newSimulationWithoutNodes(seed uint64, logLine func(string)) *simulation {
	endUnfinishedJobs()
	crand.Reader = seededReader{rand.New(rand.NewPCG(seed, 2))}
	sim := &simulation{seed: seed, rnd: rand.New(rand.NewPCG(seed, 1)), writeLogLine: logLine, traceHash: fnvOffset}
	sim.eventLoop = eventLoop{sim: sim}
	sim.network = newNetwork(sim)

	sim.workload = workload{sim: sim, allocatedProducerIDs: map[int64]bool{}}
	sim.topicAdmin, sim.singleBatchProducers, sim.recordDeleter =
		topicAdmin{sim: sim}, singleBatchProducers{sim: sim}, recordDeleter{sim: sim}
	sim.topicUndeleter, sim.reassigner = topicUndeleter{sim: sim}, partitionReassigner{sim: sim}
	sim.joinAndDrainDriver, sim.upgrade = joinAndDrainDriver{sim: sim}, rollingUpgrade{sim: sim}
	sim.compaction = compactionDriver{sim: sim}
	sim.rebalanceDriver = rebalanceDriver{sim: sim, ticksStableBeforeMove: int(forever / tickInterval)}

	sim.faultInjector, sim.leaderFaultInjector, sim.diskFullInjector =
		faultInjector{sim: sim}, leaderFaultInjector{sim: sim}, diskFullInjector{sim: sim}
	sim.partialLeaveJointFault, sim.delayedLeaveJointFault =
		hiddenJointExitFault{sim: sim}, delayedJointExitFault{sim: sim}
	sim.wrongClockFault, sim.corruptionInjector = wrongClockFault{sim: sim}, corruptionInjector{sim: sim}

	sim.raftChecker, sim.membershipChecker = newRaftChecker(sim), newMembershipChecker(sim)
	sim.stateMachineChecker = stateMachineChecker{
		sim:              sim,
		referenceByGroup: map[raftcore.GroupID]*referenceStateMachine{},
	}
	sim.recordChecker = recordChecker{sim: sim, partitionByGroup: map[raftcore.GroupID]*observedPartition{}}
	sim.diskSpaceChecker = diskSpaceChecker{sim: sim}
	sim.outcomeChecker = newOutcomeChecker(sim)
	sim.livenessChecker = livenessChecker{sim: sim}
	sim.tiering = newTieringDriver(sim)
	return sim
}

// startNodes creates and starts the initial nodes.
func (sim *simulation) startNodes() {
	sim.tiering.adjustFaults(&sim.config)
	sim.network.inProcessTransport.SetLimits(sim.limits.transportLimits, sim.limits.concurrentSnapshotsMax)
	sim.logf("%v; limits %+v", sim.config, sim.limits)
	for id := 1; id <= sim.config.nodes; id++ {
		sim.nodes = append(sim.nodes, newNode(sim, uint64(id)))
	}

	sim.wrongClockFault.toggleWrongClockLoop()
	for _, n := range sim.nodes {
		n.start()
	}
}

const (
	fnvOffset = 14695981039346656037
	fnvPrime  = 1099511628211
)

// addToTraceHash mixes values into the run's trace hash, which must be the same in every run of a
// seed.
func (sim *simulation) addToTraceHash(values ...uint64) {
	for _, v := range values {
		sim.traceHash = (sim.traceHash ^ v) * fnvPrime
		sim.traceHash ^= sim.traceHash >> 29
	}
}

// logf writes a line to the event log, if -v is set.
func (sim *simulation) logf(format string, args ...any) {
	if sim.writeLogLine != nil {
		sim.writeLogLine(fmt.Sprintf("%9.4f  ", sim.eventLoop.now.Seconds()) + fmt.Sprintf(format, args...))
	}
}

// failf records an invariant violation, which ends the run. Only the first one is kept.
func (sim *simulation) failf(rule, format string, args ...any) {
	if sim.violation != nil {
		return
	}
	sim.violation = &violation{sim.eventLoop.now, rule, fmt.Sprintf(format, args...)}
	sim.logf("VIOLATION %s: %s", rule, sim.violation.Details)
}

// recordFault counts and logs a fault at the moment it takes effect.
func (sim *simulation) recordFault(k faultKind, format string, args ...any) {
	sim.faultCounts[k]++
	sim.addToTraceHash(uint64(k), uint64(sim.eventLoop.now))
	if format != "" {
		sim.logf("fault: "+format, args...)
	}
}

func (sim *simulation) node(id raftcore.NodeID) *node {
	if id == 0 || int(id) > len(sim.nodes) {
		return nil
	}
	return sim.nodes[id-1]
}

func (sim *simulation) randomDuration(lo, hi time.Duration) time.Duration {
	return lo + time.Duration(sim.rnd.Int64N(int64(hi-lo)))
}

// randomBoolPerMille returns true with a probability of perMille/1000.
func (sim *simulation) randomBoolPerMille(perMille int) bool { return sim.rnd.IntN(1000) < perMille }

func (sim *simulation) randomLeader() *node {
	for _, g := range sim.activeRaftGroups() {
		if l := sim.leaderOf(g); l != nil && sim.randomBoolPerMille(500) {
			return l
		}
	}
	return nil
}

func (sim *simulation) randomOtherNode(n *node) *node {
	i := sim.rnd.IntN(len(sim.nodes) - 1)
	if i >= int(n.id)-1 {
		i++
	}
	return sim.nodes[i]
}

// readOptions returns the options for one read of at most the given number of bytes. The options
// also limit how many rows of the partition's index one scan may visit.
func (sim *simulation) readOptions(bytes int) partition.ReadOptions {
	return partition.ReadOptions{
		MaxBytes: bytes, IndexRowsPerScan: sim.limits.indexRowsPerReadMax, RemoteSections: sim.tiering.sections(),
	}
}

func (sim *simulation) randomNodeIfUp() *node {
	n := sim.nodes[sim.rnd.IntN(len(sim.nodes))]
	if !n.up {
		return nil
	}
	return n
}

// lacksReplica reports whether n does not host a replica of Raft group g.
func (sim *simulation) lacksReplica(n *node, g raftcore.GroupID) bool {
	_, ok := n.routerCore.Table().Replica(g)
	return !ok
}

// randomLeaderOf returns a random node that considers itself leader of g, which may be a deposed
// leader. It returns nil if there is none.
func (sim *simulation) randomLeaderOf(g raftcore.GroupID) (found *node) {
	n := 0
	for _, m := range sim.nodes {
		if s := m.status(g); s != nil && s.Role == raftcore.Leader {
			n++
			if sim.rnd.IntN(n) == 0 {
				found = m
			}
		}
	}
	return found
}

// proposeMetadata sends a command to the metadata leader. from is the node that forwards the
// command, or nil for a client. The command is dropped if no leader is reachable. onResult, if not
// nil, receives the result unless the leader crashes first.
func (sim *simulation) proposeMetadata(from *node, c *metav1.Command, onResult func(actors.ProposeResult)) {
	to := sim.leaderOf(raftcore.MetadataGroup)
	if to == nil || from != nil && !sim.network.canReach(from, to) {
		return
	}

	data := marshalCommand(c)
	incarnation := to.incarnation
	sim.eventLoop.scheduleAfter(sim.randomDuration(time.Millisecond/10, clientDelayMax), func() {
		if to.stillRunning(incarnation) {
			to.dispatchRequest(raftcore.MetadataGroup, &actors.Propose{
				Payload: data,
				Reply:   metadataProposalCallback{to, incarnation, onResult},
			})
		}
	})
}

func marshalCommand(c *metav1.Command) []byte {
	data, err := proto.MarshalOptions{Deterministic: true}.Marshal(c)
	if err != nil {
		panic("mrsim: a command that can't be marshalled: " + err.Error())
	}
	return data
}

// leaderOf returns the node that leads Raft group g in the highest term, or nil if there is none.
func (sim *simulation) leaderOf(g raftcore.GroupID) *node {
	var found *node
	term := uint64(0)
	for _, n := range sim.nodes {
		if s := n.status(g); s != nil && s.Role == raftcore.Leader && s.Term > term {
			found, term = n, s.Term
		}
	}
	return found
}

// activeRaftGroups returns the Raft groups in this order: the metadata group, all partitions that
// are not being deleted, and the coordinators.
func (sim *simulation) activeRaftGroups() []raftcore.GroupID {
	all := []raftcore.GroupID{raftcore.MetadataGroup}
	for _, r := range sim.topicAdmin.trackedTopics {
		for _, l := range r.partitions {
			if !l.deletionRequested {
				all = append(all, l.group)
			}
		}
	}

	if sim.mirror != nil {
		return append(all, sim.mirror.coordinatorGroups...)
	}
	if sim.transactions != nil {
		return append(all, sim.transactions.coordinatorGroups...)
	}
	return append(all, sim.consumerGroup.coordinatorRaftGroups()...)
}

type metadataProposalCallback struct {
	node        *node
	incarnation int
	onResult    func(actors.ProposeResult)
}

// OnProposalResult implements actors.ProposeReply.
func (r metadataProposalCallback) OnProposalResult(res actors.ProposeResult) {
	if r.onResult != nil && r.node.stillRunning(r.incarnation) {
		r.onResult(res)
	}
}

// encodeRecordValue encodes a number as a record value.
func encodeRecordValue(v uint64) []byte { return binary.BigEndian.AppendUint64(nil, v) }
