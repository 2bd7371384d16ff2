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

// Limits of the Controller, those of plans unless PlanLimits say otherwise.
const (
	plansPerElectionTimeout = 2
	targetsOpenMax          = 8
	commandsPerPlanMax      = 32
	confirmationsPerPlanMax = 256
	transfersPerPlanMax     = 32
	balancePerPlanMax       = 4
	findingsMax             = 50
	// Times in election timeouts.
	watchBeforeActing = 2    // a new Controller looks around first
	reportFreshness   = 3    // a report that is older says nothing any more
	proposalPatience  = 10   // a proposal without an end for this long is taken for lost
	drainPatience     = 3    // a leader that does not go in this time moves with its replica
	lagPatience       = 5    // behind for this long is worth a word
	ledPerReportMax   = 1000 // groups
)

func withDefaults(l actors.PlanLimits) actors.PlanLimits {
	return actors.PlanLimits{
		TargetsOpen: cmp.Or(l.TargetsOpen, targetsOpenMax), Commands: cmp.Or(l.Commands, commandsPerPlanMax),
		Confirmations: cmp.Or(l.Confirmations, confirmationsPerPlanMax), Transfers: cmp.Or(l.Transfers, transfersPerPlanMax),
		Balance: cmp.Or(l.Balance, balancePerPlanMax),
	}
}

// controller is the Controller actor. It acts while its node leads the metadata group, from what metadata say
// and nodes report, through committed commands alone:
//
//	Watch (each tick) --> plan, now and then --> Propose to the metadata replica, AskTransfer to the Router
//	Reported (each node, a few times per election timeout)
//
// It remembers nothing that counts: a new one on another node plans the same from the same state, and two at
// once do no harm, since the machine refuses what does not fit any more.
type controller struct {
	cfg actors.ControllerConfig
	now int // ticks
	w   *Watch
	// term is the metadata term in which it acts, since when; 0 = it does not.
	term  uint64
	since int
	// pending counts proposals without an end; pendingSince is when the first of them was made.
	pending, pendingSince int

	reports map[raftcore.NodeID]*nodeNews
	led     map[raftcore.GroupID]*groupNews
	failed  map[replicaKey]failure
	corrupt map[replicaKey]corruption
	moved   map[raftcore.GroupID]int // when leadership was last moved, or asked to
	asked   map[raftcore.GroupID]int // since when a draining node has been asked to give up its leadership
	// roomMade is when deleted topics last made room on a disk; 0 = they have not.
	roomMade int
}

type replicaKey struct {
	group   raftcore.GroupID
	replica raftcore.ReplicaID
}

// nodeNews is a node's latest report.
type nodeNews struct {
	at     int
	report *raftv1.NodeReport
}

// groupNews is what a group's leader said last.
type groupNews struct {
	at             int
	node           raftcore.NodeID
	promised       raftcore.NodeID // to whom it was asked to hand leadership over, for balance
	laggingSince   map[uint64]int  // by replica
	transfersAsked int             // away from this leader, because it is corrupt
	*raftv1.LedGroup
}

// decided is the end of one of its proposals.
type decided struct {
	term    uint64
	command *metav1.Command
	result  actors.ProposeResult
}

// verdict sends the end of a proposal to the Controller.
type verdict struct {
	root    *actor.RootContext
	to      *actor.PID
	term    uint64
	command *metav1.Command
}

// Proposed is part of ProposeReply.
func (v *verdict) Proposed(r actors.ProposeResult) { v.root.Send(v.to, &decided{v.term, v.command, r}) }

// Props returns the Props with which the Controller is spawned, by the Router.
func Props(cfg actors.ControllerConfig, opts ...actor.PropsOption) *actor.Props {
	cfg.MinuteTicks = cmp.Or(cfg.MinuteTicks, actors.MinuteTicksDefault)
	cfg.ElectionTicks = cmp.Or(cfg.ElectionTicks, actors.ElectionTicksDefault)
	cfg.LedPerReportMax = cmp.Or(cfg.LedPerReportMax, ledPerReportMax)
	cfg.Plan = withDefaults(cfg.Plan)
	return actor.PropsFromProducer(func() actor.Actor {
		c := &controller{cfg: cfg}
		c.forget(0)
		return c
	}, opts...)
}

// Receive is part of actor.Actor.
func (c *controller) Receive(ctx actor.Context) {
	switch m := ctx.Message().(type) {
	case *Watch:
		c.watch(ctx, m)
	case *Reported:
		c.reported(m.From, m.Report)
	case *decided:
		c.decided(m)
	}
}

func (c *controller) watch(ctx actor.Context, w *Watch) {
	c.now++
	c.w = w
	if term := w.leads(); term != c.term {
		c.forget(term)
	}
	if c.pending > 0 && c.now-c.pendingSince > proposalPatience*c.cfg.ElectionTicks {
		c.pending = 0
	}
	if c.term == 0 || c.pending > 0 || c.now-c.since < watchBeforeActing*c.cfg.ElectionTicks || c.now%max(1, c.cfg.ElectionTicks/plansPerElectionTimeout) != 0 {
		return
	}
	p := newPlan(c)
	p.make()
	c.act(ctx, p)
}

// leads returns the term in which the node leads the metadata group; 0 = it does not.
func (w *Watch) leads() uint64 {
	if w.Metadata == nil || w.Metadata.Failure != "" || w.Metadata.Role != raftcore.Leader {
		return 0
	}
	return w.Metadata.Term
}

