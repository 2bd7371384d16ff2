package actors

import (
	"errors"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// Keep limits how many applied entries stay in the Raft log for lagging followers. Higher limits
// make snapshots rarer and use more disk space. Set both fields.
type Keep struct {
	Entries int
	Bytes   int
}

// appliedEntrySizes tracks the sizes of the newest applied entries, to enforce the log size limit
// Keep.Bytes. Entries applied before a restart or a snapshot have unknown sizes, so only
// Keep.Entries limits them.
type appliedEntrySizes struct {
	lastIndex  raftcore.Index
	entrySizes []int // sizes of consecutive entries, ending at lastIndex
	totalBytes int
	// trimmedToLogLimits is set once entrySizes has been trimmed to the limits in Keep. The entries
	// that precede entrySizes may then be truncated from the Raft log.
	trimmedToLogLimits bool
}

// recordAppliedEntries records the sizes of newly applied entries. When the tracked entries exceed
// the limits in keep by 25%, it drops the oldest until they are within the limits.
func (t *appliedEntrySizes) recordAppliedEntries(keep Keep, applied []*raftpb.Entry) {
	if keep.Entries == 0 || len(applied) == 0 {
		return
	}
	if raftcore.Index(applied[0].GetIndex()) != t.lastIndex+1 {
		*t = appliedEntrySizes{}
	}
	for _, e := range applied {
		t.entrySizes = append(t.entrySizes, len(e.GetData()))
		t.totalBytes += len(e.GetData())
	}
	t.lastIndex = raftcore.Index(applied[len(applied)-1].GetIndex())
	if len(t.entrySizes) <= keep.Entries+keep.Entries/4 && t.totalBytes <= keep.Bytes+keep.Bytes/4 {
		return
	}
	n := 0
	for ; len(t.entrySizes)-n > keep.Entries || t.totalBytes > keep.Bytes; n++ {
		t.totalBytes -= t.entrySizes[n]
	}
	t.entrySizes, t.trimmedToLogLimits = t.entrySizes[n:], true
}

// highestTruncatableIndex returns the highest index up to which the limits in keep allow the Raft
// log to be truncated. It returns 0 if no entry can be truncated. truncatedIndex is the last index
// truncated so far.
func (t *appliedEntrySizes) highestTruncatableIndex(keep Keep, truncatedIndex raftcore.Index) raftcore.Index {
	switch {
	case keep.Entries == 0:
		return 0
	case t.trimmedToLogLimits:
		return t.lastIndex - raftcore.Index(len(t.entrySizes))
	case t.lastIndex > truncatedIndex+raftcore.Index(keep.Entries+keep.Entries/4):
		return t.lastIndex - raftcore.Index(keep.Entries)
	default:
		return 0
	}
}

// truncateLog advances the start of the Raft log as far as is safe, and reports whether the start
// moved. The entries are deleted by the next batch that stores the applied state. Truncation keeps:
//
//   - Entries that hold records which retention has not deleted. If ReplicaConfig.Keep is set,
//     truncation keeps the entries within the limits in Keep.
//   - Entries after Raft's own applied index. Raft scans them before it campaigns, and panics if
//     they are missing.
//   - Entries after a snapshot that is being sent, because the follower needs them next. On a
//     nearly full disk they are truncated anyway, and the follower needs another snapshot.
//   - In a compacted partition, entries that a member has missed recently (see catchUpWindow).
func (a *applier) truncateLog() bool {
	if a.reloadingSnapshot {
		return false
	}
	to := a.appliedEntrySizes.highestTruncatableIndex(a.cfg.Keep, a.appliedState.LastTruncated.Index)
	if records, ok := a.stateMachine.(RecordStateMachine); ok {
		to = max(to, records.Discarded())
	}
	if to <= a.appliedState.LastTruncated.Index {
		return false
	}
	to = a.capTruncationForLag(min(to, a.raftCore.Status().Applied))
	if floor, busy := a.outgoingSnapshots.highestTruncatableIndex(); busy && a.cfg.Space.Level() != SpaceShort {
		to = min(to, floor)
	}
	if to <= a.appliedState.LastTruncated.Index {
		return false
	}
	term, err := a.termOfLastTruncated(to)
	// The entry is corrupt, or the store has failed or closed and the node is stopping.
	if err != nil {
		a.recordCorruption(err)
		return false
	}
	a.cfg.Logger.Debug("discarding applied Raft log entries", "group", a.cfg.Group, "from", a.appliedState.LastTruncated.Index+1, "to", to)
	a.cfg.Counters.Discards.Add(1)
	a.cfg.Counters.Discarded.Add(uint64(to - a.appliedState.LastTruncated.Index))
	a.appliedState.LastTruncated = raftcore.Position{Index: to, Term: term}
	return true
}

// The leader of a compacted partition postpones log truncation for a lagging member, within two
// limits. It waits for at most catchUpMinutesMax. It also stops waiting once it has applied more
// bytes than the partition's size or catchUpBytesMin, whichever is larger.
const (
	catchUpMinutesMax = 10
	catchUpBytesMin   = 1 << 20
)

// catchUpWindow tracks how long a leader has postponed Raft log truncation for a lagging member.
// Retention truncates entries that are days old, but compaction makes entries obsolete within
// seconds. Without this delay, a restarted node would need a snapshot of each compacted partition.
type catchUpWindow struct {
	nowTicks, appliedBytes int64 // elapsed ticks and applied bytes since the replica started

	// catchUpTargetIndex is the entry that all members must have before the leader stops waiting.
	// It is the index up to which the log could have been truncated when the wait began.
	// waitStartTick and appliedBytesAtWaitStart are the values of nowTicks and appliedBytes at that
	// time.
	catchUpTargetIndex                     raftcore.Index
	waitStartTick, appliedBytesAtWaitStart int64
}

// capTruncationForLag lowers the given truncation index so that the log keeps the entries which
// a lagging member still needs. The leader stops waiting for a member once a snapshot is cheaper
// than the missed entries.
//
// The leader also does not wait while one of its own entries is corrupt. The followers may have
// truncated that entry already, so it could not be repaired. Keeping the entry would then block
// both appends and snapshots.
func (a *applier) capTruncationForLag(to raftcore.Index) raftcore.Index {
	records, ok := a.stateMachine.(CompactedStateMachine)
	if !ok || a.leaderTerm == 0 {
		return to
	}
	s, w, slowest := records.Summary(), &a.catchUpWindow, to
	for _, p := range a.membershipChanger.memberProgress {
		slowest = min(slowest, p.Match)
	}
	if s.Revision == 0 || slowest == to || a.repairStatus().State != NoRepair {
		w.catchUpTargetIndex = 0
		return to
	}
	if slowest >= w.catchUpTargetIndex {
		w.catchUpTargetIndex, w.waitStartTick, w.appliedBytesAtWaitStart = to, w.nowTicks, w.appliedBytes
	}
	if w.nowTicks-w.waitStartTick >= catchUpMinutesMax*int64(a.cfg.MinuteTicks) || w.appliedBytes-w.appliedBytesAtWaitStart > max(s.RowBytes+s.PackBytes, catchUpBytesMin) || a.cfg.Space.Level() != SpaceEnough {
		return to
	}
	return slowest
}

// termOfLastTruncated returns the term to store for entry i, the last truncated entry.
//
// If entry i is corrupt, it returns the term of entry i+1 instead. Entry i cannot be repaired,
// because the peers have truncated it too. The substitute term is safe:
//
//   - If a follower's entry i has that term, the leader that wrote entry i+1 also wrote the
//     follower's entry. The follower's log therefore matches this log.
//   - If the substitute term is too high, no follower's entry matches, and the leader sends a
//     snapshot.
func (a *applier) termOfLastTruncated(i raftcore.Index) (uint64, error) {
	term, err := a.log.Term(uint64(i))
	if errors.Is(err, store.ErrDamaged) && i < a.appliedState.AppliedIndex {
		a.recordCorruption(err)
		return a.log.Term(uint64(i) + 1)
	}
	return term, err
}

// retryTruncation retries a Raft log truncation that was postponed, for example while a snapshot
// was being sent.
func (a *applier) retryTruncation() {
	if a.fatalErr != nil || !a.truncateLog() {
		return
	}
	w := a.newWrite()
	a.putAppliedState(w.Batch)
	a.submitWrite(w)
}
