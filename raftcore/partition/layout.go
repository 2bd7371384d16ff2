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

// The key spaces under the machine's prefix.
const (
	recordSpace  = 0
	rowSpace     = 1
	sessionSpace = 2
	blockSpace   = 3
)

// Versions of values: their first byte. Earlier builds refuse those that they do not know: version 3 of the record is written from
// raftcore.Version3 on, its version 4 and version 3 of rows from raftcore.Version4 on.
const (
	recordVersion  = 4
	recordVersion3 = 3
	recordVersion2 = 2
	rowVersion     = 3
	rowVersion2    = 2
	sessionVersion = 1
	blockVersion   = 1
)

// Most bytes of the values, for sizing buffers.
const (
	recordBytesMax  = 1 + 11*binary.MaxVarintLen64
	rowBytesMax     = 1 + 6*binary.MaxVarintLen64 // and binary.MaxVarintLen32 per batch not accepted
	blockBytesMax   = 1 + binary.MaxVarintLen64
	sessionBytesMax = 1 + binary.MaxVarintLen16 + 2*binary.MaxVarintLen64 + 1 + windowBatches*(2*binary.MaxVarintLen32+binary.MaxVarintLen64)
	idBytes         = 1 + 8
)

// offsetMax is the last offset that stored state can be about: far from overflow.
const offsetMax = 1 << 62

// bounds is the machine record.
type bounds struct {
	next       raftcore.Offset // the high watermark: offset of the next record
	logStart   raftcore.Offset
	timeMillis int64 // largest time of any entry
	// Bytes of batches before next and before the row that holds logStart, over the partition's whole life.
	endBytes, startBytes uint64
	discarded            raftcore.Index // the last entry that has no record from logStart on, by truncation; 0 = none

	version raftcore.Version // by whose rules the machine goes; it never falls
	// By the latest Forgetting: sessions whose latest batch is before forgotten go, those before short remember that one only.
	forgotten, short raftcore.Offset

	open block // from Version4 on: the rows behind the last stored block
}

// bytes is the size of the batches that are stored.
func (b *bounds) bytes() int64 { return int64(b.endBytes - b.startBytes) }

// row says where the records from offset first on are.
type row struct {
	first      raftcore.Offset // the key
	index      raftcore.Index
	timeMillis int64    // of the entry; never smaller than an earlier row's
	records    int64    // in accepted batches
	startBytes uint64   // of batches before this row, over the partition's whole life
	refused    []uint64 // ordinals of the entry's payloads that are not accepted batches, ascending
	timed      bool     // it has latest: it was stored by the rules of Version4
	latest     int64    // the largest time that a record has from its client
}

func (r *row) end() raftcore.Offset { return r.first + raftcore.Offset(r.records) }

func appendID(dst, prefix []byte, space byte, id uint64) []byte {
	dst = append(dst, prefix...)
	dst = append(dst, space)
	return binary.BigEndian.AppendUint64(dst, id)
}

func recordKey(prefix []byte) []byte { return append(bytes.Clone(prefix), recordSpace) }

func rowKey(prefix []byte, first raftcore.Offset) []byte {
	return appendID(nil, prefix, rowSpace, uint64(first))
}

func blockKey(prefix []byte, end raftcore.Offset) []byte {
	return appendID(nil, prefix, blockSpace, uint64(end))
}

// recordVersionOf is the version in which a machine writes its record.
func recordVersionOf(v raftcore.Version) byte {
	switch {
	case !v.Has(raftcore.FeatureVersionedState):
		return recordVersion2
	case !v.Has(raftcore.FeatureTimeIndex):
		return recordVersion3
	default:
		return recordVersion
	}
}

func appendRecord(dst []byte, b bounds) []byte {
	version := recordVersionOf(b.version)
	dst = append(dst, version)
	dst = binary.AppendUvarint(dst, uint64(b.next))
	dst = binary.AppendUvarint(dst, uint64(b.logStart))
	dst = binary.AppendVarint(dst, b.timeMillis)
	dst = binary.AppendUvarint(dst, b.endBytes)
	dst = binary.AppendUvarint(dst, b.startBytes)
	dst = binary.AppendUvarint(dst, uint64(b.discarded))
	if version >= recordVersion3 {
		dst = binary.AppendUvarint(dst, uint64(b.version))
		dst = binary.AppendUvarint(dst, uint64(b.forgotten))
		dst = binary.AppendUvarint(dst, uint64(b.short))
	}
	if version >= recordVersion {
		dst = binary.AppendUvarint(dst, b.open.rows)
		dst = binary.AppendVarint(dst, b.open.latest-b.timeMillis) // small as a rule
	}
	return dst
}

