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
	// electionTimeoutsBeforeCampaign is how long a replica waits at startup for a leader to appear.
	// Only then does it compete for permission to campaign.
	electionTimeoutsBeforeCampaign = 1
	// electionTimeoutsToFindLeader is how long a leaderless replica may campaign at startup
	// before it must give way to a waiting replica.
	electionTimeoutsToFindLeader = 3
	// electionTimeoutsToQuiesce is how long a newly elected leader that stays active still
	// counts toward startupCampaignsMax.
	electionTimeoutsToQuiesce = 1
	// replicaWakesPerTickMax limits how many quiesced replicas are woken per tick when a peer fails
	// or comes back. Replicas whose leader is on that peer are exempt from the limit.
	replicaWakesPerTickMax = 100
	electionsPerTickMax    = 400 // elections that this node starts per tick after another node fails
)

// replicaStartupQueue limits how many replicas campaign at the same time after a node starts. A
// leaderless replica receives ticks, and so can campaign, only while it holds one of a limited
// number of startup slots. A waiting replica still responds to peers, so it can vote for a
// candidate on another node.
//
// A replica that finds no leader in time gives up its slot and waits again. A replica that becomes
// a follower frees its slot.
//
// A replica that becomes the leader keeps its slot until its Raft group quiesces, for at most an
// election timeout. If slots were freed right after the election, all Raft groups would soon be
// active together and overload the CPUs.
type replicaStartupQueue struct {
	waitingToCampaign []startingReplica
	campaigning       []startingReplica
}

// startingReplica is an entry in the replicaStartupQueue: a replica that has not found a leader
// yet.
type startingReplica struct {
	*ReplicaHandle
	// campaignChangedAtTick is the tick at which the replica last gained or lost its startup slot
	// (its permission to campaign). It is initially 0.
	campaignChangedAtTick int
}

// replicaThrottler spreads work over several ticks to avoid CPU spikes. It starts replicas in
// batches, and notifies them in batches when a peer fails or comes back.
type replicaThrottler struct {
	*routerState
	liveness               *livenessTracker
	startupQueue           replicaStartupQueue
	pendingLivenessNotices []pendingLivenessNotice
}

// mayActivateMoreReplicas reports whether more replicas may be woken or start campaigning at this
// tick. An overloaded node activates replicas on only one tick per election timeout, so that it can
// finish the work that it has begun. It does not stop entirely, because the overload may come from
// clients and never end.
func (p *replicaThrottler) mayActivateMoreReplicas() bool {
	return !p.cfg.Replica.Backlog.Overloaded() || p.liveness.currentTick%p.electionTimeoutTicks() == 0
}

// startNextReplicas activates the next replicas in the startup queue, by letting them receive
// ticks. A replica that has found a leader starts immediately. A leaderless replica must first get
// a startup slot, which permits it to campaign. There are Limits.StartingMax slots.
//
// A replica that is first in its Raft group's voter list has priority for a slot and campaigns
// immediately, which avoids competing candidates. It has this priority only once. Otherwise Raft
// groups without a quorum would hold all slots forever.
func (p *replicaThrottler) startNextReplicas(ctx actor.Context) {
	s := &p.startupQueue
	now := p.liveness.currentTick
	if len(s.waitingToCampaign)+len(s.campaigning) == 0 {
		return
	}

	waiting := s.waitingToCampaign
	running := s.campaigning
	s.waitingToCampaign = nil
	s.campaigning = nil

	for _, h := range running {
		switch {
		case h.actorStopped || p.hasFinishedStarting(h.ReplicaHandle):
		// A leader that stays busy instead of quiescing stops counting toward the limit on starting
		// replicas after a while.
		case h.knowsLeaderOrHasFailed() &&
			now-h.campaignChangedAtTick >= electionTimeoutsToQuiesce*p.electionTimeoutTicks():
		case now-h.campaignChangedAtTick < electionTimeoutsToFindLeader*p.electionTimeoutTicks():
			s.campaigning = append(s.campaigning, h)
		default:
			ctx.Send(p.clockActor, &actors.UnsubscribeTicks{PID: h.PID})
			waiting = append(waiting, startingReplica{h.ReplicaHandle, now})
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
				p.startTickingReplica(ctx, h.ReplicaHandle)
			case len(s.campaigning) < slots &&
				(first && h.campaignChangedAtTick == 0 && h.isFirstVoter() ||
					!first && now-h.campaignChangedAtTick >= electionTimeoutsBeforeCampaign*p.electionTimeoutTicks()):
				p.startTickingReplica(ctx, h.ReplicaHandle)
				if first {
					ctx.Send(h.PID, &actors.StartCampaign{})
				}
				s.campaigning = append(s.campaigning, startingReplica{h.ReplicaHandle, now})
			default:
				s.waitingToCampaign = append(s.waitingToCampaign, h)
			}
		}
		waiting = s.waitingToCampaign
	}
}

