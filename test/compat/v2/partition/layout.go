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
	boundsKeySpace   = 0
	indexRowKeySpace = 1
	sessionKeySpace  = 2
)

// Format versions, stored in the first byte of each value. Version 1 of the bounds record and of
// index rows has no byte counts or truncation fields, which are decoded as 0.
const (
	boundsVersion  = 2
	rowVersion     = 2
	sessionVersion = 1
)

// Maximum encoded sizes of the values, used to size buffers.
const (
	boundsBytesMax = 1 + 6*binary.MaxVarintLen64
	// rowBytesMax excludes skippedPayloadIndexes, which add up to binary.MaxVarintLen32 bytes each.
	rowBytesMax     = 1 + 5*binary.MaxVarintLen64
	sessionBytesMax = 1 + binary.MaxVarintLen16 + 2*binary.MaxVarintLen64 + 1 + dedupWindowBatches*(2*binary.MaxVarintLen32+binary.MaxVarintLen64)
	keySuffixBytes  = 1 + 8
)

// offsetMax is the highest valid offset in stored state. It is far from overflowing an int64.
const offsetMax = 1 << 62

// logBounds is the stored summary of a partition: its offset range, latest timestamp and byte
// counts.
type logBounds struct {
	highWatermark     raftcore.Offset // offset of the next record
	logStart          raftcore.Offset
	latestEntryMillis int64 // the highest timestamp of any applied entry
	// Both are byte positions in the sequence of all batches ever appended. endBytePosition is its
	// end. startBytePosition is the start of the Raft entry that contains logStart.
	endBytePosition, startBytePosition uint64
	compactableRaftIndex               raftcore.Index // last fully deleted Raft entry, or 0
}

// retainedBytes returns the total size of the stored batches.
func (b *logBounds) retainedBytes() int64 { return int64(b.endBytePosition - b.startBytePosition) }

// offsetIndexRow is one row of the offset index. It maps a range of record offsets to the Raft
// entry that holds those records.
type offsetIndexRow struct {
	firstOffset       raftcore.Offset // stored in the row's key, not its value
	entryIndex        raftcore.Index
	entryTimeMillis   int64  // the entry's time; never lower than an earlier row's
	recordCount       int64  // number of records in the accepted batches
	startBytePosition uint64 // cumulative size of all batches before this row
	// Sorted indexes of the entry's payloads that are rejected batches or truncations.
	skippedPayloadIndexes []uint64
}

func (r *offsetIndexRow) endOffset() raftcore.Offset {
	return r.firstOffset + raftcore.Offset(r.recordCount)
}

func appendStoreKey(dst, prefix []byte, space byte, id uint64) []byte {
	dst = append(dst, prefix...)
	dst = append(dst, space)
	return binary.BigEndian.AppendUint64(dst, id)
}

func boundsKey(prefix []byte) []byte { return append(bytes.Clone(prefix), boundsKeySpace) }

func indexRowKey(prefix []byte, first raftcore.Offset) []byte {
	return appendStoreKey(nil, prefix, indexRowKeySpace, uint64(first))
}

func appendBounds(dst []byte, b logBounds) []byte {
	dst = append(dst, boundsVersion)
	dst = binary.AppendUvarint(dst, uint64(b.highWatermark))
	dst = binary.AppendUvarint(dst, uint64(b.logStart))
	dst = binary.AppendVarint(dst, b.latestEntryMillis)
	dst = binary.AppendUvarint(dst, b.endBytePosition)
	dst = binary.AppendUvarint(dst, b.startBytePosition)
	return binary.AppendUvarint(dst, uint64(b.compactableRaftIndex))
}

func appendIndexRow(dst []byte, r *offsetIndexRow) []byte {
	dst = append(dst, rowVersion)
	dst = binary.AppendUvarint(dst, uint64(r.entryIndex))
	dst = binary.AppendVarint(dst, r.entryTimeMillis)
	dst = binary.AppendUvarint(dst, uint64(r.recordCount))
	dst = binary.AppendUvarint(dst, r.startBytePosition)
	dst = binary.AppendUvarint(dst, uint64(len(r.skippedPayloadIndexes)))
	for _, ordinal := range r.skippedPayloadIndexes {
		dst = binary.AppendUvarint(dst, ordinal)
	}
	return dst
}

func appendProducerSession(dst []byte, s *producerSession) []byte {
	dst = append(dst, sessionVersion)
	dst = binary.AppendUvarint(dst, uint64(s.epoch))
	dst = binary.AppendUvarint(dst, s.recordsInEpoch)
	dst = binary.AppendVarint(dst, s.lastUsedMillis)
	dst = append(dst, byte(s.dedupWindowLen))
	for _, w := range s.recentBatches() {
		dst = binary.AppendUvarint(dst, uint64(w.baseSequence))
		dst = binary.AppendUvarint(dst, uint64(w.count))
		dst = binary.AppendUvarint(dst, uint64(w.offset))
	}
	return dst
}

// fieldDecoder reads varints from a stored value. It sets failed if a varint is missing or longer
// than necessary, so that each value has exactly one valid encoding.
type fieldDecoder struct {
	version byte
	rest    []byte
	failed  bool
}

