package recordbatch

import (
	"encoding/binary"
	"fmt"
	"math"
	"slices"
)

// Upper bounds on the encoding overhead of one record header and of one record, in bytes.
const (
	headerOverheadBytesMax = 2 * binary.MaxVarintLen32
	recordOverheadBytesMax = 1 + 5*binary.MaxVarintLen32 + binary.MaxVarintLen64
)

// EncodedBytesMax returns an upper bound on the number of bytes that r adds to a batch.
func (r *Record) EncodedBytesMax() int {
	return r.Bytes() + recordOverheadBytesMax + headerOverheadBytesMax*len(r.Headers)
}

// Encode appends one uncompressed batch of rs to dst, growing dst at most once. On error it returns
// dst unchanged. The base offset is 0 and the leader epoch is -1 until SetBase is called.
func Encode(dst []byte, p Producer, rs []Record) ([]byte, error) { return encode(dst, p, rs, false) }

// EncodeWithOffsets is like Encode, but keeps the records' offsets. They must ascend, may have
// gaps, and must be less than 2^31 apart. The base offset is the offset of the first record.
func EncodeWithOffsets(dst []byte, p Producer, rs []Record) ([]byte, error) {
	for i := range rs {
		if o := rs[i].Offset; o < 0 || i > 0 && o <= rs[i-1].Offset || o-rs[0].Offset > math.MaxInt32 {
			return dst, malformedError("records",
				"cannot encode record %d with offset %d: offsets must ascend from 0 or more, "+
					"and be less than 2^31 apart", i, o)
		}
	}
	return encode(dst, p, rs, true)
}

func encode(dst []byte, p Producer, rs []Record, keepOffsets bool) ([]byte, error) {
	if err := checkProducerAndCount(p, len(rs)); err != nil {
		return dst, err
	}

	bytesMax := HeaderBytes
	for i := range rs {
		bytesMax += rs[i].EncodedBytesMax()
	}

	if err := checkBatchSize(bytesMax); err != nil {
		return dst, err
	}

	dst = slices.Grow(dst, bytesMax)
	start := len(dst)
	dst = dst[:start+HeaderBytes]
	first := rs[0].TimestampMillis
	latest := rs[0].TimestampMillis

	for i := range rs {
		latest = max(latest, rs[i].TimestampMillis)
		delta := i
		if keepOffsets {
			delta = int(rs[i].Offset - rs[0].Offset)
		}
		dst = appendRecord(dst, &rs[i], delta, first)
	}

	batch := dst[start:]
	putHeader(batch, p, len(rs), first, latest)
	if keepOffsets {
		SetBase(batch, rs[0].Offset, -1)
		binary.BigEndian.PutUint32(batch[lastOffsetDeltaAt:], uint32(rs[len(rs)-1].Offset-rs[0].Offset))
		SetProducer(batch, p) // updates the checksum
	}
	return dst, nil
}

func checkProducerAndCount(p Producer, count int) error {
	if count == 0 || count > math.MaxInt32 {
		return malformedError("record count", "cannot encode a batch of %d records", count)
	}
	if p.ID < -1 || p.ID >= 0 && (p.Epoch < 0 || p.Sequence < 0) {
		return malformedError("producer", "cannot encode a batch with producer ID %d, epoch %d and base sequence %d: "+
			"all three must be 0 or greater, or the producer ID must be -1 (no idempotence)", p.ID, p.Epoch, p.Sequence)
	}
	return nil
}

func checkBatchSize(bytesMax int) error {
	if bytesMax > math.MaxInt32 {
		return fmt.Errorf(
			"%w: the encoded batch could take up to %d bytes, but the record batch format allows at most %d",
			ErrBatchTooLarge, bytesMax, math.MaxInt32)
	}
	return nil
}

func putHeader(b []byte, p Producer, count int, firstMillis, latestMillis int64) {
	SetBase(b, 0, -1)
	binary.BigEndian.PutUint32(b[batchLengthAt:], uint32(len(b)-leaderEpochAt))
	b[magicAt] = magicV2
	binary.BigEndian.PutUint16(b[attributesAt:], 0)
	binary.BigEndian.PutUint32(b[lastOffsetDeltaAt:], uint32(count-1))
	binary.BigEndian.PutUint64(b[firstTimestampAt:], uint64(firstMillis))
	binary.BigEndian.PutUint64(b[maxTimestampAt:], uint64(latestMillis))
	binary.BigEndian.PutUint32(b[recordCountAt:], uint32(count))
	SetProducer(b, p)
}

// appendRecord encodes r. The length prefix is computed in advance to avoid moving the encoded
// bytes afterwards.
func appendRecord(dst []byte, r *Record, delta int, firstMillis int64) []byte {
	timestampDelta := r.TimestampMillis - firstMillis
	size := 1 + varintSize(timestampDelta) + varintSize(int64(delta)) + nullableBytesSize(r.Key) +
		nullableBytesSize(r.Value) +
		varintSize(int64(len(r.Headers)))
	for i := range r.Headers {
		h := &r.Headers[i]
		size += varintSize(int64(len(h.Key))) + len(h.Key) + nullableBytesSize(h.Value)
	}

	dst = appendVarint(dst, int64(size))
	dst = append(dst, 0) // attributes, unused in the format
	dst = appendVarint(dst, timestampDelta)
	dst = appendVarint(dst, int64(delta))
	dst = appendNullableBytes(dst, r.Key)
	dst = appendNullableBytes(dst, r.Value)
	dst = appendVarint(dst, int64(len(r.Headers)))

	for i := range r.Headers {
		h := &r.Headers[i]
		dst = appendVarint(dst, int64(len(h.Key)))
		dst = append(dst, h.Key...)
		dst = appendNullableBytes(dst, h.Value)
	}

	return dst
}

// appendNullableBytes appends b with a length prefix. A nil slice is encoded as length -1.
func appendNullableBytes(dst, b []byte) []byte {
	if b == nil {
		return appendVarint(dst, -1)
	}
	dst = appendVarint(dst, int64(len(b)))
	return append(dst, b...)
}

func nullableBytesSize(b []byte) int {
	if b == nil {
		return 1
	}
	return varintSize(int64(len(b))) + len(b)
}

// appendVarint appends v as a zigzag varint. Most values fit in one byte, and that path is inlined.
func appendVarint(dst []byte, v int64) []byte {
	if u := zigzag(v); u < 0x80 {
		return append(dst, byte(u))
	}
	return binary.AppendVarint(dst, v)
}

func varintSize(v int64) int {
	n := 1
	for u := zigzag(v); u >= 0x80; u >>= 7 {
		n++
	}
	return n
}

func zigzag(v int64) uint64 { return uint64(v<<1) ^ uint64(v>>63) }
