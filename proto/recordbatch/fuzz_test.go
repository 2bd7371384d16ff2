package recordbatch

import (
	"bytes"
	"encoding/binary"
	"errors"
	"math"
	"reflect"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/test/testkit/decodetest"
)

// allocBytesPerInputByte is how many bytes decoding may allocate per input byte. The limit is high
// because a record header can take as little as 2 bytes in the input, but takes 40 bytes in memory.
const allocBytesPerInputByte = 64

// FuzzDecode checks that no input panics and that Validate, Decode and ParseHeader agree. Encoding
// the records of a valid batch again must preserve the records and the producer, and must stay
// within the size that EncodedBytesMax predicts.
//
// If fixHeader is true, the input first gets a correct length and checksum, which random mutation
// would never produce.
func FuzzDecode(f *testing.F) {
	f.Add(mustEncode(f, None, Record{Key: []byte("k"), Headers: []Header{{"h", nil}}}), true)
	f.Add(mustEncode(f, Producer{1, 2, 3}, Record{}, Record{Value: make([]byte, 100)}), false)
	f.Add(mustEncode(f, Producer{math.MaxInt64, math.MaxInt16, math.MaxInt32}, Record{TimestampMillis: math.MaxInt64},
		Record{TimestampMillis: math.MinInt64}), true)
	f.Add(mustEncode(f, None, thousandSmallRecords()[:40]...), true)
	f.Add([]byte{}, true)
	f.Fuzz(func(t *testing.T, b []byte, fixHeader bool) {
		b = slices.Clone(b)
		if fixHeader && len(b) >= HeaderBytes {
			binary.BigEndian.PutUint32(b[batchLengthAt:], uint32(len(b)-leaderEpochAt))
			updateChecksum(b)
		}

		decodetest.Bounded(t, len(b), allocBytesPerInputByte, func() {
			_, invalid := Validate(b, noSizeLimits)
			records, decodeErr := Decode(b)
			info, headerErr := ParseHeader(b)
			if (invalid == nil) != (decodeErr == nil && headerErr == nil) ||
				invalid == nil && (headerErr != nil || info.Count != len(records)) {
				t.Fatalf("Validate() = %v; Decode() = %d records, %v; ParseHeader() = %+v, %v; "+
					"want them to agree on validity and count", invalid, len(records), decodeErr, info, headerErr)
			}

			checkTimestampsMatchDecode(t, b, records, decodeErr)
			if invalid != nil {
				checkWrapsOneSentinelError(t, invalid)
				return
			}
			checkReencodeRoundTrip(t, info, records)
		})
	})
}

// checkTimestampsMatchDecode checks that Times and Decode return the same offsets and timestamps.
func checkTimestampsMatchDecode(t *testing.T, b []byte, records []Record, decodeErr error) {
	n := 0
	err := Times(b, func(offset, millis int64) bool {
		if decodeErr == nil && (records[n].Offset != offset || records[n].TimestampMillis != millis) {
			t.Errorf("Times() for record %d = offset %d, timestamp %d, want them to match the decoded %+v",
				n, offset, millis, records[n])
		}
		n++
		return true
	})
	if (err == nil) != (decodeErr == nil) || err == nil && n != len(records) {
		t.Errorf("Times() = %d records, %v, want it to agree with Decode() = %d records, %v",
			n, err, len(records), decodeErr)
	}
}

// checkWrapsOneSentinelError checks that err wraps exactly one of the four sentinel errors.
func checkWrapsOneSentinelError(t *testing.T, err error) {
	n := 0
	for _, kind := range []error{ErrCorrupt, ErrCompressed, ErrTooLarge, ErrMalformed} {
		if errors.Is(err, kind) {
			n++
		}
	}

	if n != 1 {
		t.Errorf("error %q wraps %d sentinel errors, want 1", err, n)
	}
}

