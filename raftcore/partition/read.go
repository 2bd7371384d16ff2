package partition

import (
	"cmp"
	"fmt"
	"math"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// rowsPerScan bounds the rows that a read holds at once, unless Room says otherwise.
const rowsPerScan = 32

// Room is how much a read may take.
type Room struct {
	Bytes int // of batches, about: the first one always fits
	Rows  int // held at once; 0 = 32
	// Times has batches come with the second in which their leader stored them, since 1970, in the place of its epoch.
	Times bool
	// Expect is told how many bytes of batches the entries have that are read next, about. nil = nobody wants to know.
	Expect func(bytes int)
}

// Source returns a stored entry's position and data, from the view that the read is about. The data is the reader's own.
type Source func(i raftcore.Index) (raftcore.Position, []byte, error)

// Chunk is a run of record batches as they stand in the partition.
type Chunk struct {
	Batches       [][]byte        // with base offset and leader epoch; the caller's own
	Next          raftcore.Offset // after the last batch; without batches, the offset that was asked for
	HighWatermark raftcore.Offset
	LogStart      raftcore.Offset
}

// ReadBounds returns what Machine.Bounds returned when the view's state had been applied.
func ReadBounds(v store.View, prefix []byte) (logStart, highWatermark raftcore.Offset, err error) {
	b, err := loadBounds(v, prefix)
	return b.logStart, b.next, err
}

// Read returns batches from the one that contains from on, up to about room.Bytes: at least one if there is
// any. The first may begin before from. At the high watermark the chunk is empty; outside the bounds the
// error is an *OutOfRangeError.
func Read(v store.View, prefix []byte, src Source, from raftcore.Offset, room Room) (Chunk, error) {
	b, err := loadBounds(v, prefix)
	if err != nil {
		return Chunk{}, err
	}
	if from < b.logStart || from > b.next {
		return Chunk{}, &OutOfRangeError{from, b.logStart, b.next}
	}
	f := filler{chunk: Chunk{Next: from, HighWatermark: b.next, LogStart: b.logStart}, src: src, room: room.Bytes, times: room.Times}
	scan := cmp.Or(room.Rows, rowsPerScan)
	for f.chunk.Next < b.next && !f.full && !f.last {
		rows, err := rowsFrom(v, prefix, f.chunk.Next, b.next, scan)
		if err != nil {
			return Chunk{}, err
		}
		rows = f.fitting(rows, &b, room.Expect)
		for i := 0; i < len(rows) && !f.full; i++ {
			if err := f.addRow(&rows[i]); err != nil {
				return Chunk{}, err
			}
		}
	}
	return f.chunk, nil
}

// OffsetAt returns the offset of the first record that was stored at or after a time, by the log's clock;
// the high watermark if there is none.
func OffsetAt(v store.View, prefix []byte, timestampMillis int64) (raftcore.Offset, error) {
	b, err := loadBounds(v, prefix)
	if err != nil {
		return 0, err
	}
	o, err := b.search(v, prefix, func(r *row, millis int64) bool { return r.timeMillis >= millis }, timestampMillis)
	return max(o, b.logStart), err // log start may be inside a row
}

// StoredAt returns the log's time of the first record from an offset on; false if there is none.
func StoredAt(v store.View, prefix []byte, from raftcore.Offset) (millis int64, ok bool, err error) {
	b, err := loadBounds(v, prefix)
	from = max(from, b.logStart)
	if err != nil || from >= b.next {
		return 0, false, err
	}
	r, err := rowAt(v, prefix, from, b.next)
	return r.timeMillis, err == nil, err
}

// rowAt returns the row that holds an offset, and no other from end on.
func rowAt(v store.View, prefix []byte, o, end raftcore.Offset) (row, error) {
	found := row{}
	var undecodable error
	err := v.Scan(rowKey(prefix, 0), rowKey(prefix, o+1), true, func(key, value []byte) bool {
		found, undecodable = decodeRow(prefix, key, value)
		return false
	})
	switch {
	case err != nil:
		return row{}, fmt.Errorf("partition: look up offset %d in the offset index: %w", o, err)
	case undecodable != nil:
		return row{}, undecodable
	case o < found.first || o >= found.end() || found.end() > end:
		return row{}, corrupt("the partition ends at offset %d, but its offset index has no valid entry for offset %d", end, o)
	}
	return found, nil
}

// rowsFrom returns some rows, up to most where that is more than one, from the one that holds an offset on, and before end. It finishes the scan
// before anything else is read, so that a view need not allow both at once.
func rowsFrom(v store.View, prefix []byte, o, end raftcore.Offset, most int) ([]row, error) {
	r, err := rowAt(v, prefix, o, end)
	if err != nil {
		return nil, err
	}
	rows := []row{r}
	if r.end() >= end { // the common case of a reader at the end: one seek is enough
		return rows, nil
	}
	var undecodable error
	err = v.Scan(rowKey(prefix, r.end()), rowKey(prefix, end), false, func(key, value []byte) bool {
		if r, undecodable = decodeRow(prefix, key, value); undecodable == nil {
			rows = append(rows, r)
		}
		return undecodable == nil && len(rows) < most
	})
	if err != nil {
		return nil, fmt.Errorf("partition: read the offset index from offset %d: %w", o, err)
	}
	return rows, undecodable
}

// filler fills a chunk.
type filler struct {
	chunk Chunk
	src   Source
	room  int
	times bool // see Room.Times
	full  bool // nothing more is added
	last  bool // no more rows are looked at
}

// fitting returns the rows whose entries are worth reading: one at least in a chunk, and no other that has not room as a whole. It would
// be read again for what is left of it.
func (f *filler) fitting(rows []row, b *bounds, expect func(int)) []row {
	bytes := 0
	for i := range rows {
		size := rowBytes(rows[i:], b)
		if (i > 0 || len(f.chunk.Batches) > 0) && size > f.room-bytes {
			rows, f.last = rows[:i], true
			break
		}
		bytes += size
	}
	if expect != nil {
		expect(bytes)
	}
	return rows
}

// rowBytes returns how many bytes of batches the first of some rows has; 0 when the next one is not there to tell.
func rowBytes(rows []row, b *bounds) int {
	end := rows[0].startBytes
	if len(rows) > 1 {
		end = rows[1].startBytes
	} else if rows[0].end() == b.next {
		end = b.endBytes
	}
	return int(max(end, rows[0].startBytes) - rows[0].startBytes)
}

// addRow adds the batches of one entry.
func (f *filler) addRow(r *row) error {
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
	if f.times {
		epoch = int32(uint32(r.timeMillis / 1000)) // until 2106
	}
	offset, refused := r.first, r.refused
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

// add takes one batch, unless it lies before what is wanted or does not fit. It stays where it is in the entry's data: of a chunk
// only the first and the last entry have others in them that are not wanted.
func (f *filler) add(payload []byte, offset raftcore.Offset, count int, epoch int32) {
	end := offset + raftcore.Offset(count)
	if end <= f.chunk.Next {
		return
	}
	if len(f.chunk.Batches) > 0 && len(payload) > f.room {
		f.full = true
		return
	}
	recordbatch.SetBase(payload, int64(offset), epoch)
	f.chunk.Batches = append(f.chunk.Batches, payload)
	f.chunk.Next = end
	f.room -= len(payload)
}
