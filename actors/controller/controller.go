package controller

import (
	"cmp"
	"fmt"
	"maps"

	"github.com/asynkron/protoactor-go/actor"
	"google.golang.org/protobuf/proto"

	"github.com/multiraftd/multiraftd/actors"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// Limits of the controller. actors.PlanLimits can override the limits on one planning round.
const (
	plansPerElectionTimeout       = 2
	commandsPerPlanMax            = 32
	replicaDeletionAcksPerPlanMax = 256
	leaderTransfersPerPlanMax     = 32
	balancingTransfersPerPlanMax  = 4
	healthFindingsMax             = 50
	// A new controller collects node status reports for this many election timeouts before it acts.
	warmupElectionTimeouts = 2
	// A node's status report is ignored once it is this many election timeouts old.
	reportExpiryElectionTimeouts = 3
	// A proposal counts as lost if it has no result after this many election timeouts.
	proposalExpiryElectionTimeouts = 10
	// Before the controller moves a leader replica off a draining node, it waits up to this many
	// election timeouts for the leadership to be transferred.
	drainWaitElectionTimeouts = 3
	// A follower that has lagged for this many election timeouts causes a health warning.
	lagWarningElectionTimeouts = 5
	raftGroupsPerReportMax     = 1000
)

func withDefaultLimits(l actors.PlanLimits) actors.PlanLimits {
	return actors.PlanLimits{
		TargetsOpen:   l.TargetsOpen, // newMoveSlots derives the default from the size of the cluster
		Commands:      cmp.Or(l.Commands, commandsPerPlanMax),
		Confirmations: cmp.Or(l.Confirmations, replicaDeletionAcksPerPlanMax),
		Transfers:     cmp.Or(l.Transfers, leaderTransfersPerPlanMax),
		Balance:       cmp.Or(l.Balance, balancingTransfersPerPlanMax),
	}
}

// controller is the actor that places replicas and leaders. It acts only while its node leads the
// metadata Raft group. It receives a ClusterTick on every tick, and a NodeReportReceived from each
// node a few times per election timeout. It periodically builds a plan, proposes the plan's
// commands to the metadata replica, and sends LeaderTransferRequest to the Router.
//
// The controller keeps no state that a successor needs: another controller builds the same plan
// from the same inputs. Two concurrent controllers are harmless, because the metadata state machine
// rejects outdated commands.
type controller struct {
	cfg               actors.ControllerConfig
	nowTicks          int // current time, in ticks
	latestClusterTick *ClusterTick
	// metadataLeaderTerm is the Raft term in which this node leads the metadata Raft group, or 0 if
	// it is not the leader. termStartTick is the tick at which the controller first saw that term.
	metadataLeaderTerm uint64
	termStartTick      int
	// Raft groups from firstGroupOfTerm on were created in that term, so they have no unknown past.
	firstGroupOfTerm raftcore.GroupID
	// pendingProposalCount counts the proposed commands that have no result yet.
	// firstPendingProposalTick is the tick at which the first of them was proposed.
	pendingProposalCount, firstPendingProposalTick int

	nodeReports     map[raftcore.NodeID]*nodeReport
	leaderReports   map[raftcore.GroupID]*groupLeaderReport
	failedReplicas  map[replicaKey]replicaFailure
	corruptReplicas map[replicaKey]replicaCorruption
	// lastLeaderChangeTick holds, for each Raft group, the tick at which the controller last
	// observed or requested a leader change.
	lastLeaderChangeTick map[raftcore.GroupID]int
	// leaderDrainStartTick holds, for each Raft group, the tick at which its leader on a draining
	// node was first asked to transfer leadership.
	leaderDrainStartTick map[raftcore.GroupID]int
	// lastEmergencyPurgeTick is the tick at which deleted topics were last purged to free disk
	// space, or 0.
	lastEmergencyPurgeTick int
	rebalancing            rebalanceState
	leaderTimers           leaderTimers
	space                  spaceLedger
	slownessByNode         map[raftcore.NodeID]*slowness
	demotionPause          demotionPause
}

type replicaKey struct {
	group   raftcore.GroupID
	replica raftcore.ReplicaID
}

// nodeReport is a node's latest status report and the tick at which it arrived.
type nodeReport struct {
	receivedTick int
	report       *raftv1.NodeReport
	// stallExpiryTick is one minute after the node last reported a stalled disk, or 0.
	stallExpiryTick int
	// remoteStorageTick is when the node last reported that it has the bucket, or first reported at all.
	remoteStorageTick int
}

// groupLeaderReport is the latest status of a Raft group, as reported by the group's leader.
type groupLeaderReport struct {
	receivedTick int
	leaderNode   raftcore.NodeID
	// leaderTransferTarget is the node to which leader balancing is transferring the leadership, or
	// 0 if there is no such transfer.
	leaderTransferTarget raftcore.NodeID
	busyUntilTick        int
	traffic              *trafficMeter
	// laggingSinceTick maps a lagging replica's ID to the tick at which its lag was first reported.
	laggingSinceTick map[uint64]int
	copyHistories    []*copyHistory
	// transfersDueToCorruption counts the leadership transfers that were requested because the
	// leader's data is corrupt.
	transfersDueToCorruption int
	*raftv1.LedGroup
}

// proposalResult is the result of a command that the controller proposed.
type proposalResult struct {
	term    uint64
	command *metav1.Command
	result  actors.ProposeResult
}

// proposalReplyForwarder forwards the result of a proposal to the controller's mailbox.
type proposalReplyForwarder struct {
	rootContext   *actor.RootContext
	controllerPID *actor.PID
	term          uint64
	command       *metav1.Command
}

// OnProposalResult implements actors.ProposeReply.
func (v *proposalReplyForwarder) OnProposalResult(r actors.ProposeResult) {
	v.rootContext.Send(v.controllerPID, &proposalResult{v.term, v.command, r})
}

// Props returns the actor.Props with which a node's Router actor spawns the controller.
func Props(cfg actors.ControllerConfig, opts ...actor.PropsOption) *actor.Props {
	cfg.MinuteTicks = cmp.Or(cfg.MinuteTicks, actors.TicksPerMinuteDefault)
	cfg.RebalanceAfterTicks = cmp.Or(cfg.RebalanceAfterTicks, rebalanceAfterMinutesDefault*cfg.MinuteTicks)
	cfg.ElectionTicks = cmp.Or(cfg.ElectionTicks, actors.ElectionTicksDefault)
	cfg.LedPerReportMax = cmp.Or(cfg.LedPerReportMax, raftGroupsPerReportMax)
	cfg.Plan = withDefaultLimits(cfg.Plan)
	return actor.PropsFromProducer(func() actor.Actor {
		c := &controller{cfg: cfg}
		c.resetForTerm(0)
		return c
	}, opts...)
}

// Receive implements actor.Actor.
func (c *controller) Receive(ctx actor.Context) {
	switch m := ctx.Message().(type) {
	case *ClusterTick:
		c.onTick(ctx, m)
	case *SetupRequest:
		c.updateClusterView(m.View)
		c.setUpNewCluster(ctx)
	case *NodeReportReceived:
		c.onNodeReport(m.From, m.Report)
	case *SpaceRequest:
		m.Reply <- c.onSpaceRequest(m)
	case *proposalResult:
		c.onProposalResult(m)
	}
}

func (c *controller) onTick(ctx actor.Context, w *ClusterTick) {
	c.nowTicks++
	c.updateClusterView(w)
	if c.metadataLeaderTerm != 0 {
		c.trackNodeChanges()
		c.publishNodesLowOnSpace(c.nodesLowOnSpace())
	}
	if c.pendingProposalCount > 0 &&
		c.nowTicks-c.firstPendingProposalTick > proposalExpiryElectionTimeouts*c.cfg.ElectionTicks {
		c.pendingProposalCount = 0
	}

	if c.metadataLeaderTerm == 0 || c.pendingProposalCount > 0 || c.recordStoredClusterVersion(ctx) {
		return
	}
	if c.nowTicks-c.termStartTick < warmupElectionTimeouts*c.cfg.ElectionTicks ||
		c.nowTicks%max(1, c.cfg.ElectionTicks/plansPerElectionTimeout) != 0 {
		return
	}

	p := newPlanningRound(c)
	p.runPlanners()
	c.executePlan(ctx, p)
}

func (c *controller) updateClusterView(w *ClusterTick) {
	c.latestClusterTick = w
	if term := w.metadataLeaderTerm(); term != c.metadataLeaderTerm {
		c.resetForTerm(term)
		c.firstGroupOfTerm = w.ClusterMetadata.NextGroupID()
	}
}

// metadataLeaderTerm returns the term in which this node leads the metadata Raft group, or 0 if the
// node is not the leader.
func (w *ClusterTick) metadataLeaderTerm() uint64 {
	if w.MetadataReplicaStatus == nil || w.MetadataReplicaStatus.Failure != "" ||
		w.MetadataReplicaStatus.Role != raftcore.Leader {
		return 0
	}
	return w.MetadataReplicaStatus.Term
}

// resetForTerm clears the controller's state and records the Raft term in which this node leads the
// metadata Raft group. Term 0 means that the node is not the leader, and deactivates the
// controller.
func (c *controller) resetForTerm(term uint64) {
	c.metadataLeaderTerm = term
	c.termStartTick = c.nowTicks
	c.pendingProposalCount = 0
	c.lastEmergencyPurgeTick = 0
	c.nodeReports = map[raftcore.NodeID]*nodeReport{}
	c.leaderReports = map[raftcore.GroupID]*groupLeaderReport{}
	c.failedReplicas = map[replicaKey]replicaFailure{}
	c.lastLeaderChangeTick = map[raftcore.GroupID]int{}
	c.leaderDrainStartTick = map[raftcore.GroupID]int{}
	c.corruptReplicas = map[replicaKey]replicaCorruption{}
	c.rebalancing = rebalanceState{}
	c.leaderTimers = leaderTimers{
		waitTicks:        imbalanceWaitMinutes * c.cfg.MinuteTicks,
		trafficWaitTicks: trafficWaitMinutes * c.cfg.MinuteTicks,
	}
	c.space = newSpaceLedger()
	c.slownessByNode, c.demotionPause = map[raftcore.NodeID]*slowness{}, demotionPause{}
	c.publishNodesLowOnSpace(nil)
	c.publishHealthFindings(nil)
	c.publishRebalanceStatus(nil)
}

// pruneDeletedGroups drops the controller's state for Raft groups and replicas that are no longer
// in the metadata.
func (c *controller) pruneDeletedGroups() {
	deleted := func(g raftcore.GroupID) bool {
		_, _, ok := c.latestClusterTick.ClusterMetadata.Partition(g)
		return !ok && g != raftcore.MetadataGroup
	}
	maps.DeleteFunc(c.leaderReports, func(g raftcore.GroupID, _ *groupLeaderReport) bool { return deleted(g) })
	maps.DeleteFunc(c.lastLeaderChangeTick, func(g raftcore.GroupID, _ int) bool { return deleted(g) })
	maps.DeleteFunc(c.leaderDrainStartTick, func(g raftcore.GroupID, _ int) bool { return deleted(g) })
	maps.DeleteFunc(c.failedReplicas, func(k replicaKey, _ replicaFailure) bool {
		return k.group != raftcore.MetadataGroup && c.nodeOfReplica(k) == 0
	})
	maps.DeleteFunc(c.corruptReplicas, func(k replicaKey, _ replicaCorruption) bool { return deleted(k.group) })
}

func (c *controller) publishHealthFindings(f []actors.Finding) {
	if c.cfg.Findings != nil {
		c.cfg.Findings.Store(f)
	}
}

// onNodeReport records a node's status report. If two nodes claim to lead the same Raft group, the
// claim with the higher term wins.
func (c *controller) onNodeReport(from raftcore.NodeID, rep *raftv1.NodeReport) {
	if c.metadataLeaderTerm == 0 {
		return
	}

	latest := &nodeReport{receivedTick: c.nowTicks, report: rep, remoteStorageTick: c.nowTicks}
	previous := c.nodeReports[from]
	if rep.GetDiskStalled() {
		latest.stallExpiryTick = c.nowTicks + c.cfg.MinuteTicks
	} else if previous != nil {
		latest.stallExpiryTick = previous.stallExpiryTick
	}
	if previous != nil && rep.GetLacksRemoteStorage() {
		latest.remoteStorageTick = previous.remoteStorageTick
	}

	c.nodeReports[from] = latest

	for _, g := range rep.GetLed() {
		id := raftcore.GroupID(g.GetGroupId())
		before := c.leaderReports[id]
		if before != nil && before.GetTerm() > g.GetTerm() {
			continue
		}

		report := &groupLeaderReport{
			receivedTick:     c.nowTicks,
			leaderNode:       from,
			LedGroup:         g,
			laggingSinceTick: before.lagStartTickByReplica(g, c.nowTicks),
		}

		if before != nil {
			report.busyUntilTick = before.busyUntilTick
		}
		if before != nil && before.leaderNode == from {
			if before.GetBytes() != g.GetBytes() || before.GetClientBytes() != g.GetClientBytes() {
				report.busyUntilTick = c.nowTicks + busyMinutes*c.cfg.MinuteTicks
			}
			report.leaderTransferTarget = before.leaderTransferTarget
			report.transfersDueToCorruption = before.transfersDueToCorruption
		} else if before != nil {
			c.lastLeaderChangeTick[id] = c.nowTicks
		}

		c.measureTraffic(report, before, rep.GetCountsClientBytes())
		report.updateCopyHistories(before, c.cfg.ElectionTicks)
		c.leaderReports[id] = report
	}

	c.recordFailedReplicas(from, rep)
	c.recordCorruptReplicas(from, rep)
	c.publishNodesLowOnSpace(c.nodesLowOnSpace())
}

// lagStartTickByReplica returns the tick at which each lagging replica was first reported as
// lagging, by replica ID. It compares the leader's new report, g, with its previous report, n,
// which may be nil.
func (n *groupLeaderReport) lagStartTickByReplica(g *raftv1.LedGroup, now int) map[uint64]int {
	if len(g.GetLagging()) == 0 {
		return nil
	}

	since := map[uint64]int{}
	for _, r := range g.GetLagging() {
		since[r] = now
		if n != nil {
			if before, ok := n.laggingSinceTick[r]; ok {
				since[r] = before
			}
		}
	}

	return since
}

func (c *controller) nodeOfReplica(k replicaKey) raftcore.NodeID {
	if c.latestClusterTick == nil {
		return 0
	}
	g, _ := c.latestClusterTick.ClusterMetadata.Group(k.group)
	n, _ := g.Node(k.replica)
	return n
}

// executePlan carries out the result of a planning round. It publishes the health warnings and
// proposes the metadata commands. It sends any leadership transfers and any cluster version upgrade
// to the node's Router actor, which performs them.
func (c *controller) executePlan(ctx actor.Context, p *planningRound) {
	c.publishHealthFindings(p.healthFindings)
	c.publishRebalanceStatus(p.rebalanceStatus)
	c.proposeCommands(ctx, p.metadataCommands)

	if p.clusterVersionToFinalize > 0 {
		ctx.Send(ctx.Parent(), &UpgradeClusterVersionRequest{Version: p.clusterVersionToFinalize})
	}

	for _, ask := range p.leaderTransfers {
		c.lastLeaderChangeTick[ask.Group] = c.nowTicks
		c.cfg.Counters.ControllerTransfers.Add(1)
		c.cfg.Logger.Info("controller is requesting a leadership transfer",
			"group", ask.Group, "node", ask.LeaderNode, "to", ask.TargetReplica, "reason", ask.Reason.String())
		ctx.Send(ctx.Parent(), &ask)
	}
}

func (c *controller) proposeCommands(ctx actor.Context, commands []*metav1.Command) {
	for _, command := range commands {
		payload, err := proto.Marshal(command)
		if err != nil { // Marshal fails only on invalid UTF-8, which these commands never contain
			panic(fmt.Errorf("encode controller command: %w", err))
		}
		if c.pendingProposalCount == 0 {
			c.firstPendingProposalTick = c.nowTicks
		}

		c.pendingProposalCount++
		c.cfg.Counters.ControllerCommands.Add(1)
		c.cfg.Logger.Info("controller is proposing a metadata command", "command", command.String())
		ctx.Send(c.latestClusterTick.MetadataReplicaPID, &actors.Propose{
			Payload: payload,
			Reply:   &proposalReplyForwarder{ctx.ActorSystem().Root, ctx.Self(), c.metadataLeaderTerm, command},
		})
	}
}

func (c *controller) onProposalResult(m *proposalResult) {
	if m.term != c.metadataLeaderTerm {
		return
	}

	c.pendingProposalCount = max(0, c.pendingProposalCount-1)
	switch err, _ := m.result.Outcome.Value.(error); {
	case m.result.Err != nil:
		c.cfg.Logger.Info("controller could not confirm that its change to the cluster metadata was applied",
			"command", m.command.String(), "err", m.result.Err)
	case m.result.Outcome.Verdict == raftcore.Refused:
		c.cfg.Logger.Warn("controller's metadata command was rejected", "command", m.command.String(), "err", err)
	}
}

// isAlive reports whether a node has sent a message recently.
func (c *controller) isAlive(n raftcore.NodeID) bool {
	return n == c.cfg.Node || c.latestClusterTick.TicksSinceLastMessage[n] < c.latestClusterTick.DeadAfterTicks
}

// recentNodeReport returns a node's latest status report, or nil if there is none or it has
// expired.
func (c *controller) recentNodeReport(n raftcore.NodeID) *raftv1.NodeReport {
	report := c.nodeReports[n]
	if report == nil || c.nowTicks-report.receivedTick > reportExpiryElectionTimeouts*c.cfg.ElectionTicks {
		return nil
	}
	return report.report
}

// leaderReport returns the latest status reported by a Raft group's leader, or nil if there is none
// or it has expired.
func (c *controller) leaderReport(g raftcore.GroupID) *groupLeaderReport {
	report := c.leaderReports[g]
	if report == nil {
		return nil
	}

	rep := c.recentNodeReport(report.leaderNode)
	if rep == nil ||
		c.nowTicks-report.receivedTick >
			reportExpiryElectionTimeouts*c.cfg.ElectionTicks*(1+int(rep.GetLedCount())/c.cfg.LedPerReportMax) {
		return nil
	}
	return report
}

// evictionReason returns why a replica must move off its node, or "" if it can stay.
func (c *controller) evictionReason(g raftcore.GroupID, m metadata.Member) string {
	n, member := c.latestClusterTick.ClusterMetadata.Node(m.Node)
	replace := c.cfg.ReplaceAfterTicks
	f, failed := c.failedReplicas[replicaKey{g, m.ID}]
	switch {
	case !member:
		return "the node was removed from the cluster"
	case n.GetState() == metav1.NodeState_NODE_STATE_DRAINING:
		return "the node is being drained"
	case c.successorOf(m.Node) != nil:
		return "another node has taken over its peer address"
	case replace > 0 && m.Node != c.cfg.Node && c.latestClusterTick.TicksSinceLastMessage[m.Node] >= replace:
		return "the node has been unreachable for too long"
	case replace > 0 && failed && c.nowTicks-f.firstReportedTick >= replace:
		return "a replica on the node failed and did not recover in time"
	}
	return ""
}
