package dispatch

import (
	"slices"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/internal/controller"
	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

// startController spawns the Controller. Every node has one; that of the node which leads the metadata group acts.
func (r *reports) startController(ctx actor.Context) {
	if r.cfg.KnownSince > 0 {
		r.started = r.cfg.clock.SteadyMillis()
	}
	cfg := r.cfg.Controller
	cfg.Node, cfg.ElectionTicks, cfg.Logger = r.cfg.Replica.Node, r.electionTicks(), r.cfg.Replica.Logger
	cfg.Board, cfg.Counters, cfg.LedPerReportMax = &r.cfg.Tables.Findings, r.cfg.Replica.Counters, r.cfg.Limits.LedPerReportMax
	r.controller = ctx.SpawnPrefix(controller.Props(cfg, r.cfg.Props...), "controller")
}

// watch gives the Controller its tick, with what this node knows.
func (r *reports) watch(ctx actor.Context, live *Liveness) {
	if r.controller == nil {
		return
	}
	w := &controller.Watch{Meta: r.meta, Silence: live.silence, SilenceMax: live.max, Leaving: live.leaving, Absent: slices.Concat(live.silent, live.returned), Version: r.cfg.Replica.Gate.Version()}
	if len(r.meta.Deleted()) > 0 {
		w.Time = voterClock{r.cfg.clock, r.cfg.Replica.Node, r.cfg.Tables}.time(nodesOf(r.meta))
	}
	if h := r.groups[raftcore.MetadataGroup]; h != nil {
		w.Metadata, w.Replica = h.Board.Load(), h.PID
	}
	ctx.Send(r.controller, w)
}

// askTransfer passes on that a group should be led elsewhere, to whoever leads it.
func (r *Router) askTransfer(ctx actor.Context, m *controller.AskTransfer) {
	if m.Node != r.cfg.Replica.Node {
		r.cfg.Sender.SendControl(m.Node, &raftv1.Control{
			Kind: raftv1.Control_KIND_TRANSFER, GroupId: uint64(m.Group), ReplicaId: uint64(m.To), Term: m.Term})
		return
	}
	if h, ok := r.groups[m.Group]; ok {
		ctx.Send(h.PID, &actors.Transfer{Replica: m.To, Term: m.Term})
	}
}

// control takes note of what a peer says about its replicas. A group unknown there, or a failed replica, is
// what Raft already sees as silence, unless it is quiet itself.
func (r *Router) control(ctx actor.Context, from raftcore.NodeID, c *raftv1.Control) {
	switch c.GetKind() {
	case raftv1.Control_KIND_GROUP_UNKNOWN:
		r.cfg.Counters.PeerGroupUnknown.Add(1)
	case raftv1.Control_KIND_ALIVE:
		r.hearing.speaks(from, c)
	case raftv1.Control_KIND_STOPPING:
		r.hearing.speaks(from, c)
		r.hearing.leaves(from)
	case raftv1.Control_KIND_DISK_FULL:
		r.peerFull(from)
	case raftv1.Control_KIND_REPLICA_FAILED:
		r.cfg.Counters.PeerReplicaFailed.Add(1)
		r.peerFailed(from, raftcore.GroupID(c.GetGroupId()))
		r.wake(ctx, from, raftcore.GroupID(c.GetGroupId()))
	case raftv1.Control_KIND_QUIESCE:
		if h, ok := r.groups[raftcore.GroupID(c.GetGroupId())]; ok {
			ctx.Send(h.PID, &actors.Quiesce{From: from, Term: c.GetTerm(), Commit: raftcore.Index(c.GetCommit())})
		}
	case raftv1.Control_KIND_WAKE:
		r.wake(ctx, from, raftcore.GroupID(c.GetGroupId()))
	case raftv1.Control_KIND_ASK_METADATA:
		r.inquiry.confirmMetadata(ctx, from, c.GetQuestion())
	case raftv1.Control_KIND_METADATA:
		r.inquiry.confirmed(c)
	case raftv1.Control_KIND_LEADS:
		r.cfg.Tables.Leaders.learn(raftcore.GroupID(c.GetGroupId()), Leader{from, c.GetTerm()}, r.meta)
	case raftv1.Control_KIND_TRANSFER:
		if _, member := r.meta.Node(from); member {
			r.askTransfer(ctx, &controller.AskTransfer{Node: r.cfg.Replica.Node, Group: raftcore.GroupID(c.GetGroupId()),
				Term: c.GetTerm(), To: raftcore.ReplicaID(c.GetReplicaId())})
		}
	}
}
