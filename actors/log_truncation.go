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

// appliedTail tracks the sizes of the newest applied entries. Entries from before the replica
// started, or from a snapshot, precede the tail and are limited by count only.
type appliedTail struct {
	last    raftcore.Index
	sizes   []int // sizes of consecutive entries, ending at last
	bytes   int
	trimmed bool // the tail exceeded Keep, so all entries before it can be truncated
}

// add appends applied entries. When the tail exceeds keep by a quarter, it is trimmed back to keep.
func (t *appliedTail) add(keep Keep, applied []*raftpb.Entry) {
	if keep.Entries == 0 || len(applied) == 0 {
		return
	}
	if raftcore.Index(applied[0].GetIndex()) != t.last+1 {
		*t = appliedTail{}
	}
	for _, e := range applied {
		t.sizes = append(t.sizes, len(e.GetData()))
		t.bytes += len(e.GetData())
	}
	t.last = raftcore.Index(applied[len(applied)-1].GetIndex())
	if len(t.sizes) <= keep.Entries+keep.Entries/4 && t.bytes <= keep.Bytes+keep.Bytes/4 {
		return
	}
	n := 0
	for ; len(t.sizes)-n > keep.Entries || t.bytes > keep.Bytes; n++ {
		t.bytes -= t.sizes[n]
	}
	t.sizes, t.trimmed = t.sizes[n:], true
}

// truncatableIndex returns the last index that keep allows to be truncated, or 0 if there is none.
// old is the current truncation index.
func (t *appliedTail) truncatableIndex(keep Keep, old raftcore.Index) raftcore.Index {
	switch {
	case keep.Entries == 0:
		return 0
	case t.trimmed:
		return t.last - raftcore.Index(len(t.sizes))
	case t.last > old+raftcore.Index(keep.Entries+keep.Entries/4):
		return t.last - raftcore.Index(keep.Entries)
	default:
		return 0
	}
}

// truncateLog advances the start of the Raft log as far as is safe, and reports whether it moved.
// The entries are deleted by the batch that stores the state. An entry is retained if any of these
// is true:
//
//   - It or an earlier entry holds a live record or, in a log that the replica truncates itself, it
//     is within Keep.
//   - Raft does not yet know that it is applied. Raft scans the entries after its applied index
//     before it campaigns, and panics if they are missing.
//   - It follows a snapshot in flight, whose receiver will need it next. On a nearly full disk it
//     is deleted anyway, and the receiver needs another snapshot.
func (a *applier) truncateLog() bool {
	if a.reloading {
		return false
	}
	to := a.tail.truncatableIndex(a.cfg.Keep, a.state.Truncated.Index)
	if records, ok := a.machine.(Records); ok {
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
	if err != nil { // either corruption, or a failed or closed store, which stops the node
		a.recordCorruption(err)
		return false
	}
	a.cfg.Logger.Debug("discarding applied Raft log entries", "group", a.cfg.Group, "from", a.state.Truncated.Index+1, "to", to)
	a.cfg.Counters.Discards.Add(1)
	a.cfg.Counters.Discarded.Add(uint64(to - a.state.Truncated.Index))
	a.state.Truncated = raftcore.Position{Index: to, Term: term}
	return true
}

// truncatedTerm returns the term to record for the last truncated entry. If that entry is corrupt,
// the peers have truncated it too and cannot repair it, so the next entry's term is used. That is
// safe: an entry at index i with that term came from the leader that wrote entry i+1, and is
// therefore ours. If the term is too high, no follower matches it, and a snapshot is sent.
func (a *applier) truncatedTerm(i raftcore.Index) (uint64, error) {
	term, err := a.log.Term(uint64(i))
	if errors.Is(err, store.ErrDamaged) && i < a.state.Applied {
		a.recordCorruption(err)
		return a.log.Term(uint64(i) + 1)
	}
	return term, err
}

// truncateDeferred truncates entries that still had to be retained when their truncation was
// applied.
func (a *applier) truncateDeferred() {
	if a.failure != nil || !a.truncateLog() {
		return
	}
	w := a.newWrite()
	a.log.PutState(w.Batch, a.state)
	a.submitWrite(w)
}
