package dispatch

import (
	"slices"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/raftcore"
)

// Every active replica processes every tick. If all replicas of a node become active together, for
// example after a restart, they can overload the CPUs. Heartbeats then arrive late, leaders are
// deposed, and the elections add more load. To avoid this, replicas are woken in batches unless
// they are needed immediately. While the node is short of CPU time, the batches are further apart.

// These constants limit how fast replicas are started and woken. Config.Limits can override
// startupCampaignsMax, replicaWakesPerTickMax and electionsPerTickMax.
const (
	// startupCampaignsMax limits how many leaderless replicas may campaign at the same time after a
	// node starts. Each of them holds one "startup slot".
	startupCampaignsMax = 500
	// electionTimeoutsBeforeCampaign is how long a replica waits for a leader to appear before it
	// competes for a startup slot.
	electionTimeoutsBeforeCampaign = 1
	electionTimeoutsPerStartupSlot = 3 // how long a leaderless replica may hold a startup slot
	electionTimeoutsPerLeaderSlot  = 1 // how long a leader that does not quiesce may hold a startup slot
	// replicaWakesPerTickMax limits how many quiesced replicas are woken per tick when a peer fails
	// or comes back. It does not apply to replicas whose leader is on that peer.
	replicaWakesPerTickMax = 100
	electionsPerTickMax    = 400 // elections that this node starts per tick after another node fails
)

// startupQueue limits how many replicas campaign at the same time after a node starts. A leaderless
// replica receives ticks, and so can campaign, only while it holds one of a limited number of
// startup slots. A waiting replica still responds to peers, so it can vote for a candidate on
// another node.
//
// A replica that finds no leader in time gives up its slot and waits again. A replica that becomes
// a follower frees its slot.
//
// A replica that becomes the leader keeps its slot until its Raft group quiesces, for at most an
// election timeout. If slots were freed right after the election, all Raft groups would soon be
// active together and overload the CPUs.
type startupQueue struct {
	waitingToCampaign []startingReplica
	campaigning       []startingReplica
}

// startingReplica is an entry in the startupQueue: a replica that has not found a leader yet.
type startingReplica struct {
	*Hosted
	// Tick when the replica last took a startup slot or lost one; initially 0.
	slotChangedAtTick int
}

// replicaThrottler spreads work over several ticks to avoid CPU spikes. It starts replicas in
// batches, and notifies them in batches when a peer fails or comes back.
type replicaThrottler struct {
	*routerState
	liveness          *livenessTracker
	startupQueue      startupQueue
	pendingPeerEvents []pendingPeerEvent
}

// mayActivateMoreReplicas reports whether more replicas may be woken or start campaigning at this
// tick. An overloaded node first finishes the work that it has begun. It is still allowed one tick
// per election timeout, because the overload may come from clients and never end.
func (p *replicaThrottler) mayActivateMoreReplicas() bool {
	return !p.cfg.Replica.Backlog.Overloaded() || p.liveness.currentTick%p.electionTicks() == 0
}

// startNextReplicas starts queued replicas after the node has started, by sending them ticks. A
// replica that has found a leader starts immediately. A leaderless replica needs one of the
// Limits.StartingMax startup slots, which allows it to campaign.
//
// The first voter in a Raft group's voter list gets a slot first and campaigns immediately, which
// avoids competing candidates. It gets this priority only once, because Raft groups without a
// quorum would otherwise hold all slots forever.
func (p *replicaThrottler) startNextReplicas(ctx actor.Context) {
	s, now := &p.startupQueue, p.liveness.currentTick
	if len(s.waitingToCampaign)+len(s.campaigning) == 0 {
		return
	}
	waiting, running := s.waitingToCampaign, s.campaigning
	s.waitingToCampaign, s.campaigning = nil, nil
	for _, h := range running {
		switch {
		case h.actorStopped || p.canReleaseStartupSlot(h.Hosted):
		// A leader that stays busy instead of quiescing gives up its startup slot.
		case h.knowsLeaderOrHasFailed() && now-h.slotChangedAtTick >= electionTimeoutsPerLeaderSlot*p.electionTicks():
		case now-h.slotChangedAtTick < electionTimeoutsPerStartupSlot*p.electionTicks():
			s.campaigning = append(s.campaigning, h)
		default:
			ctx.Send(p.clockActor, &actors.UnsubscribeTicks{PID: h.PID})
			waiting = append(waiting, startingReplica{h.Hosted, now})
		}
	}
	slots := p.cfg.Limits.StartingMax
	if !p.mayActivateMoreReplicas() {
		slots = 0
	}
	for _, first := range []bool{true, false} {
		s.waitingToCampaign = nil
		for _, h := range waiting {
			switch {
			case h.actorStopped:
			case h.knowsLeaderOrHasFailed():
				p.startTickingReplica(ctx, h.Hosted)
			case len(s.campaigning) < slots && (first && h.slotChangedAtTick == 0 && h.isFirstVoter() || !first && now-h.slotChangedAtTick >= electionTimeoutsBeforeCampaign*p.electionTicks()):
				p.startTickingReplica(ctx, h.Hosted)
				if first {
					ctx.Send(h.PID, &actors.StartCampaign{})
				}
				s.campaigning = append(s.campaigning, startingReplica{h.Hosted, now})
			default:
				s.waitingToCampaign = append(s.waitingToCampaign, h)
			}
		}
		waiting = s.waitingToCampaign
	}
}

