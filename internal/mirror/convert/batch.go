package convert

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"math"
	"slices"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
)

// InflatedBytesMax limits the size of a source batch after decompression.
const InflatedBytesMax = 64 << 20

// offsetMax is the highest offset at which a topic can be created.
const offsetMax = 1 << 60

// Positions and flags in a batch header. Package recordbatch cannot parse the source's headers,
// because it rejects empty batches and the delete horizon flag.
const (
	lengthAt          = 8
	lengthEnd         = 12
	magicAt           = 16
	crcAt             = 17
	attributesAt      = 21
	flagsAt           = 22
	lastOffsetDeltaAt = 23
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
	bytes                 []byte
	baseOffset, endOffset int64
	producerID            int64
}

// parseFirstBatch parses the batch at the start of b. ok is false if b holds only a part of a
// batch, as the end of a fetch response may.
func parseFirstBatch(b []byte) (batch sourceBatch, ok bool, err error) {
	if len(b) <= magicAt {
		return batch, false, nil
	}

	length := int64(int32(binary.BigEndian.Uint32(b[lengthAt:]))) + lengthEnd
	switch {
	case b[magicAt] < 2:
		return batch, false, ErrOldFormat
	case b[magicAt] > 2 || length < recordbatch.HeaderBytes:
		return batch, false, fmt.Errorf("%w: format %d, length %d", recordbatch.ErrMalformed, b[magicAt], length)
	case length > int64(len(b)):
		return batch, false, nil
	}

	b = b[:length]
	if binary.BigEndian.Uint32(b[crcAt:]) != crc32.Checksum(b[attributesAt:], crc32cTable) {
		return batch, false, recordbatch.ErrCorrupt
	}

	base := int64(binary.BigEndian.Uint64(b))
	lastDelta := int64(int32(binary.BigEndian.Uint32(b[lastOffsetDeltaAt:])))
	if base < 0 || base > offsetMax || lastDelta < 0 {
		return batch, false, fmt.Errorf("%w: base offset %d, last offset delta %d",
			recordbatch.ErrMalformed, base, lastDelta)
	}

	return sourceBatch{
		bytes:      b,
		baseOffset: base,
		endOffset:  base + lastDelta + 1,
		producerID: int64(binary.BigEndian.Uint64(b[producerIDAt:])),
	}, true, nil
}

func (b *sourceBatch) hasFlag(flag byte) bool { return b.bytes[flagsAt]&flag != 0 }

func (b *sourceBatch) codec() recordbatch.Codec {
	return recordbatch.Codec(b.bytes[flagsAt] & codecMask)
}

func (b *sourceBatch) recordCount() int64 {
	return int64(binary.BigEndian.Uint32(b.bytes[recordCountAt:]))
}

// withoutProducer returns a copy of b that belongs to no producer and no transaction. A foreign
// producer ID could collide with one of this cluster, whose batches would then count as duplicates.
//
// Clearing the delete horizon flag changes no timestamp, because the records' timestamps are
// relative to the header field that holds the horizon.
func (b *sourceBatch) withoutProducer() []byte {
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

// isStorable reports whether the nodes accept the encoding of a batch without a producer. They do
// not if compaction has removed its last record, or if it is too large.
func isStorable(batch []byte, codec recordbatch.Codec, bytesMax int) bool {
	if len(batch) > bytesMax {
		return false
	}

	var err error
	if codec != recordbatch.Plain {
		batch, err = recordbatch.InflateStrict(batch)
	}
	if err == nil {
		_, err = recordbatch.ValidateStored(batch, recordbatch.Limits{
			RecordBytesMax: math.MaxInt,
			BatchBytesMax:  math.MaxInt,
		})
	}
	return err == nil
}

// forEachPart decompresses a batch, and calls f with uncompressed parts of at most bytesMax bytes
// that hold the records from the given offset on. It stops when f returns false or an error.
func forEachPart(batch []byte, from int64, bytesMax int, f func(part []byte) (more bool, err error)) error {
	// Try the usual limit first, because the higher one needs a large buffer.
	plain, err := recordbatch.Inflate(batch)
	if err != nil {
		plain, err = recordbatch.InflateUpTo(batch, InflatedBytesMax)
	}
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
