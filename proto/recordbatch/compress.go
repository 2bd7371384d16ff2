package recordbatch

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"slices"
	"sync"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/snappy"
	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"
)

// Codec is a compression codec, numbered as in the attributes of a batch.
type Codec int

// The compression codecs. Plain means uncompressed.
const (
	Plain Codec = iota
	Gzip
	Snappy
	LZ4
	Zstd
)

var codecNames = []string{"none", "gzip", "snappy", "lz4", "zstd"}

func (c Codec) String() string {
	if c.Valid() {
		return codecNames[c]
	}
	return fmt.Sprintf("codec %d", int(c))
}

// Valid reports whether c is a known codec.
func (c Codec) Valid() bool { return c >= Plain && c <= Zstd }

// ParseCodec returns the codec with the given Kafka name, such as "zstd".
func ParseCodec(name string) (Codec, error) {
	if i := slices.Index(codecNames, name); i >= 0 {
		return Codec(i), nil
	}
	return Plain, fmt.Errorf("record batch: unknown compression codec %.40q: use none, gzip, snappy, lz4 or zstd", name)
}

// Compress compresses the uncompressed batch b with codec c. It is the inverse of Inflate. b must
// have passed Check.
//
// Compress returns b unchanged if compression does not make it smaller. It also does so if b
// exceeds InflatedBytesMax, because Inflate would reject the result.
func Compress(b []byte, c Codec) ([]byte, error) {
	if len(b) > InflatedBytesMax {
		return b, nil
	}
	return CompressLarge(b, c)
}

// CompressLarge is like Compress, but is the inverse of InflateLarge.
func CompressLarge(b []byte, c Codec) ([]byte, error) {
	if c == Plain || len(b) > LargeBatchBytesMax {
		return b, nil
	}

	level := 0
	if c == Zstd {
		// Use the fastest level. On small batches of text, the next level takes a third longer and
		// compresses no better.
		level = 1
	}

	compressed, err := CompressUpTo(b, c, level, LargeBatchBytesMax)
	if err == nil && len(compressed) >= len(b) {
		return b, nil
	}
	return compressed, err
}

// CompressAtLevel returns a copy of the uncompressed batch b that is compressed with codec c, even
// if the copy is larger. b must have passed Check and must not exceed InflatedBytesMax, and c must
// not be Plain.
//
// level is numbered as in Kafka, and 0 selects Kafka's default. Gzip has the levels 1 to 9. LZ4 has
// a fast mode (the default, level 9) and a high-compression mode (all other levels). Zstd has three
// modes: levels below 3, levels 3 to 5 (the default), and higher levels. Snappy has no levels.
func CompressAtLevel(b []byte, c Codec, level int) ([]byte, error) {
	return CompressUpTo(b, c, level, InflatedBytesMax)
}

// CompressUpTo is like CompressAtLevel, but with the given limit in place of InflatedBytesMax.
func CompressUpTo(b []byte, c Codec, level, bytesMax int) ([]byte, error) {
	if len(b) > bytesMax {
		return nil, decompressedTooLargeError(bytesMax)
	}

	out := bytes.NewBuffer(make([]byte, 0, len(b)/2+HeaderBytes))
	out.Write(b[:HeaderBytes])
	if err := compressRecords(out, c, level, b[HeaderBytes:]); err != nil {
		return nil, fmt.Errorf("record batch: compress with %v: %w", c, err)
	}
	return setCodecAndChecksum(out.Bytes(), c), nil
}

// setCodecAndChecksum sets the codec of b and recomputes its length and checksum.
func setCodecAndChecksum(b []byte, c Codec) []byte {
	b[attributesAt+1] = b[attributesAt+1]&^compressionMask | byte(c)
	binary.BigEndian.PutUint32(b[batchLengthAt:], uint32(len(b)-leaderEpochAt))
	binary.BigEndian.PutUint32(b[crcAt:], crc32.Checksum(b[attributesAt:], crc32cTable))
	return b
}

