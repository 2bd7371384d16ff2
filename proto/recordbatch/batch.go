package recordbatch

import (
	"encoding/binary"
	"hash/crc32"
	"math"
)

// HeaderBytes is the size of the batch header, which precedes the first record.
const HeaderBytes = 61

// recordBytesMin is the size of the smallest encoded record: seven one-byte fields.
const recordBytesMin = 7

// Byte offsets of the header fields.
const (
	baseOffsetAt      = 0
	batchLengthAt     = 8
	leaderEpochAt     = 12
	magicAt           = 16
	crcAt             = 17
	attributesAt      = 21
	lastOffsetDeltaAt = 23
	firstTimestampAt  = 27
	maxTimestampAt    = 35
	producerIDAt      = 43
	producerEpochAt   = 51
	baseSequenceAt    = 53
	recordCountAt     = 57
)

const (
	magicV2             = 2
	compressionMask     = 0x7
	compressionCodecMax = 4 // the highest codec number (zstd)
	logAppendTimeFlag   = 0x8
	transactionalFlag   = 0x10
	controlFlag         = 0x20
)

var crc32cTable = crc32.MakeTable(crc32.Castagnoli)

// Header is a record header: a key and a value attached to a record.
type Header struct {
	Key   string
	Value []byte // nil is encoded as null
}

// Record is one message in a partition. A nil key or value is null, which differs from empty.
type Record struct {
	Key, Value      []byte
	Headers         []Header
	TimestampMillis int64 // since the Unix epoch
	Offset          int64 // set by Decode, ignored by Encode
}

// Bytes returns the total size of the key, value and headers, which is what the record size limit
// applies to.
func (r *Record) Bytes() int {
	n := len(r.Key) + len(r.Value)
	for i := range r.Headers {
		n += len(r.Headers[i].Key) + len(r.Headers[i].Value)
	}
	return n
}

// Producer holds the producer ID, epoch and base sequence that identify a batch of an idempotent
// producer.
type Producer struct {
	ID       int64
	Epoch    int16
	Sequence int32 // sequence number of the batch's first record
}

// None is the Producer of a non-idempotent batch, which is not deduplicated.
var None = Producer{ID: -1, Epoch: -1, Sequence: -1}

// NextSequence returns the sequence number that follows count records starting at base. Sequence
// numbers wrap from 2^31-1 to 0.
func NextSequence(base int32, count int) int32 {
	return int32((uint32(base) + uint32(count)) & math.MaxInt32)
}

// Info is a decoded batch header.
type Info struct {
	BaseOffset      int64
	LeaderEpoch     int32
	Count           int // number of records
	LastOffsetDelta int32
	ProducerID      int64 // -1 if the producer is not idempotent
	Epoch           int16 // producer epoch
	BaseSequence    int32
	FirstTimestamp  int64 // Unix milliseconds
	MaxTimestamp    int64 // Unix milliseconds
	Compression     int   // a Codec; 0 means uncompressed
	// LogAppendTime reports whether the batch has the timestamp type LogAppendTime. Every record
	// then has the timestamp MaxTimestamp, and the timestamps encoded in the records are unused.
	LogAppendTime bool
	// Transactional reports whether the batch belongs to a transaction. Control reports whether it
	// is the marker at the end of a transaction, which holds no client data.
	Transactional, Control bool
}

// EndOffset returns the offset after the last offset of the batch.
func (i *Info) EndOffset() int64 { return i.BaseOffset + int64(i.LastOffsetDelta) + 1 }

// HasGaps reports whether some offsets of the batch have no record.
func (i *Info) HasGaps() bool { return int64(i.Count) <= int64(i.LastOffsetDelta) }

// ParseHeader decodes the header of b without reading the records. It allocates only on error. It
// checks that:
//
//   - b is exactly one batch of format 2.
//   - The record count matches the last offset delta and fits the batch size.
//   - The only attributes set are the codec and the timestamp type.
func ParseHeader(b []byte) (Info, error) { return parseHeader(b, false) }

