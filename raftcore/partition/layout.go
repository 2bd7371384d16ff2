package partition

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"math"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/internal/varint"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// These constants are the key spaces of a partition in the node's database. A key space is the
// first key byte after the partition's key prefix, and identifies the type of the stored value.
const (
	stateKeySpace              = 0
	offsetIndexKeySpace        = store.RowKeySpace
	producerSessionKeySpace    = 2
	timeIndexKeySpace          = 3
	packKeySpace               = 4
	compactionHistoryKeySpace  = 5
	transactionKeySpace        = 6
	abortedTransactionKeySpace = 7
	shareKeySpace              = 8
	remoteObjectKeySpace       = 9
	spilledRangeKeySpace       = 10
)

// The first byte of each stored value is its format version. Older builds reject unknown formats,
// so a new format is written only once the cluster version allows it:
//
//   - stateFormat3 requires raftcore.Version3.
//   - stateFormat4 and indexRowFormat3 (for offset index rows) require raftcore.Version4.
//   - stateFormat5, stateFormat6 and indexRowFormat4 require raftcore.Version8. They are used only
//     for values that need their additional fields.
//   - stateFormat7 requires raftcore.Version10, and is used only for a tiered partition.
//   - stateFormat8 requires raftcore.Version12, and is used only while copiedTimeMillis is set.
const (
	stateFormat8          = 8
	stateFormat7          = 7
	stateFormat6          = 6
	stateFormat5          = 5
	stateFormat4          = 4
	stateFormat3          = 3
	stateFormat2          = 2
	indexRowFormat4       = 4
	indexRowFormat3       = 3
	indexRowFormat2       = 2
	producerSessionFormat = 1
	timeIndexBlockFormat  = 1
)

// These are upper bounds on the encoded sizes of stored values, used to allocate buffers.
const (
	stateBytesMax = 1 + 28*binary.MaxVarintLen64
	// indexRowBytesMax excludes the row's skippedPayloadIndexes, which take one varint each.
	indexRowBytesMax        = 1 + 6*binary.MaxVarintLen64
	timeIndexBlockBytesMax  = 1 + binary.MaxVarintLen64
	producerSessionBytesMax = 1 + binary.MaxVarintLen16 + 2*binary.MaxVarintLen64 + 1 +
		dedupWindowBatches*(2*binary.MaxVarintLen32+binary.MaxVarintLen64)
	keySuffixBytes = 1 + 8
)

// offsetMax is the largest offset allowed in stored state. It keeps offset arithmetic from
// overflowing.
const offsetMax = 1 << 62

// partitionState is the persistent state of a partition, apart from its indexes and its
// per-producer deduplication state.
type partitionState struct {
	highWatermark raftcore.Offset // offset of the next record
	logStart      raftcore.Offset
	// logAppendTimeMillis is the latest time, by the Raft leader's clock, of any applied entry.
	logAppendTimeMillis int64
	// copiedTimeMillis is the append time of the last batch if that batch was copied with its
	// original time, and 0 otherwise.
	copiedTimeMillis int64
	// totalBytesWritten is the total size of all batches ever appended. bytesBeforeLogStart is the
	// part of that total in Raft entries whose records have all been deleted or compacted. The rest
	// is the size of the batches that the offset index still covers.
	totalBytesWritten, bytesBeforeLogStart uint64
	lastDeletableRaftIndex                 raftcore.Index // last Raft entry whose records are all deleted, or 0

	clusterVersion raftcore.Version // cluster version used to apply entries; never decreases
	// ProducerExpiry commands set these two offsets. A producer session whose last batch is before
	// sessionExpiryCutoff is deleted. A session whose last batch is before dedupWindowTrimCutoff
	// keeps only that batch for deduplication.
	sessionExpiryCutoff, dedupWindowTrimCutoff raftcore.Offset

	// openTimeIndexBlock accumulates the maximum timestamp of the newest offset index rows, until
	// there are enough rows to store a block of the time index. It is used from cluster version 4
	// on.
	openTimeIndexBlock timeIndexBlock

	compaction   CompactionState
	transactions transactionOffsets
	remote       RemoteState
}

// firstIndexedOffset returns the first offset that the offset index covers. Earlier records have
// been deleted, or have been compacted or offloaded and are looked up in a separate index.
func (b *partitionState) firstIndexedOffset() raftcore.Offset {
	return max(b.logStart, b.compaction.PackedEnd, b.remote.End)
}

