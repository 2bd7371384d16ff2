package recordbatch

import (
	"encoding/binary"
	"fmt"
	"math"
)

// Limits holds the size limits that Validate enforces. Both must be set, because 0 is taken
// literally and does not disable a limit.
type Limits struct {
	RecordBytesMax int // maximum size of one record's key, value and headers
	BatchBytesMax  int // maximum size of the encoded batch
}

// Validate checks the header, size and checksum of b, and every record. Any client can decode a
// batch that passes. Validate allocates only on error.
//
// It computes the returned MaxTimestamp from the records. Only for the timestamp type LogAppendTime
// does it use the value in the header.
func Validate(b []byte, lim Limits) (Info, error) { return validate(b, lim, false) }

// ValidateStored is like Validate, but for batches read from a partition. It also accepts compacted
// batches, transactional batches and transaction markers. A compacted batch may skip offsets, but
// its last record must be at the last offset given in the header.
func ValidateStored(b []byte, lim Limits) (Info, error) { return validate(b, lim, true) }

func validate(b []byte, lim Limits, isStored bool) (Info, error) {
	if len(b) > lim.BatchBytesMax {
		return Info{}, fmt.Errorf("%w: the batch has %d bytes, the limit is %d",
			ErrBatchTooLarge, len(b), lim.BatchBytesMax)
	}

	info, err := checkUncompressedBatch(b, isStored)
	if err != nil {
		return Info{}, err
	}

	r := newRecordReader(b, &info)
	latest := int64(math.MinInt64)
	for i := range info.Count {
		var rec partlyDecodedRecord
		r.readRecord(&rec)
		latest = max(latest, info.FirstTimestamp+rec.timestampDelta)
		size := len(rec.key) + len(rec.value) + rec.skipHeaders()
		if err := r.checkRecord(&rec, i); err != nil {
			return Info{}, err
		}
		if size > lim.RecordBytesMax {
			return Info{}, fmt.Errorf("%w: record %d of the batch has %d bytes, but the limit is %d",
				ErrRecordTooLarge, i, size, lim.RecordBytesMax)
		}
	}

	if r.previousOffsetDelta != int64(info.LastOffsetDelta) {
		return Info{}, malformedError("records",
			"the last record has offset delta %d, but the batch header declares %d",
			r.previousOffsetDelta, info.LastOffsetDelta)
	}

	if !info.LogAppendTime {
		info.MaxTimestamp = latest
	}
	return info, r.checkNoTrailingBytes()
}

// Decode checks b like Validate, but without size limits, and returns its records. The records'
// offsets may have gaps, as in a compacted batch. Keys and values alias b. Decode allocates at most
// a small multiple of len(b).
func Decode(b []byte) ([]Record, error) {
	info, err := checkUncompressedBatch(b, true)
	if err != nil {
		return nil, err
	}

	records := make([]Record, info.Count)
	r := newRecordReader(b, &info)
	for i := range records {
		var rec partlyDecodedRecord
		r.readRecord(&rec)
		records[i] = Record{Key: rec.key, Value: rec.value, Headers: rec.readHeaders(),
			TimestampMillis: info.recordTimestamp(rec.timestampDelta), Offset: info.BaseOffset + rec.offsetDelta}
		if err := r.checkRecord(&rec, i); err != nil {
			return nil, err
		}
	}

	return records, r.checkNoTrailingBytes()
}

// Times calls f with the offset and timestamp of each record in b, in order, until f returns false.
// It checks the records that it visits as Decode does, and allocates only on error.
func Times(b []byte, f func(offset, millis int64) bool) error {
	info, err := checkUncompressedBatch(b, true)
	if err != nil {
		return err
	}

	r := newRecordReader(b, &info)
	for i := range info.Count {
		var rec partlyDecodedRecord
		r.readRecord(&rec)
		rec.skipHeaders()
		if err := r.checkRecord(&rec, i); err != nil {
			return err
		}
		if !f(info.BaseOffset+rec.offsetDelta, info.recordTimestamp(rec.timestampDelta)) {
			return nil
		}
	}

	return r.checkNoTrailingBytes()
}

// checkUncompressedBatch verifies the header and checksum, and rejects a compressed batch.
func checkUncompressedBatch(b []byte, isStored bool) (Info, error) {
	info, err := checkHeaderAndChecksum(b, isStored)
	if err != nil {
		return Info{}, err
	}
	if info.Compression != 0 {
		return Info{}, fmt.Errorf("%w (codec %d)", ErrCompressed, info.Compression)
	}
	return info, nil
}

// fieldReader consumes fields from the front of a byte slice. A missing or truncated field sets
// failed, and all later reads return zero values, so callers need to check only once.
type fieldReader struct {
	remainingBytes []byte
	failed         bool
}

