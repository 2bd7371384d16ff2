package main

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"

	"github.com/multiraftd/multiraftd/actors"
	nodes "github.com/multiraftd/multiraftd/node"
	"github.com/multiraftd/multiraftd/node/datadir"
	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/raftcore/recovery"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/grpcapi"
	"github.com/multiraftd/multiraftd/test/sim/sweep"
	"github.com/multiraftd/multiraftd/transport"
)

// In the disaster scenario, most nodes permanently lose their disks. The steps are:
//  1. The network splits, so that the surviving disks may be stale.
//  2. The disks are lost.
//  3. The survivors are recovered, as by "multiraftd recover", and restarted.
//  4. The lost nodes unexpectedly return with their old disks.
//
// The scenario checks that:
//   - Every record that clients observed survives, if it is below the offset that the recovery plan
//     reports as safe.
//   - A Raft group that kept a majority of its disks loses no observed record.
//   - Every Raft group elects a leader in an unused term and accepts appends.
//   - No survivor ever follows a lost node that has returned.

const (
	networkSplitDurationMax = 3 * electionTimeout // longest network split before the disks are lost
	recoveryTimeout         = 30 * electionTimeout
	lostNodeObservationTime = 6 * electionTimeout
)

// seedRunsDisasterScenario selects a quarter of the seeds for the disaster scenario.
func seedRunsDisasterScenario(seed uint64) bool { return rand.New(rand.NewPCG(seed, 36)).IntN(4) == 0 }

// runDisasterScenario runs the disaster scenario for one seed.
func runDisasterScenario(seed uint64, logLine func(string)) sweep.Result {
	sim := newSimulation(seed, logLine)
	r := sweep.Result{Seed: seed}

	// Skip seeds that simulate a rolling upgrade, whose restarts would interfere with the recovery.
	if sim.upgrade.rnd == nil {
		sim.config.faultPhaseDuration /= 2
		sc := &standardScenario{sim: sim}
		sc.bootstrap()
		sc.maybeCreateLowReplicationTopic()
		sim.compaction.createTopicAndStartClients()
		sim.aclChecker.enableAuthAndStartClients(sim.topicAdmin.trackedTopics)
		sc.runFaultPhase()
		ds := &disasterScenario{sim}
		ds.loseDisksAndRecover()
	}

	r.TraceHash = sim.traceHash
	r.SimulatedTime = sim.eventLoop.now
	r.FaultCounts = sim.faultCounts[:]
	r.AckedRecords = sim.workload.ackedRecords
	if sim.violation != nil {
		r.Violation = "on the worst day: " + sim.violation.String()
	}
	return r
}

// disasterScenario destroys most disks of a cluster and plans the recovery from the rest.
type disasterScenario struct{ sim *simulation }

// loseDisksAndRecover stops all nodes, discards most disks, and recovers the cluster from the rest.
func (ds *disasterScenario) loseDisksAndRecover() {
	rc, survivors, lost := ds.loseDisks()
	if rc == nil {
		return
	}

	rc.start(survivors)
	if ds.sim.violation != nil {
		return
	}

	rc.checkRecoveredRecords()
	rc.checkPartitionsAcceptAppends()
	ds.sim.tiering.runUntilCloneStarts()
	rc.restartLostNodes(lost)
}

