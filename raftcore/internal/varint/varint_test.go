package varint

import (
	"bytes"
	"encoding/binary"
	"testing"
)

// FuzzVarint checks that exactly the encodings of package binary are accepted.
func FuzzVarint(f *testing.F) {
	for _, data := range [][]byte{{}, {0}, {0x80}, {0x80, 0}, {0x81, 1, 7}, bytes.Repeat([]byte{0xff}, 11)} {
		f.Add(data)
	}

	f.Fuzz(func(t *testing.T, data []byte) {
		want, length := binary.Uvarint(data)
		if length <= 0 || !bytes.HasPrefix(data, binary.AppendUvarint(nil, want)) {
			want, length = 0, 0
		}
		if got, n := Uvarint(data); got != want || n != length {
			t.Errorf("Uvarint(%x) = %d, %d, want %d, %d", data, got, n, want, length)
		}
		if got, n := Varint(data); n != length || n > 0 && !bytes.Equal(binary.AppendVarint(nil, got), data[:n]) {
			t.Errorf("Varint(%x) = %d, %d, want %d bytes that encode the result", data, got, n, length)
		}
	})
}
