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

// InflatedBytesMax is the largest batch that a compressed one may be without compression: one that anybody can be sent. Clients fill
// their batches up to a size that counts before compression, 1 MB by default or less.
const InflatedBytesMax = 8 << 20

// Inflate returns a compressed batch as one that is not: the same records with the same offsets, times and producer. It checks the
// batch as Check does, and not the records. The result has InflatedBytesMax bytes at most, or the error is ErrBatchTooLarge.
func Inflate(b []byte) ([]byte, error) {
	info, err := Check(b)
	if err != nil {
		return nil, err
	}
	out := bytes.NewBuffer(make([]byte, 0, min(InflatedBytesMax, 4*len(b))))
	out.Write(b[:HeaderBytes])
	if err := inflate(out, Codec(info.Compression), b[HeaderBytes:]); errors.Is(err, ErrBatchTooLarge) {
		return nil, err
	} else if err != nil {
		return nil, malformed("records", "cannot decompress the batch with codec %d: %v", info.Compression, err)
	}
	return seal(out.Bytes(), Plain), nil
}

func inflate(out *bytes.Buffer, codec Codec, b []byte) error {
	switch codec {
	case Plain:
		out.Write(b)
		return nil
	case Gzip:
		r, err := gzip.NewReader(bytes.NewReader(b))
		if err != nil {
			return err
		}
		return drain(out, r)
	case Snappy:
		return unsnap(out, b)
	case LZ4:
		return drain(out, lz4.NewReader(bytes.NewReader(b)))
	default: // checkFrame lets no other one pass
		return unzstd(out, b)
	}
}

// drain reads a stream to its end, or until it is too long.
func drain(out *bytes.Buffer, r io.Reader) error {
	if _, err := io.Copy(out, io.LimitReader(r, int64(InflatedBytesMax-out.Len()+1))); err != nil {
		return err
	}
	if out.Len() > InflatedBytesMax {
		return errInflated()
	}
	return nil
}

func errInflated() error {
	return fmt.Errorf("%w: the uncompressed size exceeds %d bytes", ErrBatchTooLarge, InflatedBytesMax)
}

// zstdWindowMax is that of the highest levels. Nobody allocates it: what is decoded goes into scratch.
const zstdWindowMax = 128 << 20

var zstdDecoder = sync.OnceValues(func() (*zstd.Decoder, error) {
	return zstd.NewReader(nil, zstd.WithDecoderMaxMemory(zstdWindowMax), zstd.WithDecoderMaxWindow(zstdWindowMax), zstd.WithDecodeAllCapLimit(true))
})

// zstdBlockMax is the largest block of a frame (RFC 8878, 3.1.1.2.4).
const zstdBlockMax = 128 << 10

// scratch has room for what a batch may inflate to, and a block more: the decoder stops before the block that goes beyond it.
var scratch = sync.Pool{New: func() any { return new([InflatedBytesMax + zstdBlockMax]byte) }}

func unzstd(out *bytes.Buffer, b []byte) error {
	d, err := zstdDecoder()
	if err != nil {
		return err
	}
	room := scratch.Get().(*[InflatedBytesMax + zstdBlockMax]byte)
	defer scratch.Put(room)
	most := InflatedBytesMax - out.Len()
	plain, err := d.DecodeAll(b, room[:0:most+zstdBlockMax])
	if len(plain) > most || errors.Is(err, zstd.ErrDecoderSizeExceeded) {
		return errInflated()
	}
	out.Write(plain)
	return err
}

// xerial begins what Java's snappy stream writes: the eight bytes of its name, two versions, and then blocks, each behind its length.
var xerial = []byte{0x82, 'S', 'N', 'A', 'P', 'P', 'Y', 0}

const xerialHeaderBytes = 16

// unsnap reads snappy as Kafka's clients write it: blocks in Java's stream, or one alone.
func unsnap(out *bytes.Buffer, b []byte) error {
	if !bytes.HasPrefix(b, xerial) {
		return unsnapBlock(out, b)
	}
	if len(b) < xerialHeaderBytes {
		return io.ErrUnexpectedEOF
	}
	for b = b[xerialHeaderBytes:]; len(b) > 0; {
		if len(b) < 4 {
			return io.ErrUnexpectedEOF
		}
		n := binary.BigEndian.Uint32(b)
		if b = b[4:]; int64(n) > int64(len(b)) {
			return io.ErrUnexpectedEOF
		}
		if err := unsnapBlock(out, b[:n]); err != nil {
			return err
		}
		b = b[n:]
	}
	return nil
}

func unsnapBlock(out *bytes.Buffer, b []byte) error {
	n, err := snappy.DecodedLen(b)
	if err != nil {
		return err
	}
	if n > InflatedBytesMax-out.Len() {
		return errInflated()
	}
	plain, err := snappy.Decode(nil, b)
	out.Write(plain)
	return err
}