// loseDisks stops all nodes and plans a recovery from a minority of the disks. rc is nil if there
// is nothing to recover, or after a violation.
func (ds *disasterScenario) loseDisks() (rc *recoveredCluster, survivors []*node, lost []raftcore.NodeID) {
	sim := ds.sim
	if sim.violation != nil {
		return nil, nil, nil
	}

	survivors = ds.isolateSurvivors()
	for _, n := range sim.nodes {
		n.restartDisabled = true
		if n.up {
			n.crash()
		}
	}

	if sim.violation != nil {
		return nil, nil, nil
	}

	var reports []*recovery.Report
	for _, n := range sim.nodes {
		if !slices.Contains(survivors, n) {
			lost = append(lost, raftcore.NodeID(n.id))
			continue
		}

		r, err := recovery.BuildReport(n.memStore, sim.singleBatchProducers.limits)
		if err != nil {
			sim.failf("a disk can't be surveyed", "node %d: %v", n.id, err)
			return nil, nil, nil
		}
		reports = append(reports, r)
	}

	plan, err := planRecovery(reports)
	if err != nil {
		sim.failf("nothing can be decided", "%v", err)
		return nil, nil, nil
	}
	if plan == nil {
		return nil, nil, nil
	}

	sim.recordFault(disksLost,
		"the disks of nodes %v are lost; %d groups are recovered from other replicas, %d need no recovery",
		lost, len(plan.GroupRecoveries), plan.HealthyGroupCount)
	rc = &recoveredCluster{sim: sim, recoveryPlan: plan, lastTermBeforeDisaster: map[raftcore.GroupID]uint64{}}
	for r := range sim.raftChecker.leaderByTerm { // takes the maximum: the order does not matter
		rc.lastTermBeforeDisaster[r.group] = max(rc.lastTermBeforeDisaster[r.group], r.term)
	}

	return rc, survivors, lost
}

// isolateSurvivors chooses the nodes whose disks will survive, which are at most half of all nodes.
// It cuts them off from the other nodes for a while, so that one side of the split falls behind.
func (ds *disasterScenario) isolateSurvivors() (survivors []*node) {
	sim := ds.sim
	order := sim.rnd.Perm(len(sim.nodes))
	for _, i := range order[:1+sim.rnd.IntN(len(sim.nodes)/2)] {
		survivors = append(survivors, sim.nodes[i])
	}

	for _, a := range survivors {
		for _, b := range sim.nodes {
			if !slices.Contains(survivors, b) {
				sim.network.blockLink(a.id, b.id, forever)
				sim.network.blockLink(b.id, a.id, forever)
			}
		}
	}

	sim.eventLoop.runUntil(sim.eventLoop.now + sim.randomDuration(0, networkSplitDurationMax))
	return survivors
}

// planRecovery returns the disaster recovery plan, or nil if there is nothing to recover.
//
// BuildPlan needs the list of lost nodes as the survivors' metadata knows them, and that metadata
// may not include every simulated node. planRecovery therefore builds a first plan only to get this
// list, and then builds the real plan.
func planRecovery(reports []*recovery.Report) (*recovery.Plan, error) {
	plan, err := recovery.BuildPlan(reports, nil)
	// There is nothing to recover if the surviving nodes joined too recently to have any metadata.
	if errors.Is(err, recovery.ErrNoMetadata) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}

	var lost []raftcore.NodeID
	// Treat every node that sent no recovery report as lost. This includes a node that the metadata
	// lists as joined, but that never received the response to its join request.
	for _, n := range plan.NodesWithoutReport {
		lost = append(lost, n.ID)
	}

	plan, err = recovery.BuildPlan(reports, lost)
	if err != nil || len(plan.GroupRecoveries) == 0 {
		return nil, err
	}
	return plan, nil
}

// recoveredCluster is the cluster after a disaster recovery.
type recoveredCluster struct {
	sim          *simulation
	recoveryPlan *recovery.Plan
	nodes        []*recoveredNode
	// lastTermBeforeDisaster holds, per Raft group, the last term that had a leader before the
	// disaster.
	lastTermBeforeDisaster map[raftcore.GroupID]uint64
}

// start applies the recovery plan to the surviving disks, starts their nodes, and checks that all
// Raft groups elect a leader.
func (rc *recoveredCluster) start(survivors []*node) {
	sim := rc.sim
	sim.faultInjector.stop()
	sim.tiering.onRecovery(rc)
	for _, n := range survivors {
		if slices.Contains(rc.recoveryPlan.NonMemberNodes, raftcore.NodeID(n.id)) {
			continue
		}
		if err := rc.applyRecoveryPlan(n); err != nil {
			sim.failf("a disk can't be recovered", "node %d: %v", n.id, err)
			return
		}
	}

	for _, n := range survivors {
		if !slices.Contains(rc.recoveryPlan.NonMemberNodes, raftcore.NodeID(n.id)) {
			rc.nodes = append(rc.nodes, rc.startNode(n))
		}
	}

	if sim.violation != nil {
		return
	}
	if !sim.eventLoop.await(recoveryTimeout, func() bool { return rc.describeLeaderlessGroup() == "" }) &&
		sim.violation == nil {
		sim.failf("no afterlife", "%s, %v after a recovery", rc.describeLeaderlessGroup(), recoveryTimeout)
	}
}

