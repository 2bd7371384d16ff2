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
	stateSpace   = 0
	rowSpace     = 1
	sessionSpace = 2
	blockSpace   = 3
)

// Format versions, stored in the first byte of each value. Older builds reject unknown formats, so
// state format 3 is written only from raftcore.Version3, and state format 4 and row format 3 only
// from raftcore.Version4.
const (
	stateVersion   = 4
	stateVersion3  = 3
	stateVersion2  = 2
	rowVersion     = 3
	rowVersion2    = 2
	sessionVersion = 1
	blockVersion   = 1
)

// Maximum encoded sizes, used to size buffers.
const (
	stateBytesMax   = 1 + 11*binary.MaxVarintLen64
	rowBytesMax     = 1 + 6*binary.MaxVarintLen64 // plus binary.MaxVarintLen32 per skipped payload
	blockBytesMax   = 1 + binary.MaxVarintLen64
	sessionBytesMax = 1 + binary.MaxVarintLen16 + 2*binary.MaxVarintLen64 + 1 + windowBatches*(2*binary.MaxVarintLen32+binary.MaxVarintLen64)
	keySuffixBytes  = 1 + 8
)

// offsetMax is the largest offset allowed in stored state. It keeps offset arithmetic from
// overflowing.
const offsetMax = 1 << 62

// partitionState is the persistent state of a partition, apart from its indexes and sessions.
type partitionState struct {
	highWatermark raftcore.Offset // offset of the next record
	logStart      raftcore.Offset
	timeMillis    int64 // log time: the largest timestamp of any entry
	// endBytes and startBytes count the batch bytes ever written before the high watermark, and
	// before the row that holds logStart.
	endBytes, startBytes uint64
	discarded            raftcore.Index // last Raft entry that truncation has released, or 0

	version raftcore.Version // cluster version used to apply entries; never decreases
	// A session whose last batch is before expiredBefore is deleted. A session whose last batch is
	// before trimmedBefore keeps only that batch. Both are set by Forgetting commands.
	expiredBefore, trimmedBefore raftcore.Offset

	openBlock timeBlock // rows after the last stored time index block (from Version4)
}

// bytes returns the total size of the retained batches.
func (b *partitionState) bytes() int64 { return int64(b.endBytes - b.startBytes) }

// indexRow is an entry of the offset index. It maps a range of offsets to the Raft entry that holds
// them.
type indexRow struct {
	first        raftcore.Offset // first offset; also the row's key
	index        raftcore.Index
	timeMillis   int64    // log time of the entry; never less than an earlier row's
	records      int64    // number of records in accepted batches
	startBytes   uint64   // batch bytes ever written before this row
	skipped      []uint64 // ascending positions of the payloads that are not accepted batches
	hasTimestamp bool     // maxTimestamp is set, as it is in rows from Version4 on
	maxTimestamp int64    // largest client timestamp of the row's records
}

func (r *indexRow) end() raftcore.Offset { return r.first + raftcore.Offset(r.records) }

func appendKey(dst, prefix []byte, space byte, id uint64) []byte {
	dst = append(dst, prefix...)
	dst = append(dst, space)
	return binary.BigEndian.AppendUint64(dst, id)
}

func stateKey(prefix []byte) []byte { return append(bytes.Clone(prefix), stateSpace) }

func rowKey(prefix []byte, first raftcore.Offset) []byte {
	return appendKey(nil, prefix, rowSpace, uint64(first))
}

func blockKey(prefix []byte, end raftcore.Offset) []byte {
	return appendKey(nil, prefix, blockSpace, uint64(end))
}

// stateVersionOf returns the format in which the partition state is stored at cluster version v.
func stateVersionOf(v raftcore.Version) byte {
	switch {
	case !v.Has(raftcore.FeatureVersionedState):
		return stateVersion2
	case !v.Has(raftcore.FeatureTimeIndex):
		return stateVersion3
	default:
		return stateVersion
	}
}

