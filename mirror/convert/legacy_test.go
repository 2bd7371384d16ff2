package convert

import (
	"bytes"
	"compress/gzip"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"
	"strings"
	"testing"

	"github.com/klauspost/compress/snappy"
	"github.com/klauspost/compress/snappy/xerial"
	"github.com/pierrec/lz4/v4"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/test/testkit"
)

func encodeMessage(format, attributes byte, r recordbatch.Record) []byte {
	m := binary.BigEndian.AppendUint64(nil, uint64(r.Offset))
	m = append(m, make([]byte, 8)...)
	m = append(m, format, attributes)
	if format == 1 {
		m = binary.BigEndian.AppendUint64(m, uint64(r.TimestampMillis))
	}

	for _, field := range [][]byte{r.Key, r.Value} {
		length := int32(len(field))
		if field == nil {
			length = -1
		}
		m = append(binary.BigEndian.AppendUint32(m, uint32(length)), field...)
	}
	return resealMessage(m)
}

func resealMessage(m []byte) []byte {
	binary.BigEndian.PutUint32(m[lengthAt:], uint32(len(m)-lengthEnd))
	binary.BigEndian.PutUint32(m[lengthEnd:], crc32.ChecksumIEEE(m[magicAt:]))
	return m
}

// messagesAt encodes the records at the given offsets. Their offset fields are lower by base.
func messagesAt(format byte, base int64, offsets ...int64) (messages []byte) {
	for _, o := range offsets {
		r := recordAt(o)
		r.Offset -= base
		messages = append(messages, encodeMessage(format, 0, r)...)
	}
	return messages
}

func wrapperAt(format, attributes byte, offset int64, value []byte) []byte {
	return encodeMessage(format, attributes, recordbatch.Record{Offset: offset, TimestampMillis: 77, Value: value})
}

func snappyWrapperAt(offset int64, messages []byte) []byte {
	return wrapperAt(1, byte(recordbatch.Snappy), offset, snappy.Encode(nil, messages))
}

func gzipped(t testing.TB, b []byte) []byte {
	var out bytes.Buffer
	w := gzip.NewWriter(&out)
	_, err := w.Write(b)
	testkit.Must(t, errors.Join(err, w.Close()))
	return out.Bytes()
}

func lz4Frame(t testing.TB, b []byte, options ...lz4.Option) []byte {
	var out bytes.Buffer
	w := lz4.NewWriter(&out)
	testkit.Must(t, w.Apply(append(options, lz4.BlockSizeOption(lz4.Block64Kb))...))
	_, err := w.Write(b)
	testkit.Must(t, errors.Join(err, w.Close()))
	return out.Bytes()
}

func withFlippedByte(b []byte, at int) []byte {
	b[at] ^= 0xff
	return b
}

// describeItems returns "OFFSET@TIMESTAMP" for each record, with a star for LogAppendTime, and a
// bar between the items.
func describeItems(t *testing.T, items []Item) string {
	var words []string
	for _, it := range items {
		for _, r := range recordsOf(t, it) {
			if want := recordAt(r.Offset); r.Key != nil || !bytes.Equal(r.Value, want.Value) {
				t.Errorf("record = %+v, want the key and value of %+v", r, want)
			}

			word := fmt.Sprintf("%d@%d", r.Offset, r.TimestampMillis)
			if it.Batch[flagsAt]&logAppendTimeFlag != 0 {
				word += "*"
			}
			words = append(words, word)
		}
		words = append(words, "|")
	}
	return strings.TrimSuffix(strings.Join(words, " "), " |")
}

