package transport

import (
	"bytes"
	"encoding/binary"

	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"
)

// A protobuf tag is the field number, shifted left by three bits, plus the wire type.
const (
	wireTypeMask = 7
	varintType   = uint64(protowire.VarintType)
	bytesType    = uint64(protowire.BytesType)
)

// wireReader reads protobuf fields from a message that is split over several buffers. It supports
// only varint and length-prefixed fields. A copy of a wireReader reads independently.
type wireReader struct {
	current []byte          // the unread part of the current buffer
	later   mem.BufferSlice // the buffers after the current one
	offset  int             // number of bytes read
	failed  bool            // the input is malformed or unsupported
}

// hasField reports whether another field can be read from the message that ends at offset end.
func (r *wireReader) hasField(end int) bool { return r.offset < end && !r.failed }

// field reads the tag and the value of the next field of the message that ends at offset end. The
// value of a length-prefixed field is its length, and the caller must consume that many bytes. On
// failure, field returns the invalid tag 0.
func (r *wireReader) field(end int) (tag, value uint64) {
	tag = r.varint()
	value = r.varint()

	wireType := tag & wireTypeMask
	isValid := r.offset <= end && (wireType == varintType || wireType == bytesType && value <= uint64(end-r.offset))
	if r.failed || !isValid {
		r.failed = true
		return 0, 0
	}
	return tag, value
}

func (r *wireReader) varint() uint64 {
	v, n := protowire.ConsumeVarint(r.current)
	if n < 0 {
		return r.varintAcrossBuffers()
	}

	r.current = r.current[n:]
	r.offset += n
	return v
}

func (r *wireReader) varintAcrossBuffers() uint64 {
	var joined [binary.MaxVarintLen64]byte
	size := copy(joined[:], r.current)
	for i := 0; i < len(r.later) && size < len(joined); i++ {
		size += copy(joined[size:], r.later[i].ReadOnlyData())
	}

	v, n := protowire.ConsumeVarint(joined[:size])
	if n < 0 {
		r.failed = true
		return 0
	}

	r.skip(n)
	return v
}

func (r *wireReader) skip(n int) {
	for n > 0 {
		n -= len(r.next(n))
	}
}

// copyBytes returns a copy of the next n bytes, in an allocation of its own.
func (r *wireReader) copyBytes(n int) []byte {
	if n == 0 {
		return nil
	}

	parts := make([][]byte, 0, 8)
	for n > 0 {
		part := r.next(n)
		parts = append(parts, part)
		n -= len(part)
	}
	return bytes.Join(parts, nil) // unlike make, Join does not zero the memory first
}

// next consumes and returns up to n bytes from one buffer. At least one byte must be left.
func (r *wireReader) next(n int) []byte {
	for len(r.current) == 0 {
		r.current = r.later[0].ReadOnlyData()
		r.later = r.later[1:]
	}

	part := r.current[:min(n, len(r.current))]
	r.current = r.current[len(part):]
	r.offset += len(part)
	return part
}
