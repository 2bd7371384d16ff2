package partition

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"math"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// Key spaces under the machine's prefix.
const (
	boundsSpace  = 0
	rowSpace     = 1
	sessionSpace = 2
)

// Format versions, stored in the first byte of each value. Version 1 of the bounds record and of
// index rows has no byte counts or truncation fields, so its data counts as zero bytes.
const (
	boundsVersion  = 2
	rowVersion     = 2
	sessionVersion = 1
)

// Maximum encoded sizes of the values, used to size buffers.
const (
	boundsBytesMax  = 1 + 6*binary.MaxVarintLen64
	rowBytesMax     = 1 + 5*binary.MaxVarintLen64 // plus binary.MaxVarintLen32 per refused payload
	sessionBytesMax = 1 + binary.MaxVarintLen16 + 2*binary.MaxVarintLen64 + 1 + windowBatches*(2*binary.MaxVarintLen32+binary.MaxVarintLen64)
	idBytes         = 1 + 8
)

// offsetMax is the highest valid offset in stored state. It is far from overflowing an int64.
const offsetMax = 1 << 62

// bounds is the partition's summary record: its offset range, clock and byte counts.
type bounds struct {
	next       raftcore.Offset // the high watermark: offset of the next record
	logStart   raftcore.Offset
	timeMillis int64 // the log's clock: the highest timestamp of any entry
	// endBytes and startBytes are the cumulative sizes of all batches ever stored before next, and
	// before the row that contains logStart.
	endBytes, startBytes uint64
	discarded            raftcore.Index // last entry whose records are all truncated; 0 if none
}

// bytes returns the total size of the stored batches.
func (b *bounds) bytes() int64 { return int64(b.endBytes - b.startBytes) }

// indexRow maps the offsets from first on to the Raft entry that holds those records.
type indexRow struct {
	first      raftcore.Offset // stored in the key
	index      raftcore.Index
	timeMillis int64    // the entry's time; never lower than an earlier row's
	records    int64    // number of records in the accepted batches
	startBytes uint64   // cumulative size of all batches before this row
	refused    []uint64 // ascending indexes of the entry's payloads that were not stored as batches
}

func (r *indexRow) end() raftcore.Offset { return r.first + raftcore.Offset(r.records) }

func appendID(dst, prefix []byte, space byte, id uint64) []byte {
	dst = append(dst, prefix...)
	dst = append(dst, space)
	return binary.BigEndian.AppendUint64(dst, id)
}

func boundsKey(prefix []byte) []byte { return append(bytes.Clone(prefix), boundsSpace) }

func rowKey(prefix []byte, first raftcore.Offset) []byte {
	return appendID(nil, prefix, rowSpace, uint64(first))
}

func appendBounds(dst []byte, b bounds) []byte {
	dst = append(dst, boundsVersion)
	dst = binary.AppendUvarint(dst, uint64(b.next))
	dst = binary.AppendUvarint(dst, uint64(b.logStart))
	dst = binary.AppendVarint(dst, b.timeMillis)
	dst = binary.AppendUvarint(dst, b.endBytes)
	dst = binary.AppendUvarint(dst, b.startBytes)
	return binary.AppendUvarint(dst, uint64(b.discarded))
}

func appendRow(dst []byte, r *indexRow) []byte {
	dst = append(dst, rowVersion)
	dst = binary.AppendUvarint(dst, uint64(r.index))
	dst = binary.AppendVarint(dst, r.timeMillis)
	dst = binary.AppendUvarint(dst, uint64(r.records))
	dst = binary.AppendUvarint(dst, r.startBytes)
	dst = binary.AppendUvarint(dst, uint64(len(r.refused)))
	for _, ordinal := range r.refused {
		dst = binary.AppendUvarint(dst, ordinal)
	}
	return dst
}

func appendSession(dst []byte, s *session) []byte {
	dst = append(dst, sessionVersion)
	dst = binary.AppendUvarint(dst, uint64(s.epoch))
	dst = binary.AppendUvarint(dst, s.written)
	dst = binary.AppendVarint(dst, s.timeMillis)
	dst = append(dst, byte(s.length))
	for _, w := range s.recentBatches() {
		dst = binary.AppendUvarint(dst, uint64(w.base))
		dst = binary.AppendUvarint(dst, uint64(w.count))
		dst = binary.AppendUvarint(dst, uint64(w.offset))
	}
	return dst
}

// fieldDecoder reads varints from a stored value. A missing or non-minimal varint permanently marks
// the value as bad, so that each value has exactly one valid encoding.
type fieldDecoder struct {
	version byte
	rest    []byte
	bad     bool
}

