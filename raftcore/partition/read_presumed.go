package partition

import (
	"cmp"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"slices"
)

// A read of many small entries would spend much of its time on their offset index rows. It therefore
// takes the entries that follow its first row, and presumes that the state machine has accepted all their
// batches. The row of the last entry proves that: a rejected batch, or a gap between offsets, would have
// changed its position. Without the proof, the read scans the rows after all.

const (
	// presumedEntriesMin is the number of entries from which their rows cost more than the extra lookups.
	presumedEntriesMin = 128
	// presumedEntriesMax limits the memory for the locations of the entries that one proof covers.
	presumedEntriesMax = 8192
)

// ConsecutiveSource reads many entries from the view of an EntrySource. See
// store.EntryReader.ReadConsecutive.
type ConsecutiveSource func(
	first raftcore.Index, countMax, bytesMax int, shouldEnd func() bool,
) (store.ConsecutiveEntries, error)

// hasLoaded reports whether the read has loaded entry i without its row.
func (f *readResultBuilder) hasLoaded(i raftcore.Index) bool {
	return f.loaded.First <= i && i < f.loaded.First+raftcore.Index(len(f.loaded.Entries))
}

// loadEntry is like f.entrySource, but does not load an entry again.
func (f *readResultBuilder) loadEntry(i raftcore.Index, upcoming []raftcore.Index) (raftcore.Position, []byte, error) {
	switch l := &f.loaded; {
	case f.hasLoaded(i):
		e := l.Entries[i-l.First]
		return raftcore.Position{Index: i, Term: e.Term}, e.Data, nil
	case l.NextErr != nil && i == l.First+raftcore.Index(len(l.Entries)):
		return raftcore.Position{}, nil, l.NextErr
	}
	return f.entrySource(i, upcoming...)
}

// presumedBatches holds the batches of consecutive entries of one term.
type presumedBatches struct {
	batches [][]byte
	bytes   int
	last    offsetIndexRow // what the row of the last entry must be
}

// isProvenBy takes the row that the offset index has at the first offset of p.last.
func (p *presumedBatches) isProvenBy(r *offsetIndexRow) bool {
	return r.raftIndex == p.last.raftIndex && r.cumulativeBytesBefore == p.last.cumulativeBytesBefore &&
		r.offsetCount == p.last.offsetCount && len(r.skippedPayloadIndexes) == 0
}

// addPresumedBatches adds the entries from that of first on. It returns the rows from that of the last
// added entry on, or none if it has added nothing.
func (f *readResultBuilder) addPresumedBatches(
	s *rowScanner, first *offsetIndexRow, opts *ReadOptions,
) ([]offsetIndexRow, error) {
	s.manyRows = 0
	bytesMax := min(f.bytesLeft, cmp.Or(f.entryBytesMax, f.bytesLeft))
	loaded, err := opts.Consecutive(first.raftIndex, presumedEntriesMax, bytesMax, opts.ShouldEnd)
	if err != nil {
		return nil, err
	}

	f.loaded = loaded
	p := f.presumeBatches(first)
	if p.bytes == 0 {
		return nil, nil
	}

	bytesBeforeLast := int(p.last.cumulativeBytesBefore - first.cumulativeBytesBefore)
	rows, err := s.rowsStartingAt(p.last.firstOffset, f.bytesLeft-bytesBeforeLast)
	if err != nil || len(rows) == 0 || !p.isProvenBy(&rows[0]) {
		return nil, err
	}

	// Only now may the batches change, because those of old releases have their options in these fields.
	for _, b := range p.batches[len(f.result.Batches):] {
		recordbatch.SetBase(b, int64(f.result.Next), leaderEpochOfTerm(loaded.Entries[0].Term))
		f.result.Next += raftcore.Offset(recordbatch.OffsetCount(b))
	}

	f.result.Batches, f.hasAddedOrSkippedBatch = p.batches, true
	f.bytesLeft -= p.bytes
	if !f.hasLoaded(p.last.raftIndex+1) && loaded.NextErr == nil {
		s.manyRows = min(s.rowsMax, presumedEntriesMin)
	}
	return rows, nil
}

// presumeBatches takes the loaded entries, which begin with that of first, for as long as they need nothing
// from their rows. The result starts with the batches that the read already has.
func (f *readResultBuilder) presumeBatches(first *offsetIndexRow) (p presumedBatches) {
	entries := f.loaded.Entries
	p.batches = slices.Grow(f.result.Batches, len(entries)+len(entries)/8)
	offset := first.firstOffset

	for n, e := range entries {
		batches, bytes, offsetCount := f.appendPlainBatches(p.batches, e.Data)
		end := offset + raftcore.Offset(offsetCount)
		if offsetCount == 0 || end > f.endOffset || e.Term != entries[0].Term {
			break
		}

		p.last.raftIndex = first.raftIndex + raftcore.Index(n)
		p.last.cumulativeBytesBefore = first.cumulativeBytesBefore + uint64(p.bytes)
		p.last.firstOffset, p.last.offsetCount = offset, offsetCount
		p.batches, p.bytes, offset = batches, p.bytes+bytes, end
	}
	return p
}

// appendPlainBatches appends the batches of an entry, and returns their size and their number of offsets.
// Both are 0 if the entry has a command, or a batch that belongs to a transaction or needs its append time.
func (f *readResultBuilder) appendPlainBatches(batches [][]byte, data []byte) (_ [][]byte, bytes int, offsets int64) {
	if f.entry.Decode(data) != nil {
		return nil, 0, 0
	}

	for _, payload := range f.entry.Payloads {
		var c Command
		if c.decode(payload, f.entry.Version); c.Kind != KindAppend {
			return nil, 0, 0
		}

		info, err := recordbatch.ParseStoredHeader(c.Body)
		if err != nil || info.Transactional || needsLogAppendTime(&info, &c.Options) {
			return nil, 0, 0
		}
		batches, bytes, offsets = append(batches, c.Body), bytes+len(c.Body), offsets+int64(info.LastOffsetDelta)+1
	}
	return batches, bytes, offsets
}