// hasCompactedRange reports whether the log starts with a range of offsets that compaction has
// already processed. The surviving records of that range are stored in Raft entries called packs.
func (b *partitionState) hasCompactedRange() bool { return b.compaction.PackedEnd > b.logStart }

// retainedBytes returns the total size of the retained batches on the local disk.
func (b *partitionState) retainedBytes() int64 { return b.uncompactedBytes() + b.compaction.PackBytes }

// uncompactedBytes returns the total size of the batches that the offset index covers: those that
// are retained and not compacted yet.
func (b *partitionState) uncompactedBytes() int64 {
	return int64(b.totalBytesWritten - b.bytesBeforeLogStart)
}

// offsetIndexRow is an entry of the offset index. It maps a range of offsets to the Raft entry that
// holds them.
type offsetIndexRow struct {
	firstOffset raftcore.Offset // also the row's key
	raftIndex   raftcore.Index
	// logAppendTimeMillis is the latest time, by the Raft leader's clock, of this or any earlier
	// Raft entry, or the original append time of copied batches. It never decreases from row to row.
	logAppendTimeMillis   int64
	offsetCount           int64  // number of offsets in the range, including any gaps
	cumulativeBytesBefore uint64 // total size of all batches written before this row
	// skippedPayloadIndexes lists the payloads of the Raft entry that reads must skip: control
	// commands and rejected batches. The indexes are ascending.
	skippedPayloadIndexes []uint64
	hasTimestamp          bool  // whether maxTimestamp is set; true in rows written from Version4 on
	maxTimestamp          int64 // largest client timestamp of the row's records
	// keepsOriginalOffsets is true if the Raft entry has a batch that is stored at the offset in
	// its options (see AppendOptions.KeepOffsets).
	keepsOriginalOffsets bool
}

func (r *offsetIndexRow) endOffset() raftcore.Offset {
	return r.firstOffset + raftcore.Offset(r.offsetCount)
}

func appendKey(dst, prefix []byte, space byte, id uint64) []byte {
	dst = append(dst, prefix...)
	dst = append(dst, space)
	return binary.BigEndian.AppendUint64(dst, id)
}

func partitionStateKey(prefix []byte) []byte { return append(bytes.Clone(prefix), stateKeySpace) }

func indexRowKey(prefix []byte, first raftcore.Offset) []byte {
	return appendKey(make([]byte, 0, len(prefix)+keySuffixBytes), prefix, offsetIndexKeySpace, uint64(first))
}

func timeIndexBlockKey(prefix []byte, end raftcore.Offset) []byte {
	return appendKey(nil, prefix, timeIndexKeySpace, uint64(end))
}

// stateFormatForVersion returns the format in which the partition state is stored at cluster
// version v.
func stateFormatForVersion(v raftcore.Version) byte {
	switch {
	case !v.Has(raftcore.FeatureStoredClusterVersion):
		return stateFormat2
	case !v.Has(raftcore.FeatureTimeIndex):
		return stateFormat3
	default:
		return stateFormat4
	}
}

func appendPartitionState(dst []byte, b partitionState) []byte {
	version := stateFormatForVersion(b.clusterVersion)
	if b.copiedTimeMillis != 0 {
		version = stateFormat8
	} else if b.remote != (RemoteState{}) {
		version = stateFormat7
	} else if b.transactions != (transactionOffsets{}) {
		version = stateFormat6
	} else if b.compaction != (CompactionState{}) {
		version = stateFormat5
	}

	dst = append(dst, version)
	dst = binary.AppendUvarint(dst, uint64(b.highWatermark))
	dst = binary.AppendUvarint(dst, uint64(b.logStart))
	dst = binary.AppendVarint(dst, b.logAppendTimeMillis)
	dst = binary.AppendUvarint(dst, b.totalBytesWritten)
	dst = binary.AppendUvarint(dst, b.bytesBeforeLogStart)
	dst = binary.AppendUvarint(dst, uint64(b.lastDeletableRaftIndex))

	if version >= stateFormat3 {
		dst = binary.AppendUvarint(dst, uint64(b.clusterVersion))
		dst = binary.AppendUvarint(dst, uint64(b.sessionExpiryCutoff))
		dst = binary.AppendUvarint(dst, uint64(b.dedupWindowTrimCutoff))
	}

	if version >= stateFormat4 {
		dst = binary.AppendUvarint(dst, b.openTimeIndexBlock.offsetIndexRowCount)
		// The timestamp is stored relative to logAppendTimeMillis, which makes the varint short.
		dst = binary.AppendVarint(dst, b.openTimeIndexBlock.maxTimestamp-b.logAppendTimeMillis)
	}

	if version >= stateFormat5 {
		dst = b.compaction.appendTo(dst)
	}
	if version >= stateFormat6 {
		dst = b.transactions.appendTo(dst)
	}
	if version >= stateFormat7 {
		dst = b.remote.appendTo(dst)
	}
	if version >= stateFormat8 {
		dst = binary.AppendUvarint(dst, uint64(b.copiedTimeMillis))
	}
	return dst
}