// newFieldDecoder returns a decoder for the fields after the value's version byte. If the version
// is above versionMax, the decoder starts in the failed state.
func newFieldDecoder(value []byte, versionMax byte) fieldDecoder {
	if len(value) == 0 || value[0] == 0 || value[0] > versionMax {
		return fieldDecoder{failed: true}
	}
	return fieldDecoder{version: value[0], rest: value[1:]}
}

func (f *fieldDecoder) uvarint() uint64 {
	v, n := binary.Uvarint(f.rest)
	f.advance(n)
	return v
}

// uvarintUpTo reads a number and sets failed if the number exceeds limit.
func (f *fieldDecoder) uvarintUpTo(limit uint64) uint64 {
	v := f.uvarint()
	f.failed = f.failed || v > limit
	return v
}

func (f *fieldDecoder) varint() int64 {
	v, n := binary.Varint(f.rest)
	f.advance(n)
	return v
}

func (f *fieldDecoder) advance(n int) {
	if n <= 0 || n > 1 && f.rest[n-1] == 0 {
		f.rest, f.failed = nil, true
		return
	}
	f.rest = f.rest[n:]
}

// fullyDecoded reports whether all fields were valid and no bytes are left.
func (f *fieldDecoder) fullyDecoded() bool { return !f.failed && len(f.rest) == 0 }

// loadBounds reads the bounds record. It returns zero bounds if the partition has never applied an
// entry.
func loadBounds(v store.View, prefix []byte) (logBounds, error) {
	value, err := v.Get(boundsKey(prefix))
	if errors.Is(err, store.ErrNotFound) {
		return logBounds{}, nil
	}
	if err != nil {
		return logBounds{}, fmt.Errorf("partition: machine record: %w", err)
	}
	f := newFieldDecoder(value, boundsVersion)
	b := logBounds{highWatermark: raftcore.Offset(f.uvarintUpTo(offsetMax)), logStart: raftcore.Offset(f.uvarintUpTo(offsetMax)), latestEntryMillis: f.varint()}
	if f.version >= 2 {
		b.endBytePosition, b.startBytePosition, b.compactableRaftIndex = f.uvarintUpTo(math.MaxInt64), f.uvarint(), raftcore.Index(f.uvarint())
	}
	if !f.fullyDecoded() || b.logStart > b.highWatermark || b.startBytePosition > b.endBytePosition || b.logStart == b.highWatermark && b.retainedBytes() != 0 {
		return logBounds{}, corruptError("machine record %x", value)
	}
	return b, nil
}

// idFromKey returns the number at the end of a row or session key, or math.MaxUint64 if the key has
// the wrong length.
func idFromKey(prefix, key []byte) uint64 {
	if len(key) != len(prefix)+keySuffixBytes {
		return math.MaxUint64
	}
	return binary.BigEndian.Uint64(key[len(key)-8:])
}

func decodeIndexRow(prefix, key, value []byte) (offsetIndexRow, error) {
	f := newFieldDecoder(value, rowVersion)
	r := offsetIndexRow{firstOffset: raftcore.Offset(idFromKey(prefix, key)), entryIndex: raftcore.Index(f.uvarint()),
		entryTimeMillis: f.varint(), recordCount: int64(f.uvarintUpTo(offsetMax))}
	if f.version >= 2 {
		r.startBytePosition = f.uvarint()
	}
	if n := f.uvarint(); n > 0 && n <= uint64(len(f.rest)) { // each index takes a byte or more
		r.skippedPayloadIndexes = make([]uint64, n)
	} else if n > 0 {
		f.failed = true
	}
	for i := range r.skippedPayloadIndexes {
		r.skippedPayloadIndexes[i] = f.uvarint()
		f.failed = f.failed || i > 0 && r.skippedPayloadIndexes[i] <= r.skippedPayloadIndexes[i-1]
	}
	if !f.fullyDecoded() || r.firstOffset < 0 || r.firstOffset > offsetMax || r.recordCount == 0 || r.endOffset() > offsetMax {
		return offsetIndexRow{}, corruptError("index row %x: %x", key, value)
	}
	return r, nil
}

func decodeSession(prefix, key, value []byte) (*producerSession, error) {
	f := newFieldDecoder(value, sessionVersion)
	s := &producerSession{id: int64(idFromKey(prefix, key)), epoch: int16(f.uvarintUpTo(math.MaxInt16)), recordsInEpoch: f.uvarint(), lastUsedMillis: f.varint()}
	n := f.uvarint()
	if f.failed || s.id < 0 || n == 0 || n > dedupWindowBatches {
		return nil, corruptError("session %x: %x", key, value)
	}
	for range n {
		b := dedupBatchMetadata{baseSequence: int32(f.uvarintUpTo(math.MaxInt32)), count: int32(f.uvarintUpTo(math.MaxInt32)), offset: raftcore.Offset(f.uvarintUpTo(offsetMax))}
		f.failed = f.failed || b.count == 0
		s.addToDedupWindow(b)
	}
	if !f.fullyDecoded() {
		return nil, corruptError("session %x: %x", key, value)
	}
	return s, nil
}
