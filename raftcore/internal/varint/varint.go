package varint

import "encoding/binary"

// Uvarint is like binary.Uvarint, but returns 0, 0 for any invalid input.
func Uvarint(data []byte) (v uint64, n int) {
	for i, b := range data {
		v |= uint64(b&0x7f) << (7 * uint(i) & 63)
		if isLast := i == binary.MaxVarintLen64-1; b < 0x80 || isLast {
			if i > 0 && b == 0 || isLast && b > 1 {
				break
			}
			return v, i + 1
		}
	}
	return 0, 0
}

// Varint is the same for binary.Varint.
func Varint(data []byte) (v int64, n int) {
	if _, n = Uvarint(data); n == 0 {
		return 0, 0
	}
	return binary.Varint(data)
}
