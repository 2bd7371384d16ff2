package compaction

import (
	"encoding/binary"
	"hash/crc32"
	"math/bits"
	"math/rand/v2"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// The benchmark's keys are integers. Each value is a version number, which identifies the write,
// followed by random bytes.
const (
	keyBytes    = 8
	recordBytes = 100 // key and value together
)

// Positions in the header of a record batch.
const (
	batchLengthStart = 8
	batchCRCStart    = 17
	batchCRCEnd      = 21 // the CRC covers the bytes from here on
	batchHeaderBytes = 61
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// batchEncoder encodes record batches cheaply, so that the load generator leaves the CPUs to the
// servers. It encodes the records once. For each batch, it overwrites only each record's key and
// the version number at the start of its value.
type batchEncoder struct {
	buf        []byte
	recordEnds []int // where each record ends in buf
}

func newBatchEncoder(recordsMax int) *batchEncoder {
	e := &batchEncoder{buf: make([]byte, batchHeaderBytes)}
	for i := range recordsMax {
		r := kmsg.Record{OffsetDelta: int32(i), Key: make([]byte, keyBytes), Value: make([]byte, recordBytes-keyBytes)}
		for j := range r.Value {
			r.Value[j] = byte(rand.Uint32())
		}
		// Subtract the one byte that encodes the Length field itself, which is still 0.
		r.Length = int32(len(r.AppendTo(nil)) - 1)
		e.buf = r.AppendTo(e.buf)
		e.recordEnds = append(e.recordEnds, len(e.buf))
	}
	return e
}

// setKeyAndVersion overwrites record i's key, and the version number at the start of its value.
func (e *batchEncoder) setKeyAndVersion(i int, key, version uint64) {
	// A record ends with its key, the value's length (2 bytes), the value and the header count (1).
	record := e.buf[e.recordEnds[i]-recordBytes-3:]
	binary.BigEndian.PutUint64(record, key)
	binary.BigEndian.PutUint64(record[keyBytes+2:], version)
}

// encode returns a batch of the first header.NumRecords records. It is valid until the next call.
func (e *batchEncoder) encode(header kmsg.RecordBatch) []byte {
	header.Magic = 2
	header.PartitionLeaderEpoch = -1
	header.LastOffsetDelta = header.NumRecords - 1
	header.AppendTo(e.buf[:0])
	batch := e.buf[:e.recordEnds[header.LastOffsetDelta]]
	binary.BigEndian.PutUint32(batch[batchLengthStart:], uint32(len(batch)-batchLengthStart-4))
	binary.BigEndian.PutUint32(batch[batchCRCStart:], crc32.Checksum(batch[batchCRCEnd:], castagnoli))
	return batch
}

// keyGenerator generates the keys 0 to keyCount-1 in a fixed pseudorandom order, using constant
// memory. Every key occurs updatesPerKey times in each cycle of keyCount*updatesPerKey results.
type keyGenerator struct {
	keyCount, updatesPerKey uint64
	counter                 uint64
}

// next returns the next key. It passes a counter through a pseudorandom permutation, and takes the
// result modulo keyCount. The permutation's range is a power of two, so next skips the results of
// keyCount*updatesPerKey and above.
func (o *keyGenerator) next() uint64 {
	length := o.keyCount * o.updatesPerKey
	width := uint(bits.Len64(length))
	mask := uint64(1)<<width - 1
	for {
		x := o.counter & mask
		cycle := o.counter >> width
		o.counter++
		for range 3 {
			// Both statements map distinct width-bit numbers to distinct results, so the loop is a
			// permutation.
			x = ((x + cycle + 1) * 0x9e3779b97f4a7c15) & mask
			x ^= x >> (width/2 + 1)
		}

		if x < length {
			return x % o.keyCount
		}
	}
}