func appendState(dst []byte, b partitionState) []byte {
	version := stateVersionOf(b.version)
	dst = append(dst, version)
	dst = binary.AppendUvarint(dst, uint64(b.highWatermark))
	dst = binary.AppendUvarint(dst, uint64(b.logStart))
	dst = binary.AppendVarint(dst, b.timeMillis)
	dst = binary.AppendUvarint(dst, b.endBytes)
	dst = binary.AppendUvarint(dst, b.startBytes)
	dst = binary.AppendUvarint(dst, uint64(b.discarded))
	if version >= stateVersion3 {
		dst = binary.AppendUvarint(dst, uint64(b.version))
		dst = binary.AppendUvarint(dst, uint64(b.expiredBefore))
		dst = binary.AppendUvarint(dst, uint64(b.trimmedBefore))
	}
	if version >= stateVersion {
		dst = binary.AppendUvarint(dst, b.openBlock.rows)
		dst = binary.AppendVarint(dst, b.openBlock.maxTimestamp-b.timeMillis) // usually small
	}
	return dst
}

func appendRow(dst []byte, r *indexRow) []byte {
	version := byte(rowVersion2)
	if r.hasTimestamp {
		version = rowVersion
	}
	dst = append(dst, version)
	dst = binary.AppendUvarint(dst, uint64(r.index))
	dst = binary.AppendVarint(dst, r.timeMillis)
	dst = binary.AppendUvarint(dst, uint64(r.records))
	dst = binary.AppendUvarint(dst, r.startBytes)
	if r.hasTimestamp {
		dst = binary.AppendVarint(dst, r.maxTimestamp-r.timeMillis)
	}
	dst = binary.AppendUvarint(dst, uint64(len(r.skipped)))
	for _, ordinal := range r.skipped {
		dst = binary.AppendUvarint(dst, ordinal)
	}
	return dst
}

// appendBlock appends the value of a time index block. The block's end offset is in its key.
func appendBlock(dst []byte, latest int64) []byte {
	return binary.AppendVarint(append(dst, blockVersion), latest)
}