func appendIndexRow(dst []byte, r *offsetIndexRow) []byte {
	version := byte(indexRowFormat2)
	if r.keepsOriginalOffsets {
		version = indexRowFormat4
	} else if r.hasTimestamp {
		version = indexRowFormat3
	}

	dst = append(dst, version)
	dst = binary.AppendUvarint(dst, uint64(r.raftIndex))
	dst = binary.AppendVarint(dst, r.logAppendTimeMillis)
	dst = binary.AppendUvarint(dst, uint64(r.offsetCount))
	dst = binary.AppendUvarint(dst, r.cumulativeBytesBefore)
	if r.hasTimestamp {
		dst = binary.AppendVarint(dst, r.maxTimestamp-r.logAppendTimeMillis)
	}

	dst = binary.AppendUvarint(dst, uint64(len(r.skippedPayloadIndexes)))
	for _, ordinal := range r.skippedPayloadIndexes {
		dst = binary.AppendUvarint(dst, ordinal)
	}
	return dst
}

// appendTimeIndexBlock appends the encoding of a time index block to dst. A block records the
// largest timestamp in a range of offsets. The end of that range is stored in the database key, not
// here.
func appendTimeIndexBlock(dst []byte, maxTimestamp int64) []byte {
	return binary.AppendVarint(append(dst, timeIndexBlockFormat), maxTimestamp)
}

func appendProducerSession(dst []byte, s *producerSession, window []batchMeta) []byte {
	dst = append(dst, producerSessionFormat)
	dst = binary.AppendUvarint(dst, uint64(s.epoch))
	dst = binary.AppendUvarint(dst, s.recordsWritten)
	dst = binary.AppendVarint(dst, s.lastUsedMillis)
	dst = append(dst, byte(len(window)+1))
	for i := range window {
		dst = appendBatchMeta(dst, &window[i])
	}
	return appendBatchMeta(dst, &s.lastBatch)
}

func appendBatchMeta(dst []byte, b *batchMeta) []byte {
	dst = binary.AppendUvarint(dst, uint64(b.baseSequence))
	dst = binary.AppendUvarint(dst, uint64(b.recordCount))
	return binary.AppendUvarint(dst, uint64(b.offset))
}

// varintFieldDecoder reads varints from a stored value. After a missing or invalid varint, its
// malformed field stays true. A varint that is longer than necessary is invalid, so that each value
// has exactly one encoding.
type varintFieldDecoder struct {
	formatVersion byte
	unreadBytes   []byte
	malformed     bool
}

// newVarintFieldDecoder reads the format version of value, which must be in [oldest, newest].
func newVarintFieldDecoder(value []byte, oldest, newest byte) varintFieldDecoder {
	if len(value) == 0 || value[0] < oldest || value[0] > newest {
		return varintFieldDecoder{malformed: true}
	}
	return varintFieldDecoder{formatVersion: value[0], unreadBytes: value[1:]}
}

func (f *varintFieldDecoder) uvarint() uint64 {
	v, n := varint.Uvarint(f.unreadBytes)
	f.advance(n)
	return v
}

// uvarintAtMost reads a uvarint, and marks the value as malformed if it exceeds limit.
func (f *varintFieldDecoder) uvarintAtMost(limit uint64) uint64 {
	v := f.uvarint()
	f.malformed = f.malformed || v > limit
	return v
}

// offset reads a uvarint that must be a valid offset.
func (f *varintFieldDecoder) offset() raftcore.Offset {
	return raftcore.Offset(f.uvarintAtMost(offsetMax))
}

