package actors

import (
	"errors"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// Keep is how much of what is applied stays in a log that its replica truncates by itself, for followers that are
// behind: more of either makes snapshots rarer, and holds more space. Set both.
type Keep struct {
	Entries int
	Bytes   int
}

// tail holds the sizes of the newest applied entries. Those from before the replica started, or from a snapshot,
// are older than all of it, and only counted.
type tail struct {
	last  raftcore.Index
	sizes []int // of the entries up to last
	bytes int
	full  bool // something was forgotten: what is older than the rest is too much
}

// note adds applied entries, and forgets the oldest as soon as the rest exceeds keep by a quarter.
func (t *tail) note(keep Keep, applied []*raftpb.Entry) {
	if keep.Entries == 0 || len(applied) == 0 {
		return
	}
	if raftcore.Index(applied[0].GetIndex()) != t.last+1 {
		*t = tail{}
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
	t.sizes, t.full = t.sizes[n:], true
}

// spare returns the last entry that exceeds keep, in a log that was truncated to old.
func (t *tail) spare(keep Keep, old raftcore.Index) raftcore.Index {
	switch {
	case keep.Entries == 0:
		return 0
	case t.full:
		return t.last - raftcore.Index(len(t.sizes))
	case t.last > old+raftcore.Index(keep.Entries+keep.Entries/4):
		return t.last - raftcore.Index(keep.Entries)
	default:
		return 0
	}
}

// discard moves the start of the Raft log to where it may be, and says whether it has moved. The entries go
// with the batch that stores the state. They stay as long as
//
//   - a record is in them, or in one before them, and, of a log that its replica truncates by itself, as long as
//     there are no more than it keeps;
//   - Raft does not know that they are applied: it scans what follows its own applied index before it campaigns,
//     and panics when that is gone;
//   - a snapshot under way ends before them: who has received it goes on from there. On a disk that is nearly full
//     they go all the same, and another snapshot has to follow.
func (a *applier) discard() bool {
	if a.reloading {
		return false
	}
	to := a.tail.spare(a.cfg.Keep, a.state.Truncated.Index)
	if records, ok := a.machine.(Records); ok {
		to = max(to, records.Discarded())
	}
	if to <= a.state.Truncated.Index {
		return false
	}
	to = min(to, a.core.Status().Applied)
	if floor, busy := a.snapshotsOut.floor(); busy && a.cfg.Space.Level() != SpaceShort {
		to = min(to, floor)
	}
	if to <= a.state.Truncated.Index {
		return false
	}
	term, err := a.truncatedTerm(to)
	if err != nil { // else the store has failed or is closed, which ends the node
		a.noteDamage(err)
		return false
	}
	a.cfg.Logger.Debug("discarding applied Raft log entries", "group", a.cfg.Group, "from", a.state.Truncated.Index+1, "to", to)
	a.cfg.Counters.Discards.Add(1)
	a.cfg.Counters.Discarded.Add(uint64(to - a.state.Truncated.Index))
	a.state.Truncated = raftcore.Position{Index: to, Term: term}
	return true
}

// truncatedTerm returns the term to record for the last discarded entry. If that entry is corrupt,
// the peers have discarded it too and cannot repair it, so the next entry's term stands in. That is
// safe: an entry at index i with that term came from the leader that wrote entry i+1, and is
// therefore ours. If the term is too high, no follower matches it, and a snapshot is sent.
func (a *applier) truncatedTerm(i raftcore.Index) (uint64, error) {
	term, err := a.log.Term(uint64(i))
	if errors.Is(err, store.ErrDamaged) && i < a.state.Applied {
		a.noteDamage(err)
		return a.log.Term(uint64(i) + 1)
	}
	return term, err
}

// discardLate discards what could not go when its truncation was applied.
func (a *applier) discardLate() {
	if a.failure != nil || !a.discard() {
		return
	}
	w := a.newWrite()
	a.log.PutState(w.Batch, a.state)
	a.store(w)
}
