package recordbatch

import (
	"bytes"
	"compress/gzip"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"sync"

	"github.com/klauspost/compress/snappy"
	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"
)

// LargeBatchBytesMax is the maximum size of a batch, before and after decompression, in a topic whose
// max.message.bytes is raised.
const LargeBatchBytesMax = 64 << 20

// InflatedBytesMax is the maximum size of a batch after decompression in other topics. It is small
// enough to send to any client. Producers stay well below it: by default they limit a batch to 1 MB or
// less before compression.
const InflatedBytesMax = 8 << 20

// Inflate decompresses b into a batch with the same records, offsets, timestamps and producer. It
// verifies b as CheckStored does, but does not parse the records. It returns ErrBatchTooLarge if
// the result would exceed InflatedBytesMax.
//
// Inflate also accepts S2, an extension of Snappy, because stored batches may use it. Use
// InflateStrict to validate a new batch.
func Inflate(b []byte) ([]byte, error) { return inflate(b, snappy.Decode, InflatedBytesMax) }

// InflateUpTo is like Inflate, but with the given limit in place of InflatedBytesMax.
func InflateUpTo(b []byte, bytesMax int) ([]byte, error) {
	return inflate(b, snappy.Decode, max(bytesMax, HeaderBytes))
}

// InflateLarge is like Inflate, but accepts any batch that a topic can hold.
func InflateLarge(b []byte) ([]byte, error) { return InflateUpTo(b, LargeBatchBytesMax) }

// InflateStrict is like Inflate, but returns ErrMalformed for a Snappy batch that uses the S2
// extensions. Most Kafka consumers cannot decompress such a batch, and would stop at its offset.
func InflateStrict(b []byte) ([]byte, error) {
	return inflate(b, snappy.DecodeStrict, InflatedBytesMax)
}

// InflateStrictUpTo is like InflateStrict, but with the given limit in place of InflatedBytesMax.
func InflateStrictUpTo(b []byte, bytesMax int) ([]byte, error) {
	return inflate(b, snappy.DecodeStrict, max(bytesMax, HeaderBytes))
}

// snappyDecodeFunc decodes one Snappy block.
type snappyDecodeFunc func(dst, src []byte) ([]byte, error)

// inflateBuffer holds a batch while it is decompressed.
type inflateBuffer struct {
	*bytes.Buffer
	bytesMax int
}

func (out inflateBuffer) bytesLeft() int { return out.bytesMax - out.Len() }

func inflate(b []byte, decodeSnappy snappyDecodeFunc, bytesMax int) ([]byte, error) {
	info, err := CheckStored(b)
	if err != nil {
		return nil, err
	}

	out := inflateBuffer{bytes.NewBuffer(make([]byte, 0, min(bytesMax, 4*len(b)))), bytesMax}
	out.Write(b[:HeaderBytes])
	if err := decompressRecords(out, Codec(info.Compression), b[HeaderBytes:],
		decodeSnappy); errors.Is(err, ErrBatchTooLarge) {
		return nil, err
	} else if err != nil {
		return nil, malformedError("records", "cannot decompress the batch with codec %d: %v", info.Compression, err)
	}

	return setCodecAndChecksum(out.Bytes(), Plain), nil
}

func decompressRecords(out inflateBuffer, codec Codec, b []byte, decodeSnappy snappyDecodeFunc) error {
	switch codec {
	case Plain:
		out.Write(b)
		return nil
	case Gzip:
		r, err := gzip.NewReader(bytes.NewReader(b))
		if err != nil {
			return err
		}
		return copyWithSizeLimit(out, r)
	case Snappy:
		return decompressSnappy(out, b, decodeSnappy)
	case LZ4:
		return copyWithSizeLimit(out, lz4.NewReader(bytes.NewReader(b)))
	default: // Zstd: checkBatchFraming rejects all other codecs
		return decompressZstd(out, b)
	}
}

