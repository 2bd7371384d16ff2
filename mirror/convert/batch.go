package convert

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"slices"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
)

// InflatedBytesMax limits the size of a source batch after decompression.
const InflatedBytesMax = recordbatch.LargeBatchBytesMax

// offsetMax is the highest offset at which a topic can be created.
const offsetMax = 1 << 60

// Positions and flags in a batch header. Package recordbatch cannot parse the source's headers,
// because it rejects empty batches and the delete horizon flag.
const (
	lengthAt          = 8
	lengthEnd         = 12
	leaderEpochAt     = 12
	magicAt           = 16
	crcAt             = 17
	attributesAt      = 21
	flagsAt           = 22
	lastOffsetDeltaAt = 23
	firstTimestampAt  = 27
	maxTimestampAt    = 35
	producerIDAt      = 43
	recordCountAt     = 57

	codecMask         = 0x07
	transactionalFlag = 0x10
	controlFlag       = 0x20
	deleteHorizonFlag = 0x40
)

var crc32cTable = crc32.MakeTable(crc32.Castagnoli)

// sourceBatch is a batch from a fetch response, with a verified checksum.
type sourceBatch struct {
	bytes                 []byte            // in format 2
	isConverted           bool              // from format 0 or 1; bytes is then uncompressed
	fetchedBytes          int               // the size in the response
	codec                 recordbatch.Codec // the codec at the source
	baseOffset, endOffset int64
	producerID            int64
	// decodeErr is set for a message of format 0 or 1 that cannot be converted. bytes then holds a
	// placeholder record, which must not be compared or copied.
	decodeErr error
}

// parseFirstBatch parses the batch at the start of b. ok is false if b holds only a part of a
// batch, as the end of a fetch response may. from is the offset after the previous batch.
func parseFirstBatch(b []byte, from, highWatermark int64) (batch sourceBatch, ok bool, err error) {
	if len(b) <= magicAt {
		return batch, false, nil
	}

	length := int64(int32(binary.BigEndian.Uint32(b[lengthAt:]))) + lengthEnd
	switch {
	case b[magicAt] < 2:
		return parseLegacyBatch(b, from, highWatermark)
	case b[magicAt] > 2 || length < recordbatch.HeaderBytes:
		return batch, false, fmt.Errorf("%w: format %d, length %d", recordbatch.ErrMalformed, b[magicAt], length)
	case length > int64(len(b)):
		return batch, false, nil
	}

	b = b[:length]
	if binary.BigEndian.Uint32(b[crcAt:]) != crc32.Checksum(b[attributesAt:], crc32cTable) {
		return batch, false, recordbatch.ErrCorrupt
	}

	base := baseOffsetOf(b)
	lastDelta := int64(int32(binary.BigEndian.Uint32(b[lastOffsetDeltaAt:])))
	if base < 0 || base > offsetMax || lastDelta < 0 {
		return batch, false, fmt.Errorf("%w: base offset %d, last offset delta %d",
			recordbatch.ErrMalformed, base, lastDelta)
	}

	return sourceBatch{
		bytes:        b,
		fetchedBytes: len(b),
		codec:        codecOf(b),
		baseOffset:   base,
		endOffset:    base + lastDelta + 1,
		producerID:   int64(binary.BigEndian.Uint64(b[producerIDAt:])),
	}, true, nil
}

func (b *sourceBatch) hasFlag(flag byte) bool { return b.bytes[flagsAt]&flag != 0 }

func (b *sourceBatch) recordCount() int64 {
	return int64(binary.BigEndian.Uint32(b.bytes[recordCountAt:]))
}

func (b *sourceBatch) header() SourceHeader {
	return SourceHeader{
		LeaderEpoch:        int32(binary.BigEndian.Uint32(b.bytes[leaderEpochAt:])),
		MaxTimestampMillis: int64(binary.BigEndian.Uint64(b.bytes[maxTimestampAt:])),
	}
}

// withoutProducer returns the batch without its producer and transaction, in memory that does not
// alias the response. A foreign producer ID could collide with one of this cluster, whose batches
// would then count as duplicates.
//
// Clearing the delete horizon flag changes no timestamp, because the records' timestamps are
// relative to the header field that holds the horizon.
func (b *sourceBatch) withoutProducer() []byte {
	if b.isConverted {
		return b.bytes
	}

	clean := slices.Clone(b.bytes)
	clean[flagsAt] &^= transactionalFlag | controlFlag | deleteHorizonFlag
	recordbatch.SetProducer(clean, recordbatch.None)
	return clean
}

