package main

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/multiraftd/multiraftd/actors"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/test/sim/sweep"
	"github.com/multiraftd/multiraftd/transport"
)

// maintenanceScenario checks that an action which can-stop, remove or drain approves leaves every
// Raft group able to commit. It impairs at most one node, which every Raft group survives. An
// operator (maintenance_operator.go) then takes out the nodes that the product approves. Every Raft
// group must commit a new entry while the impairment lasts.
type maintenanceScenario struct {
	sim *simulation
	rnd *rand.Rand
	// raftGroups lists all Raft groups, with the metadata Raft group first. It is built from the
	// responses that created them, so it does not depend on the product's list.
	raftGroups []raftcore.GroupID
	// verdicts counts the product's decisions, such as "can-stop approved".
	verdicts map[string]int
}

const (
	// commitProbeBytes is the size of the entries that test whether a Raft group can commit. A
	// critically full disk rejects them.
	commitProbeBytes = 400
	// maintenanceLogEntries is the number of applied entries that the metadata log keeps.
	maintenanceLogEntries = 24
)

// seedRunsMaintenanceScenario reports whether this seed runs maintenanceScenario. One in three
// does.
func seedRunsMaintenanceScenario(seed uint64) bool {
	return rand.New(rand.NewPCG(seed, 120)).IntN(3) == 0
}

func newMaintenanceScenario(seed uint64, logLine func(string)) *maintenanceScenario {
	sim := newSimulationWithoutNodes(seed, logLine)
	rnd := rand.New(rand.NewPCG(seed, 121))

	sim.config = randomConfig(sim.rnd)
	sim.config.entryBytesMax = 0
	sim.config.snapshots.metadataLogRetention = actors.LogRetention{Entries: maintenanceLogEntries, Bytes: 1 << 20}
	sim.limits.lowDiskAppendBytesMax = commitProbeBytes - 1
	sim.wrongClockFault.rnd = rnd

	sim.upgrade.initialVersion = raftcore.LatestSupportedVersion

	sim.joinAndDrainDriver = newJoinAndDrainDriver(sim)
	sim.joinAndDrainDriver.replaceDeadNodeAfterTicks = 0
	sim.joinAndDrainDriver.remainingJoinCount = []int{0, 1, 7 - sim.config.nodes}[rnd.IntN(3)]

	sim.startNodes()
	return &maintenanceScenario{
		sim:        sim,
		rnd:        rnd,
		raftGroups: []raftcore.GroupID{raftcore.MetadataGroup},
		verdicts:   map[string]int{},
	}
}

func (sc *maintenanceScenario) run() sweep.Result {
	return sc.runPhases("maintenance", sc.createRaftGroups, sc.growCluster, sc.impairOneNode, sc.runOperator)
}

// runPhases runs the phases until one finds a violation, which it reports under the given name.
func (sc *maintenanceScenario) runPhases(name string, phases ...func()) sweep.Result {
	sim := sc.sim
	for _, phase := range phases {
		if sim.violation == nil {
			phase()
		}
	}

	sim.network.collectFaultCounts()
	r := sweep.Result{
		Seed:          sim.seed,
		TraceHash:     sim.traceHash,
		SimulatedTime: sim.eventLoop.now,
		AckedRecords:  sim.workload.ackedRecords,
		FaultCounts:   sim.faultCounts[:],
	}

	if sim.violation != nil {
		r.Violation = name + ": " + sim.violation.String()
	}
	return r
}

// mustAwait runs the simulation until cond holds, and reports a violation if it never does.
func (sc *maintenanceScenario) mustAwait(what string, cond func() bool) bool {
	ok := sc.sim.eventLoop.await(convergeTimeout, cond)
	if !ok {
		sc.sim.failf("liveness", "waited %v for %s", convergeTimeout, what)
	}
	return ok
}

// commitCommand proposes an idempotent metadata command until it is committed.
func (sc *maintenanceScenario) commitCommand(c *metav1.Command) (outcome raftcore.Outcome) {
	committed := false
	sc.mustAwait("a metadata command", func() bool {
		sc.sim.proposeMetadata(nil, c, func(res actors.ProposeResult) {
			if res.Err == nil {
				committed, outcome = true, res.Outcome
			}
		})
		return sc.sim.eventLoop.await(electionTimeout, func() bool { return committed })
	})
	return outcome
}

func (sc *maintenanceScenario) createRaftGroups() {
	sim := sc.sim
	sc.mustAwait("the bootstrap", func() bool {
		meta := sim.rebalanceDriver.Metadata()
		return meta != nil && meta.Version() == sim.upgrade.initialVersion && sim.livenessChecker.allNodesRegistered()
	})

	topic := sim.topicAdmin.createTopicWithConfig("t", 1, 3, &metav1.TopicConfig{RetentionBytes: 1500}, nil)
	if !sc.mustAwait("the topic", sim.livenessChecker.hasNoPendingWork) {
		return
	}

	sc.raftGroups = append(sc.raftGroups, topic.partitions[0].group)
	sim.workload.producers = []*producer{{sim: sim, clientID: 1, producerID: 1, partition: topic.partitions[0]}}

	create := &metav1.Command_CreateCoordinators{CreateCoordinators: &metav1.CreateCoordinators{Groups: 2}}
	outcome := sc.commitCommand(&metav1.Command{Command: create})
	coordinators, ok := outcome.Value.(*metav1.Topic)
	if !ok {
		sim.failf("liveness", "the coordinators are not created: %+v", outcome)
	}

	for _, p := range coordinators.GetPartitions() {
		sc.raftGroups = append(sc.raftGroups, raftcore.GroupID(p.GetGroupId()))
	}
}

