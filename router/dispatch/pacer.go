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

// Pacing parameters. Limits can override startingMax, wakesPerTick and electionsPerTick.
const (
	// Startup slots: leaderless replicas that receive ticks concurrently.
	startingMax       = 500
	startWaitTimeouts = 1 // election timeouts to wait for a leader before taking a slot
	startSlotTimeouts = 3 // election timeouts for which a replica may hold a slot
	startBusyTimeouts = 1 // the same for a leader that does not quiesce
	// Quiesced replicas woken per tick for a peer that is not their leader.
	wakesPerTick     = 100
	electionsPerTick = 400 // elections per tick and surviving node after a leader's node fails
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
	since int // tick at which it began to wait or took its slot; 0 before its first slot
}

// pacer limits how many replicas are started, or notified about a peer, at a time.
type pacer struct {
	*routerState
	liveness *livenessTracker
	startup  startupQueue
	notices  []pendingNotice
}

// startNextReplicas starts the ticks of replicas that have found a leader, and gives free slots to
// the others. The first voter of a group is preferred and campaigns immediately, so that the
// members of a group do not all campaign. The preference applies only to its first slot: a group
// without a quorum never elects a leader and would otherwise starve the rest.
func (p *pacer) startNextReplicas(ctx actor.Context) {
	s, now := &p.startup, p.liveness.now
	if len(s.waiting)+len(s.running) == 0 {
		return
	}
	waiting, running := s.waiting, s.running
	s.waiting, s.running = nil, nil
	for _, h := range running {
		switch {
		case h.stopped || p.hasSettled(h.Hosted):
		// A busy leader gives up its slot.
		case h.hasStarted() && now-h.since >= startBusyTimeouts*p.electionTicks():
		case now-h.since < startSlotTimeouts*p.electionTicks():
			s.running = append(s.running, h)
		default:
			ctx.Send(p.clock, &actors.Untrack{PID: h.PID})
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
			case len(s.running) < p.cfg.Limits.StartingMax && (first && h.since == 0 && h.isFirstVoter() || !first && now-h.since >= startWaitTimeouts*p.electionTicks()):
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
	ctx.Send(p.clock, &actors.Track{PID: h.PID, Ticks: h.ticks})
}

// pendingNotice is a message about a node that has yet to be sent to some replicas, none of which
// needs it urgently.
type pendingNotice struct {
	about  raftcore.NodeID
	groups []raftcore.GroupID // never empty
	msg    any
}

// notifyAll sends a message about node n to every replica, in ascending order of group ID. None can
// be skipped, because its published status may lag behind its mailbox.
//
// Replicas that appear to be led from n, or to have no leader, are notified immediately, each with
// a delay in ticks before it campaigns. If all campaigned together, none would win before the last
// votes were stored, and by then some would have timed out. Replicas with a live leader are
// notified a few per tick.
func (p *pacer) notifyAll(ctx actor.Context, n raftcore.NodeID, msg func(after int) any) {
	var later []raftcore.GroupID
	first := 0
	for _, g := range p.ids {
		h := p.groups[g]
		if s := h.Board.Load(); s != nil && s.Leader != 0 && s.Leader != n {
			later = append(later, g)
			continue
		}
		ctx.Send(h.PID, msg(first/p.cfg.Limits.ElectionsPerTick))
		first++
	}
	p.queueNotice(pendingNotice{n, later, msg(0)})
	p.sendQueuedNotices(ctx)
}

// queueNotice appends m to the queue. It replaces any outdated notice about the same node and
// resumes at the group that notice had reached, so a node that crashes repeatedly neither grows the
// queue nor starves the last groups.
func (p *pacer) queueNotice(m pendingNotice) {
	if i := slices.IndexFunc(p.notices, func(old pendingNotice) bool { return old.about == m.about }); i >= 0 {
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
