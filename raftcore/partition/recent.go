package partition

import (
	"container/list"
	"slices"
	"sort"
	"sync"

	"github.com/multiraftd/multiraftd/raftcore"
)

// Recent holds the state of a partition as of its last applied Raft entry, and the last entries with
// records. Consumers near the end of the log read those without the offset index or a file, even
// before the store has their rows. The entries' data is shared with Raft and with all readers.
//
// The zero value serves no read. One goroutine may change a Recent while others read it.
type Recent struct {
	mu       sync.Mutex
	hasState bool
	state    partitionState
	entries  []*recentEntry // consecutive rows, of which the last ends at the high watermark

	// Only the goroutine that changes r uses these fields.
	budget      *RecentBudget
	unpublished []*recentEntry
}

// recentEntry is immutable, except for inBudget.
type recentEntry struct {
	row        offsetIndexRow
	batchBytes int // what the row counts for in the partition's size
	term       uint64
	data       []byte

	owner    *Recent
	inBudget *list.Element // guarded by the budget's lock
}

// Reset makes r serve no read until the next call of Publish. It keeps entries within the given budget
// from then on, or none if that is nil.
func (r *Recent) Reset(budget *RecentBudget) {
	r.mu.Lock()
	dropped := r.entries
	r.hasState, r.entries = false, nil
	r.mu.Unlock()

	r.budget.exchange(dropped, nil)
	r.budget, r.unpublished = budget, nil
}

// KeepEntry lets the next call of Publish add the Raft entry that m has just applied to r, if that has
// stored records. The data must never change.
func (m *StateMachine) KeepEntry(r *Recent, at raftcore.Position, data []byte) {
	if m.lastIndexRow.raftIndex != at.Index || !r.budget.accepts(data) {
		return
	}

	e := &recentEntry{
		row:        m.lastIndexRow,
		batchBytes: int(m.state.totalBytesWritten - m.lastIndexRow.cumulativeBytesBefore),
		term:       at.Term,
		data:       data,
		owner:      r,
	}
	e.row.skippedPayloadIndexes = slices.Clone(e.row.skippedPayloadIndexes)
	r.unpublished = append(r.unpublished, e)
}

// Publish makes the current state of m readable from r, and reports whether r has gained entries. Call
// it after applying entries, and before their changes reach the store.
func (m *StateMachine) Publish(r *Recent) bool {
	// Records that are not in memory make all earlier entries useless.
	added, first := r.unpublished, m.state.highWatermark
	n := len(added)
	for ; n > 0 && added[n-1].row.endOffset() == first; n-- {
		first = added[n-1].row.firstOffset
	}
	added = added[n:]

	r.mu.Lock()
	end := m.state.firstIndexedOffset()
	if r.state.highWatermark != first {
		end = offsetMax
	}
	dropped := r.takeEntriesBefore(end)
	r.hasState, r.state, r.entries = true, m.state, append(r.entries, added...)
	r.mu.Unlock()

	r.budget.exchange(dropped, added)
	clear(r.unpublished)
	r.unpublished = r.unpublished[:0]
	return len(added) > 0
}

// DropBefore frees the entries that have only records before the given offset.
func (r *Recent) DropBefore(end raftcore.Offset) {
	r.mu.Lock()
	dropped := r.takeEntriesBefore(end)
	r.mu.Unlock()
	r.budget.exchange(dropped, nil)
}

// takeEntriesBefore removes and returns the entries that end at or before end. The caller must hold r.mu.
func (r *Recent) takeEntriesBefore(end raftcore.Offset) []*recentEntry {
	n := 0
	for n < len(r.entries) && r.entries[n].row.endOffset() <= end {
		n++
	}

	taken := append([]*recentEntry(nil), r.entries[:n]...)
	clear(r.entries[:n])
	if r.entries = r.entries[n:]; len(r.entries) == 0 {
		r.entries = nil
	}
	return taken
}

// Bounds returns the published offsets, which are at least those in the store. ok is false if there are none.
func (r *Recent) Bounds() (logStart, lastStable, highWatermark raftcore.Offset, ok bool) {
	r.mu.Lock()
	defer r.mu.Unlock()

	if !r.hasState {
		return 0, 0, 0, false
	}
	return r.state.logStart, r.state.lastStableOffset(), r.state.highWatermark, true
}

// CanRead reports whether r can currently serve a read from the given offset.
func (r *Recent) CanRead(from raftcore.Offset, isReadCommitted bool) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.canRead(from, isReadCommitted)
}

func (r *Recent) canRead(from raftcore.Offset, isReadCommitted bool) bool {
	first := r.state.highWatermark
	if len(r.entries) > 0 {
		first = r.entries[0].row.firstOffset
	}

	// Only the store lists the aborted transactions.
	return r.hasState && from >= max(first, r.state.firstIndexedOffset()) && from <= r.state.highWatermark &&
		(!isReadCommitted || from >= r.state.transactions.abortedEndOffset)
}

// Read returns what the function Read would once the store has caught up, except that nobody may modify
// the batches. ok is false if the caller must read the store.
func (r *Recent) Read(from raftcore.Offset, opts *ReadOptions) (c Chunk, ok bool, err error) {
	var e *recentEntry
	f := newChunkBuilder(func(i raftcore.Index, _ ...raftcore.Index) (raftcore.Position, []byte, error) {
		return raftcore.Position{Index: i, Term: e.term}, e.data, nil
	}, opts)
	f.sharesEntries = true

	entries, ok := r.beginRead(&f, from, opts)
	if !ok {
		return Chunk{}, false, nil
	}

	heldBytes := 0
	f.result.Batches = make([][]byte, 0, len(entries))
	for i := 0; i < len(entries) && !f.noMoreBatches; i++ {
		e = entries[i]
		heldBytes += len(e.data)
		if err := f.addBatchesOfIndexRow(&e.row); err != nil {
			return Chunk{}, true, err
		}
	}

	copyIfSmallPart(f.result.Batches, heldBytes)
	return f.finishChunk(from), true, nil
}

// beginRead sets the bounds of a read, and returns the entries that fit it.
func (r *Recent) beginRead(f *readResultBuilder, from raftcore.Offset, opts *ReadOptions) ([]*recentEntry, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()

	if !r.canRead(from, opts.ReadCommitted) {
		return nil, false
	}
	if f.begin(&r.state, from, opts); from >= f.endOffset {
		return nil, true
	}

	rest := r.entries[sort.Search(len(r.entries), func(i int) bool { return r.entries[i].row.endOffset() > from }):]
	n := 0
	for bytes := 0; n < len(rest) && f.hasRoomFor(&rest[n].row, rest[n].batchBytes, bytes, n == 0); n++ {
		bytes += rest[n].batchBytes
	}
	return slices.Clone(rest[:n]), true
}

// copyIfSmallPart replaces batches with copies if they are a small part of the entries that they keep in
// memory. A slow consumer would otherwise hold far more than its response counts for.
func copyIfSmallPart(batches [][]byte, heldBytes int) {
	const heldFactorMax, allowanceBytes = 3, 8 << 10

	usedBytes := 0
	for _, b := range batches {
		usedBytes += len(b)
	}
	if heldBytes <= heldFactorMax*usedBytes+allowanceBytes {
		return
	}

	for i, b := range batches {
		batches[i] = slices.Clone(b)
	}
}
