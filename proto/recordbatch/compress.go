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

// Codec is how the records of a batch are compressed, by the number that its attributes have for it.
type Codec int

// The codecs. Plain is none.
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

// Valid says whether there is such a codec.
func (c Codec) Valid() bool { return c >= Plain && c <= Zstd }

// ParseCodec finds a codec by the name that Kafka has for it.
func ParseCodec(name string) (Codec, error) {
	if i := slices.Index(codecNames, name); i >= 0 {
		return Codec(i), nil
	}
	return Plain, fmt.Errorf("record batch: unknown compression codec %.40q: use none, gzip, snappy, lz4 or zstd", name)
}

// Compress returns a batch that is not compressed as one that is: Inflate makes the same of it again. It returns b itself where that is
// no larger, and where b has more than InflatedBytesMax bytes: nobody would inflate it. b must have passed Check.
func Compress(b []byte, c Codec) ([]byte, error) {
	if c == Plain || len(b) > InflatedBytesMax {
		return b, nil
	}
	out := bytes.NewBuffer(make([]byte, 0, len(b)/2+HeaderBytes))
	out.Write(b[:HeaderBytes])
	if err := deflate(out, c, b[HeaderBytes:]); err != nil {
		return nil, fmt.Errorf("record batch: compress with %v: %w", c, err)
	}
	if out.Len() >= len(b) {
		return b, nil
	}
	return seal(out.Bytes(), c), nil
}

// seal makes the codec, the length and the checksum of a batch right.
func seal(b []byte, c Codec) []byte {
	b[attributesAt+1] = b[attributesAt+1]&^compressionMask | byte(c)
	binary.BigEndian.PutUint32(b[lengthAt:], uint32(len(b)-leaderEpochAt))
	binary.BigEndian.PutUint32(b[crcAt:], crc32.Checksum(b[attributesAt:], castagnoli))
	return b
}

func deflate(out *bytes.Buffer, c Codec, records []byte) error {
	switch c {
	case Gzip:
		return stream(out, &gzipWriters, records)
	case Snappy: // one block, which Java's clients read as well as their own stream
		out.Write(snappy.Encode(nil, records))
		return nil
	case LZ4:
		return stream(out, &lz4Writers, records)
	case Zstd:
		e, err := zstdEncoder()
		if err == nil {
			out.Write(e.EncodeAll(records, out.AvailableBuffer()))
		}
		return err
	default:
		return errors.New("unknown compression codec")
	}
}

// resetter is a stream that can begin anew: its tables are larger than most batches.
type resetter interface {
	io.WriteCloser
	Reset(io.Writer)
}

// lz4BlockBytes is what Kafka's own clients take, or more: larger ones would only take more memory.
const lz4BlockBytes = lz4.Block256Kb

var (
	gzipWriters = sync.Pool{New: func() any { return gzip.NewWriter(nil) }}
	lz4Writers  = sync.Pool{New: func() any {
		w := lz4.NewWriter(nil)
		if err := w.Apply(lz4.BlockSizeOption(lz4BlockBytes)); err != nil {
			panic(err) // it is a constant, and no other
		}
		return w
	}}
)

func stream(out *bytes.Buffer, writers *sync.Pool, records []byte) error {
	w := writers.Get().(resetter)
	defer writers.Put(w)
	w.Reset(out)
	if _, err := w.Write(records); err != nil {
		return err
	}
	return w.Close()
}

// zstdEncodeWindow is above the batches that clients make. The default of 8 MiB would be allocated for each processor.
const zstdEncodeWindow = 1 << 20

var zstdEncoder = sync.OnceValues(func() (*zstd.Encoder, error) {
	// The fastest level: batches are small, and lines of text get no smaller by the next one, which takes a third more time.
	return zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithWindowSize(zstdEncodeWindow),
		zstd.WithAllLitEntropyCompression(true), // by itself that level leaves batches of short records as they are
		zstd.WithEncoderCRC(false))              // the batch has a checksum
})