func TestConvertOldFormats(t *testing.T) {
	const gzipCodec, snappyCodec, lz4Codec = byte(recordbatch.Gzip), byte(recordbatch.Snappy), byte(recordbatch.LZ4)
	const withTimes, withoutTimes = "11@1011 14@1014", "11@-1 14@-1"

	// Compaction has removed the offsets 9, 10, 12 and 13.
	absolute := messagesAt(0, 0, 11, 14)
	relative := messagesAt(1, 9, 11, 14)
	appendedAt := func(offset, millis int64) []byte {
		r := recordAt(offset)
		r.TimestampMillis = millis
		return encodeMessage(1, logAppendTimeFlag, r)
	}

	for _, tc := range []struct {
		name, want string
		log        []byte
	}{
		{"format 0", withoutTimes, absolute},
		{"format 1", withTimes, messagesAt(1, 0, 8, 11, 14)},
		{"partial message", "11@-1", absolute[:len(absolute)-1]},
		{"above the high watermark", "11@-1", messagesAt(0, 0, 11, 100)},
		{"all formats", "10@-1 11@1011 | 14@1014 | 15@1015", slices.Concat(messagesAt(0, 0, 10),
			messagesAt(1, 0, 11), snappyWrapperAt(14, messagesAt(1, 14, 14)), batchAt(t, 1, 0, 15))},
		{"LogAppendTime", "10@1010 | 11@5* 12@5* | 13@6* | 14@1014", slices.Concat(
			messagesAt(1, 0, 10), appendedAt(11, 5), appendedAt(12, 5), appendedAt(13, 6), messagesAt(1, 0, 14))},
		{"gzip 0", withoutTimes, wrapperAt(0, gzipCodec, 14, gzipped(t, absolute))},
		{"gzip 1", withTimes, wrapperAt(1, gzipCodec, 14, gzipped(t, relative))},
		{"snappy", withTimes, snappyWrapperAt(14, relative)},
		{"xerial", withTimes, wrapperAt(1, snappyCodec, 14, xerial.Encode(nil, relative))},
		{"lz4 1", withTimes, wrapperAt(1, lz4Codec, 14, lz4Frame(t, relative))},
		{"lz4 0", withoutTimes, wrapperAt(0, lz4Codec, 14, withFlippedByte(lz4Frame(t, absolute), 6))},
		{"lz4 0 with a content size", withoutTimes, wrapperAt(0, lz4Codec, 14,
			withFlippedByte(lz4Frame(t, absolute, lz4.SizeOption(uint64(len(absolute)))), 14))},
		{"wrapper starts before the end", withTimes, snappyWrapperAt(14, messagesAt(1, 8, 8, 9, 11, 14))},
		{"wrapper with LogAppendTime", "11@77* 14@77*",
			wrapperAt(1, gzipCodec|logAppendTimeFlag, 14, gzipped(t, relative))},
		{"format 0 in a wrapper of format 1", withoutTimes,
			wrapperAt(1, gzipCodec|logAppendTimeFlag, 14, gzipped(t, messagesAt(0, 9, 11, 14)))},
	} {
		t.Run(tc.name, func(t *testing.T) {
			c := NewCursor(Tail{From: 10, End: 10}, testBatchBytesMax)
			items, err := c.Convert(Fetched{Batches: tc.log, HighWatermark: 100})
			if got := describeItems(t, items); got != tc.want || err != nil {
				t.Errorf("Convert = %q, %v, want %q", got, err, tc.want)
			}
		})
	}
}

func TestConvertOldFormatKeepsContent(t *testing.T) {
	want := []recordbatch.Record{
		{Offset: 0, TimestampMillis: 1 << 62, Key: []byte{}},
		{Offset: 1, TimestampMillis: -1, Value: []byte{}},
		{Offset: 2, Key: []byte("key"), Value: bytes.Repeat([]byte("value"), 1000)},
	}

	var messages []byte
	for _, r := range want {
		messages = append(messages, encodeMessage(1, 0, r)...)
	}

	c := NewCursor(Tail{}, testBatchBytesMax)
	items, err := c.Convert(Fetched{Batches: snappyWrapperAt(2, messages), HighWatermark: 3})
	if err != nil || len(items) != 1 || codecOf(items[0].Batch) != recordbatch.Snappy || c.SawCompaction() {
		t.Fatalf("Convert = %v, %v, want one snappy batch without gaps", items, err)
	}

	isEqual := func(a, b recordbatch.Record) bool { return a.Offset == b.Offset && hashRecord(&a) == hashRecord(&b) }
	if got := recordsOf(t, items[0]); !slices.EqualFunc(got, want, isEqual) {
		t.Errorf("records = %v, want %v", got, want)
	}
}

func TestConvertOldFormatComparesTail(t *testing.T) {
	changed := recordAt(7)
	changed.Value = nil

	for _, tc := range []struct {
		log        []byte
		isDiverged bool
	}{
		{messagesAt(1, 0, 5, 7, 9), false},
		{snappyWrapperAt(9, messagesAt(1, 4, 4, 5, 7, 9)), false},
		{slices.Concat(messagesAt(1, 0, 5), encodeMessage(1, 0, changed), messagesAt(1, 0, 9)), true},
		{snappyWrapperAt(9, messagesAt(1, 5, 5, 6, 7, 9)), true},
	} {
		tail := Tail{From: 5, End: 8}
		tail.Add(new(recordAt(5)))
		tail.Add(new(recordAt(7)))

		c := NewCursor(tail, testBatchBytesMax)
		items, err := c.Convert(Fetched{Batches: tc.log, HighWatermark: 10})
		_, isDiverged := errors.AsType[*DivergedError](err)
		if got := summarize(t, items); isDiverged != tc.isDiverged || !isDiverged && got != "8[9]10" {
			t.Errorf("Convert = %q, %v, want offset 9, or a divergence: %t", got, err, tc.isDiverged)
		}
	}
}