// knowsLeaderOrHasFailed reports whether the replica knows a leader or has failed.
func (h *Hosted) knowsLeaderOrHasFailed() bool {
	st := h.Board.Load()
	return st != nil && (st.Leader != 0 || st.Failure != "")
}

// canReleaseStartupSlot reports whether the replica has finished starting. That is the case if it
// has failed, follows a leader, or is quiesced. If quiescing is disabled, a leader has finished
// too.
func (p *replicaThrottler) canReleaseStartupSlot(h *Hosted) bool {
	st := h.Board.Load()
	return h.knowsLeaderOrHasFailed() && (st.Quiet || st.Role != raftcore.Leader || !p.cfg.Replica.GoesQuiet)
}

// isFirstVoter reports whether the replica comes first in its Raft group's voter list.
func (h *Hosted) isFirstVoter() bool {
	st := h.Board.Load()
	return st != nil && len(st.VoterIDs) > 0 && st.VoterIDs[0] == st.Replica
}

func (p *replicaThrottler) startTickingReplica(ctx actor.Context, h *Hosted) {
	ctx.Send(p.clockActor, &actors.SubscribeTicks{PID: h.PID, Ticks: h.tickCounter})
}

// pendingPeerEvent is a queued notification that a peer has failed or come back. It is delivered to
// a few replicas per tick. Replicas whose leader is on that peer are notified immediately instead.
type pendingPeerEvent struct {
	peer           raftcore.NodeID
	groupsToNotify []raftcore.GroupID // Raft groups still to notify; never empty
	msg            any
}

// notifyAllReplicas notifies every replica that node n has failed or come back, in ascending order
// of Raft group ID. It skips no replica, because a replica's published leader may be out of date.
//
// Replicas whose leader is on n or is unknown are notified immediately. They get different delays
// before they campaign, because too many concurrent elections would time out. The other replicas
// are notified in batches, one batch per tick.
func (p *replicaThrottler) notifyAllReplicas(ctx actor.Context, n raftcore.NodeID, newMessage func(campaignAfterTicks int) any) {
	var later []raftcore.GroupID
	first := 0
	for _, g := range p.groupIDs {
		h := p.replicasByGroup[g]
		if s := h.Board.Load(); s != nil && s.Leader != 0 && s.Leader != n {
			later = append(later, g)
			continue
		}
		ctx.Send(h.PID, newMessage(first/p.cfg.Limits.ElectionsPerTick))
		first++
	}
	p.queuePeerEvent(pendingPeerEvent{n, later, newMessage(0)})
	p.sendQueuedPeerEvents(ctx)
}

// queuePeerEvent queues a notification about a peer for delivery to the replicas. It replaces any
// queued notification about the same peer, and delivery resumes at the Raft group where the old one
// stopped. A peer that crashes repeatedly thus cannot grow the queue, or keep the last Raft groups
// from ever being notified.
func (p *replicaThrottler) queuePeerEvent(m pendingPeerEvent) {
	if i := slices.IndexFunc(p.pendingPeerEvents, func(old pendingPeerEvent) bool { return old.peer == m.peer }); i >= 0 {
		next, _ := slices.BinarySearch(m.groupsToNotify, p.pendingPeerEvents[i].groupsToNotify[0])
		m.groupsToNotify = slices.Concat(m.groupsToNotify[next:], m.groupsToNotify[:next])
		p.pendingPeerEvents = slices.Delete(p.pendingPeerEvents, i, i+1)
	}
	if len(m.groupsToNotify) > 0 {
		p.pendingPeerEvents = append(p.pendingPeerEvents, m)
	}
}

// sendQueuedPeerEvents delivers queued notices to at most Limits.WakesPerTick replicas.
func (p *replicaThrottler) sendQueuedPeerEvents(ctx actor.Context) {
	if !p.mayActivateMoreReplicas() {
		return
	}
	for left := p.cfg.Limits.WakesPerTick; left > 0 && len(p.pendingPeerEvents) > 0; {
		next := &p.pendingPeerEvents[0]
		for ; left > 0 && len(next.groupsToNotify) > 0; next.groupsToNotify = next.groupsToNotify[1:] {
			if h := p.replicasByGroup[next.groupsToNotify[0]]; h != nil {
				ctx.Send(h.PID, next.msg)
				left--
			}
		}
		if len(next.groupsToNotify) == 0 {
			p.pendingPeerEvents = p.pendingPeerEvents[1:]
		}
	}
}
