package kafka

import (
	"encoding/binary"
	"errors"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
)

var (
	errShort = errors.New("the request is truncated")
	errMany  = errors.New("the request is malformed: a declared array length is too large for the size of the request")
)

// unpack reads what follows a request's correlation id: the client's name, tags, and the request itself.
func unpack(req kmsg.Request, b []byte) (client string, err error) {
	r := reader{rest: b}
	client = r.name() // never compact
	r.compact = req.IsFlexible()
	r.tags()
	if r.bad {
		return "", errShort
	}
	if p, ok := req.(*kmsg.ProduceRequest); ok {
		if err := countRecords(p, r.rest); err != nil {
			return "", err
		}
	}
	return client, req.ReadFrom(r.rest)
}

// countRecords goes through a Produce request without unpacking it. kmsg makes room for as many topics and partitions as are
// announced, up to one for each byte that follows, and a request with records may have many megabytes.
func countRecords(p *kmsg.ProduceRequest, b []byte) error {
	r := reader{rest: b, compact: p.IsFlexible()}
	if p.Version >= 3 {
		r.skip(r.length(2)) // the transaction's id
	}
	r.skip(2 + 4) // acks and timeout
	for range r.count() {
		r.skip(r.length(2)) // the topic's name
		for range r.count() {
			r.skip(4)
			r.skip(r.length(4)) // the records
			r.tags()
		}
		r.tags()
	}
	switch {
	case r.many:
		return errMany
	case r.bad:
		return errShort
	}
	return nil
}

// reader takes fields off the front of its bytes, as Kafka encodes them. The first that is not there makes it bad.
type reader struct {
	rest      []byte
	compact   bool // lengths are varints, and there are tags
	bad, many bool
}

func (r *reader) skip(n int) {
	switch {
	case n <= 0: // null or empty
	case n > len(r.rest):
		r.fail()
	default:
		r.rest = r.rest[n:]
	}
}

// name takes a string that may be null.
func (r *reader) name() string {
	n := r.length(2)
	from := r.rest
	if r.skip(n); n <= 0 || r.bad {
		return ""
	}
	return string(from[:n])
}

func (r *reader) fail() { r.rest, r.bad = nil, true }

func (r *reader) uint16() uint16 {
	if len(r.rest) < 2 {
		r.fail()
		return 0
	}
	v := binary.BigEndian.Uint16(r.rest)
	r.rest = r.rest[2:]
	return v
}

func (r *reader) uvarint() int {
	v, n := binary.Uvarint(r.rest)
	if n <= 0 || v > 1<<31 {
		r.fail()
		return 0
	}
	r.rest = r.rest[n:]
	return int(v)
}

// length is that of a string or of bytes, which has so many bytes where it is not compact; below 0 = null.
func (r *reader) length(bytes int) int {
	if r.compact {
		return r.uvarint() - 1
	}
	high := int(int16(r.uint16()))
	if bytes == 2 {
		return high
	}
	return high<<16 | int(r.uint16())
}

// count is that of an array of topics or partitions, each of which has records.
func (r *reader) count() int {
	n := r.length(4)
	if n > len(r.rest)/recordbatch.HeaderBytes {
		r.many = true
		r.fail()
		return 0
	}
	return max(0, n)
}

// tags skips tagged fields.
func (r *reader) tags() {
	if !r.compact {
		return
	}
	for n := r.uvarint(); n > 0 && !r.bad; n-- {
		r.uvarint()
		r.skip(r.uvarint())
	}
}
