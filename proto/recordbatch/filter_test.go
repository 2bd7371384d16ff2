package recordbatch

import (
	"bytes"
	"encoding/binary"
	"errors"
	"math"
	"reflect"
	"slices"
	"testing"

	"github.com/multiraftd/multiraftd/test/testkit/decodetest"
)

// batchWithNullAndEmptyFields returns a batch at offset 100 whose records cover null and empty keys
// and values.
func batchWithNullAndEmptyFields(t testing.TB) []byte {
	b, err := Encode(nil, Producer{1, 2, 3}, []Record{
		{Key: []byte("a"), Value: []byte("1"), TimestampMillis: 5},
		{Key: []byte("a"), TimestampMillis: 9, Headers: []Header{{"h", nil}}},
		{TimestampMillis: 2},
		{Key: []byte{}, TimestampMillis: 7},
		{Key: []byte("b"), Value: []byte{}, TimestampMillis: 1},
	})
	if err != nil {
		t.Fatal(err)
	}

	SetBase(b, 100, 4)
	return b
}

// offsetMaskFilter returns a filter that keeps a record if bit (offset % 8) of mask is set.
func offsetMaskFilter(mask uint8) func(KeyedRecord) bool {
	return func(r KeyedRecord) bool { return mask>>(uint64(r.Offset)%8)&1 == 1 }
}

func TestKeysDistinguishesNullFromEmpty(t *testing.T) {
	var got []KeyedRecord
	err := Keys(batchWithNullAndEmptyFields(t), func(r KeyedRecord) bool {
		got = append(got, r)
		return true
	})
	want := []KeyedRecord{
		{100, []byte("a"), false},
		{101, []byte("a"), true},
		{102, nil, false},
		{103, []byte{}, true},
		{104, []byte("b"), false},
	}
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("Keys() = %+v, %v, want %+v", got, err, want)
	}
}

func TestFilterHandlesEverySubsetOfRecords(t *testing.T) {
	for mask := range 256 {
		checkFilter(t, batchWithNullAndEmptyFields(t), uint8(mask))
	}
}

// checkFilter checks that Filter keeps exactly those records of the valid batch b that mask
// selects.
func checkFilter(t *testing.T, b []byte, mask uint8) {
	original := slices.Clone(b)
	all, err := Decode(b)
	want := slices.DeleteFunc(slices.Clone(all), func(r Record) bool {
		return !offsetMaskFilter(mask)(KeyedRecord{Offset: r.Offset})
	})
	out, filterErr := Filter(b, offsetMaskFilter(mask))
	if err = errors.Join(err, filterErr); err != nil || !bytes.Equal(b, original) || (out == nil) != (len(want) == 0) {
		t.Fatalf("Filter(mask %b) = %x, %v, want %d records (nil for 0) and the input unchanged",
			mask, out, err, len(want))
	}
	if out == nil || len(want) == len(all) && bytes.Equal(out, b) {
		return
	}

	got, err := Decode(out)
	header, headerErr := ParseStoredHeader(out)
	computed, invalid := ValidateStored(out, noSizeLimits)
	err = errors.Join(err, headerErr, invalid)
	if err != nil || !reflect.DeepEqual(got, want) || header != computed ||
		header.EndOffset() != want[len(want)-1].Offset+1 {
		t.Fatalf("Filter(mask %b) = header %+v, records %+v, %v, want %+v with a matching header",
			mask, header, got, err, want)
	}
}

func TestOffsetGapsAllowedOnlyInStoredBatches(t *testing.T) {
	b, err := Filter(batchWithNullAndEmptyFields(t), func(r KeyedRecord) bool { return r.Offset%2 == 1 })
	if err != nil {
		t.Fatal(err)
	}

	_, parseErr := ParseHeader(b)
	_, checkErr := Check(b)
	_, validateErr := Validate(b, noSizeLimits)
	if !errors.Is(parseErr, ErrMalformed) || !errors.Is(checkErr, ErrMalformed) ||
		!errors.Is(validateErr, ErrMalformed) {
		t.Errorf(
			"ParseHeader, Check and Validate of a batch with offset gaps = %v, %v, %v, want ErrMalformed from each",
			parseErr, checkErr, validateErr)
	}

	for _, codec := range []Codec{Gzip, Snappy, LZ4, Zstd} {
		compressed, err := Compress(b, codec)
		info, checkErr := CheckStored(compressed)
		plain, inflateErr := Inflate(compressed)
		err = errors.Join(err, checkErr, inflateErr)
		if err != nil || !info.HasGaps() || info.EndOffset() != 104 || !bytes.Equal(plain, b) {
			t.Errorf("%v round trip of a batch with gaps = %+v, %v, want gaps, end offset 104 and the original bytes",
				codec, info, err)
		}
	}

	// ValidateStored must reject a header whose last offset delta is not that of the last record,
	// which is 3.
	for _, lastDelta := range []int32{-1, 0, 2, 4, math.MaxInt32} {
		binary.BigEndian.PutUint32(b[lastOffsetDeltaAt:], uint32(lastDelta))
		updateChecksum(b)
		if _, err := ValidateStored(b, noSizeLimits); !errors.Is(err, ErrMalformed) {
			t.Errorf("ValidateStored(wrong last offset delta %d) = %v, want ErrMalformed", lastDelta, err)
		}
	}
}

// FuzzFilter checks that Keys and Filter accept the same batches as Decode, and that Filter keeps
// exactly the selected records.
func FuzzFilter(f *testing.F) {
	sparse, err := Filter(batchWithNullAndEmptyFields(f), offsetMaskFilter(0b10100001))
	if err != nil {
		f.Fatal(err)
	}

	f.Add(batchWithNullAndEmptyFields(f), uint8(0b01010000))
	f.Add(sparse, uint8(0b10000000))
	f.Fuzz(func(t *testing.T, b []byte, mask uint8) {
		b = slices.Clone(b)
		if len(b) >= HeaderBytes {
			binary.BigEndian.PutUint32(b[batchLengthAt:], uint32(len(b)-leaderEpochAt))
			updateChecksum(b)
		}

		var keysErr, filterErr error
		decodetest.Bounded(t, len(b), allocBytesPerInputByte, func() {
			keysErr = Keys(b, func(KeyedRecord) bool { return true })
			_, filterErr = Filter(b, offsetMaskFilter(mask))
		})

		_, err := Decode(b)
		if (keysErr == nil) != (err == nil) || (filterErr == nil) != (err == nil) {
			t.Fatalf("Decode() = %v, Keys() = %v, Filter() = %v, want all or none to fail", err, keysErr, filterErr)
		}
		if err == nil {
			checkFilter(t, b, mask)
		}
	})
}
