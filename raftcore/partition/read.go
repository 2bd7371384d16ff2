package partition

import (
	"cmp"
	"fmt"
	"math"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// rowsPerScan is the default for Room.Rows.
const rowsPerScan = 32

// Room holds the limits and options of one Read.
type Room struct {
	Bytes int // approximate limit on batch bytes; the first batch is always returned
	Rows  int // index rows to load per scan; 0 means 32
	// Times replaces each batch's leader epoch with its append time in Unix seconds.
	Times bool
	// Expect, if set, is called with the approximate batch bytes of the entries that are about to
	// be read.
	Expect func(bytes int)
}

// Source returns the position and data of a Raft entry, from the same view as the read. The caller
// owns the data and may modify it.
type Source func(i raftcore.Index) (raftcore.Position, []byte, error)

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

// Read returns about room.Bytes of batches, and at least one if any exists. The first batch is the
// one that contains from, so it may begin earlier. At the high watermark the chunk is empty, and
// outside the bounds the error is an *OutOfRangeError.
func Read(v store.View, prefix []byte, src Source, from raftcore.Offset, room Room) (Chunk, error) {
	b, err := loadState(v, prefix)
	if err != nil {
		return Chunk{}, err
	}
	if from < b.logStart || from > b.highWatermark {
		return Chunk{}, &OutOfRangeError{from, b.logStart, b.highWatermark}
	}
	f := chunkBuilder{chunk: Chunk{Next: from, HighWatermark: b.highWatermark, LogStart: b.logStart}, src: src, bytesLeft: room.Bytes, appendTimes: room.Times}
	scan := cmp.Or(room.Rows, rowsPerScan)
	for f.chunk.Next < b.highWatermark && !f.full && !f.rowsDone {
		rows, err := rowsFrom(v, prefix, f.chunk.Next, b.highWatermark, scan)
		if err != nil {
			return Chunk{}, err
		}
		rows = f.fittingRows(rows, &b, room.Expect)
		for i := 0; i < len(rows) && !f.full; i++ {
			if err := f.addRow(&rows[i]); err != nil {
				return Chunk{}, err
			}
		}
	}
	return f.chunk, nil
}

// OffsetAt returns the offset of the first record whose log time is at or after timestampMillis, or
// the high watermark if there is none.
func OffsetAt(v store.View, prefix []byte, timestampMillis int64) (raftcore.Offset, error) {
	b, err := loadState(v, prefix)
	if err != nil {
		return 0, err
	}
	o, err := b.search(v, prefix, func(r *indexRow, millis int64) bool { return r.timeMillis >= millis }, timestampMillis)
	return max(o, b.logStart), err // the log start may be inside a row
}

// StoredAt returns the log time of the first record at or after from, or false if there is none.
func StoredAt(v store.View, prefix []byte, from raftcore.Offset) (millis int64, ok bool, err error) {
	b, err := loadState(v, prefix)
	from = max(from, b.logStart)
	if err != nil || from >= b.highWatermark {
		return 0, false, err
	}
	r, err := rowAt(v, prefix, from, b.highWatermark)
	return r.timeMillis, err == nil, err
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
	case o < found.first || o >= found.end() || found.end() > end:
		return indexRow{}, corrupt("the partition ends at offset %d, but its offset index has no valid entry for offset %d", end, o)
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
	if r.end() >= end { // common case: a reader at the end of the log needs only one seek
		return rows, nil
	}
	var undecodable error
	err = v.Scan(rowKey(prefix, r.end()), rowKey(prefix, end), false, func(key, value []byte) bool {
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
	src         Source
	bytesLeft   int
	appendTimes bool // see Room.Times
	full        bool // a batch did not fit, so no more are added
	rowsDone    bool // a row did not fit, so no more are scanned
}

// fittingRows returns the leading rows whose batches fit completely, and at least one if the chunk
// is empty. Reading an entry that fits only partly is wasteful, because the next read would fetch
// it again.
func (f *chunkBuilder) fittingRows(rows []indexRow, b *partitionState, expect func(int)) []indexRow {
	bytes := 0
	for i := range rows {
		size := rowBytes(rows[i:], b)
		if (i > 0 || len(f.chunk.Batches) > 0) && size > f.bytesLeft-bytes {
			rows, f.rowsDone = rows[:i], true
			break
		}
		bytes += size
	}
	if expect != nil {
		expect(bytes)
	}
	return rows
}

// rowBytes returns the batch bytes of rows[0], or 0 if that cannot be computed because the next row
// is not loaded.
func rowBytes(rows []indexRow, b *partitionState) int {
	end := rows[0].startBytes
	if len(rows) > 1 {
		end = rows[1].startBytes
	} else if rows[0].end() == b.highWatermark {
		end = b.endBytes
	}
	return int(max(end, rows[0].startBytes) - rows[0].startBytes)
}

// addRow adds the accepted batches of the entry that r points to.
func (f *chunkBuilder) addRow(r *indexRow) error {
	if f.chunk.Next < r.first || f.chunk.Next >= r.end() || r.end() > f.chunk.HighWatermark {
		return corrupt("the offset index returned the wrong offset range, [%d, %d), for a read at offset %d", r.first, r.end(), f.chunk.Next)
	}
	at, data, err := f.src(r.index)
	if err != nil {
		return fmt.Errorf("partition: read Raft entry %d: %w", r.index, err)
	}
	e, err := raftcore.DecodeEntry(data)
	if err != nil {
		return corrupt("cannot read records from Raft entry %d: %v", r.index, err)
	}
	epoch := int32(min(at.Term, math.MaxInt32))
	if f.appendTimes {
		epoch = int32(uint32(r.timeMillis / 1000)) // overflows in the year 2106
	}
	offset, refused := r.first, r.skipped
	for i, payload := range e.Payloads {
		if len(refused) > 0 && refused[0] == uint64(i) {
			refused = refused[1:]
			continue
		}
		info, err := recordbatch.ParseHeader(payload)
		if err != nil {
			return corrupt("Raft entry %d has an invalid header in record batch %d: %v", r.index, i, err)
		}
		if f.add(payload, offset, info.Count, epoch); f.full {
			return nil
		}
		offset += raftcore.Offset(info.Count)
	}
	if offset != r.end() {
		return corrupt("the records in Raft entry %d end at offset %d, but the offset index expects them to end at offset %d", r.index, offset, r.end())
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