func (rc *recoveredCluster) applyRecoveryPlan(n *node) error {
	v, err := n.memStore.View()
	if err != nil {
		return err
	}

	self, _, err := store.LoadNodeRecord(v)
	if err := errors.Join(err, v.Close()); err != nil {
		return err
	}

	b := new(store.Batch)
	if err := rc.recoveryPlan.AddWritesToBatch(n.memStore, self, "", n.clock.NowMillis(), b); err != nil {
		return err
	}
	return n.memStore.Commit(b, true)
}

// describeLeaderlessGroup describes a Raft group without a leader, or returns "" if there is none.
// It also checks that no recovered Raft group reuses a term from before the disaster.
func (rc *recoveredCluster) describeLeaderlessGroup() string {
	for _, d := range rc.recoveryPlan.GroupRecoveries {
		l := rc.leader(d.Group)
		if l == nil {
			return fmt.Sprintf("group %d, %v, has no leader", d.Group, &d.Partition)
		}

		if s := l.status(d.Group); s.Term <= rc.lastTermBeforeDisaster[d.Group] {
			rc.sim.failf("a term comes twice",
				"group %d: node %d leads it in term %d after a recovery, and there was a leader in term %d",
				d.Group, l.id, s.Term, rc.lastTermBeforeDisaster[d.Group])
		}
	}

	// Every Raft group needs a leader, so map order does not matter.
	for g, l := range rc.sim.recordChecker.partitionByGroup {
		if !l.deletionRequested && rc.isGroupInMetadata(g) && rc.leader(g) == nil {
			return fmt.Sprintf("group %d, which needed no recovery, has no leader", g)
		}
	}
	return ""
}

// isGroupInMetadata reports whether the recovered metadata includes the partition whose Raft group
// is g.
func (rc *recoveredCluster) isGroupInMetadata(g raftcore.GroupID) bool {
	l := rc.leader(raftcore.MetadataGroup)
	if l == nil {
		return false
	}
	_, _, ok := l.routerCore.Table().Meta.Partition(g)
	return ok
}

// leader returns the leader of g once its store has all committed records. A leader learns which
// entries of earlier terms are committed only when it has committed one of its own.
func (rc *recoveredCluster) leader(g raftcore.GroupID) *recoveredNode {
	for _, n := range rc.nodes {
		s := n.status(g)
		if s == nil || s.Role != raftcore.Leader || s.AppliedTerm != s.Term {
			continue
		}
		if h, _ := n.routerCore.Table().Replica(g); h.Status.StoredBounds().Current {
			return n
		}
	}
	return nil
}

// checkRecoveredRecords compares the recovered logs with the records that clients observed.
func (rc *recoveredCluster) checkRecoveredRecords() {
	safeBelow := map[raftcore.GroupID]raftcore.Offset{}
	for _, d := range rc.recoveryPlan.GroupRecoveries {
		safeBelow[d.Group] = d.SurvivingEndOffset
		if d.MajoritySurvived {
			safeBelow[d.Group] = 1 << 60
		}
	}

	// Raft groups are independent: the order does not matter.
	for g, l := range rc.sim.recordChecker.partitionByGroup {
		n := rc.leader(g)
		if n == nil || l.deletionRequested || rc.sim.violation != nil {
			continue
		}

		below, limited := safeBelow[g]
		if !limited {
			below = 1 << 60
		}
		if l.compactionModel != nil {
			rc.sim.compaction.checkRecoveredPartition(n.kv, l, below)
			continue
		}

		start, values, err := (&node{sim: rc.sim, memStore: n.kv}).readAll(g)
		if err != nil {
			rc.sim.failf("the log can't be read", "group %d after a recovery: %v", g, err)
			return
		}

		for at, v := range l.valueByOffset { // records are independent: the order does not matter
			i := int(at - start)
			if i < 0 || at >= below {
				continue
			}

			if i >= len(values) || values[i] != v {
				rc.sim.failf("recovery lost guaranteed records",
					"group %d: records below offset %d were guaranteed, but %d is missing; "+
						"the log starts at %d and has %d records", g, below, at, start, len(values))
				return
			}
		}
	}
}

