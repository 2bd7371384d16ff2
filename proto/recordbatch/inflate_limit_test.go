package recordbatch

import (
	"bytes"
	"errors"
	"slices"
	"testing"
)

func TestInflateUpToHasExactLimit(t *testing.T) {
	compress := func(b []byte, c Codec) []byte {
		compressed, err := Compress(b, c)
		if err != nil {
			t.Fatal(err)
		}
		return compressed
	}
	check := func(compressed, plain []byte, c Codec) {
		if got, err := InflateUpTo(compressed, len(plain)); err != nil || !bytes.Equal(got, plain) {
			t.Errorf("InflateUpTo(%v, %d) = %d bytes, %v, want the original batch", c, len(plain), len(got), err)
		}
		for _, limit := range []int{len(plain) - 1, -1} {
			if _, err := InflateUpTo(compressed, limit); !errors.Is(err, ErrBatchTooLarge) {
				t.Errorf("InflateUpTo(%v, %d) = %v, want ErrBatchTooLarge", c, limit, err)
			}
		}
	}

	small := mustEncode(t, None, Record{Value: make([]byte, 5000)})
	for _, c := range []Codec{Gzip, Snappy, LZ4, Zstd} {
		check(compress(small, c), small, c)
	}

	// Compress rejects a batch above InflatedBytesMax, so join two zstd frames.
	large := mustEncode(t, None, Record{Value: make([]byte, InflatedBytesMax+1<<20)})
	half := len(large) / 2
	second := compress(slices.Concat(large[:HeaderBytes], large[half:]), Zstd)
	check(setCodecAndChecksum(append(compress(large[:half], Zstd), second[HeaderBytes:]...), Zstd), large, Zstd)
}
