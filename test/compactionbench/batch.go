package main

import (
	"encoding/binary"
	"hash/crc32"
	"math/bits"
	"math/rand/v2"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// A record's key is its key number. Its value is a version followed by random bytes.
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

// batchEncoder encodes record batches in one buffer. The records are encoded once, and each batch
// overwrites only their keys and versions, so that the load takes little CPU from the servers.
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

// set overwrites the key and version of record i.
func (e *batchEncoder) set(i int, key, version uint64) {
	// A record ends with its key, the value's length (2 bytes), the value and the header count (1).
	record := e.buf[e.recordEnds[i]-recordBytes-3:]
	binary.BigEndian.PutUint64(record, key)
	binary.BigEndian.PutUint64(record[keyBytes+2:], version)
}

// encode returns a batch of the first header.NumRecords records. It is valid until the next call.
func (e *batchEncoder) encode(header kmsg.RecordBatch) []byte {
	header.Magic, header.PartitionLeaderEpoch, header.LastOffsetDelta = 2, -1, header.NumRecords-1
	header.AppendTo(e.buf[:0])
	batch := e.buf[:e.recordEnds[header.LastOffsetDelta]]
	binary.BigEndian.PutUint32(batch[batchLengthStart:], uint32(len(batch)-batchLengthStart-4))
	binary.BigEndian.PutUint32(batch[batchCRCStart:], crc32.Checksum(batch[batchCRCEnd:], castagnoli))
	return batch
}

// keyOrder generates key numbers from 0 to keyCount-1 in a fixed pseudorandom order, in constant
// memory. The updatesPerKey field is the number of times that each key occurs in one cycle of
// keyCount*updatesPerKey numbers.
type keyOrder struct {
	keyCount, updatesPerKey uint64
	counter                 uint64
}

// next returns the next key number. It maps a counter through a permutation of the numbers below a
// power of two, and skips results that are not below keyCount*updatesPerKey. The remaining results,
// modulo keyCount, are the key numbers.
func (o *keyOrder) next() uint64 {
	length := o.keyCount * o.updatesPerKey
	width := uint(bits.Len64(length))
	mask := uint64(1)<<width - 1
	for {
		x, cycle := o.counter&mask, o.counter>>width
		o.counter++
		for range 3 {
			// Each of these steps is a bijection on numbers of this width.
			x = ((x + cycle + 1) * 0x9e3779b97f4a7c15) & mask
			x ^= x >> (width/2 + 1)
		}
		if x < length {
			return x % o.keyCount
		}
	}
}