// growCluster adds nodes and spreads the coordinators, so that some nodes host only coordinators.
func (sc *maintenanceScenario) growCluster() {
	sim := sc.sim
	joins := &sc.sim.joinAndDrainDriver
	if joins.remainingJoinCount > 0 {
		joins.joinNewNode()
	}

	sc.mustAwait("the new nodes", func() bool {
		return joins.remainingJoinCount == 0 && sim.livenessChecker.allNodesRegistered()
	})

	for _, g := range sc.raftGroups[2:] {
		sc.startMove(g)
	}

	sc.mustAwait("the moves", func() bool {
		meta := sim.rebalanceDriver.Metadata()
		return meta != nil && !slices.ContainsFunc(sc.raftGroups[1:], func(g raftcore.GroupID) bool {
			_, moving := meta.Target(g)
			return moving
		})
	})
	sim.eventLoop.runUntil(sim.eventLoop.now + electionTimeout)
}

// startMove starts moving a Raft group to three random nodes.
func (sc *maintenanceScenario) startMove(g raftcore.GroupID) {
	target := &metav1.SetTarget{GroupId: uint64(g), Ordered: true}
	for _, i := range sc.rnd.Perm(len(sc.sim.nodes))[:3] {
		target.Voters = append(target.Voters, uint64(i+1))
	}
	sc.commitCommand(&metav1.Command{Command: &metav1.Command_SetTarget{SetTarget: target}})
}

// impairOneNode usually leaves one node unable to acknowledge entries for the rest of the scenario.
func (sc *maintenanceScenario) impairOneNode() {
	sim := sc.sim
	n := sim.nodes[sc.rnd.IntN(len(sim.nodes))]

	switch sc.rnd.IntN(6) {
	case 0: // All nodes stay healthy.
	case 1:
		sim.recordFault(nodeCrashed, "node %d loses power, and stays down", n.id)
		n.crash()
	case 2:
		sim.diskFullInjector.fillOneDisk(n, actors.DiskSpaceCritical, forever)
	default:
		sim.recordFault(nodeCrashed, "node %d loses power, and its snapshots will never finish", n.id)
		n.crash()
		sc.writeUntilLogIsTruncated()
		sim.network.inProcessTransport.SetFaults(transport.NetworkFaults{
			DelayMin:          time.Millisecond,
			DelayMax:          2 * time.Millisecond,
			ChunkLossPerMille: 1000,
		})
		n.start()
	}

	sim.eventLoop.runUntil(sim.eventLoop.now + sim.randomDuration(0, 2*electionTimeout))
}

// writeUntilLogIsTruncated makes a node that is down need a snapshot of the metadata or of the
// partition, although the node misses only a few dozen entries.
func (sc *maintenanceScenario) writeUntilLogIsTruncated() {
	sim := sc.sim
	g := sc.raftGroups[sc.rnd.IntN(2)]
	if !sc.mustAwait("a leader", func() bool { return sim.leaderOf(g) != nil }) {
		return
	}

	firstMissed := sim.leaderOf(g).status(g).Last + 1
	sc.mustAwait("a log truncation", func() bool {
		if p := sim.workload.producers[0]; g == raftcore.MetadataGroup {
			sc.sendCommitProbe(g, nil)
		} else if p.belowInFlightLimit() {
			p.addBatch()
		}

		leader := sim.leaderOf(g)
		return leader != nil && leader.status(g).FirstIndex > firstMissed
	})
	sim.eventLoop.runUntil(sim.eventLoop.now + sim.randomDuration(0, 2*electionTimeout))
}

// sendCommitProbe proposes an entry that the state machine ignores, if Raft group g has a leader.
func (sc *maintenanceScenario) sendCommitProbe(g raftcore.GroupID, onResult func(actors.ProposeResult)) {
	if n := sc.sim.leaderOf(g); n != nil {
		proposeOnNode(n, g, make([]byte, commitProbeBytes), onResult)
	}
}

func proposeOnNode(n *node, g raftcore.GroupID, payload []byte, onResult func(actors.ProposeResult)) {
	reply := metadataProposalCallback{n, n.incarnation, onResult}
	n.dispatchRequest(g, &actors.Propose{Payload: payload, Reply: reply})
}

// checkAllRaftGroupsCommit checks that every Raft group commits a new entry after the action.
func (sc *maintenanceScenario) checkAllRaftGroupsCommit(action string) {
	sim := sc.sim

	// A leader may still complete a membership change that counts on a stopped node.
	sim.eventLoop.runUntil(sim.eventLoop.now + electionTimeout)

	for _, g := range sc.raftGroups {
		committed := false
		sim.eventLoop.await(2*progressTimeout, func() bool {
			sc.sendCommitProbe(g, func(res actors.ProposeResult) { committed = committed || res.Err == nil })
			return sim.eventLoop.await(electionTimeout, func() bool { return committed })
		})

		if !committed {
			sim.failf("an approved action takes away a quorum", "after %s, group %d cannot commit: %+v",
				action, g, sim.membershipChecker.latestStatusByGroup[g])
		}
	}
}
