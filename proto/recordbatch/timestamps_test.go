package recordbatch

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"testing"

	"github.com/multiraftd/multiraftd/test/testkit/decodetest"
)

func TestToCreateTimeKeepsTimestamps(t *testing.T) {
	want := []Record{
		{Key: []byte("k"), TimestampMillis: 5},
		{Value: []byte("v"), Headers: []Header{{"h", nil}}, TimestampMillis: 1 << 40},
	}
	plain := mustEncode(t, Producer{7, 1, 30}, want...)
	SetBase(plain, 100, 3)
	for i := range want {
		want[i].TimestampMillis, want[i].Offset = 777, 100+int64(i)
	}

	compressed, err := CompressAtLevel(plain, Zstd, 0)
	if err != nil {
		t.Fatal(err)
	}

	for _, b := range [][]byte{plain, compressed} {
		SetLogAppendTime(b, 777)
		converted, err := ToCreateTime(b)
		if err != nil {
			t.Fatal(err)
		}
		if got, err := Decode(converted); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("Decode(ToCreateTime()) = %+v, %v, want %+v", got, err, want)
		}

		wantInfo := Info{
			BaseOffset:      100,
			LeaderEpoch:     3,
			Count:           2,
			LastOffsetDelta: 1,
			ProducerID:      7,
			Epoch:           1,
			BaseSequence:    30,
			FirstTimestamp:  777,
			MaxTimestamp:    777,
		}
		if info, err := Validate(converted, noSizeLimits); err != nil || info != wantInfo {
			t.Errorf("Validate(ToCreateTime()) = %+v, %v, want %+v", info, err, wantInfo)
		}
	}

	if got, err := Decode(plain); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("Decode(LogAppendTime batch) = %+v, %v, want %+v", got, err, want)
	}

	plain[len(plain)-2]++
	if _, err := ToCreateTime(plain); !errors.Is(err, ErrCorrupt) {
		t.Errorf("ToCreateTime(corrupt batch) = %v, want ErrCorrupt", err)
	}
}

// FuzzToCreateTime checks that the conversion of an uncompressed batch does not panic, and that a
// valid batch keeps its records and does not grow.
func FuzzToCreateTime(f *testing.F) {
	f.Add(mustEncode(f, None, Record{Key: []byte("k"), Headers: []Header{{"h", nil}}},
		Record{TimestampMillis: 1 << 50}))
	f.Add(mustEncode(f, Producer{1, 2, 3}, thousandSmallRecords()[:40]...))
	f.Fuzz(func(t *testing.T, b []byte) {
		b = slices.Clone(b)
		if len(b) >= HeaderBytes {
			binary.BigEndian.PutUint32(b[batchLengthAt:], uint32(len(b)-leaderEpochAt))
			b[attributesAt+1] &^= compressionMask
			SetLogAppendTime(b, 777)
		}

		decodetest.Bounded(t, len(b), 2*allocBytesPerInputByte, func() {
			converted, err := ToCreateTime(b)
			want, invalid := Decode(b)
			if invalid != nil {
				return
			}

			got, decodeErr := Decode(converted)
			if err != nil || decodeErr != nil || len(converted) > len(b) || !reflect.DeepEqual(got, want) {
				t.Fatalf("ToCreateTime() = %d bytes, %v, decoding to %v, %v, want at most %d bytes decoding to %v",
					len(converted), err, got, decodeErr, len(b), want)
			}
		})
	})
}

func TestCompressAtLevelUsesLevel(t *testing.T) {
	records := make([]Record, 2000)
	for i := range records {
		records[i].Value = fmt.Appendf(nil, `{"user":%d,"item":%d}`, i*i%97, i*i*i%1009)
	}

	plain := mustEncode(t, None, records...)
	for _, x := range []struct {
		codec  Codec
		levels []int
	}{{Gzip, []int{1, -1, 9}}, {LZ4, []int{9, 17}}, {Zstd, []int{-131072, 3, 22}}} {
		var previous []byte
		for _, level := range x.levels {
			b, err := CompressAtLevel(plain, x.codec, level)
			if err != nil || bytes.Equal(b, previous) {
				t.Fatalf("CompressAtLevel(%v, %d) = %d bytes, %v, want output that differs from the previous level's",
					x.codec, level, len(b), err)
			}
			if again, err := Inflate(b); err != nil || !bytes.Equal(again, plain) {
				t.Errorf("Inflate(%v at level %d) = %d bytes, %v, want the original batch",
					x.codec, level, len(again), err)
			}
			previous = b
		}
	}
}
