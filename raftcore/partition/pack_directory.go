package partition

import (
	"slices"
	"sort"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// packDirectory lists a partition's packs in memory, because Apply cannot read the store.
type packDirectory struct {
	byOffset []packRef
	entries  store.HeldEntries // the packs' Raft entries
}

// packRef holds the fields of a Pack that Apply needs.
type packRef struct {
	baseOffset, endOffset, firstTombstone raftcore.Offset
	raftIndex                             raftcore.Index
	bytes                                 int64
}

func refOf(p *Pack) packRef {
	return packRef{p.BaseOffset, p.EndOffset, p.FirstTombstone, p.RaftIndex, p.Bytes}
}

// firstEndingAfter returns the position of the first pack that ends after offset o.
func (d *packDirectory) firstEndingAfter(o raftcore.Offset) int {
	return sort.Search(len(d.byOffset), func(i int) bool { return d.byOffset[i].endOffset > o })
}

func (d *packDirectory) firstTombstone() raftcore.Offset {
	for i := range d.byOffset {
		if t := d.byOffset[i].firstTombstone; t != NoTombstone {
			return t
		}
	}
	return NoTombstone
}

func (m *StateMachine) loadPacks(v store.View) (err error) {
	if m.state.compaction == (CompactionState{}) {
		return nil
	}
	d, bytes, end := &m.packs, int64(0), raftcore.Offset(0)
	p, misplaced, err := FindPack(v, m.keyPrefix, 0, func(p *Pack) bool {
		overlaps := p.BaseOffset < end
		d.byOffset, d.entries.Held = append(d.byOffset, refOf(p)), append(d.entries.Held, p.RaftIndex)
		bytes, end = bytes+p.Bytes, p.EndOffset
		return overlaps || end <= m.state.logStart || end > m.state.compaction.PackedEnd
	})
	switch {
	case err != nil:
		return err
	case misplaced:
		return corruptErrorf("the compacted records at offsets [%d, %d) overlap other records or lie outside the compacted range", p.BaseOffset, p.EndOffset)
	case bytes != m.state.compaction.PackBytes:
		return corruptErrorf("the index of compacted records lists %d bytes, but the partition state has %d", bytes, m.state.compaction.PackBytes)
	}
	slices.Sort(d.entries.Held)
	m.passHistory, err = LoadPassHistory(v, m.keyPrefix)
	return err
}

// TakeHeldEntries returns the Raft entries that hold packs, and those that were released since the
// previous call. The result is valid until the next Apply.
func (m *StateMachine) TakeHeldEntries() store.HeldEntries {
	entries := m.packs.entries
	m.packs.entries.Released = nil
	return entries
}

// addPack stores a pack whose Raft entry is being applied.
func (m *StateMachine) addPack(p *Pack, writes *store.Batch) {
	d := &m.packs
	d.byOffset = slices.Insert(d.byOffset, d.firstEndingAfter(p.EndOffset), refOf(p))
	d.entries.Held = append(d.entries.Held, p.RaftIndex)
	m.state.compaction.PackBytes += p.Bytes
	writes.Set(packKey(m.keyPrefix, p.EndOffset), encodePackValue(p))
}

// removePacks deletes the packs whose end offset is in (from, to], and releases their Raft entries.
func (m *StateMachine) removePacks(from, to raftcore.Offset, writes *store.Batch) {
	d := &m.packs
	lo, hi := d.firstEndingAfter(from), d.firstEndingAfter(to)
	if lo == hi {
		return
	}
	var released []raftcore.Index
	for _, p := range d.byOffset[lo:hi] {
		released = append(released, p.raftIndex)
		m.state.compaction.PackBytes -= p.bytes
		writes.Delete(packKey(m.keyPrefix, p.endOffset))
	}
	slices.Sort(released)
	d.byOffset = slices.Delete(d.byOffset, lo, hi)
	d.entries.Held = withoutSorted(d.entries.Held, released)
	d.entries.Released = append(d.entries.Released, released...)
}

// withoutSorted removes the elements of subset from all, in place. Both lists must be sorted.
func withoutSorted(all, subset []raftcore.Index) []raftcore.Index {
	return slices.DeleteFunc(all, func(i raftcore.Index) bool {
		if len(subset) == 0 || subset[0] != i {
			return false
		}
		subset = subset[1:]
		return true
	})
}
