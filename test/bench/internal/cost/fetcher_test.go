package cost

import (
	"encoding/binary"
	"slices"
	"testing"
)

func TestCheckBatches(t *testing.T) {
	at := func(offset uint64) []byte {
		b := smallBatch.clone()
		b.setSequence(0)
		binary.BigEndian.PutUint64(b.data, offset)
		return b.data
	}
	size := len(smallBatch.data)
	corrupt, tooShort := at(4), at(4)
	corrupt[size-1] ^= 1
	binary.BigEndian.PutUint32(tooShort[lengthStart:], 1)

	tests := []struct {
		name      string
		options   ReadOptions
		data      []byte
		wantNext  int64 // 0 for an error
		wantBytes int
	}{
		{"empty", ReadOptions{}, nil, 4, 0},
		{"consecutive", ReadOptions{CheckCRC: true}, slices.Concat(at(4), at(6)), 8, 2 * size},
		{"truncated", ReadOptions{}, slices.Concat(at(4), at(6)[:size-1]), 6, size},
		{"gap", ReadOptions{}, slices.Concat(at(4), at(7)), 0, 0},
		{"allowed gap", ReadOptions{AllowGaps: true}, slices.Concat(at(4), at(7)), 9, 2 * size},
		{"duplicate", ReadOptions{AllowGaps: true}, slices.Concat(at(4), at(4)), 0, 0},
		{"wrong CRC", ReadOptions{CheckCRC: true}, corrupt, 0, 0},
		{"wrong length", ReadOptions{CheckCRC: true}, tooShort, 0, 0},
	}
	for _, test := range tests {
		next, bytes, err := test.options.checkBatches(test.data, 4)
		if next != test.wantNext || bytes != test.wantBytes || (err != nil) != (test.wantNext == 0) {
			t.Errorf("checkBatches(%s) = %d, %d, %v, want %d, %d",
				test.name, next, bytes, err, test.wantNext, test.wantBytes)
		}
	}
}