func (f *varintFieldDecoder) varint() int64 {
	v, n := varint.Varint(f.unreadBytes)
	f.advance(n)
	return v
}

func (f *varintFieldDecoder) advance(n int) {
	if n == 0 {
		f.unreadBytes = nil
		f.malformed = true
		return
	}
	f.unreadBytes = f.unreadBytes[n:]
}

// fullyDecoded reports whether the whole value was consumed without error.
func (f *varintFieldDecoder) fullyDecoded() bool { return !f.malformed && len(f.unreadBytes) == 0 }

// PutInitialState writes the initial state of a partition whose log starts at the given offset
// instead of 0. b must be the write batch that creates the partition's Raft group. Only cluster
// version 4 and later support such partitions.
func PutInitialState(b *store.Batch, prefix []byte, first raftcore.Offset) {
	b.Set(partitionStateKey(prefix), appendPartitionState(nil, partitionState{
		highWatermark:  first,
		logStart:       first,
		clusterVersion: raftcore.FeatureNonzeroFirstOffset.Version(),
	}))
}

// loadPartitionState reads the partition state. It returns the zero state for a partition that
// starts at offset 0 and has never applied an entry.
func loadPartitionState(v store.View, prefix []byte) (partitionState, error) {
	value, err := v.Get(partitionStateKey(prefix))
	if errors.Is(err, store.ErrNotFound) {
		return partitionState{}, nil
	}
	if err != nil {
		return partitionState{}, fmt.Errorf("partition: read the stored partition state: %w", err)
	}

	f := newVarintFieldDecoder(value, stateFormat2, stateFormat8)
	b := partitionState{
		highWatermark:       raftcore.Offset(f.uvarintAtMost(offsetMax)),
		logStart:            raftcore.Offset(f.uvarintAtMost(offsetMax)),
		logAppendTimeMillis: f.varint(),
	}

	b.totalBytesWritten, b.bytesBeforeLogStart, b.lastDeletableRaftIndex =
		f.uvarintAtMost(math.MaxInt64), f.uvarint(), raftcore.Index(f.uvarint())
	if f.formatVersion >= stateFormat3 {
		b.clusterVersion = raftcore.Version(f.uvarintAtMost(uint64(raftcore.LatestSupportedVersion)))
		b.sessionExpiryCutoff, b.dedupWindowTrimCutoff =
			raftcore.Offset(f.uvarintAtMost(uint64(b.highWatermark))),
			raftcore.Offset(f.uvarintAtMost(uint64(b.highWatermark)))
		f.malformed = f.malformed || !b.clusterVersion.Has(raftcore.FeatureProducerExpiry) ||
			b.sessionExpiryCutoff > b.dedupWindowTrimCutoff
	}

	if f.formatVersion >= stateFormat4 {
		b.openTimeIndexBlock = timeIndexBlock{
			offsetIndexRowCount: f.uvarintAtMost(math.MaxInt32),
			maxTimestamp:        b.logAppendTimeMillis + f.varint(),
		}
		f.malformed = f.malformed || !b.clusterVersion.Has(raftcore.FeatureTimeIndex)
	}

	if f.formatVersion >= stateFormat5 {
		b.compaction = f.readCompactionState(b.highWatermark)
		f.malformed = f.malformed || !b.clusterVersion.Has(raftcore.FeatureCompaction) ||
			!b.hasCompactedRange() && b.compaction.PackBytes != 0
	}

	if f.formatVersion >= stateFormat6 {
		b.transactions = f.readTransactionOffsets(b.highWatermark)
	}
	if f.formatVersion >= stateFormat7 {
		b.remote = f.readRemoteState(&b)
	}
	if f.formatVersion >= stateFormat8 {
		b.copiedTimeMillis = f.readAppendTime()
		f.malformed = f.malformed || !b.clusterVersion.Has(raftcore.FeatureCompleteCopies) ||
			b.copiedTimeMillis > b.logAppendTimeMillis
	}
	if !f.fullyDecoded() || b.logStart > b.highWatermark || b.bytesBeforeLogStart > b.totalBytesWritten ||
		b.firstIndexedOffset() == b.highWatermark && b.uncompactedBytes() != 0 {
		return partitionState{}, corruptErrorf("cannot decode the stored partition state %x", value)
	}
	return b, nil
}