// ParseStoredHeader is like ParseHeader, but for batches read from a partition. It also accepts
// transactional batches, transaction markers, and compacted batches, which have fewer records than
// offsets.
func ParseStoredHeader(b []byte) (Info, error) { return parseHeader(b, true) }

func parseHeader(b []byte, isStored bool) (Info, error) {
	if err := checkBatchFraming(b, isStored); err != nil {
		return Info{}, err
	}

	i := Info{
		BaseOffset:      int64(binary.BigEndian.Uint64(b[baseOffsetAt:])),
		LeaderEpoch:     int32(binary.BigEndian.Uint32(b[leaderEpochAt:])),
		Count:           int(int32(binary.BigEndian.Uint32(b[recordCountAt:]))),
		LastOffsetDelta: int32(binary.BigEndian.Uint32(b[lastOffsetDeltaAt:])),
		ProducerID:      int64(binary.BigEndian.Uint64(b[producerIDAt:])),
		Epoch:           int16(binary.BigEndian.Uint16(b[producerEpochAt:])),
		BaseSequence:    int32(binary.BigEndian.Uint32(b[baseSequenceAt:])),
		FirstTimestamp:  int64(binary.BigEndian.Uint64(b[firstTimestampAt:])),
		MaxTimestamp:    int64(binary.BigEndian.Uint64(b[maxTimestampAt:])),
		Compression:     int(b[attributesAt+1] & compressionMask),
		LogAppendTime:   b[attributesAt+1]&logAppendTimeFlag != 0,
		Transactional:   b[attributesAt+1]&transactionalFlag != 0,
		Control:         b[attributesAt+1]&controlFlag != 0,
	}

	if err := i.checkCountAndProducer(len(b), isStored); err != nil {
		return Info{}, err
	}
	return i, nil
}

// checkBatchFraming checks the length, magic byte and attributes of a batch.
func checkBatchFraming(b []byte, isStored bool) error {
	if len(b) < HeaderBytes {
		return malformedError("length", "batch has %d bytes, but the header alone needs %d", len(b), HeaderBytes)
	}
	if b[magicAt] != magicV2 {
		return malformedError("magic", "the batch has format version %d, but only version %d is supported",
			b[magicAt], magicV2)
	}
	if n := int64(int32(binary.BigEndian.Uint32(b[batchLengthAt:]))) + leaderEpochAt; n != int64(len(b)) {
		return malformedError("length", "header declares %d bytes, but the batch has %d", n, len(b))
	}

	allowed := uint16(logAppendTimeFlag)
	if isStored && b[attributesAt+1]&transactionalFlag != 0 {
		allowed |= transactionalFlag | controlFlag
	}
	if a := binary.BigEndian.Uint16(b[attributesAt:]); a&^allowed > compressionCodecMax {
		return malformedError("attributes", "unsupported batch attributes %#x: the compression codec is unknown, "+
			"or an unsupported flag (such as transactional or control) is set", a)
	}
	return nil
}

func (i *Info) checkCountAndProducer(size int, allowGaps bool) error {
	if i.Count < 1 || int32(i.Count-1) > i.LastOffsetDelta || i.HasGaps() && !allowGaps {
		return malformedError("record count", "the batch header has an invalid record count %d: "+
			"the count must be positive and one more than the last offset delta (%d)", i.Count, i.LastOffsetDelta)
	}
	if i.Compression == 0 && i.Count > (size-HeaderBytes)/recordBytesMin {
		return malformedError("record count", "the batch header declares %d records, which cannot fit in %d bytes",
			i.Count, size)
	}
	if i.ProducerID < -1 {
		return malformedError("producer id", "the batch has producer ID %d, but the minimum is -1", i.ProducerID)
	}
	if i.Transactional && i.ProducerID < 0 {
		return malformedError("producer id", "the batch is transactional, but has no producer ID")
	}

	if i.ProducerID >= 0 && (i.Epoch < 0 || i.BaseSequence < 0 && !i.Control) {
		return malformedError("producer",
			"the batch has producer ID %d with a negative epoch (%d) or base sequence (%d)",
			i.ProducerID, i.Epoch, i.BaseSequence)
	}
	return nil
}