// checkPartitionsAcceptAppends checks that every recovered partition accepts an append.
func (rc *recoveredCluster) checkPartitionsAcceptAppends() {
	stored, asked := 0, 0
	for _, d := range rc.recoveryPlan.GroupRecoveries {
		n := rc.leader(d.Group)
		if d.TopicID == 0 || n == nil {
			continue
		}

		payload, err := recordbatch.Encode(nil, recordbatch.None, []recordbatch.Record{{
			Value:           encodeRecordValue(1),
			TimestampMillis: 1,
		}})
		if err != nil {
			panic("mrsim: a batch that can't be encoded: " + err.Error())
		}

		command := partition.NewAppend(payload, partition.AppendOptions{})
		asked++
		n.routerCore.Dispatch(dispatch.Routed{
			Group: d.Group,
			Msg: &actors.Propose{Command: command, Reply: proposeReplyFunc(func(res actors.ProposeResult) {
				if res.Err == nil && res.Outcome.Verdict == raftcore.Accepted &&
					res.Outcome.Offset >= d.SurvivingEndOffset {
					stored++
				}
			})},
		})
	}

	if !rc.sim.eventLoop.await(progressTimeout, func() bool { return stored == asked }) && rc.sim.violation == nil {
		rc.sim.failf("no afterlife", "of %d appends after a recovery %d are stored", asked, stored)
	}
}

type proposeReplyFunc func(actors.ProposeResult)

// OnProposalResult implements actors.ProposeReply.
func (f proposeReplyFunc) OnProposalResult(res actors.ProposeResult) { f(res) }

// restartLostNodes starts the lost nodes from their old disks and checks that no survivor follows
// them.
func (rc *recoveredCluster) restartLostNodes(lost []raftcore.NodeID) {
	sim := rc.sim
	if sim.violation != nil {
		return
	}

	for _, id := range lost {
		rc.startNode(sim.node(id))
	}

	for end := sim.eventLoop.now +
		lostNodeObservationTime; sim.eventLoop.now < end && sim.violation == nil; sim.eventLoop.runUntil(
		sim.eventLoop.now + awaitPollInterval) {
		for _, n := range rc.nodes {
			for _, g := range n.routerCore.Table().Groups() {
				if s := n.status(g); s != nil && slices.Contains(lost, s.Leader) && s.Leader != 0 {
					sim.failf("an old disk is believed", "node %d follows node %d in group %d, term %d",
						n.id, s.Leader, g, s.Term)
				}
			}
		}
	}

	sim.recordFault(lostDisksReturned, "")
	rc.checkPartitionsAcceptAppends()
}

// recoveredNode is a node that runs after the disaster recovery. It bypasses the simulation's
// invariant checkers, because the checkers' state describes the cluster before the disaster.
type recoveredNode struct {
	sim           *simulation
	id            uint64
	kv            *store.MemKV
	routerCore    *dispatch.Core
	transportLink *transport.InprocEndpoint
	diskSpace     actors.Space
}

