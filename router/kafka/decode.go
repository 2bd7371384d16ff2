package kafka

import (
	"encoding/binary"
	"errors"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
)

var (
	errTruncated    = errors.New("the request is truncated")
	errArrayTooLong = errors.New("the request is malformed: a declared array length is too large for the size of the request")
)

// decodeRequest decodes the bytes after the correlation ID: the client ID, the header's tagged
// fields, and the request body.
func decodeRequest(req kmsg.Request, b []byte) (client string, err error) {
	r := wireReader{rest: b}
	client = r.nullableString() // the client ID is never a compact string
	r.compact = req.IsFlexible()
	r.skipTags()
	if r.failed {
		return "", errTruncated
	}
	if p, ok := req.(*kmsg.ProduceRequest); ok {
		if err := validateProduceLengths(p, r.rest); err != nil {
			return "", err
		}
	}
	return client, req.ReadFrom(r.rest)
}

// validateProduceLengths checks the lengths in a Produce request without decoding it. kmsg
// allocates as many topics and partitions as the request declares, up to one per remaining byte,
// and a Produce request can have many megabytes.
func validateProduceLengths(p *kmsg.ProduceRequest, b []byte) error {
	r := wireReader{rest: b, compact: p.IsFlexible()}
	if p.Version >= 3 {
		r.skip(r.readLength(2)) // transactional ID
	}
	r.skip(2 + 4) // acks and timeout
	for range r.arrayLength() {
		r.skip(r.readLength(2)) // topic name
		for range r.arrayLength() {
			r.skip(4)
			r.skip(r.readLength(4)) // records
			r.skipTags()
		}
		r.skipTags()
	}
	switch {
	case r.arrayTooLong:
		return errArrayTooLong
	case r.failed:
		return errTruncated
	}
	return nil
}

// wireReader consumes Kafka-encoded fields from a byte slice. The first truncated field sets
// failed, and later reads return zero values.
type wireReader struct {
	rest                 []byte
	compact              bool // flexible version: varint lengths and tagged fields
	failed, arrayTooLong bool
}

func (r *wireReader) skip(n int) {
	switch {
	case n <= 0: // null or empty
	case n > len(r.rest):
		r.fail()
	default:
		r.rest = r.rest[n:]
	}
}

// nullableString reads a string and returns "" for null.
func (r *wireReader) nullableString() string {
	n := r.readLength(2)
	from := r.rest
	if r.skip(n); n <= 0 || r.failed {
		return ""
	}
	return string(from[:n])
}

func (r *wireReader) fail() { r.rest, r.failed = nil, true }

func (r *wireReader) uint16() uint16 {
	if len(r.rest) < 2 {
		r.fail()
		return 0
	}
	v := binary.BigEndian.Uint16(r.rest)
	r.rest = r.rest[2:]
	return v
}

func (r *wireReader) uvarint() int {
	v, n := binary.Uvarint(r.rest)
	if n <= 0 || v > 1<<31 {
		r.fail()
		return 0
	}
	r.rest = r.rest[n:]
	return int(v)
}

// readLength reads the length prefix of a string, byte string or array. The prefix has the given
// number of bytes unless the encoding is compact. A negative result means null.
func (r *wireReader) readLength(bytes int) int {
	if r.compact {
		return r.uvarint() - 1
	}
	high := int(int16(r.uint16()))
	if bytes == 2 {
		return high
	}
	return high<<16 | int(r.uint16())
}

// arrayLength reads the length of a topic or partition array. It fails if the remaining bytes
// cannot hold one batch header per element.
func (r *wireReader) arrayLength() int {
	n := r.readLength(4)
	if n > len(r.rest)/recordbatch.HeaderBytes {
		r.arrayTooLong = true
		r.fail()
		return 0
	}
	return max(0, n)
}

// skipTags skips the tagged fields of a flexible version.
func (r *wireReader) skipTags() {
	if !r.compact {
		return
	}
	for n := r.uvarint(); n > 0 && !r.failed; n-- {
		r.uvarint()
		r.skip(r.uvarint())
	}
}
