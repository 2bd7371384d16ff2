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

// Limits of the Controller. PlanLimits overrides those that apply to plans.
const (
	plansPerElectionTimeout = 2
	targetsOpenMax          = 8
	commandsPerPlanMax      = 32
	confirmationsPerPlanMax = 256
	transfersPerPlanMax     = 32
	balancePerPlanMax       = 4
	findingsMax             = 50
	// Durations, in election timeouts.
	warmupTimeouts         = 2  // a new Controller collects reports for this long before it acts
	reportExpiryTimeouts   = 3  // older node reports are ignored
	proposalExpiryTimeouts = 10 // a proposal without a result is then considered lost
	drainTransferTimeouts  = 3  // wait for a draining leader's transfer before moving its replica
	lagWarningTimeouts     = 5  // lag that lasts this long becomes a finding
	groupsPerReportMax     = 1000
)

func withDefaults(l actors.PlanLimits) actors.PlanLimits {
	return actors.PlanLimits{
		TargetsOpen: cmp.Or(l.TargetsOpen, targetsOpenMax), Commands: cmp.Or(l.Commands, commandsPerPlanMax),
		Confirmations: cmp.Or(l.Confirmations, confirmationsPerPlanMax), Transfers: cmp.Or(l.Transfers, transfersPerPlanMax),
		Balance: cmp.Or(l.Balance, balancePerPlanMax),
	}
}

// controller is the Controller actor. It acts only while its node leads the metadata group. Its
// inputs are a Watch on every tick and a Reported from each node a few times per election timeout.
// It periodically builds a plan, proposes the plan's commands to the metadata replica, and sends
// AskTransfer to the Router.
//
// It holds no essential state, so a new controller on another node makes the same plan from the
// same inputs. Two concurrent controllers are harmless, because the state machine rejects outdated
// commands.
type controller struct {
	cfg  actors.ControllerConfig
	now  int // current time, in ticks
	view *Watch
	// term is the metadata term in which the controller is active, or 0. termStart is the tick at
	// which it became active.
	term      uint64
	termStart int
	// pending counts the proposals without a result. pendingSince is the tick of the first one.
	pending, pendingSince int

	reports       map[raftcore.NodeID]*nodeReport
	leaderReports map[raftcore.GroupID]*groupReport
	failed        map[replicaKey]failure
	corrupt       map[replicaKey]corruption
	lastTransfer  map[raftcore.GroupID]int // tick of the last observed or requested leader change
	// Tick of the first transfer request to a draining leader.
	drainAskedAt map[raftcore.GroupID]int
	// lastSpacePurge is the tick at which deleted topics were last purged to free disk space, or 0.
	lastSpacePurge int
}

type replicaKey struct {
	group   raftcore.GroupID
	replica raftcore.ReplicaID
}

// nodeReport is a node's latest report and the tick at which it arrived.
type nodeReport struct {
	at     int
	report *raftv1.NodeReport
}

// groupReport is the latest report from a group's leader.
type groupReport struct {
	at             int
	node           raftcore.NodeID
	transferTo     raftcore.NodeID // target of a requested balancing transfer, or 0
	laggingSince   map[uint64]int  // by replica ID, the tick at which the lag was first reported
	transfersAsked int             // transfers requested because this leader is corrupt
	*raftv1.LedGroup
}

// commandResult is the result of a command that the controller proposed.
type commandResult struct {
	term    uint64
	command *metav1.Command
	result  actors.ProposeResult
}

// commandReply forwards the result of a proposal to the controller's mailbox.
type commandReply struct {
	root    *actor.RootContext
	to      *actor.PID
	term    uint64
	command *metav1.Command
}

// Proposed implements actors.ProposeReply.
func (v *commandReply) Proposed(r actors.ProposeResult) {
	v.root.Send(v.to, &commandResult{v.term, v.command, r})
}

// Props returns the Props with which the Router spawns the Controller.
func Props(cfg actors.ControllerConfig, opts ...actor.PropsOption) *actor.Props {
	cfg.MinuteTicks = cmp.Or(cfg.MinuteTicks, actors.MinuteTicksDefault)
	cfg.ElectionTicks = cmp.Or(cfg.ElectionTicks, actors.ElectionTicksDefault)
	cfg.LedPerReportMax = cmp.Or(cfg.LedPerReportMax, groupsPerReportMax)
	cfg.Plan = withDefaults(cfg.Plan)
	return actor.PropsFromProducer(func() actor.Actor {
		c := &controller{cfg: cfg}
		c.reset(0)
		return c
	}, opts...)
}

