package partition

import (
	"slices"

	"github.com/multiraftd/multiraftd/raftcore"
)

// tailBytesMax is the size of the largest Raft entry that becomes a Tail. For a larger entry, the
// search in the store is a small part of a read.
const tailBytesMax = 32 << 10

// Tail holds a partition's last records, so that a consumer at the end of the log can read them
// without searching the store. It is immutable, and describes the partition as of one Raft entry.
type Tail struct {
	state     partitionState
	row       offsetIndexRow
	position  raftcore.Position
	entryData []byte
}

// Tail returns the Tail for the last applied Raft entry, whose position and data the caller passes.
// It shares the data. It returns nil if the entry is large, or has a payload without records.
func (m *StateMachine) Tail(at raftcore.Position, entryData []byte) *Tail {
	if m.lastIndexRow.raftIndex != at.Index || len(m.lastIndexRow.skippedPayloadIndexes) > 0 ||
		len(entryData) > tailBytesMax {
		return nil
	}
	return &Tail{state: m.state, row: m.lastIndexRow, position: at, entryData: entryData}
}

// CanRead reports whether a read from the given offset can use t instead of the store. t may be nil.
func (t *Tail) CanRead(from raftcore.Offset, opts *ReadOptions) bool {
	if t == nil || from < max(t.row.firstOffset, t.state.firstIndexedOffset()) || from >= t.state.highWatermark {
		return false
	}

	// Only the store lists the aborted transactions.
	return !opts.ReadCommitted ||
		from < t.state.lastStableOffset() && t.row.firstOffset >= t.state.transactions.abortedEndOffset
}

// Read returns the same result as the function Read would for the store. CanRead must be true.
func (t *Tail) Read(from raftcore.Offset, opts *ReadOptions) (Chunk, error) {
	f := newChunkBuilder(t.copyEntry, opts)
	f.begin(&t.state, from, opts)
	if err := f.addBatchesOfIndexRow(&t.row); err != nil {
		return Chunk{}, err
	}
	return f.finishChunk(from), nil
}

// copyEntry implements EntrySource.
func (t *Tail) copyEntry(raftcore.Index, ...raftcore.Index) (raftcore.Position, []byte, error) {
	return t.position, slices.Clone(t.entryData), nil
}