// startNode starts a recoveredNode on the disk of a crashed node.
func (rc *recoveredCluster) startNode(old *node) *recoveredNode {
	n := &recoveredNode{sim: rc.sim, id: old.id, kv: old.memStore}
	self, err := n.incrementStartNumber()
	if err != nil {
		rc.sim.failf("a node does not start again", "node %d: %v", n.id, err)
		return n
	}

	n.routerCore = nodes.Assemble(self, nodes.Parts{
		KV: n.kv, Sender: n, Snapshots: n, Clock: n, Space: &n.diskSpace, Logger: discardLogger, Dispatcher: n,
		OnFailure: func(err error) { rc.sim.failf("a node fails after a recovery", "node %d: %v", n.id, err) },
		Controller: actors.ControllerConfig{
			RebalanceAfterTicks: rc.sim.rebalanceDriver.ticksStableBeforeMove,
			MinuteTicks:         rc.sim.joinAndDrainDriver.ticksPerMinute,
			Coordinators:        -1,
		},
		Adjust: func(c *dispatch.Config) {
			c.Partitions = rc.sim.singleBatchProducers.limits
			rc.sim.tiering.configureRecoveredNode(n, self, c)
		},
		ActorCounters: &rc.sim.actorMetrics, CoreCounters: &raftcore.Counters{}, RouterCounters: &dispatch.Counters{},
	})

	n.transportLink = rc.sim.network.inProcessTransport.Attach(
		transport.Identity{
			ClusterID:             self.Cluster,
			DataDirID:             self.StoreID,
			NodeID:                n.id,
			BootHistory:           self.LatestStart(),
			DisasterRecoveryCount: self.Recovery,
		}, n)

	n.transportLink.SetSnapshotReceiver(n)
	n.tickLoop()
	return n
}

func (n *recoveredNode) incrementStartNumber() (store.Node, error) {
	v, err := n.kv.View()
	if err != nil {
		return store.Node{}, err
	}
	defer v.Close()

	self, ok, err := store.LoadNodeRecord(v)
	if err != nil || !ok {
		return self, fmt.Errorf("it has an identity: %v, %w", ok, err)
	}
	return datadir.NextStart(n.kv, self)
}

func (n *recoveredNode) tickLoop() {
	n.sim.eventLoop.scheduleAfter(tickInterval, func() {
		n.routerCore.Tick()
		n.tickLoop()
	})
}

func (n *recoveredNode) status(g raftcore.GroupID) *actors.Status {
	h, ok := n.routerCore.Table().Replica(g)
	if !ok {
		return nil
	}
	return h.Status.Load()
}

// Schedule implements actor.Dispatcher.
func (n *recoveredNode) Schedule(f func()) { n.sim.eventLoop.scheduleAfter(0, f) }

// Throughput implements actor.Dispatcher.
func (n *recoveredNode) Throughput() int { return 1 << 30 }

// NowMillis implements actors.Clock.
func (n *recoveredNode) NowMillis() int64 {
	return startUnixMillis + n.sim.eventLoop.now.Milliseconds()
}

// SteadyMillis implements actors.SteadyClock.
func (n *recoveredNode) SteadyMillis() int64 { return n.sim.eventLoop.now.Milliseconds() }

// Send implements actors.Sender.
func (n *recoveredNode) Send(to raftcore.NodeID, e *raftv1.Envelope) {
	n.transportLink.Send(uint64(to), e)
}

// SendControl implements dispatch.Sender.
func (n *recoveredNode) SendControl(to raftcore.NodeID, c *raftv1.Control) {
	n.transportLink.SendControl(uint64(to), c)
}

// SendReport implements dispatch.Sender.
func (n *recoveredNode) SendReport(to raftcore.NodeID, r *raftv1.NodeReport) {
	n.transportLink.SendNodeReport(uint64(to), r)
}

// SendSnapshot implements actors.SnapshotSender.
func (n *recoveredNode) SendSnapshot(to raftcore.NodeID, source *actors.SnapshotSource) {
	n.transportLink.SendSnapshot(uint64(to), source)
}

// Frame implements transport.Receiver.
func (n *recoveredNode) Frame(from uint64, f *raftv1.Frame) { n.routerCore.Frame(from, f) }

// Lost implements transport.Receiver.
func (n *recoveredNode) Lost(to uint64, groups []uint64) { n.routerCore.Lost(to, groups) }

// Gone implements transport.Receiver.
func (n *recoveredNode) Gone(peer uint64) { n.routerCore.Gone(peer) }

// OnSnapshotChunk implements transport.SnapshotChunkReceiver.
func (n *recoveredNode) OnSnapshotChunk(
	from uint64, req *raftv1.InstallSnapshotRequest, reply func(*raftv1.InstallSnapshotResponse, error),
) {
	grpcapi.SnapshotChunkReceiver{Core: n.routerCore}.OnSnapshotChunk(from, req, reply)
}
