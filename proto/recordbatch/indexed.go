package recordbatch

import (
	"bytes"
	"cmp"
	"math"
	"slices"
)

// indexBytesPerRecord is the size of a recordLocation.
const indexBytesPerRecord = 8

// Indexed is an uncompressed batch from which records can be cut without reading the others. It is
// immutable.
type Indexed struct {
	info    Info
	batch   []byte
	records []recordLocation
}

type recordLocation struct{ offsetDelta, startByte int32 }

// IndexedBytes returns the memory that Index needs for the uncompressed batch b, whose header is info.
func IndexedBytes(b []byte, info *Info) int { return len(b) + info.Count*indexBytesPerRecord }

// Index checks the uncompressed batch b as Decode does, and returns an indexed copy.
func Index(b []byte) (*Indexed, error) {
	info, err := checkUncompressedBatch(b, true)
	if err != nil {
		return nil, err
	}

	records := make([]recordLocation, info.Count)
	r := newRecordReader(b, &info)
	for i := range records {
		start := len(b) - len(r.remainingBytes)
		var rec partlyDecodedRecord
		r.readRecord(&rec)
		rec.skipHeaders()
		if err := r.checkRecord(&rec, i); err != nil {
			return nil, err
		}
		records[i] = recordLocation{int32(rec.offsetDelta), int32(start)}
	}

	if err := r.checkNoTrailingBytes(); err != nil {
		return nil, err
	}
	return &Indexed{info, bytes.Clone(b), records}, nil
}

// Offsets returns the base offset of the batch, and the offset after its last record.
func (x *Indexed) Offsets() (base, end int64) { return x.info.BaseOffset, x.info.EndOffset() }

// Bytes returns the memory that x needs.
func (x *Indexed) Bytes() int { return IndexedBytes(x.batch, &x.info) }

// Cut returns a new batch with the records in [from, to), which equals the result of Filter, or nil
// if there are none. next is the offset of the first record from to on, or the end of the batch.
func (x *Indexed) Cut(from, to int64) (batch []byte, next int64) {
	first, end := x.countBefore(from), x.countBefore(to)
	next, endByte := x.info.EndOffset(), len(x.batch)
	if end < len(x.records) {
		next, endByte = x.info.BaseOffset+int64(x.records[end].offsetDelta), int(x.records[end].startByte)
	}
	if first >= end {
		return nil, next
	}

	batch = slices.Concat(x.batch[:HeaderBytes], x.batch[x.records[first].startByte:endByte])
	if end-first == len(x.records) {
		return batch, next
	}

	latest := int64(math.MinInt64)
	r := fieldReader{remainingBytes: batch[HeaderBytes:]}
	for range end - first {
		var rec partlyDecodedRecord
		r.readRecord(&rec)
		latest = max(latest, x.info.recordTimestamp(rec.timestampDelta))
	}
	return finishFiltered(batch, end-first, int64(x.records[end-1].offsetDelta), latest), next
}

// countBefore returns the number of records before an offset.
func (x *Indexed) countBefore(offset int64) int {
	n, _ := slices.BinarySearchFunc(x.records, offset, func(r recordLocation, offset int64) int {
		return cmp.Compare(x.info.BaseOffset+int64(r.offsetDelta), offset)
	})
	return n
}
