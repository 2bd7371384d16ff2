package recordbatch

import (
	"encoding/binary"
	"errors"
	"reflect"
	"slices"
	"testing"

	"pgregory.net/rapid"
)

// checkSplit compares Split with Decode.
func checkSplit(t rapid.TB, b []byte, from int64, bytesMax int) {
	var parts [][]byte
	err := Split(b, from, bytesMax, func(part []byte) bool {
		parts = append(parts, part)
		return true
	})

	want, decodeErr := Decode(b)
	if (err == nil) != (decodeErr == nil) {
		t.Fatalf("Split() = %v, Decode() = %v, want both or neither to fail", err, decodeErr)
	}
	if err != nil {
		return
	}

	var got []Record
	for _, part := range parts {
		info, headerErr := CheckStored(part)
		records, err := Decode(part)
		if err := errors.Join(headerErr, err); err != nil {
			t.Fatalf("Split() returned an invalid batch: %v", err)
		}

		latest := records[0].TimestampMillis
		for _, r := range records {
			latest = max(latest, r.TimestampMillis)
		}

		if info.BaseOffset != records[0].Offset || info.EndOffset() != records[len(records)-1].Offset+1 ||
			info.MaxTimestamp != latest || info.ProducerID != None.ID || len(part) > bytesMax && len(records) > 1 {
			t.Fatalf("Split(limit %d) returned %d bytes with header %+v for %+v", bytesMax, len(part), info, records)
		}
		got = append(got, records...)
	}

	want = slices.DeleteFunc(want, func(r Record) bool { return r.Offset < from })
	if len(got)+len(want) > 0 && !reflect.DeepEqual(got, want) {
		t.Fatalf("Split(from %d) has the records %+v, want %+v", from, got, want)
	}
}

func TestSplitKeepsRecords(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		records := make([]Record, rapid.IntRange(1, 20).Draw(t, "count"))
		offset := int64(0)
		for i := range records {
			offset += rapid.Int64Range(1, 200).Draw(t, "gap")
			value := rapid.SliceOfN(rapid.Byte(), 0, 100).Draw(t, "value")
			records[i] = Record{
				Offset:          offset,
				TimestampMillis: rapid.Int64Range(0, 1<<41).Draw(t, "time"),
				Value:           value,
				Headers:         []Header{{Key: "h", Value: value}},
			}
		}

		b, err := EncodeWithOffsets(nil, Producer{ID: 7}, records)
		if err != nil {
			t.Fatal(err)
		}
		if rapid.Bool().Draw(t, "logAppendTime") {
			SetLogAppendTime(b, 99)
		}

		checkSplit(t, b, rapid.Int64Range(0, offset+1).Draw(t, "from"), rapid.IntRange(0, len(b)).Draw(t, "limit"))
	})
}

func TestSplitFillsBatchAndStops(t *testing.T) {
	want := mustEncode(t, None, Record{}, Record{})
	var sizes []int
	err := Split(mustEncode(t, None, make([]Record, 5)...), 0, len(want), func(part []byte) bool {
		sizes = append(sizes, len(part))
		return false
	})
	if err != nil || !slices.Equal(sizes, []int{len(want)}) {
		t.Errorf("Split() = sizes %v, %v, want one batch of %d bytes", sizes, err, len(want))
	}
}

func FuzzSplit(f *testing.F) {
	f.Add(batchWithNullAndEmptyFields(f), int64(2), 90)
	f.Fuzz(func(t *testing.T, b []byte, from int64, bytesMax int) {
		b = slices.Clone(b)
		if len(b) >= HeaderBytes {
			binary.BigEndian.PutUint32(b[batchLengthAt:], uint32(len(b)-leaderEpochAt))
			updateChecksum(b)
		}

		if info, err := ParseStoredHeader(b); err != nil || !info.Control {
			checkSplit(t, b, from, bytesMax)
		}
	})
}