// copyWithSizeLimit copies r to out and fails if out would exceed its limit.
func copyWithSizeLimit(out inflateBuffer, r io.Reader) error {
	if _, err := io.Copy(out.Buffer, io.LimitReader(r, int64(out.bytesLeft()+1))); err != nil {
		return err
	}
	if out.bytesLeft() < 0 {
		return decompressedTooLargeError(out.bytesMax)
	}
	return nil
}

func decompressedTooLargeError(bytesMax int) error {
	return fmt.Errorf("%w: the uncompressed size exceeds %d bytes", ErrBatchTooLarge, bytesMax)
}

// zstdDecodeWindowBytesMax is the largest zstd window that the decoder accepts. The highest
// compression levels use a window of this size. The large limit costs no memory, because the
// decoder uses its output buffer (from zstdBuffers) as the window.
const zstdDecodeWindowBytesMax = 128 << 20

var zstdDecoder = sync.OnceValues(func() (*zstd.Decoder, error) {
	return zstd.NewReader(nil, zstd.WithDecoderMaxMemory(zstdDecodeWindowBytesMax),
		zstd.WithDecoderMaxWindow(zstdDecodeWindowBytesMax), zstd.WithDecodeAllCapLimit(true))
})

// zstdBlockBytesMax is the maximum size of a block in a zstd frame (RFC 8878, 3.1.1.2.4).
const zstdBlockBytesMax = 128 << 10

// zstdBuffers pools the zstd decoder's output buffers. Each buffer is one zstd block larger than
// InflatedBytesMax, because the decoder stops early if a maximum-size block would no longer fit.
var zstdBuffers = sync.Pool{New: func() any { return new([InflatedBytesMax + zstdBlockBytesMax]byte) }}

func decompressZstd(out inflateBuffer, b []byte) error {
	d, err := zstdDecoder()
	if err != nil {
		return err
	}

	buf := zstdBuffers.Get().(*[InflatedBytesMax + zstdBlockBytesMax]byte)
	defer zstdBuffers.Put(buf)

	// The size is often unknown, so the buffer grows from the pooled one until the result fits.
	for dst := buf[:]; ; dst = make([]byte, min(4*len(dst), out.bytesLeft()+zstdBlockBytesMax)) {
		limit := min(out.bytesLeft(), len(dst)-zstdBlockBytesMax)
		plain, err := d.DecodeAll(b, dst[:0:limit+zstdBlockBytesMax])
		if len(plain) <= limit && !errors.Is(err, zstd.ErrDecoderSizeExceeded) {
			out.Write(plain)
			return err
		}
		if limit == out.bytesLeft() {
			return decompressedTooLargeError(out.bytesMax)
		}
	}
}

// xerialMagic starts the snappy stream framing that Java clients write. It is followed by two
// version numbers and then by length-prefixed blocks.
var xerialMagic = []byte{0x82, 'S', 'N', 'A', 'P', 'P', 'Y', 0}

const xerialHeaderBytes = 16

// decompressSnappy decompresses both forms that Kafka clients send: xerial framing or a single
// block.
func decompressSnappy(out inflateBuffer, b []byte, decode snappyDecodeFunc) error {
	if !bytes.HasPrefix(b, xerialMagic) {
		return decompressSnappyBlock(out, b, decode)
	}
	if len(b) < xerialHeaderBytes {
		return io.ErrUnexpectedEOF
	}

	for b = b[xerialHeaderBytes:]; len(b) > 0; {
		if len(b) < 4 {
			return io.ErrUnexpectedEOF
		}

		n := binary.BigEndian.Uint32(b)
		b = b[4:]
		if int64(n) > int64(len(b)) {
			return io.ErrUnexpectedEOF
		}
		if err := decompressSnappyBlock(out, b[:n], decode); err != nil {
			return err
		}
		b = b[n:]
	}

	return nil
}

func decompressSnappyBlock(out inflateBuffer, b []byte, decode snappyDecodeFunc) error {
	n, err := snappy.DecodedLen(b)
	if err != nil {
		return err
	}
	if n > out.bytesLeft() {
		return decompressedTooLargeError(out.bytesMax)
	}

	plain, err := decode(nil, b)
	out.Write(plain)
	return err
}