// checkReencodeRoundTrip encodes the decoded records again and checks that they decode to the same
// values. It does not compare the bytes with the fuzz input, because one batch has many valid
// encodings. For example, a varint may be padded.
func checkReencodeRoundTrip(t *testing.T, info Info, records []Record) {
	p := Producer{info.ProducerID, info.Epoch, info.BaseSequence}
	b, err := Encode(nil, p, records)
	if err != nil {
		t.Fatalf("Encode(%d decoded records) = %v, want success", len(records), err)
	}

	bytesMax := HeaderBytes
	for i := range records {
		bytesMax += records[i].EncodedBytesMax()
	}

	if len(b) > bytesMax {
		t.Errorf("Encode() = %d bytes, want at most %d as EncodedBytesMax predicts", len(b), bytesMax)
	}

	SetBase(b, info.BaseOffset, info.LeaderEpoch)
	again, err := Decode(b)
	if err != nil || !reflect.DeepEqual(again, records) {
		t.Errorf("Decode(re-encoded batch) = %v, %v, want %v", again, err, records)
	}
	if other, err := ParseHeader(b); err != nil || (Producer{other.ProducerID, other.Epoch, other.BaseSequence}) != p ||
		other.BaseOffset != info.BaseOffset {
		t.Errorf("ParseHeader(re-encoded batch) = %+v, %v, want the producer and base offset of %+v", other, err, info)
	}
	if twice, err := Encode(nil, p, again); err != nil || bytesCoveredByChecksum(twice) != bytesCoveredByChecksum(b) {
		t.Errorf("second re-encoding = %x, %v, want the checksummed bytes of %x", twice, err, b)
	}

	SetProducer(b, None)
	anonymous, err := Encode(nil, None, again)
	if _, bad := Check(b); err != nil || bad != nil || bytesCoveredByChecksum(anonymous) != bytesCoveredByChecksum(b) {
		t.Errorf("SetProducer(None) gave an invalid or different batch (Encode: %v, Check: "+
			"%v), want the result of Encode(None)", err, bad)
	}
}

// bytesCoveredByChecksum returns the checksum of b and the bytes that it covers, as a comparable
// string.
func bytesCoveredByChecksum(b []byte) string { return string(b[crcAt:]) }

// FuzzEncode checks that both kmsg and Decode can read every batch that Encode produces.
func FuzzEncode(f *testing.F) {
	f.Add([]byte("key"), []byte("value"), []byte("header"), int64(5), int64(1), int16(2), int32(3), uint8(3))
	f.Add([]byte(nil), []byte{}, []byte(nil), int64(math.MinInt64), int64(-1), int16(-1), int32(-1), uint8(1))
	f.Add([]byte(nil), []byte{}, []byte{}, int64(math.MaxInt64), int64(-2), int16(0), int32(0), uint8(0))
	f.Fuzz(func(
		t *testing.T, key, value, header []byte, timeMillis, id int64, epoch int16, sequence int32, count uint8,
	) {
		records := make([]Record, count%16)
		for i := range records {
			records[i] = Record{
				Key:             key,
				Value:           value,
				TimestampMillis: timeMillis - int64(i),
				Headers:         []Header{{string(header), header}}[:i%2],
			}

			if i%2 == 0 {
				records[i].Headers = nil
			}
		}

		p := Producer{id, epoch, sequence}
		b, err := Encode(nil, p, records)
		if good := len(records) > 0 && (id == -1 || id >= 0 && epoch >= 0 && sequence >= 0); (err == nil) != good {
			t.Fatalf("Encode(%d records, producer %+v) = %v, want success = %v", len(records), p, err, good)
		}

		var built Builder
		for i := range records {
			built.Add(&records[i])
		}

		if other, bad := built.Batch(p); !bytes.Equal(other, b) || (bad == nil) != (err == nil) {
			t.Fatalf("Builder.Batch() = %x, %v, want Encode's %x, %v", other, bad, b, err)
		}
		if err != nil {
			checkWrapsOneSentinelError(t, err)
			return
		}

		got, err := Decode(b)
		for i := range records {
			records[i].Offset = int64(i)
		}

		if err != nil || !reflect.DeepEqual(got, records) {
			t.Fatalf("Decode(Encode()) = %v, %v, want %v", got, err, records)
		}

		var k kmsg.RecordBatch
		if err := k.ReadFrom(b); err != nil || int(k.NumRecords) != len(records) || k.ProducerID != id ||
			!bytes.HasSuffix(b, k.Records) {
			t.Fatalf("kmsg decoded the batch as %+v, %v, want its %d records and producer ID %d",
				k, err, len(records), id)
		}
	})
}
