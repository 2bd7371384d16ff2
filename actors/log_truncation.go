package actors

import (
	"errors"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// Keep limits the applied entries that a replica retains for lagging followers when it truncates
// its own log. Higher limits make snapshots rarer and use more space. Set both fields.
type Keep struct {
	Entries int
	Bytes   int
}

// appliedTail tracks the sizes of the newest applied entries, to enforce Keep.Bytes. The sizes of
// entries applied before a restart or a snapshot are unknown, so only Keep.Entries limits those.
type appliedTail struct {
	lastIndex  raftcore.Index
	entrySizes []int // sizes of consecutive entries, ending at last
	totalBytes int
	trimmed    bool // the tail was trimmed to Keep, so all older entries can be truncated
}

// add appends applied entries. When the tail exceeds keep by a quarter, it is trimmed back to keep.
func (t *appliedTail) add(keep Keep, applied []*raftpb.Entry) {
	if keep.Entries == 0 || len(applied) == 0 {
		return
	}
	if raftcore.Index(applied[0].GetIndex()) != t.lastIndex+1 {
		*t = appliedTail{}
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
	t.entrySizes, t.trimmed = t.entrySizes[n:], true
}

// truncatableIndex returns the last index that keep allows to be truncated, or 0 if there is none.
// old is the current truncation index.
func (t *appliedTail) truncatableIndex(keep Keep, old raftcore.Index) raftcore.Index {
	switch {
	case keep.Entries == 0:
		return 0
	case t.trimmed:
		return t.lastIndex - raftcore.Index(len(t.entrySizes))
	case t.lastIndex > old+raftcore.Index(keep.Entries+keep.Entries/4):
		return t.lastIndex - raftcore.Index(keep.Entries)
	default:
		return 0
	}
}

// truncateLog advances the start of the Raft log as far as is safe, and reports whether it moved.
// The next batch that stores the applied state deletes the entries. Truncation stops at:
//
//   - The first entry that holds a live record or, if the replica truncates its own log, is within
//     the Keep limits.
//   - Raft's own applied index. Raft scans the later entries before it campaigns, and panics if
//     they are missing.
//   - The index of a snapshot in flight, whose receiver needs the later entries next. This limit is
//     ignored on a nearly full disk, and the receiver then needs another snapshot.
func (a *applier) truncateLog() bool {
	if a.reloadingSnapshot {
		return false
	}
	to := a.tail.truncatableIndex(a.cfg.Keep, a.state.Truncated.Index)
	if records, ok := a.machine.(RecordStateMachine); ok {
		to = max(to, records.Discarded())
	}
	if to <= a.state.Truncated.Index {
		return false
	}
	to = min(to, a.core.Status().Applied)
	if floor, busy := a.snapshotsOut.truncationLimit(); busy && a.cfg.Space.Level() != SpaceShort {
		to = min(to, floor)
	}
	if to <= a.state.Truncated.Index {
		return false
	}
	term, err := a.truncatedTerm(to)
	// The entry is corrupt, or the store has failed or closed and the node is stopping.
	if err != nil {
		a.recordCorruption(err)
		return false
	}
	a.cfg.Logger.Debug("discarding applied Raft log entries", "group", a.cfg.Group, "from", a.state.Truncated.Index+1, "to", to)
	a.cfg.Counters.Discards.Add(1)
	a.cfg.Counters.Discarded.Add(uint64(to - a.state.Truncated.Index))
	a.state.Truncated = raftcore.Position{Index: to, Term: term}
	return true
}

// truncatedTerm returns the term to record for i, the last truncated entry.
//
// If entry i is corrupt, the term of entry i+1 is used, because peers have truncated entry i too
// and cannot repair it. That is safe. A follower's entry i with that term came from the leader that
// wrote entry i+1, so it matches this log. If the term is too high, no follower matches, and the
// leader sends a snapshot.
func (a *applier) truncatedTerm(i raftcore.Index) (uint64, error) {
	term, err := a.log.Term(uint64(i))
	if errors.Is(err, store.ErrDamaged) && i < a.state.Applied {
		a.recordCorruption(err)
		return a.log.Term(uint64(i) + 1)
	}
	return term, err
}

// truncateDeferred retries a log truncation that was postponed, for example by a snapshot in
// flight.
func (a *applier) truncateDeferred() {
	if a.failure != nil || !a.truncateLog() {
		return
	}
	w := a.newWrite()
	a.log.PutState(w.Batch, a.state)
	a.submitWrite(w)
}
