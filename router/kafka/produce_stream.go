package kafka

import (
	"encoding/binary"
	"errors"
	"io"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// These limits bound the memory for the response to a streamed request.
const (
	streamedElementsMax  = 1 << 15 // topics and partitions
	streamedNameBytesMax = 2 << 20
)

var errTooManyElements = errors.New("the request has too many topics and partitions, or their names are too long")

// produceStream decodes a Produce request as it arrives. After the first error, its methods do nothing.
type produceStream struct {
	source    io.Reader
	bytesLeft int // of the request, from the correlation ID on
	version   int16

	isFlexible          bool
	elements, nameBytes int
	err                 error
}

// produceHeader holds the fields of a Produce request that precede its topics.
type produceHeader struct {
	correlationID int32
	clientID      string
	request       kmsg.ProduceRequest
}

func (s *produceStream) readHeader() (h produceHeader) {
	h.correlationID = s.readInt(correlationIDBytes)
	if id := s.readString(); id != nil { // even flexible versions encode it with a 2-byte length
		h.clientID = *id
	}

	h.request.Version = s.version
	s.isFlexible = h.request.IsFlexible()
	s.skipTags()
	h.request.TransactionID = s.readString()
	h.request.Acks = int16(s.readInt(2))
	h.request.TimeoutMillis = s.readInt(4)
	return h
}

// readTopics reads the rest of the request. onBatch must read or discard batchBytes, which is negative
// for null.
func (s *produceStream) readTopics(onBatch func(topic produceTopicKey, partition int32, batchBytes int)) {
	for topics := s.readArrayLength(); topics > 0 && s.err == nil; topics-- {
		var topic produceTopicKey
		if s.version >= produceTopicIDMinVersion {
			s.read(topic.id[:])
		} else if name := s.readString(); name != nil {
			topic.name = *name
		}

		for partitions := s.readArrayLength(); partitions > 0 && s.err == nil; partitions-- {
			partition, batchBytes := s.readInt(4), s.readLength(4)
			if s.has(batchBytes) {
				onBatch(topic, partition, batchBytes)
			}
			s.skipTags()
		}
		s.skipTags()
	}

	s.skipTags()
	s.discard(s.bytesLeft)
}

// has fails the stream unless the request has n more bytes.
func (s *produceStream) has(n int) bool {
	if s.err == nil && n > s.bytesLeft {
		s.err = errTruncated
	}
	return s.err == nil
}

func (s *produceStream) read(b []byte) {
	if s.has(len(b)) {
		s.bytesLeft -= len(b)
		_, s.err = io.ReadFull(s.source, b)
	}
}

func (s *produceStream) discard(n int) {
	if n > 0 && s.has(n) {
		s.bytesLeft -= n
		_, s.err = io.CopyN(io.Discard, s.source, int64(n))
	}
}

// readInt reads a signed integer of 2 or 4 bytes.
func (s *produceStream) readInt(bytes int) int32 {
	var b [4]byte
	s.read(b[:bytes])
	return int32(binary.BigEndian.Uint32(b[:])) >> (8 * (len(b) - bytes))
}

func (s *produceStream) readUvarint() int {
	var b [binary.MaxVarintLen32]byte
	for i := range b {
		if s.read(b[i : i+1]); b[i] < 0x80 {
			break
		}
	}

	r := wireReader{remaining: b[:]}
	n := r.uvarint()
	if r.failed && s.err == nil {
		s.err = errTruncated
	}
	return n
}

// readLength is like wireReader.readLength.
func (s *produceStream) readLength(prefixBytes int) int {
	if s.isFlexible {
		return s.readUvarint() - 1
	}
	return int(s.readInt(prefixBytes))
}

// withinLimit adds n to a count, and fails the stream if that exceeds the limit.
func (s *produceStream) withinLimit(count *int, n, limit int) bool {
	if *count += max(0, n); *count > limit && s.err == nil {
		s.err = errTooManyElements
	}
	return s.err == nil
}

func (s *produceStream) readArrayLength() int {
	n := s.readLength(4)
	if !s.withinLimit(&s.elements, n, streamedElementsMax) {
		return 0
	}
	return n
}

func (s *produceStream) readString() *string {
	n := s.readLength(2)
	if n < 0 || !s.has(n) || !s.withinLimit(&s.nameBytes, n, streamedNameBytesMax) {
		return nil
	}

	b := make([]byte, n)
	s.read(b)
	return new(string(b))
}

func (s *produceStream) skipTags() {
	if !s.isFlexible {
		return
	}
	for n := s.readUvarint(); n > 0 && s.err == nil; n-- {
		s.readUvarint()
		s.discard(s.readUvarint())
	}
}
