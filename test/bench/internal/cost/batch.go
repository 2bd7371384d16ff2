package cost

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// These are positions in a Kafka record batch.
const (
	lengthStart          = 8
	lengthEnd            = 12 // the batch's length field counts the bytes from here
	crcStart             = 17
	crcEnd               = 21 // the CRC covers the bytes from here
	lastOffsetDeltaStart = 23
	sequenceStart        = 53
	sequenceEnd          = 57
	headerEnd            = 61
)

var crcTable = crc32.MakeTable(crc32.Castagnoli)

// batch is an encoded record batch. All batches of a run differ only in their sequence number.
type batch struct {
	data    []byte
	records int64
}

func newBatch(w workload, producerID int64) batch {
	now := time.Now().UnixMilli()
	b := kmsg.RecordBatch{
		Magic:           2,
		LastOffsetDelta: int32(w.recordsPerBatch - 1),
		FirstTimestamp:  now,
		MaxTimestamp:    now,
		ProducerID:      producerID,
		NumRecords:      int32(w.recordsPerBatch),
	}

	random := rand.NewChaCha8([32]byte{})
	for i := range w.recordsPerBatch {
		r := kmsg.Record{OffsetDelta: int32(i), Value: make([]byte, w.valueBytes)}
		_, _ = random.Read(r.Value)                // ChaCha8 never returns an error.
		r.Length = int32(len(r.AppendTo(nil)) - 1) // A length of 0 takes one byte.
		b.Records = r.AppendTo(b.Records)
	}

	b.Length = int32(len(b.AppendTo(nil)) - lengthEnd)
	return batch{data: b.AppendTo(nil), records: int64(w.recordsPerBatch)}
}

func (b batch) clone() batch { return batch{data: slices.Clone(b.data), records: b.records} }

// setSequence sets the sequence number of the first record, and updates the CRC.
func (b batch) setSequence(sequence int64) {
	binary.BigEndian.PutUint32(b.data[sequenceStart:], uint32(sequence))
	binary.BigEndian.PutUint32(b.data[crcStart:], crc32.Checksum(b.data[crcEnd:], crcTable))
}

// checkFetched checks that data holds consecutive copies of the batch that start at offset, and
// returns the offset after them. Like a Kafka client, it ignores a truncated batch at the end.
func (b batch) checkFetched(data []byte, offset int64) (next int64, err error) {
	for ; len(data) >= len(b.data); data = data[len(b.data):] {
		got := data[:len(b.data)]
		baseOffset := int64(binary.BigEndian.Uint64(got))
		sequence := int64(binary.BigEndian.Uint32(got[sequenceStart:]))

		switch {
		case baseOffset != offset || sequence != offset:
			return 0, fmt.Errorf("the batch has offset %d and sequence %d, want %d", baseOffset, sequence, offset)
		case binary.BigEndian.Uint32(got[crcStart:]) != crc32.Checksum(got[crcEnd:], crcTable):
			return 0, fmt.Errorf("the batch at offset %d has a wrong CRC", offset)
		case !bytes.Equal(got[sequenceEnd:], b.data[sequenceEnd:]):
			return 0, fmt.Errorf("the batch at offset %d has other records than were sent", offset)
		}
		offset += b.records
	}
	return offset, nil
}
