package journal

import "encoding/binary"

// A pointer is a ValueSpan in the form that the store's index holds in place of the value.
const (
	// PointerTag is the first byte of a pointer. A real value that starts with this byte would look
	// like a pointer, so it must be kept in the journal, however small it is.
	PointerTag   = 0xff
	PointerBytes = 1 + 8 + 4 + 4
)

// AppendPointer appends the pointer to s.
func (s ValueSpan) AppendPointer(dst []byte) []byte {
	dst = binary.BigEndian.AppendUint64(append(dst, PointerTag), uint64(s.Position))
	return binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint32(dst, s.Length), s.Checksum)
}

// ParsePointer returns the span that an index value points to, or false if the value is stored inline.
func ParsePointer(value []byte) (ValueSpan, bool) {
	if len(value) != PointerBytes || value[0] != PointerTag {
		return ValueSpan{}, false
	}
	return ValueSpan{
		Position: Position(binary.BigEndian.Uint64(value[1:])),
		Length:   binary.BigEndian.Uint32(value[9:]),
		Checksum: binary.BigEndian.Uint32(value[13:]),
	}, true
}
