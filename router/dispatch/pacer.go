package dispatch

import (
	"slices"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/raftcore"
)

// An active replica processes every tick. If all replicas of a node are active at the same time, as
// after a restart of the node or a peer, they can overload the CPUs: heartbeats arrive late,
// leaders are deposed, and the elections add still more load. So replicas that are not needed
// immediately are woken in batches.

// Limits on how fast replicas are started and woken. Limits can override startingReplicasMax,
// wakesPerTick and electionsPerTick.
const (
	// startingReplicasMax is the number of startup slots. After a node starts, a leaderless replica
	// needs a slot to receive ticks and campaign.
	startingReplicasMax = 500
	startWaitTimeouts   = 1 // election timeouts to wait for a leader before taking a startup slot
	startSlotTimeouts   = 3 // election timeouts for which a replica may hold a startup slot
	startBusyTimeouts   = 1 // election timeouts for which a busy leader may hold a startup slot
	// wakesPerTick limits how many quiesced replicas per tick are notified that a node other than
	// their leader's has failed or returned.
	wakesPerTick     = 100
	electionsPerTick = 400 // elections that this node starts per tick after another node fails
)

// startupQueue holds the stored replicas that, after a node starts, are waiting for a startup slot
// or running in one. Waiting replicas receive no ticks, so only a limited number campaign at a
// time. They still respond to peers, so a candidate elsewhere finds its voters.
//
//	spawned --> waits --> has a slot, campaigns --> follows, or leads and has quiesced: done
//	              ^                 | no leader
//	              +-----------------+
//
// A replica that wins its election keeps the slot until its group quiesces, or for an election
// timeout. Active groups are the expensive ones, and freeing the slot right after the election
// would soon leave all groups active at the same time.
type startupQueue struct {
	waiting []startingReplica
	running []startingReplica
}

// startingReplica is a replica that had no leader when it was last checked.
type startingReplica struct {
	*Hosted
	sinceTick int // tick when it last joined the queue or took a slot; initially 0
}

// pacer limits how many replicas are started, or notified about a peer, at a time.
type pacer struct {
	*routerState
	liveness *livenessTracker
	startup  startupQueue
	notices  []pendingNodeNotice
}

// startNextReplicas enables ticks for waiting replicas that have found a leader, and gives free
// startup slots to the others.
//
// A group's first voter gets priority and campaigns immediately, so that not all members campaign.
// It gets priority only once, because groups without a quorum would otherwise keep all slots.
func (p *pacer) startNextReplicas(ctx actor.Context) {
	s, now := &p.startup, p.liveness.nowTicks
	if len(s.waiting)+len(s.running) == 0 {
		return
	}
	waiting, running := s.waiting, s.running
	s.waiting, s.running = nil, nil
	for _, h := range running {
		switch {
		case h.stopped || p.hasSettled(h.Hosted):
		// A leader that stays busy instead of quiescing gives up its startup slot.
		case h.hasStarted() && now-h.sinceTick >= startBusyTimeouts*p.electionTicks():
		case now-h.sinceTick < startSlotTimeouts*p.electionTicks():
			s.running = append(s.running, h)
		default:
			ctx.Send(p.clock, &actors.StopTicks{PID: h.PID})
			waiting = append(waiting, startingReplica{h.Hosted, now})
		}
	}
	for _, first := range []bool{true, false} {
		s.waiting = nil
		for _, h := range waiting {
			switch {
			case h.stopped:
			case h.hasStarted():
				p.startTicks(ctx, h.Hosted)
			case len(s.running) < p.cfg.Limits.StartingMax && (first && h.sinceTick == 0 && h.isFirstVoter() || !first && now-h.sinceTick >= startWaitTimeouts*p.electionTicks()):
				p.startTicks(ctx, h.Hosted)
				if first {
					ctx.Send(h.PID, &actors.Campaign{})
				}
				s.running = append(s.running, startingReplica{h.Hosted, now})
			default:
				s.waiting = append(s.waiting, h)
			}
		}
		waiting = s.waiting
	}
}

// hasStarted reports whether the replica knows a leader or has failed.
func (h *Hosted) hasStarted() bool {
	st := h.Board.Load()
	return st != nil && (st.Leader != 0 || st.Failure != "")
}

// hasSettled reports whether the replica no longer needs its startup slot: it is quiesced, follows
// another node, has failed, or leads while quiescing is disabled.
func (p *pacer) hasSettled(h *Hosted) bool {
	st := h.Board.Load()
	return h.hasStarted() && (st.Quiet || st.Role != raftcore.Leader || !p.cfg.Replica.GoesQuiet)
}

// isFirstVoter reports whether the replica is the first voter of its group.
func (h *Hosted) isFirstVoter() bool {
	st := h.Board.Load()
	return st != nil && len(st.VoterIDs) > 0 && st.VoterIDs[0] == st.Replica
}

func (p *pacer) startTicks(ctx actor.Context, h *Hosted) {
	ctx.Send(p.clock, &actors.StartTicks{PID: h.PID, Ticks: h.ticks})
}

// pendingNodeNotice is a message that a node has failed or returned, queued for the replicas that
// do not need it urgently.
type pendingNodeNotice struct {
	node   raftcore.NodeID
	groups []raftcore.GroupID // Raft groups still to notify; never empty
	msg    any
}

// notifyAll sends a message about node n to every replica, in ascending order of group ID. No
// replica is skipped, because its published leader may be out of date.
//
// Replicas whose leader is on n or unknown are notified immediately. Each gets a delay before it
// campaigns, because too many concurrent elections would time out. The other replicas are notified
// a few per tick.
func (p *pacer) notifyAll(ctx actor.Context, n raftcore.NodeID, msg func(after int) any) {
	var later []raftcore.GroupID
	first := 0
	for _, g := range p.groupIDs {
		h := p.groups[g]
		if s := h.Board.Load(); s != nil && s.Leader != 0 && s.Leader != n {
			later = append(later, g)
			continue
		}
		ctx.Send(h.PID, msg(first/p.cfg.Limits.ElectionsPerTick))
		first++
	}
	p.queueNotice(pendingNodeNotice{n, later, msg(0)})
	p.sendQueuedNotices(ctx)
}

// queueNotice appends m to the queue, replacing any earlier notice about the same node. Delivery
// resumes at the group where the earlier notice stopped. A node that crashes repeatedly therefore
// neither grows the queue nor starves the last groups.
func (p *pacer) queueNotice(m pendingNodeNotice) {
	if i := slices.IndexFunc(p.notices, func(old pendingNodeNotice) bool { return old.node == m.node }); i >= 0 {
		next, _ := slices.BinarySearch(m.groups, p.notices[i].groups[0])
		m.groups = slices.Concat(m.groups[next:], m.groups[:next])
		p.notices = slices.Delete(p.notices, i, i+1)
	}
	if len(m.groups) > 0 {
		p.notices = append(p.notices, m)
	}
}

// sendQueuedNotices delivers queued notices to at most Limits.WakesPerTick replicas.
func (p *pacer) sendQueuedNotices(ctx actor.Context) {
	for left := p.cfg.Limits.WakesPerTick; left > 0 && len(p.notices) > 0; {
		next := &p.notices[0]
		for ; left > 0 && len(next.groups) > 0; next.groups = next.groups[1:] {
			if h := p.groups[next.groups[0]]; h != nil {
				ctx.Send(h.PID, next.msg)
				left--
			}
		}
		if len(next.groups) == 0 {
			p.notices = p.notices[1:]
		}
	}
}