// forget begins a term, or ends one.
func (c *controller) forget(term uint64) {
	c.term, c.since, c.pending, c.roomMade = term, c.now, 0, 0
	c.reports, c.led = map[raftcore.NodeID]*nodeNews{}, map[raftcore.GroupID]*groupNews{}
	c.failed, c.moved, c.asked = map[replicaKey]failure{}, map[raftcore.GroupID]int{}, map[raftcore.GroupID]int{}
	c.corrupt = map[replicaKey]corruption{}
	c.publish(nil)
}

// forgetDeleted drops what was heard of groups and replicas that metadata do not have any more.
func (c *controller) forgetDeleted() {
	deleted := func(g raftcore.GroupID) bool {
		_, _, ok := c.w.Meta.Partition(g)
		return !ok && g != raftcore.MetadataGroup
	}
	maps.DeleteFunc(c.led, func(g raftcore.GroupID, _ *groupNews) bool { return deleted(g) })
	maps.DeleteFunc(c.moved, func(g raftcore.GroupID, _ int) bool { return deleted(g) })
	maps.DeleteFunc(c.asked, func(g raftcore.GroupID, _ int) bool { return deleted(g) })
	maps.DeleteFunc(c.failed, func(k replicaKey, _ failure) bool { return k.group != raftcore.MetadataGroup && c.nodeOf(k) == 0 })
	maps.DeleteFunc(c.corrupt, func(k replicaKey, _ corruption) bool { return deleted(k.group) })
}

func (c *controller) publish(f []actors.Finding) {
	if c.cfg.Board != nil {
		c.cfg.Board.Store(f)
	}
}

// reported takes in what a node says. Of two leaders the one with the higher term counts.
func (c *controller) reported(from raftcore.NodeID, rep *raftv1.NodeReport) {
	if c.term == 0 {
		return
	}
	c.reports[from] = &nodeNews{c.now, rep}
	for _, g := range rep.GetLed() {
		id := raftcore.GroupID(g.GetGroupId())
		before := c.led[id]
		if before != nil && before.GetTerm() > g.GetTerm() {
			continue
		}
		news := &groupNews{at: c.now, node: from, LedGroup: g, laggingSince: before.stillLagging(g, c.now)}
		if before != nil && before.node == from {
			news.promised, news.transfersAsked = before.promised, before.transfersAsked
		} else if before != nil {
			c.moved[id] = c.now
		}
		c.led[id] = news
	}
	c.noteFailed(from, rep)
	c.noteCorrupt(from, rep)
}

// stillLagging returns since when each member that lags now has done so.
func (n *groupNews) stillLagging(g *raftv1.LedGroup, now int) map[uint64]int {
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
	if c.w == nil {
		return 0
	}
	g, _ := c.w.Meta.Group(k.group)
	n, _ := g.Node(k.replica)
	return n
}

// act carries a plan out.
func (c *controller) act(ctx actor.Context, p *plan) {
	c.publish(p.findings)
	for _, command := range p.commands {
		payload, err := proto.Marshal(command)
		if err != nil { // only for strings that are not UTF-8, and there are none in it
			panic(fmt.Errorf("encode controller command: %w", err))
		}
		if c.pending == 0 {
			c.pendingSince = c.now
		}
		c.pending++
		c.cfg.Counters.ControllerCommands.Add(1)
		c.cfg.Logger.Info("controller is proposing a metadata command", "command", command.String())
		ctx.Send(c.w.Replica, &actors.Propose{Payload: payload, Reply: &verdict{ctx.ActorSystem().Root, ctx.Self(), c.term, command}})
	}
	if p.raise > 0 {
		ctx.Send(ctx.Parent(), &AskRaise{Version: p.raise})
	}
	for _, ask := range p.asks {
		c.moved[ask.Group] = c.now
		c.cfg.Counters.ControllerTransfers.Add(1)
		c.cfg.Logger.Info("controller is requesting a leadership transfer", "group", ask.Group, "node", ask.Node, "to", ask.To)
		ctx.Send(ctx.Parent(), &ask)
	}
}

func (c *controller) decided(m *decided) {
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

// alive says whether a node was heard of lately.
func (c *controller) alive(n raftcore.NodeID) bool {
	return n == c.cfg.Node || c.w.Silence[n] < c.w.SilenceMax
}

// fresh returns a node's report if it still says something.
func (c *controller) fresh(n raftcore.NodeID) *raftv1.NodeReport {
	news := c.reports[n]
	if news == nil || c.now-news.at > reportFreshness*c.cfg.ElectionTicks {
		return nil
	}
	return news.report
}

// leader returns what a group's leader said lately; nil = nobody did.
func (c *controller) leader(g raftcore.GroupID) *groupNews {
	news := c.led[g]
	if news == nil {
		return nil
	}
	rep := c.fresh(news.node)
	if rep == nil || c.now-news.at > reportFreshness*c.cfg.ElectionTicks*(1+int(rep.GetLedCount())/c.cfg.LedPerReportMax) {
		return nil
	}
	return news
}

// unwanted says why a replica should not be where it is; empty = it may stay.
func (c *controller) unwanted(g raftcore.GroupID, m metadata.Member) string {
	n, member := c.w.Meta.Node(m.Node)
	replace := c.cfg.ReplaceAfterTicks
	f, failed := c.failed[replicaKey{g, m.ID}]
	switch {
	case !member:
		return "the node was removed from the cluster"
	case n.GetState() == metav1.NodeState_NODE_STATE_DRAINING:
		return "the node is being drained"
	case replace > 0 && m.Node != c.cfg.Node && c.w.Silence[m.Node] >= replace:
		return "the node has been unreachable for too long"
	case replace > 0 && failed && c.now-f.since >= replace:
		return "a replica on the node failed and did not recover in time"
	}
	return ""
}
