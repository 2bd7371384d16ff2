package partition

import (
	"bytes"
	"fmt"
	"math"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// indexRowsPerScan limits how many index rows a read holds in memory at a time.
const indexRowsPerScan = 32

// EntryReader returns the position and data of a stored Raft entry. It must read from the same
// store.View that is passed to Read.
type EntryReader func(i raftcore.Index) (raftcore.Position, []byte, error)

// ReadResult is a sequence of consecutive record batches read from a partition.
type ReadResult struct {
	// Batches holds copies that the caller owns, with the base offset and leader epoch set.
	Batches [][]byte
	// NextOffset is the offset after the last batch, or the requested offset if there are no
	// batches.
	NextOffset    raftcore.Offset
	HighWatermark raftcore.Offset
	LogStart      raftcore.Offset
}

// ReadBounds returns the log start offset and the high watermark stored in the view.
func ReadBounds(v store.View, prefix []byte) (logStart, highWatermark raftcore.Offset, err error) {
	b, err := loadBounds(v, prefix)
	return b.logStart, b.highWatermark, err
}

// Read returns up to about maxBytes of batches. The first batch is the one that contains offset
// from, and is returned even if it is larger. A read at the high watermark returns an empty chunk.
// An offset outside the log returns an *OutOfRangeError.
func Read(v store.View, prefix []byte, src EntryReader, from raftcore.Offset, maxBytes int) (ReadResult, error) {
	b, err := loadBounds(v, prefix)
	if err != nil {
		return ReadResult{}, err
	}
	if from < b.logStart || from > b.highWatermark {
		return ReadResult{}, &OutOfRangeError{from, b.logStart, b.highWatermark}
	}
	f := chunkBuilder{chunk: ReadResult{NextOffset: from, HighWatermark: b.highWatermark, LogStart: b.logStart}, readEntry: src, bytesLeft: maxBytes}
	for f.chunk.NextOffset < b.highWatermark && !f.full {
		rows, err := indexRowsFrom(v, prefix, f.chunk.NextOffset, b.highWatermark)
		if err != nil {
			return ReadResult{}, err
		}
		for i := 0; i < len(rows) && !f.full; i++ {
			if err := f.addBatchesOfRow(&rows[i]); err != nil {
				return ReadResult{}, err
			}
		}
	}
	return f.chunk, nil
}

// OffsetForTimestamp returns the offset of the first record whose Raft entry has a timestamp of at
// least timestampMillis. It returns the high watermark if there is no such record.
func OffsetForTimestamp(v store.View, prefix []byte, timestampMillis int64) (raftcore.Offset, error) {
	b, err := loadBounds(v, prefix)
	if err != nil {
		return 0, err
	}
	o, err := b.searchIndexRows(v, prefix, func(r *offsetIndexRow, millis int64) bool { return r.entryTimeMillis >= millis }, timestampMillis)
	return max(o, b.logStart), err // the log start offset may be inside an index row
}

// indexRowAt returns the index row that contains offset o, and checks that it does not extend past
// end.
func indexRowAt(v store.View, prefix []byte, o, end raftcore.Offset) (offsetIndexRow, error) {
	found := offsetIndexRow{}
	var undecodable error
	err := v.Scan(indexRowKey(prefix, 0), indexRowKey(prefix, o+1), true, func(key, value []byte) bool {
		found, undecodable = decodeIndexRow(prefix, key, value)
		return false
	})
	switch {
	case err != nil:
		return offsetIndexRow{}, fmt.Errorf("partition: index row of offset %d: %w", o, err)
	case undecodable != nil:
		return offsetIndexRow{}, undecodable
	case o < found.firstOffset || o >= found.endOffset() || found.endOffset() > end:
		return offsetIndexRow{}, corruptError("no index row before offset %d holds offset %d", end, o)
	}
	return found, nil
}

// indexRowsFrom returns up to indexRowsPerScan index rows, from the row that contains offset o up
// to offset end. The rows are collected before any Raft entry is read, because a store view may not
// allow reads during a scan.
func indexRowsFrom(v store.View, prefix []byte, o, end raftcore.Offset) ([]offsetIndexRow, error) {
	r, err := indexRowAt(v, prefix, o, end)
	if err != nil {
		return nil, err
	}
	rows := []offsetIndexRow{r}
	if r.endOffset() >= end { // common case: a consumer at the log end needs only one seek
		return rows, nil
	}
	var undecodable error
	err = v.Scan(indexRowKey(prefix, r.endOffset()), indexRowKey(prefix, end), false, func(key, value []byte) bool {
		if r, undecodable = decodeIndexRow(prefix, key, value); undecodable == nil {
			rows = append(rows, r)
		}
		return undecodable == nil && len(rows) < indexRowsPerScan
	})
	if err != nil {
		return nil, fmt.Errorf("partition: index rows from offset %d: %w", o, err)
	}
	return rows, undecodable
}

// chunkBuilder collects the batches of a ReadResult up to a size limit.
type chunkBuilder struct {
	chunk     ReadResult
	readEntry EntryReader
	bytesLeft int
	full      bool
}

// addBatchesOfRow adds the accepted batches of one Raft entry.
func (f *chunkBuilder) addBatchesOfRow(r *offsetIndexRow) error {
	if f.chunk.NextOffset < r.firstOffset || f.chunk.NextOffset >= r.endOffset() || r.endOffset() > f.chunk.HighWatermark {
		return corruptError("index row for [%d, %d) where offset %d is next", r.firstOffset, r.endOffset(), f.chunk.NextOffset)
	}
	at, data, err := f.readEntry(r.entryIndex)
	if err != nil {
		return fmt.Errorf("partition: entry %d: %w", r.entryIndex, err)
	}
	e, err := raftcore.DecodeEntry(data)
	if err != nil {
		return corruptError("entry %d: %v", r.entryIndex, err)
	}
	offset, refused := r.firstOffset, r.skippedPayloadIndexes
	for i, payload := range e.Payloads {
		if len(refused) > 0 && refused[0] == uint64(i) {
			refused = refused[1:]
			continue
		}
		info, err := recordbatch.ParseHeader(payload)
		if err != nil {
			return corruptError("entry %d, batch %d: %v", r.entryIndex, i, err)
		}
		if f.addBatch(payload, offset, info.Count, at.Term); f.full {
			return nil
		}
		offset += raftcore.Offset(info.Count)
	}
	if offset != r.endOffset() {
		return corruptError("entry %d ends at offset %d, its index row at %d", r.entryIndex, offset, r.endOffset())
	}
	return nil
}

// addBatch copies one batch into the chunk, unless it ends before the requested offset or does not
// fit.
func (f *chunkBuilder) addBatch(payload []byte, offset raftcore.Offset, count int, term uint64) {
	end := offset + raftcore.Offset(count)
	if end <= f.chunk.NextOffset {
		return
	}
	if len(f.chunk.Batches) > 0 && len(payload) > f.bytesLeft {
		f.full = true
		return
	}
	own := bytes.Clone(payload)
	recordbatch.SetBase(own, int64(offset), int32(min(term, math.MaxInt32)))
	f.chunk.Batches = append(f.chunk.Batches, own)
	f.chunk.NextOffset = end
	f.bytesLeft -= len(payload)
}