// knowsLeaderOrHasFailed reports whether the replica knows a leader or has failed.
func (h *ReplicaHandle) knowsLeaderOrHasFailed() bool {
	st := h.Status.Load()
	return st != nil && (st.Leader != 0 || st.Failure != "")
}

// hasFinishedStarting reports whether a replica has finished starting, and so no longer counts
// toward the limit on starting replicas. That is the case if it has failed, follows a leader, or is
// quiesced. If quiescing is disabled, becoming the leader is enough.
func (p *replicaThrottler) hasFinishedStarting(h *ReplicaHandle) bool {
	st := h.Status.Load()
	return h.knowsLeaderOrHasFailed() && (st.Quiet || st.Role != raftcore.Leader || !p.cfg.Replica.GoesQuiet)
}

// isFirstVoter reports whether the replica comes first in its Raft group's voter list.
func (h *ReplicaHandle) isFirstVoter() bool {
	st := h.Status.Load()
	return st != nil && len(st.VoterIDs) > 0 && st.VoterIDs[0] == st.Replica
}

func (p *replicaThrottler) startTickingReplica(ctx actor.Context, h *ReplicaHandle) {
	ctx.Send(p.clockActor, &actors.SubscribeTicks{PID: h.PID, Ticks: h.tickCounter})
}

// pendingLivenessNotice is a queued notification that a peer has failed or come back. It is
// delivered to a few replicas per tick. Replicas whose leader is on that peer are notified
// immediately instead.
type pendingLivenessNotice struct {
	peer           raftcore.NodeID
	groupsToNotify []raftcore.GroupID // Raft groups still to notify; never empty
	msg            any
}

// notifyAllReplicas notifies every replica that node n has failed or come back, in ascending order
// of Raft group ID. It also notifies replicas that seem unaffected by n, because a replica's
// published leader may be out of date.
//
// Replicas whose leader is on n or is unknown are notified immediately. Their campaigns are spread
// over several ticks, because too many concurrent elections would time out. The other replicas are
// notified in batches, one batch per tick.
func (p *replicaThrottler) notifyAllReplicas(
	ctx actor.Context, n raftcore.NodeID, newMessage func(campaignAfterTicks int) any,
) {
	var later []raftcore.GroupID
	first := 0
	for _, g := range p.groupIDs {
		h := p.replicasByGroup[g]
		if s := h.Status.Load(); s != nil && s.Leader != 0 && s.Leader != n {
			later = append(later, g)
			continue
		}
		ctx.Send(h.PID, newMessage(first/p.cfg.Limits.ElectionsPerTick))
		first++
	}

	p.queueLivenessNotice(pendingLivenessNotice{n, later, newMessage(0)})
	p.sendQueuedLivenessNotices(ctx)
}

// queueLivenessNotice queues a notification for the local replicas that a peer has failed or come
// back.
//
// It replaces any queued notification about the same peer, so a peer that crashes repeatedly cannot
// grow the queue. Delivery resumes at the Raft group where the replaced notification stopped, so
// that every Raft group is eventually notified.
func (p *replicaThrottler) queueLivenessNotice(m pendingLivenessNotice) {
	i := slices.IndexFunc(p.pendingLivenessNotices, func(old pendingLivenessNotice) bool { return old.peer == m.peer })
	if i >= 0 {
		next, _ := slices.BinarySearch(m.groupsToNotify, p.pendingLivenessNotices[i].groupsToNotify[0])
		m.groupsToNotify = slices.Concat(m.groupsToNotify[next:], m.groupsToNotify[:next])
		p.pendingLivenessNotices = slices.Delete(p.pendingLivenessNotices, i, i+1)
	}

	if len(m.groupsToNotify) > 0 {
		p.pendingLivenessNotices = append(p.pendingLivenessNotices, m)
	}
}

// sendQueuedLivenessNotices notifies at most Limits.WakesPerTick replicas that a peer has failed or
// come back. The remaining notifications stay queued.
func (p *replicaThrottler) sendQueuedLivenessNotices(ctx actor.Context) {
	if !p.mayActivateMoreReplicas() {
		return
	}

	for left := p.cfg.Limits.WakesPerTick; left > 0 && len(p.pendingLivenessNotices) > 0; {
		next := &p.pendingLivenessNotices[0]
		for ; left > 0 && len(next.groupsToNotify) > 0; next.groupsToNotify = next.groupsToNotify[1:] {
			if h := p.replicasByGroup[next.groupsToNotify[0]]; h != nil {
				ctx.Send(h.PID, next.msg)
				left--
			}
		}

		if len(next.groupsToNotify) == 0 {
			p.pendingLivenessNotices = p.pendingLivenessNotices[1:]
		}
	}
}
