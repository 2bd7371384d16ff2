package runindex

import "encoding/binary"

// recordVersion is the first byte of the index values that describe sealed files.
const recordVersion = 1

// EncodeNumbers returns an index value that starts with the given numbers.
func EncodeNumbers(numbers ...uint64) []byte {
	value := []byte{recordVersion}
	for _, n := range numbers {
		value = binary.AppendUvarint(value, n)
	}
	return value
}

// DecodeNumbers fills numbers from a result of EncodeNumbers, and returns the bytes that follow them.
func DecodeNumbers(value []byte, numbers []uint64) (rest []byte, ok bool) {
	if len(value) == 0 || value[0] != recordVersion {
		return nil, false
	}

	rest = value[1:]
	for i := range numbers {
		n, size := binary.Uvarint(rest)
		if size <= 0 {
			return nil, false
		}
		numbers[i], rest = n, rest[size:]
	}
	return rest, true
}
