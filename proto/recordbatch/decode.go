package recordbatch

import (
	"encoding/binary"
	"fmt"
	"math"
)

// Limits holds the size limits that Validate enforces. A limit of 0 does not mean unlimited.
type Limits struct {
	RecordBytesMax int // maximum size of one record's key, value and headers
	BatchBytesMax  int // maximum size of the encoded batch
}

// Validate checks the header, size and checksum of b, and every record. Any client can decode a
// batch that passes. The returned MaxTimestamp is computed from the records, not taken from the
// header. Validate allocates only on error.
func Validate(b []byte, lim Limits) (Info, error) {
	if len(b) > lim.BatchBytesMax {
		return Info{}, fmt.Errorf("%w: the batch has %d bytes, the limit is %d", ErrBatchTooLarge, len(b), lim.BatchBytesMax)
	}
	info, err := checkUncompressed(b)
	if err != nil {
		return Info{}, err
	}
	r := reader{rest: b[HeaderBytes:]}
	info.MaxTimestamp = math.MinInt64
	for i := range info.Count {
		var rec rawRecord
		r.record(&rec)
		info.MaxTimestamp = max(info.MaxTimestamp, info.FirstTimestamp+rec.timestampDelta)
		size := len(rec.key) + len(rec.value) + rec.skipHeaders()
		if err := rec.check(&r, i); err != nil {
			return Info{}, err
		}
		if size > lim.RecordBytesMax {
			return Info{}, fmt.Errorf("%w: record %d of the batch has %d bytes, but the limit is %d", ErrRecordTooLarge, i, size, lim.RecordBytesMax)
		}
	}
	return info, r.checkEnd()
}

// Decode checks b like Validate, without limits, and returns its records. Keys and values alias b.
// Memory used is bounded by a small multiple of len(b).
func Decode(b []byte) ([]Record, error) {
	info, err := checkUncompressed(b)
	if err != nil {
		return nil, err
	}
	records := make([]Record, info.Count)
	r := reader{rest: b[HeaderBytes:]}
	for i := range records {
		var rec rawRecord
		r.record(&rec)
		records[i] = Record{Key: rec.key, Value: rec.value, Headers: rec.readHeaders(),
			TimestampMillis: info.FirstTimestamp + rec.timestampDelta, Offset: info.BaseOffset + int64(i)}
		if err := rec.check(&r, i); err != nil {
			return nil, err
		}
	}
	return records, r.checkEnd()
}

// Times calls f with the offset and timestamp of each record in b, in order, until f returns false.
// It checks the records that it visits as Decode does, and allocates only on error.
func Times(b []byte, f func(offset, millis int64) bool) error {
	info, err := checkUncompressed(b)
	if err != nil {
		return err
	}
	r := reader{rest: b[HeaderBytes:]}
	for i := range info.Count {
		var rec rawRecord
		r.record(&rec)
		rec.skipHeaders()
		if err := rec.check(&r, i); err != nil {
			return err
		}
		if !f(info.BaseOffset+int64(i), info.FirstTimestamp+rec.timestampDelta) {
			return nil
		}
	}
	return r.checkEnd()
}

// checkUncompressed runs Check and also rejects a compressed batch.
func checkUncompressed(b []byte) (Info, error) {
	info, err := Check(b)
	if err != nil {
		return Info{}, err
	}
	if info.Compression != 0 {
		return Info{}, fmt.Errorf("%w (codec %d)", ErrCompressed, info.Compression)
	}
	return info, nil
}

// reader consumes fields from the front of a byte slice. A missing or truncated field sets bad, and
// all later reads return zero values, so callers need to check only once.
type reader struct {
	rest []byte
	bad  bool
}

func (r *reader) fail() {
	r.rest, r.bad = nil, true
}

func (r *reader) varint() int64 {
	if len(r.rest) > 0 && r.rest[0] < 0x80 {
		u := int64(r.rest[0])
		r.rest = r.rest[1:]
		return u>>1 ^ -(u & 1)
	}
	v, n := binary.Varint(r.rest)
	if n <= 0 {
		r.fail()
		return 0
	}
	r.rest = r.rest[n:]
	return v
}

func (r *reader) take(n int64) []byte {
	if n < 0 || n > int64(len(r.rest)) {
		r.fail()
		return nil
	}
	b := r.rest[:n:n]
	r.rest = r.rest[n:]
	return b
}

// field reads a length-prefixed byte string. A length of -1 returns nil.
func (r *reader) field() []byte {
	n := r.varint()
	if n == -1 {
		return nil
	}
	return r.take(n)
}

// rawRecord is a partly decoded record whose headers are still encoded in body.
type rawRecord struct {
	body                        reader
	timestampDelta, offsetDelta int64
	key, value                  []byte
	headerCount                 int64
}

// record decodes the next record into rec, which must be zero. Returning the struct by value would
// cost as much as decoding a small record.
func (r *reader) record(rec *rawRecord) {
	rec.body.rest = r.take(r.varint())
	if len(rec.body.take(1)) == 0 { // skip the attributes byte
		return
	}
	rec.timestampDelta = rec.body.varint()
	rec.offsetDelta = rec.body.varint()
	rec.key = rec.body.field()
	rec.value = rec.body.field()
	rec.headerCount = rec.body.varint()
	// A header takes at least two bytes. Checking the count against that bounds the loops and
	// allocations for the headers.
	if rec.headerCount < 0 || rec.headerCount > int64(len(rec.body.rest)/2) {
		rec.body.fail()
		rec.headerCount = 0
	}
}

func (rec *rawRecord) skipHeaders() (size int) {
	for range rec.headerCount {
		size += len(rec.body.take(rec.body.varint())) + len(rec.body.field())
	}
	return size
}

func (rec *rawRecord) readHeaders() []Header {
	if rec.headerCount == 0 {
		return nil
	}
	headers := make([]Header, rec.headerCount)
	for i := range headers {
		headers[i].Key = string(rec.body.take(rec.body.varint()))
		headers[i].Value = rec.body.field()
	}
	return headers
}

// check verifies that record i was consumed exactly and has the expected offset delta. The caller
// must have read or skipped the headers.
func (rec *rawRecord) check(r *reader, i int) error {
	if r.bad || rec.body.bad || len(rec.body.rest) != 0 {
		return malformed("records", "the size of record %d does not match its length field", i)
	}
	if rec.offsetDelta != int64(i) {
		return malformed("records", "record %d has unexpected offset delta %d", i, rec.offsetDelta)
	}
	return nil
}

func (r *reader) checkEnd() error {
	if len(r.rest) != 0 {
		return malformed("records", "the batch has %d extra bytes after the last record", len(r.rest))
	}
	return nil
}