func appendRow(dst []byte, r *row) []byte {
	version := byte(rowVersion2)
	if r.timed {
		version = rowVersion
	}
	dst = append(dst, version)
	dst = binary.AppendUvarint(dst, uint64(r.index))
	dst = binary.AppendVarint(dst, r.timeMillis)
	dst = binary.AppendUvarint(dst, uint64(r.records))
	dst = binary.AppendUvarint(dst, r.startBytes)
	if r.timed {
		dst = binary.AppendVarint(dst, r.latest-r.timeMillis)
	}
	dst = binary.AppendUvarint(dst, uint64(len(r.refused)))
	for _, ordinal := range r.refused {
		dst = binary.AppendUvarint(dst, ordinal)
	}
	return dst
}

// appendBlock appends the value of a block; its key says where it ends.
func appendBlock(dst []byte, latest int64) []byte {
	return binary.AppendVarint(append(dst, blockVersion), latest)
}

func appendSession(dst []byte, s *session, window []batch) []byte {
	dst = append(dst, sessionVersion)
	dst = binary.AppendUvarint(dst, uint64(s.epoch))
	dst = binary.AppendUvarint(dst, s.written)
	dst = binary.AppendVarint(dst, s.timeMillis)
	dst = append(dst, byte(len(window)+1))
	for i := range window {
		dst = appendBatch(dst, &window[i])
	}
	return appendBatch(dst, &s.last)
}

func appendBatch(dst []byte, b *batch) []byte {
	dst = binary.AppendUvarint(dst, uint64(b.base))
	dst = binary.AppendUvarint(dst, uint64(b.count))
	return binary.AppendUvarint(dst, uint64(b.offset))
}

// fields takes numbers off a value. The first that is not there, or not in its shortest form, makes it bad for
// good: a value has one encoding, the one that is written.
type fields struct {
	version byte
	rest    []byte
	bad     bool
}

// open takes the version off a value, which must be one of those that are known.
func open(value []byte, oldest, newest byte) fields {
	if len(value) == 0 || value[0] < oldest || value[0] > newest {
		return fields{bad: true}
	}
	return fields{version: value[0], rest: value[1:]}
}

func (f *fields) uvarint() uint64 {
	v, n := binary.Uvarint(f.rest)
	f.advance(n)
	return v
}

// upTo takes a number that is at most top.
func (f *fields) upTo(top uint64) uint64 {
	v := f.uvarint()
	f.bad = f.bad || v > top
	return v
}

func (f *fields) varint() int64 {
	v, n := binary.Varint(f.rest)
	f.advance(n)
	return v
}

func (f *fields) advance(n int) {
	if n <= 0 || n > 1 && f.rest[n-1] == 0 {
		f.rest, f.bad = nil, true
		return
	}
	f.rest = f.rest[n:]
}

// done says whether the value had the fields taken from it and nothing else.
func (f *fields) done() bool { return !f.bad && len(f.rest) == 0 }

// PutBirth adds to the first batch of a group that the first record of the partition gets another offset than 0. It takes a cluster of
// raftcore.Version4.
func PutBirth(b *store.Batch, prefix []byte, first raftcore.Offset) {
	b.Set(recordKey(prefix), appendRecord(nil, bounds{next: first, logStart: first, version: raftcore.FeatureFirstOffsets.Version()}))
}