func appendSession(dst []byte, s *session, window []batchMeta) []byte {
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

func appendBatch(dst []byte, b *batchMeta) []byte {
	dst = binary.AppendUvarint(dst, uint64(b.base))
	dst = binary.AppendUvarint(dst, uint64(b.count))
	return binary.AppendUvarint(dst, uint64(b.offset))
}

// fieldDecoder reads varints from a stored value. A missing or non-minimal varint sets bad
// permanently, so each value has exactly one valid encoding.
type fieldDecoder struct {
	version byte
	rest    []byte
	bad     bool
}

// newFieldDecoder reads the format version of value, which must be in [oldest, newest].
func newFieldDecoder(value []byte, oldest, newest byte) fieldDecoder {
	if len(value) == 0 || value[0] < oldest || value[0] > newest {
		return fieldDecoder{bad: true}
	}
	return fieldDecoder{version: value[0], rest: value[1:]}
}

func (f *fieldDecoder) uvarint() uint64 {
	v, n := binary.Uvarint(f.rest)
	f.advance(n)
	return v
}

// upTo reads a uvarint, and sets bad if it exceeds top.
func (f *fieldDecoder) upTo(top uint64) uint64 {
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

// done reports whether the whole value was consumed without error.
func (f *fieldDecoder) done() bool { return !f.bad && len(f.rest) == 0 }

// PutBirth adds to b, the batch that creates the group, the initial state of a partition whose
// offsets start at first instead of 0. It requires cluster version raftcore.Version4.
func PutBirth(b *store.Batch, prefix []byte, first raftcore.Offset) {
	b.Set(stateKey(prefix), appendState(nil, partitionState{highWatermark: first, logStart: first, version: raftcore.FeatureFirstOffsets.Version()}))
}

// loadState reads the partition state. It returns the zero state for a partition that starts at
// offset 0 and has never applied an entry.
func loadState(v store.View, prefix []byte) (partitionState, error) {
	value, err := v.Get(stateKey(prefix))
	if errors.Is(err, store.ErrNotFound) {
		return partitionState{}, nil
	}
	if err != nil {
		return partitionState{}, fmt.Errorf("partition: read the stored partition state: %w", err)
	}
	f := newFieldDecoder(value, stateVersion2, stateVersion)
	b := partitionState{highWatermark: raftcore.Offset(f.upTo(offsetMax)), logStart: raftcore.Offset(f.upTo(offsetMax)), timeMillis: f.varint()}
	b.endBytes, b.startBytes, b.discarded = f.upTo(math.MaxInt64), f.uvarint(), raftcore.Index(f.uvarint())
	if f.version >= stateVersion3 {
		b.version = raftcore.Version(f.upTo(uint64(raftcore.VersionKnown)))
		b.expiredBefore, b.trimmedBefore = raftcore.Offset(f.upTo(uint64(b.highWatermark))), raftcore.Offset(f.upTo(uint64(b.highWatermark)))
		f.bad = f.bad || !b.version.Has(raftcore.FeatureProducerExpiry) || b.expiredBefore > b.trimmedBefore
	}
	if f.version >= stateVersion {
		b.openBlock = timeBlock{rows: f.upTo(math.MaxInt32), maxTimestamp: b.timeMillis + f.varint()}
		f.bad = f.bad || !b.version.Has(raftcore.FeatureTimeIndex)
	}
	if !f.done() || b.logStart > b.highWatermark || b.startBytes > b.endBytes || b.logStart == b.highWatermark && b.bytes() != 0 {
		return partitionState{}, corrupt("cannot decode the stored partition state %x", value)
	}
	return b, nil
}

// keyID returns the offset or producer ID at the end of a key, or math.MaxUint64 if the key has the
// wrong length.
func keyID(prefix, key []byte) uint64 {
	if len(key) != len(prefix)+keySuffixBytes {
		return math.MaxUint64
	}
	return binary.BigEndian.Uint64(key[len(key)-8:])
}

func decodeRow(prefix, key, value []byte) (indexRow, error) {
	f := newFieldDecoder(value, rowVersion2, rowVersion)
	r := indexRow{first: raftcore.Offset(keyID(prefix, key)), index: raftcore.Index(f.uvarint()),
		timeMillis: f.varint(), records: int64(f.upTo(offsetMax)), startBytes: f.uvarint()}
	if r.hasTimestamp = f.version >= rowVersion; r.hasTimestamp {
		r.maxTimestamp = r.timeMillis + f.varint()
	}
	if n := f.uvarint(); n > 0 && n <= uint64(len(f.rest)) { // each takes at least one byte
		r.skipped = make([]uint64, n)
	} else if n > 0 {
		f.bad = true
	}
	for i := range r.skipped {
		r.skipped[i] = f.uvarint()
		f.bad = f.bad || i > 0 && r.skipped[i] <= r.skipped[i-1]
	}
	if !f.done() || r.first < 0 || r.first > offsetMax || r.records == 0 || r.end() > offsetMax {
		return indexRow{}, corrupt("cannot decode the offset index entry with key %x and value %x", key, value)
	}
	return r, nil
}

// decodeBlock returns a time index block's end offset and maximum timestamp.
func decodeBlock(prefix, key, value []byte) (end raftcore.Offset, latest int64, err error) {
	f := newFieldDecoder(value, blockVersion, blockVersion)
	end, latest = raftcore.Offset(keyID(prefix, key)), f.varint()
	if !f.done() || end <= 0 || end > offsetMax {
		err = corrupt("cannot decode the timestamp index entry with key %x and value %x", key, value)
	}
	return end, latest, err
}

// decodeSession decodes a session. The first s.windowLen elements of window are the batches before
// its last one.
func decodeSession(prefix, key, value []byte) (s session, window batchWindow, err error) {
	f := newFieldDecoder(value, sessionVersion, sessionVersion)
	s = session{id: int64(keyID(prefix, key)), epoch: int16(f.upTo(math.MaxInt16)), written: f.uvarint(), timeMillis: f.varint()}
	n := f.uvarint()
	if f.bad || s.id < 0 || n == 0 || n > windowBatches {
		return s, window, corrupt("cannot decode the producer state with key %x and value %x", key, value)
	}
	s.windowLen = int8(n - 1)
	for i := range s.windowLen {
		window[i] = f.batch()
	}
	if s.last = f.batch(); !f.done() {
		return s, window, corrupt("cannot decode the producer state with key %x and value %x", key, value)
	}
	return s, window, nil
}

func (f *fieldDecoder) batch() batchMeta {
	b := batchMeta{base: int32(f.upTo(math.MaxInt32)), count: int32(f.upTo(math.MaxInt32)), offset: raftcore.Offset(f.upTo(offsetMax))}
	f.bad = f.bad || b.count == 0
	return b
}
