package source

import (
	"math"
	"reflect"

	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Tagged fields are charged by size instead of parsed. Each may allocate a map, and a long one may
// declare an array element or a nested tag for each of its bytes.
const (
	tagCostBytes  = 400
	shortTagBytes = 16
	tagExpansion  = 128
)

// scanner walks a response as kmsg would, and adds up the memory that kmsg would allocate.
type scanner struct {
	kbin.Reader
	version      int16
	flexible     bool
	decodedBytes int64
	brokers      int64
}

// A field advances the scanner past one part of a response.
type field func(*scanner)

// scanResponse scans the bytes after the correlation ID. It skips an API without a layout.
func scanResponse(req request, data []byte) *scanner {
	s := &scanner{Reader: kbin.Reader{Src: data}, version: req.version}
	layout, ok := layouts[req.key]
	if !ok {
		return s
	}

	response := req.key.Response()
	response.SetVersion(req.version)
	s.flexible = response.IsFlexible()

	tags(s)
	layout.body(s)

	return s
}

// length reads the length of an array or a byte string. Null counts as empty.
func (s *scanner) length() int {
	if s.flexible {
		return max(0, int(s.Uvarint())-1)
	}

	return max(0, int(s.Int32()))
}

func fixed(size int) field {
	return func(s *scanner) { s.Span(size) }
}

// blob is free, because kmsg returns a slice of the frame.
func blob(s *scanner) {
	s.Span(s.length())
}

// text is charged for a copy, and for the string header of a nullable string.
func text(s *scanner) {
	var size int
	if s.flexible {
		size = s.length()
	} else {
		size = max(0, int(s.Int16()))
	}

	s.decodedBytes += 16 + int64(len(s.Span(size)))
}

func integers(width int) field {
	return func(s *scanner) { s.decodedBytes += int64(len(s.Span(width * s.length()))) }
}

func tags(s *scanner) {
	if !s.flexible {
		return
	}

	for n := s.Uvarint(); n > 0 && s.Ok(); n-- {
		s.Uvarint()
		value := s.Span(int(s.Uvarint()))
		s.decodedBytes += tagCostBytes + tagExpansion*int64(max(0, len(value)-shortTagBytes))
	}
}

func between(first, last int16, fields ...field) field {
	return func(s *scanner) {
		if s.version < first || s.version > last {
			return
		}

		for _, scan := range fields {
			scan(s)
		}
	}
}

func since(first int16, fields ...field) field {
	return between(first, math.MaxInt16, fields...)
}

func object(fields ...field) field {
	return since(0, append(fields, tags)...)
}

// array describes an array of objects that kmsg decodes into a []T.
func array[T any](fields ...field) field {
	element := object(fields...)
	size := int64(reflect.TypeFor[T]().Size())
	_, isBroker := any(new(T)).(*kmsg.MetadataResponseBroker)

	return func(s *scanner) {
		n := s.length()
		s.decodedBytes += size * int64(n)
		if isBroker {
			s.brokers = int64(n)
		}

		for ; n > 0 && s.Ok(); n-- {
			element(s)
		}
	}
}