func TestConvertOldFormatStopsAtUncopyable(t *testing.T) {
	const wantWrapper = "10[10]11 skip 11-15 15[20]21"
	large := recordbatch.Record{Offset: 13, Value: make([]byte, testRecordBytesMax+1)}
	inner := messagesAt(1, 13, 13, 14)

	for _, tc := range []struct {
		name, want string
		log        []byte
	}{
		{"large message", "10[10]11 11[]13 skip 13-14 14[20]21", encodeMessage(1, 0, large)},
		{"large inner message", "10[10]11 11[12]13 skip 13-14 14[14]15 15[20]21",
			snappyWrapperAt(14, slices.Concat(messagesAt(1, 0, 12), encodeMessage(1, 0, large), messagesAt(1, 0, 14)))},
		{"short value", "10[10]11 11[]13 skip 13-14 14[20]21", resealMessage(messagesAt(1, 0, 13)[:35])},
		{"decompression limit", wantWrapper,
			wrapperAt(1, byte(recordbatch.Snappy), 14, binary.AppendUvarint(nil, InflatedBytesMax))},
		{"empty wrapper", wantWrapper, snappyWrapperAt(14, nil)},
		{"nested wrapper", wantWrapper, snappyWrapperAt(14, snappyWrapperAt(1, inner))},
		{"descending offsets", wantWrapper, snappyWrapperAt(14, messagesAt(1, 0, 2, 1))},
		{"offset above the wrapper", wantWrapper, snappyWrapperAt(14, messagesAt(1, 0, 15))},
		{"inner checksum", wantWrapper, snappyWrapperAt(14, withFlippedByte(slices.Clone(inner), len(inner)-1))},
		{"lz4 checksum in format 1", wantWrapper,
			wrapperAt(1, byte(recordbatch.LZ4), 14, withFlippedByte(lz4Frame(t, inner), 6))},
	} {
		t.Run(tc.name, func(t *testing.T) {
			log := slices.Concat(messagesAt(1, 0, 10), tc.log, batchAt(t, 1, 0, 20))
			if got := copyWithSkips(t, 10, log); got != tc.want {
				t.Errorf("the copy = %q, want %q", got, tc.want)
			}
		})
	}
}

func TestConvertOldFormatChecksCRC(t *testing.T) {
	log := messagesAt(1, 0, 0, 1)
	c := NewCursor(Tail{}, testBatchBytesMax)
	items, err := c.Convert(Fetched{Batches: withFlippedByte(log, len(log)-1), HighWatermark: 2})

	_, isUncopyable := errors.AsType[*UncopyableError](err)
	if got := summarize(t, items); got != "0[0]1" || !errors.Is(err, recordbatch.ErrCorrupt) || isUncopyable {
		t.Errorf("Convert = %q, %v, want offset 0 and only ErrCorrupt", got, err)
	}
}

// FuzzConvertOldFormats checks that any messages, with or without a wrapper, yield a chain of items
// that the nodes accept and that match the source in a later comparison.
func FuzzConvertOldFormats(f *testing.F) {
	f.Add(messagesAt(0, 0, 1), messagesAt(1, 0, 2, 5), byte(0), byte(0))
	f.Add(messagesAt(0, 0, 1), messagesAt(0, 0, 2, 5), byte(0), byte(recordbatch.Snappy))
	f.Add(messagesAt(1, 0, 0), messagesAt(1, 0, 2, 5), byte(1), byte(recordbatch.Snappy)|logAppendTimeFlag)
	f.Add(wrapperAt(0, byte(recordbatch.LZ4), 4, lz4Frame(f, messagesAt(0, 0, 4))), []byte{}, byte(0), byte(0))
	f.Fuzz(func(t *testing.T, first, rest []byte, format, attributes byte) {
		if len(first) > magicAt {
			first = resealMessage(slices.Clone(first))
		}

		log := slices.Concat(first, rest)
		if attributes != 0 {
			log = wrapperAt(format%2, attributes, 500, snappy.Encode(nil, log))
		}

		c := NewCursor(Tail{}, testBatchBytesMax)
		items, err := c.Convert(Fetched{Batches: log, HighWatermark: 1000})
		tail := Tail{End: c.End()}
		end := int64(0)
		for _, it := range items {
			for _, r := range recordsOf(t, it) {
				tail.Add(&r)
			}
			if it.Expected != end || it.End <= end || it.End > 1000 {
				t.Fatalf("item from %d to %d follows the end %d (error %v)", it.Expected, it.End, end, err)
			}
			end = it.End
		}

		_, err = NewCursor(tail, testBatchBytesMax).Convert(Fetched{Batches: log, HighWatermark: 1000})
		if _, isDiverged := errors.AsType[*DivergedError](err); isDiverged {
			t.Fatalf("the comparison of the copy with its source = %v, want no divergence", err)
		}
	})
}