// loadBounds returns the zero bounds for a partition that has never applied an entry and begins at 0.
func loadBounds(v store.View, prefix []byte) (bounds, error) {
	value, err := v.Get(recordKey(prefix))
	if errors.Is(err, store.ErrNotFound) {
		return bounds{}, nil
	}
	if err != nil {
		return bounds{}, fmt.Errorf("partition: read the stored partition state: %w", err)
	}
	f := open(value, recordVersion2, recordVersion)
	b := bounds{next: raftcore.Offset(f.upTo(offsetMax)), logStart: raftcore.Offset(f.upTo(offsetMax)), timeMillis: f.varint()}
	b.endBytes, b.startBytes, b.discarded = f.upTo(math.MaxInt64), f.uvarint(), raftcore.Index(f.uvarint())
	if f.version >= recordVersion3 {
		b.version = raftcore.Version(f.upTo(uint64(raftcore.VersionKnown)))
		b.forgotten, b.short = raftcore.Offset(f.upTo(uint64(b.next))), raftcore.Offset(f.upTo(uint64(b.next)))
		f.bad = f.bad || !b.version.Has(raftcore.FeatureProducerExpiry) || b.forgotten > b.short
	}
	if f.version >= recordVersion {
		b.open = block{rows: f.upTo(math.MaxInt32), latest: b.timeMillis + f.varint()}
		f.bad = f.bad || !b.version.Has(raftcore.FeatureTimeIndex)
	}
	if !f.done() || b.logStart > b.next || b.startBytes > b.endBytes || b.logStart == b.next && b.bytes() != 0 {
		return bounds{}, corrupt("cannot decode the stored partition state %x", value)
	}
	return b, nil
}

// idOf returns the number at the end of a row's or session's key; the largest one for a key of another length.
func idOf(prefix, key []byte) uint64 {
	if len(key) != len(prefix)+idBytes {
		return math.MaxUint64
	}
	return binary.BigEndian.Uint64(key[len(key)-8:])
}

func decodeRow(prefix, key, value []byte) (row, error) {
	f := open(value, rowVersion2, rowVersion)
	r := row{first: raftcore.Offset(idOf(prefix, key)), index: raftcore.Index(f.uvarint()),
		timeMillis: f.varint(), records: int64(f.upTo(offsetMax)), startBytes: f.uvarint()}
	if r.timed = f.version >= rowVersion; r.timed {
		r.latest = r.timeMillis + f.varint()
	}
	if n := f.uvarint(); n > 0 && n <= uint64(len(f.rest)) { // each takes a byte at least
		r.refused = make([]uint64, n)
	} else if n > 0 {
		f.bad = true
	}
	for i := range r.refused {
		r.refused[i] = f.uvarint()
		f.bad = f.bad || i > 0 && r.refused[i] <= r.refused[i-1]
	}
	if !f.done() || r.first < 0 || r.first > offsetMax || r.records == 0 || r.end() > offsetMax {
		return row{}, corrupt("cannot decode the offset index entry with key %x and value %x", key, value)
	}
	return r, nil
}

// decodeBlock returns where a block ends, and the largest time of its records.
func decodeBlock(prefix, key, value []byte) (end raftcore.Offset, latest int64, err error) {
	f := open(value, blockVersion, blockVersion)
	end, latest = raftcore.Offset(idOf(prefix, key)), f.varint()
	if !f.done() || end <= 0 || end > offsetMax {
		err = corrupt("cannot decode the timestamp index entry with key %x and value %x", key, value)
	}
	return end, latest, err
}

// decodeSession returns a session and what it remembers before its latest batch: the first s.length of window.
func decodeSession(prefix, key, value []byte) (s session, window earlier, err error) {
	f := open(value, sessionVersion, sessionVersion)
	s = session{id: int64(idOf(prefix, key)), epoch: int16(f.upTo(math.MaxInt16)), written: f.uvarint(), timeMillis: f.varint()}
	n := f.uvarint()
	if f.bad || s.id < 0 || n == 0 || n > windowBatches {
		return s, window, corrupt("cannot decode the producer state with key %x and value %x", key, value)
	}
	s.length = int8(n - 1)
	for i := range s.length {
		window[i] = f.batch()
	}
	if s.last = f.batch(); !f.done() {
		return s, window, corrupt("cannot decode the producer state with key %x and value %x", key, value)
	}
	return s, window, nil
}

func (f *fields) batch() batch {
	b := batch{base: int32(f.upTo(math.MaxInt32)), count: int32(f.upTo(math.MaxInt32)), offset: raftcore.Offset(f.upTo(offsetMax))}
	f.bad = f.bad || b.count == 0
	return b
}
