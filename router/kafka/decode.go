package kafka

import (
	"encoding/binary"
	"errors"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
)

var (
	errTruncated    = errors.New("the request is truncated")
	errArrayTooLong = errors.New(
		"the request is malformed: a declared array length is too large for the size of the request")
)

// decodeRequest decodes the bytes after the correlation ID: the client ID, the header's tagged
// fields, and the request body.
func decodeRequest(req kmsg.Request, b []byte) (clientID string, err error) {
	r := wireReader{remaining: b}
	clientID = r.nullableString() // even flexible versions encode the client ID with a 2-byte length
	r.flexibleEncoding = req.IsFlexible()
	r.skipTags()
	if r.failed {
		return "", errTruncated
	}

	if p, ok := req.(*kmsg.ProduceRequest); ok {
		if err := validateProduceLengths(p, r.remaining); err != nil {
			return "", err
		}
	}
	return clientID, req.ReadFrom(r.remaining)
}

// emptyProduceEntriesMax limits how many topics and partitions without a record batch one Produce
// request may contain. Up to this limit, each of them gets an error code. Beyond it, the node
// closes the connection.
const emptyProduceEntriesMax = 64

// produceElementBytesMin is the size of the smallest element of a Produce request: a topic with an
// empty name and no partitions, in a flexible version.
const produceElementBytesMin = 3

// validateProduceLengths checks the array lengths in a Produce request before it is decoded. The
// kmsg decoder allocates as many topics and partitions as the request declares, up to one per
// remaining byte. A malformed request of several megabytes could thus exhaust memory.
//
// In a valid request, each partition has a record batch. The number of batch headers that fit in
// the request therefore limits the number of topics and partitions.
func validateProduceLengths(p *kmsg.ProduceRequest, b []byte) error {
	r := wireReader{remaining: b, flexibleEncoding: p.IsFlexible()}
	if p.Version >= 3 {
		r.skip(r.readLength(2)) // skip the transactional ID
	}

	r.skip(2 + 4) // skip acks and the timeout
	r.elementsLeft = emptyProduceEntriesMax + 2*(len(b)/recordbatch.HeaderBytes)
	for range r.readArrayLength() {
		if p.Version >= produceTopicIDMinVersion {
			r.skip(len(kmsg.ProduceRequestTopic{}.TopicID))
		} else {
			r.skip(r.readLength(2)) // skip the topic name
		}

		for range r.readArrayLength() {
			r.skip(4)
			r.skip(r.readLength(4)) // skip the records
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
	remaining            []byte
	flexibleEncoding     bool // flexible version: varint lengths and tagged fields
	failed, arrayTooLong bool
	elementsLeft         int // how many more array elements the input may contain, in total
}

func (r *wireReader) skip(n int) {
	switch {
	case n <= 0: // null or empty
	case n > len(r.remaining):
		r.markFailed()
	default:
		r.remaining = r.remaining[n:]
	}
}

// nullableString reads a string and returns "" for null.
func (r *wireReader) nullableString() string {
	n := r.readLength(2)
	from := r.remaining
	r.skip(n)
	if n <= 0 || r.failed {
		return ""
	}
	return string(from[:n])
}

func (r *wireReader) markFailed() {
	r.remaining = nil
	r.failed = true
}

func (r *wireReader) uint16() uint16 {
	if len(r.remaining) < 2 {
		r.markFailed()
		return 0
	}
	v := binary.BigEndian.Uint16(r.remaining)
	r.remaining = r.remaining[2:]
	return v
}

func (r *wireReader) uvarint() int {
	v, n := binary.Uvarint(r.remaining)
	if n <= 0 || v > 1<<31 {
		r.markFailed()
		return 0
	}
	r.remaining = r.remaining[n:]
	return int(v)
}

// readLength reads the length prefix of a string, byte string or array. In flexible versions the
// prefix is a varint; otherwise it is prefixBytes long. A negative result means null.
func (r *wireReader) readLength(prefixBytes int) int {
	if r.flexibleEncoding {
		return r.uvarint() - 1
	}
	high := int(int16(r.uint16()))
	if prefixBytes == 2 {
		return high
	}
	return high<<16 | int(r.uint16())
}

// readArrayLength reads the length of the topic or partition array in a Produce request. It fails
// if the length exceeds elementsLeft or if the elements cannot fit in the remaining bytes.
func (r *wireReader) readArrayLength() int {
	n := max(0, r.readLength(4))
	if n > min(r.elementsLeft, len(r.remaining)/produceElementBytesMin) {
		r.arrayTooLong = true
		r.markFailed()
		return 0
	}
	r.elementsLeft -= n
	return n
}

// skipTags skips the tagged fields of a flexible version.
func (r *wireReader) skipTags() {
	if !r.flexibleEncoding {
		return
	}
	for n := r.uvarint(); n > 0 && !r.failed; n-- {
		r.uvarint()
		r.skip(r.uvarint())
	}
}