// Check verifies the header and checksum of the batch b. It does not parse the records, so it also
// accepts compressed batches. Use it to detect corruption in a batch whose records have already
// passed Validate. It allocates only on error.
func Check(b []byte) (Info, error) { return checkHeaderAndChecksum(b, false) }

// CheckStored is like Check, but for batches read from a partition. Like ParseStoredHeader, it also
// accepts compacted batches, transactional batches and transaction markers.
func CheckStored(b []byte) (Info, error) { return checkHeaderAndChecksum(b, true) }

func checkHeaderAndChecksum(b []byte, isStored bool) (Info, error) {
	info, err := parseHeader(b, isStored)
	if err == nil && !checksumMatches(b) {
		return Info{}, ErrCorrupt
	}
	return info, err
}

// checksumMatches reports whether the CRC in the header matches the batch. b must contain at least
// a full header.
func checksumMatches(b []byte) bool {
	return binary.BigEndian.Uint32(b[crcAt:]) == crc32.Checksum(b[attributesAt:], crc32cTable)
}

// Size returns the length of the batch at the start of b according to its header, or false if b is
// shorter than that.
func Size(b []byte) (int, bool) {
	if len(b) < HeaderBytes {
		return 0, false
	}
	n := int64(binary.BigEndian.Uint32(b[batchLengthAt:])) + leaderEpochAt
	return int(n), n >= HeaderBytes && n <= int64(len(b))
}

// SetBase sets the base offset and leader epoch of b in place. The checksum covers neither field. b
// must have passed ParseHeader.
func SetBase(b []byte, offset int64, leaderEpoch int32) {
	binary.BigEndian.PutUint64(b[baseOffsetAt:], uint64(offset))
	binary.BigEndian.PutUint32(b[leaderEpochAt:], uint32(leaderEpoch))
}

// HasBase reports whether SetBase would leave b unchanged.
func HasBase(b []byte, offset int64, leaderEpoch int32) bool {
	return binary.BigEndian.Uint64(b[baseOffsetAt:]) == uint64(offset) &&
		binary.BigEndian.Uint32(b[leaderEpochAt:]) == uint32(leaderEpoch)
}

// OffsetCount returns how many offsets b spans according to its header, which b must contain in full.
func OffsetCount(b []byte) int64 {
	return int64(int32(binary.BigEndian.Uint32(b[lastOffsetDeltaAt:]))) + 1
}

// RecordCount returns how many records a consumer gets from b: none from a control batch, or from a
// batch that is cut short.
func RecordCount(b []byte) int {
	if _, isWhole := Size(b); !isWhole || binary.BigEndian.Uint16(b[attributesAt:])&controlFlag != 0 {
		return 0
	}
	return int(binary.BigEndian.Uint32(b[recordCountAt:]))
}

// SetMaxTimestamp sets the maximum timestamp of b in place and updates the checksum. Offset lookups
// by timestamp rely on this header field. b must have passed Check.
func SetMaxTimestamp(b []byte, millis int64) {
	if int64(binary.BigEndian.Uint64(b[maxTimestampAt:])) == millis {
		return
	}
	binary.BigEndian.PutUint64(b[maxTimestampAt:], uint64(millis))
	binary.BigEndian.PutUint32(b[crcAt:], crc32.Checksum(b[attributesAt:], crc32cTable))
}

// SetProducer replaces the producer ID, epoch and base sequence of the batch b in place, and
// updates the checksum. This lets a different producer append a stored batch again. Only the header
// changes, so the records may be compressed. b must have passed Check, and p must be a Producer
// that Encode accepts.
func SetProducer(b []byte, p Producer) {
	binary.BigEndian.PutUint64(b[producerIDAt:], uint64(p.ID))
	binary.BigEndian.PutUint16(b[producerEpochAt:], uint16(p.Epoch))
	binary.BigEndian.PutUint32(b[baseSequenceAt:], uint32(p.Sequence))
	binary.BigEndian.PutUint32(b[crcAt:], crc32.Checksum(b[attributesAt:], crc32cTable))
}
