package recordbatch

import (
	"encoding/binary"
	"math"
)

// KeyedRecord is the part of a record that log compaction uses.
type KeyedRecord struct {
	Offset int64
	Key    []byte // aliases the batch; nil if the record has no key
	// IsTombstone reports whether the record has a key and a null value.
	IsTombstone bool
}

func (rec *partlyDecodedRecord) toKeyedRecord(info *Info) KeyedRecord {
	return KeyedRecord{
		Offset:      info.BaseOffset + rec.offsetDelta,
		Key:         rec.key,
		IsTombstone: rec.key != nil && rec.value == nil,
	}
}

// Keys calls f for each record of the uncompressed batch b, in order, until f returns false. It
// checks the records that it visits as Decode does, and allocates only on error.
func Keys(b []byte, f func(KeyedRecord) bool) error {
	info, err := checkUncompressedBatch(b, true)
	if err != nil {
		return err
	}

	r := newRecordReader(b, &info)
	for i := range info.Count {
		var rec partlyDecodedRecord
		r.readRecord(&rec)
		rec.skipHeaders()
		if err := r.checkRecord(&rec, i); err != nil || !f(rec.toKeyedRecord(&info)) {
			return err
		}
	}

	return r.checkNoTrailingBytes()
}

// Filter returns the uncompressed batch b without the records for which keep returns false. The
// result is b itself if all records are kept, and nil if none is.
//
// The kept records have the same bytes, offsets and timestamps as before. The batch keeps its base
// offset, and ends at its last kept record.
func Filter(b []byte, keep func(KeyedRecord) bool) ([]byte, error) {
	info, err := checkUncompressedBatch(b, true)
	if err != nil {
		return nil, err
	}

	// Allocated only when a kept record follows a removed one; until then, the kept records are a
	// prefix of b.
	var out []byte
	prefixBytes := HeaderBytes
	count := 0
	lastDelta := int64(0)
	latest := int64(math.MinInt64)
	r := newRecordReader(b, &info)

	for i := range info.Count {
		var rec partlyDecodedRecord
		begin := len(b) - len(r.remainingBytes)
		r.readRecord(&rec)
		rec.skipHeaders()
		if err := r.checkRecord(&rec, i); err != nil {
			return nil, err
		}
		if !keep(rec.toKeyedRecord(&info)) {
			continue
		}

		switch end := len(b) - len(r.remainingBytes); {
		case count == i:
			prefixBytes = end
		case out == nil:
			out = append(append(make([]byte, 0, prefixBytes+len(b)-begin), b[:prefixBytes]...), b[begin:end]...)
		default:
			out = append(out, b[begin:end]...)
		}

		count = count + 1
		lastDelta = rec.offsetDelta
		latest = max(latest, info.recordTimestamp(rec.timestampDelta))
	}

	switch err := r.checkNoTrailingBytes(); {
	case err != nil || count == 0:
		return nil, err
	case count == info.Count:
		return b, nil
	case out == nil:
		out = append(out, b[:prefixBytes]...)
	}

	return finishFiltered(out, count, lastDelta, latest), nil
}

// finishFiltered updates the header of a batch from which records were removed.
func finishFiltered(out []byte, count int, lastDelta, latestMillis int64) []byte {
	binary.BigEndian.PutUint32(out[lastOffsetDeltaAt:], uint32(lastDelta))
	binary.BigEndian.PutUint64(out[maxTimestampAt:], uint64(latestMillis))
	binary.BigEndian.PutUint32(out[recordCountAt:], uint32(count))
	return setCodecAndChecksum(out, Plain)
}