// Receive implements actor.Actor.
func (c *controller) Receive(ctx actor.Context) {
	switch m := ctx.Message().(type) {
	case *Watch:
		c.onTick(ctx, m)
	case *Reported:
		c.onReport(m.From, m.Report)
	case *commandResult:
		c.onResult(m)
	}
}

func (c *controller) onTick(ctx actor.Context, w *Watch) {
	c.now++
	c.view = w
	if term := w.leaderTerm(); term != c.term {
		c.reset(term)
	}
	if c.pending > 0 && c.now-c.pendingSince > proposalExpiryTimeouts*c.cfg.ElectionTicks {
		c.pending = 0
	}
	if c.term == 0 || c.pending > 0 || c.now-c.termStart < warmupTimeouts*c.cfg.ElectionTicks || c.now%max(1, c.cfg.ElectionTicks/plansPerElectionTimeout) != 0 {
		return
	}
	p := newPlan(c)
	p.build()
	c.execute(ctx, p)
}

// leaderTerm returns the term in which this node leads the metadata group, or 0 if it does not.
func (w *Watch) leaderTerm() uint64 {
	if w.Metadata == nil || w.Metadata.Failure != "" || w.Metadata.Role != raftcore.Leader {
		return 0
	}
	return w.Metadata.Term
}

// reset clears all state and starts the given term. Term 0 deactivates the controller.
func (c *controller) reset(term uint64) {
	c.term, c.termStart, c.pending, c.lastSpacePurge = term, c.now, 0, 0
	c.reports, c.leaderReports = map[raftcore.NodeID]*nodeReport{}, map[raftcore.GroupID]*groupReport{}
	c.failed, c.lastTransfer, c.drainAskedAt = map[replicaKey]failure{}, map[raftcore.GroupID]int{}, map[raftcore.GroupID]int{}
	c.corrupt = map[replicaKey]corruption{}
	c.publish(nil)
}

// pruneDeleted drops the state of groups and replicas that are no longer in the metadata.
func (c *controller) pruneDeleted() {
	deleted := func(g raftcore.GroupID) bool {
		_, _, ok := c.view.Meta.Partition(g)
		return !ok && g != raftcore.MetadataGroup
	}
	maps.DeleteFunc(c.leaderReports, func(g raftcore.GroupID, _ *groupReport) bool { return deleted(g) })
	maps.DeleteFunc(c.lastTransfer, func(g raftcore.GroupID, _ int) bool { return deleted(g) })
	maps.DeleteFunc(c.drainAskedAt, func(g raftcore.GroupID, _ int) bool { return deleted(g) })
	maps.DeleteFunc(c.failed, func(k replicaKey, _ failure) bool { return k.group != raftcore.MetadataGroup && c.nodeOf(k) == 0 })
	maps.DeleteFunc(c.corrupt, func(k replicaKey, _ corruption) bool { return deleted(k.group) })
}

func (c *controller) publish(f []actors.Finding) {
	if c.cfg.Board != nil {
		c.cfg.Board.Store(f)
	}
}

// onReport records a node's report. If two nodes claim to lead a group, the higher term wins.
func (c *controller) onReport(from raftcore.NodeID, rep *raftv1.NodeReport) {
	if c.term == 0 {
		return
	}
	c.reports[from] = &nodeReport{c.now, rep}
	for _, g := range rep.GetLed() {
		id := raftcore.GroupID(g.GetGroupId())
		before := c.leaderReports[id]
		if before != nil && before.GetTerm() > g.GetTerm() {
			continue
		}
		report := &groupReport{at: c.now, node: from, LedGroup: g, laggingSince: before.updateLaggingSince(g, c.now)}
		if before != nil && before.node == from {
			report.transferTo, report.transfersAsked = before.transferTo, before.transfersAsked
		} else if before != nil {
			c.lastTransfer[id] = c.now
		}
		c.leaderReports[id] = report
	}
	c.recordFailed(from, rep)
	c.recordCorrupt(from, rep)
}