// idFromKey returns the offset or producer ID at the end of a key, or math.MaxUint64 if the key has
// the wrong length.
func idFromKey(prefix, key []byte) uint64 {
	if len(key) != len(prefix)+keySuffixBytes {
		return math.MaxUint64
	}
	return binary.BigEndian.Uint64(key[len(key)-8:])
}

func decodeIndexRow(prefix, key, value []byte) (offsetIndexRow, error) {
	f := newVarintFieldDecoder(value, indexRowFormat2, indexRowFormat4)
	r := offsetIndexRow{
		firstOffset:           raftcore.Offset(idFromKey(prefix, key)),
		raftIndex:             raftcore.Index(f.uvarint()),
		logAppendTimeMillis:   f.varint(),
		offsetCount:           int64(f.uvarintAtMost(offsetMax)),
		cumulativeBytesBefore: f.uvarint(),
		keepsOriginalOffsets:  f.formatVersion >= indexRowFormat4,
	}

	r.hasTimestamp = f.formatVersion >= indexRowFormat3
	if r.hasTimestamp {
		r.maxTimestamp = r.logAppendTimeMillis + f.varint()
	}

	// Each payload index takes at least one byte. Checking n against the remaining bytes keeps a
	// corrupt value from causing a huge allocation.
	if n := f.uvarint(); n > 0 && n <= uint64(len(f.unreadBytes)) {
		r.skippedPayloadIndexes = make([]uint64, n)
	} else if n > 0 {
		f.malformed = true
	}

	for i := range r.skippedPayloadIndexes {
		r.skippedPayloadIndexes[i] = f.uvarint()
		f.malformed = f.malformed || i > 0 && r.skippedPayloadIndexes[i] <= r.skippedPayloadIndexes[i-1]
	}

	if !f.fullyDecoded() || r.firstOffset < 0 || r.firstOffset > offsetMax || r.offsetCount == 0 ||
		r.endOffset() > offsetMax {
		return offsetIndexRow{}, corruptErrorf("cannot decode the offset index entry with key %x and value %x",
			key, value)
	}
	return r, nil
}

// decodeTimeIndexBlock returns a time index block's end offset and maximum timestamp.
func decodeTimeIndexBlock(prefix, key, value []byte) (end raftcore.Offset, maxTimestamp int64, err error) {
	f := newVarintFieldDecoder(value, timeIndexBlockFormat, timeIndexBlockFormat)
	end = raftcore.Offset(idFromKey(prefix, key))
	maxTimestamp = f.varint()
	if !f.fullyDecoded() || end <= 0 || end > offsetMax {
		err = corruptErrorf("cannot decode the timestamp index entry with key %x and value %x", key, value)
	}
	return end, maxTimestamp, err
}

// decodeProducerSession decodes a producer's stored deduplication state. The producer's latest
// batch is returned in s.lastBatch, and its earlier batches in window[:s.dedupWindowLen].
func decodeProducerSession(prefix, key, value []byte) (s producerSession, window dedupWindow, err error) {
	f := newVarintFieldDecoder(value, producerSessionFormat, producerSessionFormat)
	s = producerSession{
		producerID:     int64(idFromKey(prefix, key)),
		epoch:          int16(f.uvarintAtMost(math.MaxInt16)),
		recordsWritten: f.uvarint(),
		lastUsedMillis: f.varint(),
	}

	n := f.uvarint()
	if f.malformed || s.producerID < 0 || n == 0 || n > dedupWindowBatches {
		return s, window, corruptErrorf("cannot decode the producer state with key %x and value %x", key, value)
	}

	s.dedupWindowLen = int8(n - 1)
	for i := range s.dedupWindowLen {
		window[i] = f.readBatchMeta()
	}

	s.lastBatch = f.readBatchMeta()
	if !f.fullyDecoded() {
		return s, window, corruptErrorf("cannot decode the producer state with key %x and value %x", key, value)
	}
	return s, window, nil
}

func (f *varintFieldDecoder) readBatchMeta() batchMeta {
	b := batchMeta{
		baseSequence: int32(f.uvarintAtMost(math.MaxInt32)),
		recordCount:  int32(f.uvarintAtMost(math.MaxInt32)),
		offset:       raftcore.Offset(f.uvarintAtMost(offsetMax)),
	}
	f.malformed = f.malformed || b.recordCount == 0
	return b
}
