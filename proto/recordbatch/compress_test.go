package recordbatch

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// logLineBatch returns a batch of n records that look like application log lines.
func logLineBatch(t testing.TB, n int) []byte {
	t.Helper()
	var rs []Record
	for i := range n {
		rs = append(rs, Record{
			TimestampMillis: int64(i),
			Value: fmt.Appendf(nil,
				"2026-12-23T21:55:%02d.%03dZ INFO request served path=/orders/%d status=200 bytes=%d",
				i%60, i%1000, i*7919%100_000, i*31%9000),
		})
	}
	return mustEncode(t, Producer{7, 1, 5}, rs...)
}

func TestCompressRoundTrip(t *testing.T) {
	b := logLineBatch(t, 2000)
	for _, codec := range compressionCodecs {
		var all sync.WaitGroup // compress concurrently, because the encoders are shared
		for range 4 {
			all.Go(func() {
				packed, err := Compress(b, codec)
				if err != nil || len(packed) > len(b)/2 {
					t.Errorf("Compress(%v) = %d bytes, %v, want at most half of %d", codec, len(packed), err, len(b))
					return
				}

				info, err := Check(packed)
				if err != nil || Codec(info.Compression) != codec || info.Count != 2000 {
					t.Errorf("Check(%v batch) = %+v, %v, want that codec and 2000 records", codec, info, err)
				}
				if plain, err := Inflate(packed); err != nil || !bytes.Equal(plain, b) {
					t.Errorf("Inflate(%v batch) = %d bytes, %v, want the original batch", codec, len(plain), err)
				}
			})
		}
		all.Wait()
	}
}

func TestCompressSkipsRandomOrOversizedBatch(t *testing.T) {
	noise := make([]byte, 10_000)
	rand.NewChaCha8([32]byte{1}).Read(noise) // never fails
	for name, b := range map[string][]byte{
		"noise":     mustEncode(t, None, Record{Value: noise}),
		"too large": mustEncode(t, None, Record{Value: make([]byte, InflatedBytesMax)}),
	} {
		before := slices.Clone(b)
		for _, codec := range append(compressionCodecs, Plain) {
			if got, err := Compress(b, codec); err != nil || &got[0] != &b[0] || !bytes.Equal(b, before) {
				t.Errorf("Compress(%s, %v) = %d bytes, %v, want the unchanged input slice of %d bytes",
					name, codec, len(got), err, len(b))
			}
		}
	}
}

// Kafka consumers must be able to read the stored batches, so decode them with franz-go.
func TestCompressIsReadableByFranzGo(t *testing.T) {
	b := logLineBatch(t, 100)
	want, err := Decode(b)
	if err != nil {
		t.Fatal(err)
	}

	for _, codec := range compressionCodecs {
		packed, err := Compress(b, codec)
		if err != nil {
			t.Fatal(err)
		}

		p := kmsg.NewFetchResponseTopicPartition()
		p.RecordBatches = packed
		p.HighWatermark = 100
		got, _ := kgo.ProcessFetchPartition(kgo.ProcessFetchPartitionOpts{Topic: "t"}, &p,
			kgo.DefaultDecompressor(), nil)
		if got.Err != nil || len(got.Records) != len(want) || !bytes.Equal(got.Records[99].Value, want[99].Value) {
			t.Errorf("franz-go decoded the %v batch as %d records, %v, want the %d original records",
				codec, len(got.Records), got.Err, len(want))
		}
	}
}

func TestParseCodec(t *testing.T) {
	for _, codec := range append(compressionCodecs, Plain) {
		if got, err := ParseCodec(codec.String()); err != nil || got != codec {
			t.Errorf("ParseCodec(%q) = %v, %v, want that codec", codec, got, err)
		}
	}
	if _, err := ParseCodec("brotli"); err == nil || Codec(5).Valid() {
		t.Errorf("ParseCodec(brotli) = %v, Codec(5).Valid() = %v, want an error and false", err, Codec(5).Valid())
	}
}

func TestZstdCompressesShortRecords(t *testing.T) {
	var records []Record
	for i := range 100 {
		records = append(records, Record{Value: fmt.Append(nil, i)})
	}

	b, err := Encode(nil, None, records)
	if err != nil {
		t.Fatal(err)
	}
	if small, err := Compress(b, Zstd); err != nil || len(small) > len(b)*3/4 {
		t.Errorf("Compress(zstd) = %d bytes, %v, want at most 3/4 of %d", len(small), err, len(b))
	}
}
