package partition

import (
	"slices"
	"sort"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// packDirectory is an in-memory list of a partition's packs (Raft entries of compacted records).
// StateMachine.Apply needs this copy because it cannot read the database.
type packDirectory struct {
	byOffset            []packRef
	retainedRaftEntries store.RetainedEntries // the Raft entries that hold the compacted records
}

// packRef locates a pack (a Raft entry of compacted records). It holds only the fields of Pack that
// StateMachine.Apply needs.
type packRef struct {
	baseOffset, endOffset, firstTombstoneOffset raftcore.Offset
	raftIndex                                   raftcore.Index
	bytes                                       int64
}

func newPackRef(p *Pack) packRef {
	return packRef{p.BaseOffset, p.EndOffset, p.FirstTombstoneOffset, p.RaftIndex, p.Bytes}
}

// firstPackEndingAfter returns the index in d.byOffset of the first pack (Raft entry of compacted
// records) that ends after offset o.
func (d *packDirectory) firstPackEndingAfter(o raftcore.Offset) int {
	return sort.Search(len(d.byOffset), func(i int) bool { return d.byOffset[i].endOffset > o })
}

func (d *packDirectory) firstTombstoneOffset() raftcore.Offset {
	for i := range d.byOffset {
		if t := d.byOffset[i].firstTombstoneOffset; t != NoTombstone {
			return t
		}
	}
	return NoTombstone
}

func (m *StateMachine) loadPacks(v store.View) (err error) {
	if m.state.compaction == (CompactionState{}) {
		return nil
	}

	d := &m.packs
	bytes := int64(0)
	end := raftcore.Offset(0)
	p, misplaced, err := FindPack(v, m.keyPrefix, 0, func(p *Pack) bool {
		overlaps := p.BaseOffset < end
		d.byOffset = append(d.byOffset, newPackRef(p))
		d.retainedRaftEntries.StillNeeded = append(d.retainedRaftEntries.StillNeeded, p.RaftIndex)
		bytes, end = bytes+p.Bytes, p.EndOffset
		return overlaps || end <= m.state.logStart || end > m.state.compaction.PackedEnd
	})
	switch {
	case err != nil:
		return err
	case misplaced:
		return corruptErrorf(
			"the compacted records at offsets [%d, %d) overlap other records or lie outside the compacted range",
			p.BaseOffset, p.EndOffset)
	case bytes != m.state.compaction.PackBytes:
		return corruptErrorf("the index of compacted records lists %d bytes, but the partition state has %d",
			bytes, m.state.compaction.PackBytes)
	}

	slices.Sort(d.retainedRaftEntries.StillNeeded)
	m.compactionHistory, err = LoadCompactionHistory(v, m.keyPrefix)
	return err
}

// TakeEntriesToRetain returns the Raft entries that log truncation must keep, because they hold
// records. It reports what has been released since the previous call. The result is valid until
// the next Apply.
func (m *StateMachine) TakeEntriesToRetain() store.RetainedEntries {
	entries := m.packs.retainedRaftEntries
	entries.AllFrom = m.state.lastDeletableRaftIndex + 1
	m.packs.retainedRaftEntries = store.RetainedEntries{StillNeeded: entries.StillNeeded}
	return entries
}

func (d *packDirectory) releaseEntry(i raftcore.Index, bytes int64) {
	entries := &d.retainedRaftEntries
	entries.NoLongerNeeded = append(entries.NoLongerNeeded, store.DeadEntry{Index: i, Bytes: bytes})
}

// addPack stores a pack (a Raft entry that holds compacted records) when that entry is applied.
func (m *StateMachine) addPack(p *Pack, writes *store.Batch) {
	d := &m.packs
	d.byOffset = slices.Insert(d.byOffset, d.firstPackEndingAfter(p.EndOffset), newPackRef(p))
	d.retainedRaftEntries.StillNeeded = append(d.retainedRaftEntries.StillNeeded, p.RaftIndex)
	m.state.compaction.PackBytes += p.Bytes
	writes.Set(packKey(m.keyPrefix, p.EndOffset), encodePackValue(p))
}

// removePacks deletes the packs (Raft entries of compacted records) whose end offset is in the
// range (from, to]. It also releases their Raft entries, so that they can be deleted from disk.
func (m *StateMachine) removePacks(from, to raftcore.Offset, writes *store.Batch) {
	d := &m.packs
	lo := d.firstPackEndingAfter(from)
	hi := d.firstPackEndingAfter(to)
	if lo == hi {
		return
	}

	var released []raftcore.Index
	for _, p := range d.byOffset[lo:hi] {
		released = append(released, p.raftIndex)
		d.releaseEntry(p.raftIndex, p.bytes)
		m.state.compaction.PackBytes -= p.bytes
		writes.Delete(packKey(m.keyPrefix, p.endOffset))
	}

	slices.Sort(released)
	d.byOffset = slices.Delete(d.byOffset, lo, hi)
	d.retainedRaftEntries.StillNeeded = removeSortedSubset(d.retainedRaftEntries.StillNeeded, released)
}

// removeSortedSubset removes the elements of subset from the first list, in place, and returns the
// result. Both lists must be sorted.
func removeSortedSubset(all, subset []raftcore.Index) []raftcore.Index {
	return slices.DeleteFunc(all, func(i raftcore.Index) bool {
		if len(subset) == 0 || subset[0] != i {
			return false
		}
		subset = subset[1:]
		return true
	})
}
