package varint

import "encoding/binary"

// Uvarint is like binary.Uvarint, but returns 0, 0 for any invalid input.
func Uvarint(data []byte) (v uint64, n int) {
	v, n = binary.Uvarint(data)
	if n < 0 || n > 1 && data[n-1] == 0 {
		return 0, 0
	}
	return v, n
}

// Varint is the same for binary.Varint.
func Varint(data []byte) (v int64, n int) {
	if _, n = Uvarint(data); n == 0 {
		return 0, 0
	}
	return binary.Varint(data)
}
