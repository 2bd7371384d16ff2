package raftcore

import (
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/tracker"
)

// An idle group needs no ticks: when all logs are equal, committed and applied, an election could
// change nothing. Settled and Agrees report when a replica may be quiesced, and the caller then
// stops ticking it (invariants 30 and 31). etcd/raft is unaware of this; its clock simply stops.

// Settled reports whether this leader may quiesce. Its whole log must be committed, applied and
// acknowledged by every member, with no membership change or Ready pending. Every member must have
// responded since tick since, and also within the last election timeout, because otherwise it would
// be reported as inactive for as long as the group is quiesced.
//
// A member is ignored if it has been silent for an election timeout and gone reports that its node
// is down, provided that a majority of voters remains. Otherwise one dead node would keep all of
// its groups ticking. The caller must wake the leader when that node returns. gone may be nil.
func (o *observer) Settled(since int, gone func(NodeID) bool) bool {
	if o.requireLeader() != nil || o.confChange.proposed || len(o.conf.GetVotersOutgoing()) > 0 || o.rn.HasReady() {
		return false
	}
	st := o.Status()
	settled, votersUp := st.Commit == st.Last && st.Applied == st.Last, 0
	o.rn.WithProgress(func(id uint64, _ raft.ProgressType, p tracker.Progress) {
		r := ReplicaID(id)
		active := r == o.cfg.Self || o.recentlyActive(r)
		if !active && gone != nil && gone(o.members[r]) {
			return
		}
		answered := r == o.cfg.Self || active && o.lastContact[r] >= since
		settled = settled && answered && Index(p.Match) == st.Last
		if o.commitExchange.isVoter(r) {
			votersUp++
		}
	})
	return settled && 2*votersUp > len(o.conf.GetVoters())
}

// Ticks returns the number of calls to Tick so far.
func (o *observer) Ticks() int { return o.ticks }

// Agrees reports whether this follower may quiesce along with a leader that quiesced at the given
// term and commit index. The follower must be in that term, and its last, commit and applied
// indexes must all equal commit.
func (o *observer) Agrees(term uint64, commit Index) bool {
	if o.quarantined || o.rn.HasReady() {
		return false
	}
	st := o.Status()
	return st.Role == Follower && st.Leader != noReplica && st.Term == term &&
		st.Last == commit && st.Commit == commit && st.Applied == commit
}
