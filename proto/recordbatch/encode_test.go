package recordbatch

import (
	"errors"
	"math"
	"reflect"
	"testing"
)

func recordsAtOffsets(offsets ...int64) (rs []Record) {
	for _, o := range offsets {
		rs = append(rs, Record{Key: []byte("k"), TimestampMillis: o, Offset: o})
	}
	return rs
}

func TestEncodeWithOffsetsKeepsGaps(t *testing.T) {
	t.Parallel()
	want := recordsAtOffsets(7, 8, 300, 7+math.MaxInt32)
	b, err := EncodeWithOffsets(nil, None, want)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := ValidateStored(b, noSizeLimits); err != nil {
		t.Fatal(err)
	}
	if got, err := Decode(b); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("Decode(EncodeWithOffsets()) = %+v, %v, want %+v", got, err, want)
	}
}

func TestEncodeWithOffsetsRejectsBadOffsets(t *testing.T) {
	t.Parallel()
	for _, offsets := range [][]int64{{}, {-1}, {3, 3}, {3, 2}, {3, 4 + math.MaxInt32}} {
		if _, err := EncodeWithOffsets(nil, None, recordsAtOffsets(offsets...)); !errors.Is(err, ErrMalformed) {
			t.Errorf("EncodeWithOffsets(%v) = %v, want ErrMalformed", offsets, err)
		}
	}
}
