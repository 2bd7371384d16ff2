package raftcore

import (
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"
)

// This file defines Progress.InSync, on which every decision about a lagging replica is based. A
// member is in sync if the leader can count on it to acknowledge the next entry promptly:
//
//   - It has responded within the last election timeout, and has acknowledged an entry.
//   - It neither needs nor receives a snapshot.
//   - It has every entry that was committed before it last came into contact with the leader.
//   - It passed the latest lag check, or has since reached the commit index of that check.
//
// The leader checks for lag after each election timeout, or sooner after lagCheckBytesMax. A member
// fails if it lacks an entry that was already committed at the previous check. Returning thus takes
// more than staying, so a slow member does not flap. The number of missing entries does not matter,
// because an entry holds anything from a few bytes to megabytes.
//
// A quiesced leader does not tick, so its members keep their state.

// lagCheckBytesMax limits the bytes that a leader applies between two lag checks. It is well above
// the bytes that can be in flight to a healthy follower.
const lagCheckBytesMax = 4 * inFlightBytesMax

// lagTracker holds a leader's state for deciding which members are in sync.
type lagTracker struct {
	ticksSinceCheck, bytesSinceCheck int
	committedAtLastCheck             Index
	// indexNeededForSync is the index that each member must acknowledge to be in sync.
	indexNeededForSync map[ReplicaID]Index
}

func (t *lagTracker) requireIndex(r ReplicaID, i Index) {
	if t.indexNeededForSync == nil {
		t.indexNeededForSync = map[ReplicaID]Index{}
	}
	t.indexNeededForSync[r] = max(t.indexNeededForSync[r], i)
}

func (o *statusObserver) countTickForLagCheck() {
	o.lag.ticksSinceCheck++
	if o.lag.ticksSinceCheck >= o.cfg.ElectionTicks {
		o.checkLag(o.cachedCommitIndex)
	}
}

func (o *statusObserver) countBytesForLagCheck(applied []*raftpb.Entry) {
	for _, e := range applied {
		o.lag.bytesSinceCheck += len(e.GetData())
	}
	if o.lag.bytesSinceCheck >= lagCheckBytesMax {
		o.checkLag(o.lastApplied.Index)
	}
}

// checkLag takes the members that lag out of sync until they have reached the index committed.
func (o *statusObserver) checkLag(committed Index) {
	if o.requireLeader() != nil {
		o.lag = lagTracker{}
		return
	}

	o.rawNode.WithProgress(func(id uint64, _ raft.ProgressType, p tracker.Progress) {
		if Index(p.Match) < o.lag.committedAtLastCheck {
			o.lag.requireIndex(ReplicaID(id), committed)
		}
	})

	o.lag.ticksSinceCheck = 0
	o.lag.bytesSinceCheck = 0
	o.lag.committedAtLastCheck = committed
}

// isInSync reports whether member r, whose progress is p, is in sync with this leader.
func (o *statusObserver) isInSync(r ReplicaID, p *tracker.Progress) bool {
	if r == o.cfg.SelfID {
		return true
	}

	// A leader that cannot read its log cannot send entries from it either.
	first, err := o.cfg.Storage.FirstIndex()
	needsSnapshot := err != nil || p.State == tracker.StateSnapshot || p.Match+1 < first
	lags := Index(p.Match) < o.lag.indexNeededForSync[r]

	return o.recentlyActive(r) && p.Match > 0 && !needsSnapshot && !lags
}