func (r *fieldReader) markFailed() {
	r.remainingBytes = nil
	r.failed = true
}

func (r *fieldReader) readVarint() int64 {
	if len(r.remainingBytes) > 0 && r.remainingBytes[0] < 0x80 {
		u := int64(r.remainingBytes[0])
		r.remainingBytes = r.remainingBytes[1:]
		return u>>1 ^ -(u & 1)
	}

	v, n := binary.Varint(r.remainingBytes)
	if n <= 0 {
		r.markFailed()
		return 0
	}

	r.remainingBytes = r.remainingBytes[n:]
	return v
}

func (r *fieldReader) readBytes(n int64) []byte {
	if n < 0 || n > int64(len(r.remainingBytes)) {
		r.markFailed()
		return nil
	}
	b := r.remainingBytes[:n:n]
	r.remainingBytes = r.remainingBytes[n:]
	return b
}

// readNullableBytes reads a length-prefixed byte string. A length of -1 returns nil.
func (r *fieldReader) readNullableBytes() []byte {
	n := r.readVarint()
	if n == -1 {
		return nil
	}
	return r.readBytes(n)
}

// partlyDecodedRecord is a record whose headers are still encoded in bodyReader.
type partlyDecodedRecord struct {
	bodyReader                  fieldReader
	timestampDelta, offsetDelta int64
	key, value                  []byte
	headerCount                 int64
}

// readRecord decodes the next record into rec, which must be a zero value. rec is an output
// parameter because copying a returned struct would cost as much as decoding a small record.
func (r *fieldReader) readRecord(rec *partlyDecodedRecord) {
	rec.bodyReader.remainingBytes = r.readBytes(r.readVarint())
	if len(rec.bodyReader.readBytes(1)) == 0 { // skip the attributes byte
		return
	}

	rec.timestampDelta = rec.bodyReader.readVarint()
	rec.offsetDelta = rec.bodyReader.readVarint()
	rec.key = rec.bodyReader.readNullableBytes()
	rec.value = rec.bodyReader.readNullableBytes()
	rec.headerCount = rec.bodyReader.readVarint()
	// Each record header takes at least two bytes. Reject a count that cannot fit, so that a
	// corrupt count cannot cause a long loop or a large allocation.
	if rec.headerCount < 0 || rec.headerCount > int64(len(rec.bodyReader.remainingBytes)/2) {
		rec.bodyReader.markFailed()
		rec.headerCount = 0
	}
}

func (rec *partlyDecodedRecord) skipHeaders() (size int) {
	for range rec.headerCount {
		size += len(rec.bodyReader.readBytes(rec.bodyReader.readVarint())) + len(rec.bodyReader.readNullableBytes())
	}
	return size
}

func (rec *partlyDecodedRecord) readHeaders() []Header {
	if rec.headerCount == 0 {
		return nil
	}

	headers := make([]Header, rec.headerCount)
	for i := range headers {
		headers[i].Key = string(rec.bodyReader.readBytes(rec.bodyReader.readVarint()))
		headers[i].Value = rec.bodyReader.readNullableBytes()
	}
	return headers
}

// recordReader reads the records of an uncompressed batch in order.
type recordReader struct {
	fieldReader
	previousOffsetDelta int64 // offset delta of the previous record, or -1
	skippedOffsetCount  int64 // number of offsets in the batch that have no record
}

func newRecordReader(b []byte, info *Info) recordReader {
	return recordReader{
		fieldReader{remainingBytes: b[HeaderBytes:]},
		-1,
		int64(info.LastOffsetDelta) + 1 - int64(info.Count),
	}
}

// checkRecord verifies record i of the batch. The caller must have read or skipped the record's
// headers. The checks are:
//
//   - The record's fields exactly fill its declared length.
//   - Its offset delta is above that of the previous record.
//   - Its offset delta leaves enough offsets in the batch for the remaining records.
func (r *recordReader) checkRecord(rec *partlyDecodedRecord, i int) error {
	if r.failed || rec.bodyReader.failed || len(rec.bodyReader.remainingBytes) != 0 {
		return malformedError("records", "the size of record %d does not match its length field", i)
	}
	if rec.offsetDelta <= r.previousOffsetDelta || rec.offsetDelta > int64(i)+r.skippedOffsetCount {
		return malformedError("records", "record %d has unexpected offset delta %d", i, rec.offsetDelta)
	}
	r.previousOffsetDelta = rec.offsetDelta
	return nil
}

func (r *fieldReader) checkNoTrailingBytes() error {
	if len(r.remainingBytes) != 0 {
		return malformedError("records", "the batch has %d extra bytes after the last record", len(r.remainingBytes))
	}
	return nil
}