// isAbortMarker reports whether a control batch aborts a transaction.
func (b *sourceBatch) isAbortMarker() (isAbort bool, err error) {
	if b.recordCount() == 0 {
		return false, nil
	}

	// The key is a 16-bit version and a 16-bit type, which is 0 for an abort.
	err = recordbatch.Keys(b.withoutProducer(), func(r recordbatch.KeyedRecord) bool {
		isAbort = len(r.Key) >= 4 && binary.BigEndian.Uint16(r.Key[2:]) == 0
		return false
	})
	return isAbort, err
}

// isStorable reports whether the nodes accept a batch without a producer as it is. They do not if
// compaction has removed its last record, or if the batch or one of its records is too large.
func isStorable(batch []byte, limits recordbatch.Limits) bool {
	if len(batch) > limits.BatchBytesMax {
		return false
	}

	var err error
	if codecOf(batch) != recordbatch.Plain {
		batch, err = recordbatch.InflateStrict(batch)
		limits.BatchBytesMax = recordbatch.InflatedBytesMax
	}
	if err == nil {
		_, err = recordbatch.ValidateStored(batch, limits)
	}
	return err == nil
}

// decompress returns the uncompressed form of a batch, which may be the batch itself.
func decompress(batch []byte) ([]byte, error) {
	if codecOf(batch) == recordbatch.Plain {
		return batch, nil
	}
	return recordbatch.InflateLarge(batch)
}

// decodeAll returns the uncompressed form of a batch, or an error if any record is malformed.
func decodeAll(batch []byte) ([]byte, error) {
	plain, err := decompress(batch)
	if err != nil {
		return nil, err
	}
	return plain, recordbatch.Times(plain, func(_, _ int64) bool { return true })
}

// forEachPart decompresses a batch, and calls f with uncompressed parts of at most bytesMax bytes
// that hold the records from the given offset on. It stops when f returns false or an error.
func forEachPart(batch []byte, from int64, bytesMax int, f func(part []byte) (more bool, err error)) error {
	plain, err := decompress(batch)
	if err != nil {
		return err
	}

	var partErr error
	err = recordbatch.Split(plain, from, bytesMax, func(part []byte) (more bool) {
		more, partErr = f(part)
		return more && partErr == nil
	})
	if err != nil {
		return err
	}
	return partErr
}

// cutAtOversized returns the records of a part that precede its first record above the limits, or
// nil if there are none. The error describes that record. The function may overwrite part.
func cutAtOversized(part []byte, limits recordbatch.Limits) (storable []byte, err error) {
	if _, err := recordbatch.ValidateStored(part, limits); err == nil {
		return part, nil
	}

	count, lastOffset := 0, int64(0)
	err = forEachPart(part, 0, 0, func(single []byte) (bool, error) {
		offset := baseOffsetOf(single)
		if _, err := recordbatch.ValidateStored(single, limits); err != nil {
			cause := fmt.Errorf("%w: the encoded record has %d bytes, and the limit is %d",
				recordbatch.ErrRecordTooLarge, len(single)-recordbatch.HeaderBytes,
				min(limits.RecordBytesMax, limits.BatchBytesMax-recordbatch.HeaderBytes))
			return false, &UncopyableError{From: offset, To: offset + 1, Cause: cause}
		}

		count++
		lastOffset = offset
		return true, nil
	})
	if count == 0 {
		return nil, err
	}

	size := recordbatch.HeaderBytes
	for range count {
		length, lengthBytes := binary.Varint(part[size:])
		size += lengthBytes + int(length)
	}
	return sealBatch(part[:size], count, lastOffset), err
}

// sealBatch completes the header of a batch without a producer, after its records have changed.
func sealBatch(batch []byte, count int, lastOffset int64) []byte {
	binary.BigEndian.PutUint32(batch[lengthAt:], uint32(len(batch)-lengthEnd))
	binary.BigEndian.PutUint32(batch[lastOffsetDeltaAt:], uint32(lastOffset-baseOffsetOf(batch)))
	binary.BigEndian.PutUint32(batch[recordCountAt:], uint32(count))
	recordbatch.SetProducer(batch, recordbatch.None) // updates the checksum
	return batch
}

func baseOffsetOf(batch []byte) int64 { return int64(binary.BigEndian.Uint64(batch)) }

func codecOf(batch []byte) recordbatch.Codec { return recordbatch.Codec(batch[flagsAt] & codecMask) }