// newFieldDecoder returns a decoder for the fields after the version byte. A version above newest
// marks the value as bad.
func newFieldDecoder(value []byte, newest byte) fieldDecoder {
	if len(value) == 0 || value[0] == 0 || value[0] > newest {
		return fieldDecoder{bad: true}
	}
	return fieldDecoder{version: value[0], rest: value[1:]}
}

func (f *fieldDecoder) uvarint() uint64 {
	v, n := binary.Uvarint(f.rest)
	f.advance(n)
	return v
}

// uvarintUpTo reads a number and marks the value as bad if it exceeds top.
func (f *fieldDecoder) uvarintUpTo(top uint64) uint64 {
	v := f.uvarint()
	f.bad = f.bad || v > top
	return v
}

func (f *fieldDecoder) varint() int64 {
	v, n := binary.Varint(f.rest)
	f.advance(n)
	return v
}

func (f *fieldDecoder) advance(n int) {
	if n <= 0 || n > 1 && f.rest[n-1] == 0 {
		f.rest, f.bad = nil, true
		return
	}
	f.rest = f.rest[n:]
}

// done reports whether all fields were valid and no bytes are left.
func (f *fieldDecoder) done() bool { return !f.bad && len(f.rest) == 0 }

// loadBounds reads the bounds record. It returns zero bounds if the partition has never applied an
// entry.
func loadBounds(v store.View, prefix []byte) (bounds, error) {
	value, err := v.Get(boundsKey(prefix))
	if errors.Is(err, store.ErrNotFound) {
		return bounds{}, nil
	}
	if err != nil {
		return bounds{}, fmt.Errorf("partition: machine record: %w", err)
	}
	f := newFieldDecoder(value, boundsVersion)
	b := bounds{next: raftcore.Offset(f.uvarintUpTo(offsetMax)), logStart: raftcore.Offset(f.uvarintUpTo(offsetMax)), timeMillis: f.varint()}
	if f.version >= 2 {
		b.endBytes, b.startBytes, b.discarded = f.uvarintUpTo(math.MaxInt64), f.uvarint(), raftcore.Index(f.uvarint())
	}
	if !f.done() || b.logStart > b.next || b.startBytes > b.endBytes || b.logStart == b.next && b.bytes() != 0 {
		return bounds{}, corrupt("machine record %x", value)
	}
	return b, nil
}

// idOf returns the number at the end of a row or session key, or math.MaxUint64 if the key has the
// wrong length.
func idOf(prefix, key []byte) uint64 {
	if len(key) != len(prefix)+idBytes {
		return math.MaxUint64
	}
	return binary.BigEndian.Uint64(key[len(key)-8:])
}

func decodeRow(prefix, key, value []byte) (indexRow, error) {
	f := newFieldDecoder(value, rowVersion)
	r := indexRow{first: raftcore.Offset(idOf(prefix, key)), index: raftcore.Index(f.uvarint()),
		timeMillis: f.varint(), records: int64(f.uvarintUpTo(offsetMax))}
	if f.version >= 2 {
		r.startBytes = f.uvarint()
	}
	if n := f.uvarint(); n > 0 && n <= uint64(len(f.rest)) { // each takes at least one byte
		r.refused = make([]uint64, n)
	} else if n > 0 {
		f.bad = true
	}
	for i := range r.refused {
		r.refused[i] = f.uvarint()
		f.bad = f.bad || i > 0 && r.refused[i] <= r.refused[i-1]
	}
	if !f.done() || r.first < 0 || r.first > offsetMax || r.records == 0 || r.end() > offsetMax {
		return indexRow{}, corrupt("index row %x: %x", key, value)
	}
	return r, nil
}

func decodeSession(prefix, key, value []byte) (*session, error) {
	f := newFieldDecoder(value, sessionVersion)
	s := &session{id: int64(idOf(prefix, key)), epoch: int16(f.uvarintUpTo(math.MaxInt16)), written: f.uvarint(), timeMillis: f.varint()}
	n := f.uvarint()
	if f.bad || s.id < 0 || n == 0 || n > windowBatches {
		return nil, corrupt("session %x: %x", key, value)
	}
	for range n {
		b := batchInfo{base: int32(f.uvarintUpTo(math.MaxInt32)), count: int32(f.uvarintUpTo(math.MaxInt32)), offset: raftcore.Offset(f.uvarintUpTo(offsetMax))}
		f.bad = f.bad || b.count == 0
		s.push(b)
	}
	if !f.done() {
		return nil, corrupt("session %x: %x", key, value)
	}
	return s, nil
}
