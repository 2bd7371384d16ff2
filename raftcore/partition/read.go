package partition

import (
	"cmp"
	"fmt"
	"math"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// rowsPerScan is the default number of offset index rows that a read loads at a time.
const rowsPerScan = 32

// ReadOptions holds the limits and options of one Read.
type ReadOptions struct {
	MaxBytes    int // approximate limit on batch bytes; the first batch is always returned
	RowsPerScan int // index rows to load per scan; 0 means 32
	// WithAppendTimes replaces each batch's leader epoch with its append time in Unix seconds.
	WithAppendTimes bool
	// BeforeRead, if set, is called with the approximate batch bytes of the entries that are about
	// to be read.
	BeforeRead func(bytes int)
}

// EntrySource returns the position and data of a Raft entry, from the same view as the read. The
// caller owns the data and may modify it.
type EntrySource func(i raftcore.Index) (raftcore.Position, []byte, error)

// Chunk is the result of a Read: consecutive record batches and the partition's bounds.
type Chunk struct {
	Batches [][]byte // with base offset and leader epoch set; owned by the caller
	// Offset after the last batch, or the requested offset if there is none.
	Next          raftcore.Offset
	HighWatermark raftcore.Offset
	LogStart      raftcore.Offset
}

// ReadBounds returns the log start and the high watermark stored in v. See Machine.Bounds.
func ReadBounds(v store.View, prefix []byte) (logStart, highWatermark raftcore.Offset, err error) {
	b, err := loadState(v, prefix)
	return b.logStart, b.highWatermark, err
}

// Read returns about room.MaxBytes of batches, and at least one if any exists. The first batch is
// the one that contains from, so it may begin earlier. At the high watermark the chunk is empty,
// and outside the bounds the error is an *OutOfRangeError.
func Read(v store.View, prefix []byte, src EntrySource, from raftcore.Offset, room ReadOptions) (Chunk, error) {
	b, err := loadState(v, prefix)
	if err != nil {
		return Chunk{}, err
	}
	if from < b.logStart || from > b.highWatermark {
		return Chunk{}, &OutOfRangeError{from, b.logStart, b.highWatermark}
	}
	f := chunkBuilder{chunk: Chunk{Next: from, HighWatermark: b.highWatermark, LogStart: b.logStart}, src: src, bytesLeft: room.MaxBytes, appendTimes: room.WithAppendTimes}
	scan := cmp.Or(room.RowsPerScan, rowsPerScan)
	for f.chunk.Next < b.highWatermark && !f.full && !f.stopScan {
		rows, err := rowsFrom(v, prefix, f.chunk.Next, b.highWatermark, scan)
		if err != nil {
			return Chunk{}, err
		}
		rows = f.fittingRows(rows, &b, room.BeforeRead)
		for i := 0; i < len(rows) && !f.full; i++ {
			if err := f.addRow(&rows[i]); err != nil {
				return Chunk{}, err
			}
		}
	}
	return f.chunk, nil
}

// OffsetAtLogTime returns the offset of the first record whose log time is at or after
// timestampMillis, or the high watermark if there is none.
func OffsetAtLogTime(v store.View, prefix []byte, timestampMillis int64) (raftcore.Offset, error) {
	b, err := loadState(v, prefix)
	if err != nil {
		return 0, err
	}
	o, err := b.searchRows(v, prefix, func(r *indexRow, millis int64) bool { return r.logTimeMillis >= millis }, timestampMillis)
	return max(o, b.logStart), err // the log start may be inside a row
}

// LogTimeAt returns the log time of the first record at or after from, or false if there is none.
func LogTimeAt(v store.View, prefix []byte, from raftcore.Offset) (millis int64, ok bool, err error) {
	b, err := loadState(v, prefix)
	from = max(from, b.logStart)
	if err != nil || from >= b.highWatermark {
		return 0, false, err
	}
	r, err := rowAt(v, prefix, from, b.highWatermark)
	return r.logTimeMillis, err == nil, err
}

// rowAt returns the row that contains offset o. It returns ErrCorrupt if there is none or the row
// extends past end.
func rowAt(v store.View, prefix []byte, o, end raftcore.Offset) (indexRow, error) {
	found := indexRow{}
	var undecodable error
	err := v.Scan(rowKey(prefix, 0), rowKey(prefix, o+1), true, func(key, value []byte) bool {
		found, undecodable = decodeRow(prefix, key, value)
		return false
	})
	switch {
	case err != nil:
		return indexRow{}, fmt.Errorf("partition: look up offset %d in the offset index: %w", o, err)
	case undecodable != nil:
		return indexRow{}, undecodable
	case o < found.firstOffset || o >= found.endOffset() || found.endOffset() > end:
		return indexRow{}, corruptErrorf("the partition ends at offset %d, but its offset index has no valid entry for offset %d", end, o)
	}
	return found, nil
}

// rowsFrom returns consecutive rows before end, starting with the one that contains o. It returns
// at most max(limit, 2) rows. The scan finishes before any entry is read, so a view need not
// support reads during a scan.
func rowsFrom(v store.View, prefix []byte, o, end raftcore.Offset, limit int) ([]indexRow, error) {
	r, err := rowAt(v, prefix, o, end)
	if err != nil {
		return nil, err
	}
	rows := []indexRow{r}
	if r.endOffset() >= end { // common case: a reader at the end of the log needs only one seek
		return rows, nil
	}
	var undecodable error
	err = v.Scan(rowKey(prefix, r.endOffset()), rowKey(prefix, end), false, func(key, value []byte) bool {
		if r, undecodable = decodeRow(prefix, key, value); undecodable == nil {
			rows = append(rows, r)
		}
		return undecodable == nil && len(rows) < limit
	})
	if err != nil {
		return nil, fmt.Errorf("partition: read the offset index from offset %d: %w", o, err)
	}
	return rows, undecodable
}

// chunkBuilder collects the batches of a Chunk, up to a byte limit.
type chunkBuilder struct {
	chunk       Chunk
	src         EntrySource
	bytesLeft   int
	appendTimes bool // put each batch's append time in its leader epoch field
	full        bool // a batch did not fit, so no more are added
	stopScan    bool // a row did not fit, so no more are scanned
}

// fittingRows returns the leading index rows whose batches fit completely in the chunk. If the
// chunk is empty, it returns at least one row. Reading a Raft entry that fits only partly is
// wasteful, because the next read would fetch it again.
func (f *chunkBuilder) fittingRows(rows []indexRow, b *partitionState, expect func(int)) []indexRow {
	bytes := 0
	for i := range rows {
		size := rowBatchBytes(rows[i:], b)
		if (i > 0 || len(f.chunk.Batches) > 0) && size > f.bytesLeft-bytes {
			rows, f.stopScan = rows[:i], true
			break
		}
		bytes += size
	}
	if expect != nil {
		expect(bytes)
	}
	return rows
}

// rowBatchBytes returns the batch bytes of rows[0], or 0 if that cannot be computed because the
// next row is not loaded.
func rowBatchBytes(rows []indexRow, b *partitionState) int {
	end := rows[0].startBytes
	if len(rows) > 1 {
		end = rows[1].startBytes
	} else if rows[0].endOffset() == b.highWatermark {
		end = b.endBytes
	}
	return int(max(end, rows[0].startBytes) - rows[0].startBytes)
}

// addRow adds the accepted batches of the entry that r points to.
func (f *chunkBuilder) addRow(r *indexRow) error {
	if f.chunk.Next < r.firstOffset || f.chunk.Next >= r.endOffset() || r.endOffset() > f.chunk.HighWatermark {
		return corruptErrorf("the offset index returned the wrong offset range, [%d, %d), for a read at offset %d", r.firstOffset, r.endOffset(), f.chunk.Next)
	}
	at, data, err := f.src(r.raftIndex)
	if err != nil {
		return fmt.Errorf("partition: read Raft entry %d: %w", r.raftIndex, err)
	}
	e, err := raftcore.DecodeEntry(data)
	if err != nil {
		return corruptErrorf("cannot read records from Raft entry %d: %v", r.raftIndex, err)
	}
	epoch := int32(min(at.Term, math.MaxInt32))
	if f.appendTimes {
		epoch = int32(uint32(r.logTimeMillis / 1000)) // overflows in the year 2106
	}
	offset, refused := r.firstOffset, r.skippedPayloads
	for i, payload := range e.Payloads {
		if len(refused) > 0 && refused[0] == uint64(i) {
			refused = refused[1:]
			continue
		}
		info, err := recordbatch.ParseHeader(payload)
		if err != nil {
			return corruptErrorf("Raft entry %d has an invalid header in record batch %d: %v", r.raftIndex, i, err)
		}
		if f.add(payload, offset, info.Count, epoch); f.full {
			return nil
		}
		offset += raftcore.Offset(info.Count)
	}
	if offset != r.endOffset() {
		return corruptErrorf("the records in Raft entry %d end at offset %d, but the offset index expects them to end at offset %d", r.raftIndex, offset, r.endOffset())
	}
	return nil
}

// add adds one batch, unless it ends before the requested offset or does not fit. The batch aliases
// the entry's data, which wastes little memory because only a chunk's first and last entry are
// partly used.
func (f *chunkBuilder) add(payload []byte, offset raftcore.Offset, count int, epoch int32) {
	end := offset + raftcore.Offset(count)
	if end <= f.chunk.Next {
		return
	}
	if len(f.chunk.Batches) > 0 && len(payload) > f.bytesLeft {
		f.full = true
		return
	}
	recordbatch.SetBase(payload, int64(offset), epoch)
	f.chunk.Batches = append(f.chunk.Batches, payload)
	f.chunk.Next = end
	f.bytesLeft -= len(payload)
}