// updateLaggingSince returns, for each member that lags in g, the tick at which its lag was first
// reported. n is the previous report, and may be nil.
func (n *groupReport) updateLaggingSince(g *raftv1.LedGroup, now int) map[uint64]int {
	if len(g.GetLagging()) == 0 {
		return nil
	}
	since := map[uint64]int{}
	for _, r := range g.GetLagging() {
		since[r] = now
		if n != nil {
			if before, ok := n.laggingSince[r]; ok {
				since[r] = before
			}
		}
	}
	return since
}

func (c *controller) nodeOf(k replicaKey) raftcore.NodeID {
	if c.view == nil {
		return 0
	}
	g, _ := c.view.Meta.Group(k.group)
	n, _ := g.Node(k.replica)
	return n
}

// execute publishes a plan's findings and sends its commands and requests.
func (c *controller) execute(ctx actor.Context, p *plan) {
	c.publish(p.findings)
	for _, command := range p.commands {
		payload, err := proto.Marshal(command)
		if err != nil { // Marshal fails only on invalid UTF-8, which these commands never contain
			panic(fmt.Errorf("encode controller command: %w", err))
		}
		if c.pending == 0 {
			c.pendingSince = c.now
		}
		c.pending++
		c.cfg.Counters.ControllerCommands.Add(1)
		c.cfg.Logger.Info("controller is proposing a metadata command", "command", command.String())
		ctx.Send(c.view.Replica, &actors.Propose{Payload: payload, Reply: &commandReply{ctx.ActorSystem().Root, ctx.Self(), c.term, command}})
	}
	if p.finalizeVersion > 0 {
		ctx.Send(ctx.Parent(), &AskRaise{Version: p.finalizeVersion})
	}
	for _, ask := range p.transfers {
		c.lastTransfer[ask.Group] = c.now
		c.cfg.Counters.ControllerTransfers.Add(1)
		c.cfg.Logger.Info("controller is requesting a leadership transfer", "group", ask.Group, "node", ask.Node, "to", ask.To)
		ctx.Send(ctx.Parent(), &ask)
	}
}

func (c *controller) onResult(m *commandResult) {
	if m.term != c.term {
		return
	}
	c.pending = max(0, c.pending-1)
	switch err, _ := m.result.Outcome.Value.(error); {
	case m.result.Err != nil:
		c.cfg.Logger.Info("controller could not confirm that its change to the cluster metadata was applied", "command", m.command.String(), "err", m.result.Err)
	case m.result.Outcome.Verdict == raftcore.Refused:
		c.cfg.Logger.Warn("controller's metadata command was rejected", "command", m.command.String(), "err", err)
	}
}

// alive reports whether a node has sent a message recently.
func (c *controller) alive(n raftcore.NodeID) bool {
	return n == c.cfg.Node || c.view.Silence[n] < c.view.SilenceMax
}

// freshReport returns a node's latest report, or nil if there is none or it has expired.
func (c *controller) freshReport(n raftcore.NodeID) *raftv1.NodeReport {
	report := c.reports[n]
	if report == nil || c.now-report.at > reportExpiryTimeouts*c.cfg.ElectionTicks {
		return nil
	}
	return report.report
}

// leaderReport returns the latest report of a group's leader, or nil if there is none or it has
// expired.
func (c *controller) leaderReport(g raftcore.GroupID) *groupReport {
	report := c.leaderReports[g]
	if report == nil {
		return nil
	}
	rep := c.freshReport(report.node)
	if rep == nil || c.now-report.at > reportExpiryTimeouts*c.cfg.ElectionTicks*(1+int(rep.GetLedCount())/c.cfg.LedPerReportMax) {
		return nil
	}
	return report
}

// evictionReason returns why a replica must move off its node, or "" if it can stay.
func (c *controller) evictionReason(g raftcore.GroupID, m metadata.Member) string {
	n, member := c.view.Meta.Node(m.Node)
	replace := c.cfg.ReplaceAfterTicks
	f, failed := c.failed[replicaKey{g, m.ID}]
	switch {
	case !member:
		return "the node was removed from the cluster"
	case n.GetState() == metav1.NodeState_NODE_STATE_DRAINING:
		return "the node is being drained"
	case replace > 0 && m.Node != c.cfg.Node && c.view.Silence[m.Node] >= replace:
		return "the node has been unreachable for too long"
	case replace > 0 && failed && c.now-f.since >= replace:
		return "a replica on the node failed and did not recover in time"
	}
	return ""
}
