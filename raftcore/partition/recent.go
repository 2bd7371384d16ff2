package partition

import (
	"slices"
	"sort"

	"github.com/multiraftd/multiraftd/raftcore"
)

// Recent holds the state of a partition as of its last applied Raft entry, and the last entries with
// records. Consumers near the end of the log read those without the offset index or a file, even
// before the store has their rows. The entries' data is shared with Raft and with all readers.
//
// The zero value serves no read. A Recent is not safe for concurrent use.
type Recent struct {
	hasState    bool
	state       partitionState
	entries     []*recentEntry // consecutive rows, of which the last ends at the high watermark
	unpublished []*recentEntry
}

// recentEntry is immutable.
type recentEntry struct {
	row        offsetIndexRow
	batchBytes int // what the row counts for in the partition's size
	term       uint64
	data       []byte
}

// KeepEntry lets the next call of Publish add the Raft entry that m has just applied to r, if that has
// stored records. The data must never change.
func (m *StateMachine) KeepEntry(r *Recent, at raftcore.Position, data []byte) {
	if m.lastIndexRow.raftIndex != at.Index {
		return
	}

	batchBytes := int(m.state.totalBytesWritten - m.lastIndexRow.cumulativeBytesBefore)
	e := &recentEntry{m.lastIndexRow, batchBytes, at.Term, data}
	e.row.skippedPayloadIndexes = slices.Clone(e.row.skippedPayloadIndexes)
	r.unpublished = append(r.unpublished, e)
}

// Publish makes the current state of m readable from r, and returns how many entries r has gained. Call
// it after applying entries, and before their changes reach the store.
func (m *StateMachine) Publish(r *Recent) (added int) {
	// Records that are not in memory make all earlier entries useless.
	n, first := len(r.unpublished), m.state.highWatermark
	for ; n > 0 && r.unpublished[n-1].row.endOffset() == first; n-- {
		first = r.unpublished[n-1].row.firstOffset
	}
	if r.state.highWatermark != first {
		r.DropOldest(r.Len())
	}

	r.DropBefore(m.state.firstIndexedOffset())
	r.hasState, r.state, r.entries = true, m.state, append(r.entries, r.unpublished[n:]...)
	added = len(r.unpublished) - n

	clear(r.unpublished)
	r.unpublished = r.unpublished[:0]
	return added
}

// Len returns the number of entries.
func (r *Recent) Len() int { return len(r.entries) }

// EntryBytes returns the size of an entry. The oldest is entry 0.
func (r *Recent) EntryBytes(i int) int { return len(r.entries[i].data) }

// DropOldest frees n entries.
func (r *Recent) DropOldest(n int) {
	clear(r.entries[:n])
	if r.entries = r.entries[n:]; len(r.entries) == 0 {
		r.entries = nil
	}
}

// DropBefore frees the entries that have only records before the given offset.
func (r *Recent) DropBefore(end raftcore.Offset) { r.DropOldest(r.countBefore(end)) }

func (r *Recent) countBefore(end raftcore.Offset) int {
	return sort.Search(len(r.entries), func(i int) bool { return r.entries[i].row.endOffset() > end })
}

// Bounds returns the published offsets, which are at least those in the store. ok is false if there are none.
func (r *Recent) Bounds() (logStart, lastStable, highWatermark raftcore.Offset, ok bool) {
	return r.state.logStart, r.state.lastStableOffset(), r.state.highWatermark, r.hasState
}

// CanRead reports whether r can serve a read from the given offset.
func (r *Recent) CanRead(from raftcore.Offset, isReadCommitted bool) bool {
	first := r.state.highWatermark
	if len(r.entries) > 0 {
		first = r.entries[0].row.firstOffset
	}

	// Only the store lists the aborted transactions.
	return r.hasState && from >= max(first, r.state.firstIndexedOffset()) && from <= r.state.highWatermark &&
		(!isReadCommitted || from >= r.state.transactions.abortedEndOffset)
}

// RecentRead is a read that no longer depends on its Recent.
type RecentRead struct {
	builder readResultBuilder
	entries []*recentEntry
}

// BeginRead gives read the bounds and the entries that fit it. It returns false if the caller must read
// the store.
func (r *Recent) BeginRead(read *RecentRead, from raftcore.Offset, opts *ReadOptions) bool {
	if !r.CanRead(from, opts.ReadCommitted) {
		return false
	}

	*read = RecentRead{builder: newChunkBuilder(nil, opts)}
	f := &read.builder
	if f.begin(&r.state, from, opts); from >= f.endOffset {
		return true
	}

	rest, n := r.entries[r.countBefore(from):], 0
	for bytes := 0; n < len(rest) && f.hasRoomFor(&rest[n].row, rest[n].batchBytes, bytes, n == 0); n++ {
		bytes += rest[n].batchBytes
	}
	read.entries = slices.Clone(rest[:n])
	return true
}

// Finish returns what the function Read would once the store has caught up, except that nobody may
// modify the batches.
func (r *RecentRead) Finish() (Chunk, error) {
	var e *recentEntry
	f := &r.builder
	f.sharesData = true
	f.entrySource = func(i raftcore.Index, _ ...raftcore.Index) (raftcore.Position, []byte, error) {
		return raftcore.Position{Index: i, Term: e.term}, e.data, nil
	}

	from, heldBytes := f.result.Next, 0
	f.result.Batches = make([][]byte, 0, len(r.entries))
	for i := 0; i < len(r.entries) && !f.noMoreBatches; i++ {
		e = r.entries[i]
		heldBytes += len(e.data)
		if err := f.addBatchesOfIndexRow(&e.row); err != nil {
			return Chunk{}, err
		}
	}

	copyIfSmallPart(f.result.Batches, heldBytes)
	return f.finishChunk(from), nil
}

// copyIfSmallPart replaces batches with copies if they are a small part of the shared bytes that they keep
// in memory. A slow consumer would otherwise hold far more than its response counts for.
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
