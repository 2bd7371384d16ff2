package actors

import (
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

// A follower may serve consumers without contacting the leader, but only while it is in sync
// (Status.InSync). Consumers of a lagging follower would see no new records. A ReadIndex per fetch
// would prove that the follower is current, but it would keep every idle Raft group awake.
//
// A follower can fall out of sync in three ways:
//
//  1. It loses contact with the leader. The follower detects this by itself. An awake follower
//     counts the ticks since the leader's last message, and a quiesced (idle) follower is woken by
//     NodeSuspectedDown.
//  2. It lacks entries. The follower cannot detect this, because a heartbeat's commit index is
//     capped at what the follower has acknowledged. So once per election timeout, the leader sends
//     a lag notice (KIND_BEHIND) to each voter that lacks an entry committed an election timeout
//     ago. The follower is out of sync until it has applied the commit index in the notice. The
//     notice needs no response, so it also works if the leader receives nothing from the follower.
//     A Raft group without lag sends no notices.
//  3. It misses an election while quiesced, because it can reach the old leader's node but not the
//     new leader's. So a deposed leader sends a lag notice with the next term.

// newTermAnnouncementsMax is the number of times that a deposed leader announces the new term. It
// repeats the announcement in case a message is lost.
const newTermAnnouncementsMax = 3

// reconnectWaitElectionTimeouts is how long a follower stays out of sync after it regains contact
// with the leader, in election timeouts. The wait gives the leader time to notify the follower if
// it lags. The wait ends early if the follower learns the leader's commit index.
const reconnectWaitElectionTimeouts = 2

// FollowerLagNotice warns a follower that it may be out of sync with its Raft group. Term is a term
// that the Raft group has reached. Commit is the leader's commit index in that term, which the
// follower has not reached. Commit is 0 if the notice reports only the term.
type FollowerLagNotice struct {
	Term   uint64
	Commit raftcore.Index
}

// followerLagTracker decides whether a follower is in sync. On a leader, it notifies the followers
// that lag. It never has pending work, so it does not keep a Raft group awake.
type followerLagTracker struct {
	*sharedState
	membershipChanger *membershipChanger

	// A replica checks for follower lag once per election timeout. commitAtLastCheck is the commit
	// index at the latest check, and commitAtPreviousCheck is the commit index one check earlier. A
	// follower lags if it has not reached commitAtPreviousCheck.
	ticksSinceLagCheck                       int
	commitAtLastCheck, commitAtPreviousCheck raftcore.Index

	lastTermAsLeader         uint64 // the latest term in which this replica was leader, or 0
	newTermAnnouncementsLeft int

	lastLeaderMessageTerm   uint64 // the term of the latest message from a leader
	ticksSinceLeaderMessage int
	// reconnectWaitTicksLeft counts down the ticks for which a follower stays out of sync after it
	// regains contact with the leader. It drops to 0 early if the follower learns the leader's
	// commit index.
	reconnectWaitTicksLeft int
	// The follower is out of sync until it has reached termNeededForSync and applied
	// appliedIndexNeededForSync.
	termNeededForSync         uint64
	appliedIndexNeededForSync raftcore.Index
}

// onRaftMessage records contact with the leader if m is an append or a heartbeat. Call it only for
// messages that Raft has accepted.
func (t *followerLagTracker) onRaftMessage(m *raftpb.Message) {
	kind := m.GetType()
	if kind != raftpb.MsgApp && kind != raftpb.MsgHeartbeat || m.GetTerm() < t.lastLeaderMessageTerm {
		return
	}
	if m.GetTerm() > t.lastLeaderMessageTerm {
		t.lastLeaderMessageTerm = m.GetTerm()
		t.recordLostLeaderContact()
	}

	t.ticksSinceLeaderMessage = 0
	if kind == raftpb.MsgApp && t.reconnectWaitTicksLeft > 0 {
		// Only an append carries the leader's real commit index. A heartbeat's commit index is
		// capped at the last entry that this follower has acknowledged.
		t.appliedIndexNeededForSync = max(t.appliedIndexNeededForSync, raftcore.Index(m.GetCommit()))
		t.reconnectWaitTicksLeft = 0
	}
}

func (t *followerLagTracker) recordLostLeaderContact() {
	t.reconnectWaitTicksLeft = reconnectWaitElectionTimeouts * t.cfg.ElectionTicks
}

func (t *followerLagTracker) onLagNotice(m FollowerLagNotice) {
	t.termNeededForSync = max(t.termNeededForSync, m.Term)
	if m.Commit != 0 && m.Term == t.lastLeaderMessageTerm {
		t.appliedIndexNeededForSync = m.Commit
		t.reconnectWaitTicksLeft = 0
	}
}

// onLeaderQuiesced updates whether this follower is in sync, after the leader has quiesced (become
// idle). The follower may lack entries, because a leader quiesces without waiting for followers on
// unresponsive nodes. A follower that has all entries stays in sync, even if it has not yet learned
// that the last one is committed.
func (t *followerLagTracker) onLeaderQuiesced(m *LeaderQuiesced) {
	if m.Term == t.lastLeaderMessageTerm {
		t.ticksSinceLeaderMessage = 0
	}
	if st := t.raftCore.Status(); m.Term != st.Term || st.LastIndex < m.Commit || t.reconnectWaitTicksLeft > 0 {
		t.onLagNotice(FollowerLagNotice{m.Term, m.Commit})
	}
}

// isInSync reports whether this replica is a voting follower that is in contact with the leader and
// is not known to lag (Status.InSync). It runs at the end of every loop iteration.
func (t *followerLagTracker) isInSync(st raftcore.Status, quiesced bool) bool {
	// A quiesced (idle) follower has the leader's whole log, so it is in contact with the leader.
	// Reset the counters that track lost contact. Heartbeats and ticks normally reset them, but a
	// quiesced follower gets neither.
	if quiesced {
		t.ticksSinceLeaderMessage = 0
		t.reconnectWaitTicksLeft = 0
	}

	if st.Role != raftcore.Follower || st.Leader == 0 || st.Term != t.lastLeaderMessageTerm ||
		t.ticksSinceLeaderMessage >= t.cfg.ElectionTicks {
		t.recordLostLeaderContact()
		return false
	}

	return t.reconnectWaitTicksLeft == 0 && st.Term >= t.termNeededForSync &&
		st.Applied >= t.appliedIndexNeededForSync && t.appliedState.AppliedTerm == st.Term &&
		t.fatalErr == nil && !t.reloadingSnapshot &&
		slices.Contains(t.appliedState.ConfState.GetVoters(), uint64(t.log.Replica()))
}

func (t *followerLagTracker) advanceTicks(ticks int) {
	if t.leaderTerm != 0 {
		t.lastTermAsLeader = t.leaderTerm
		t.newTermAnnouncementsLeft = newTermAnnouncementsMax
	} else if t.newTermAnnouncementsLeft == newTermAnnouncementsMax {
		t.announceNewTerm()
	}

	t.ticksSinceLeaderMessage += ticks
	t.reconnectWaitTicksLeft = max(0, t.reconnectWaitTicksLeft-ticks)
	t.ticksSinceLagCheck += ticks
	if t.ticksSinceLagCheck < t.cfg.ElectionTicks {
		return
	}

	st := t.raftCore.Status()
	t.ticksSinceLagCheck = 0
	t.commitAtPreviousCheck = t.commitAtLastCheck
	t.commitAtLastCheck = st.Commit
	if t.leaderTerm != 0 {
		t.notifyLaggingVoters(t.commitAtPreviousCheck)
		return
	}

	t.announceNewTerm()
	if st.Applied < t.commitAtPreviousCheck {
		// The follower has committed entries that it is slow to apply.
		t.appliedIndexNeededForSync = max(t.appliedIndexNeededForSync, st.Commit)
	}
}

// notifyLaggingVoters sends a lag notice (KIND_BEHIND) to each voter that has not acknowledged the
// given index.
func (t *followerLagTracker) notifyLaggingVoters(index raftcore.Index) {
	for _, p := range t.membershipChanger.memberProgress {
		if p.Voter && p.Match < index {
			t.sendLagNotice(p.Replica, FollowerLagNotice{t.leaderTerm, t.raftCore.Status().Commit})
		}
	}
}

// announceNewTerm lets a recently deposed leader notify the other voters that a newer term has
// begun.
//
// It announces its last term as leader plus one, because every later leader has at least that term.
// It does not announce its current term, which a failed campaign may have raised to a value that
// the other voters never reach.
func (t *followerLagTracker) announceNewTerm() {
	if t.newTermAnnouncementsLeft == 0 {
		return
	}

	if t.raftCore.Status().Term > t.lastTermAsLeader {
		t.newTermAnnouncementsLeft--
		for _, id := range t.appliedState.ConfState.GetVoters() {
			t.sendLagNotice(raftcore.ReplicaID(id), FollowerLagNotice{Term: t.lastTermAsLeader + 1})
		}
	}
}

func (t *followerLagTracker) sendLagNotice(to raftcore.ReplicaID, m FollowerLagNotice) {
	if to != t.log.Replica() && t.cfg.Group != raftcore.MetadataGroup {
		t.cfg.Sender.SendControl(t.nodeOf(to), &raftv1.Control{
			Kind:      raftv1.Control_KIND_BEHIND,
			GroupId:   uint64(t.cfg.Group),
			ReplicaId: uint64(to),
			Term:      m.Term,
			Commit:    uint64(m.Commit),
		})
	}
}

func (t *followerLagTracker) hasPendingWork() bool { return false }

func (t *followerLagTracker) shutdown() {}