func compressRecords(out *bytes.Buffer, c Codec, level int, records []byte) error {
	switch c {
	case Gzip:
		return compressGzip(out, level, records)
	case Snappy: // a raw block; Java clients also accept it without xerial framing
		out.Write(snappy.Encode(nil, records))
		return nil
	case LZ4:
		return compressLZ4(out, level, records)
	case Zstd:
		e, err := zstdEncoderFor(level)
		if err == nil {
			out.Write(e.EncodeAll(records, out.AvailableBuffer()))
		}
		return err
	default:
		return errors.New("unknown compression codec")
	}
}

// reusableCompressor is a compressor that can be reset and pooled. Reuse matters because its
// internal tables are larger than most batches.
type reusableCompressor interface {
	io.WriteCloser
	Reset(io.Writer)
}

// lz4BlockBytes is the LZ4 block size for compression. It is at least as large as the blocks of
// Kafka's Java client, and a larger size would only cost memory.
const lz4BlockBytes = lz4.Block256Kb

// lz4FastLevel is the level at which Kafka uses the fast LZ4 compressor.
const lz4FastLevel = 9

// These pools hold reusableCompressor values. gzipWriters has one pool per compression level;
// index 0 is for the default level.
var (
	gzipWriters                               [gzip.BestCompression + 1]sync.Pool
	lz4FastWriters, lz4HighCompressionWriters sync.Pool
)

func compressGzip(out *bytes.Buffer, level int, records []byte) error {
	if level < gzip.BestSpeed || level > gzip.BestCompression {
		level = gzip.DefaultCompression
	}
	return compressStream(out, &gzipWriters[max(0, level)], records, func() (reusableCompressor, error) {
		return gzip.NewWriterLevel(nil, level)
	})
}

func compressLZ4(out *bytes.Buffer, level int, records []byte) error {
	writers := &lz4FastWriters
	mode := lz4.Fast
	if level != 0 && level != lz4FastLevel {
		// Use the library's lowest high-compression level, which already tries 512 matches per
		// position. Its higher levels gain little, and can be very slow on repetitive data.
		writers = &lz4HighCompressionWriters
		mode = lz4.Level1
	}

	return compressStream(out, writers, records, func() (reusableCompressor, error) {
		w := lz4.NewWriter(nil)
		return w, w.Apply(lz4.BlockSizeOption(lz4BlockBytes), lz4.CompressionLevelOption(mode))
	})
}

// compressStream compresses records with a compressor from the pool, or from newWriter if the pool
// is empty.
func compressStream(
	out *bytes.Buffer, writers *sync.Pool, records []byte, newWriter func() (reusableCompressor, error),
) (err error) {
	w, ok := writers.Get().(reusableCompressor)
	if !ok {
		w, err = newWriter()
		if err != nil {
			return err
		}
	}
	defer writers.Put(w)

	w.Reset(out)
	if _, err := w.Write(records); err != nil {
		return err
	}
	return w.Close()
}

// zstdEncodeWindowBytes is the zstd window size for compression. It is larger than a typical batch,
// but smaller than the default of 8 MiB, which would be allocated once per CPU.
const zstdEncodeWindowBytes = 1 << 20

// The zstd encoders, one per compression mode. The library's SpeedBestCompression mode is not used,
// because its tables take more than 30 MiB per CPU.
var (
	zstdFastestEncoder = lazyZstdEncoder(zstd.SpeedFastest)
	zstdDefaultEncoder = lazyZstdEncoder(zstd.SpeedDefault)
	zstdBetterEncoder  = lazyZstdEncoder(zstd.SpeedBetterCompression)
)

func zstdEncoderFor(level int) (*zstd.Encoder, error) {
	switch {
	case level > 5:
		return zstdBetterEncoder()
	case level >= 3 || level == 0:
		return zstdDefaultEncoder()
	}
	return zstdFastestEncoder()
}

func lazyZstdEncoder(mode zstd.EncoderLevel) func() (*zstd.Encoder, error) {
	return sync.OnceValues(func() (*zstd.Encoder, error) {
		return zstd.NewWriter(nil, zstd.WithEncoderLevel(mode), zstd.WithWindowSize(zstdEncodeWindowBytes),
			// Without this option, the fastest zstd level leaves batches of short records
			// uncompressed.
			zstd.WithAllLitEntropyCompression(true),
			zstd.WithEncoderCRC(false)) // the batch has its own checksum
	})
}
