package sealed

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"math"
)

const (
	formatVersion = 1
	magic         = "mrsealed"
	trailerBytes  = 3*4 + len(magic)
	// footerBytesMax bounds the memory for a corrupt trailer. It is enough for a million runs.
	footerBytesMax = 64 << 20
	// footerRunBytesMin is the size of the smallest description of a run.
	footerRunBytesMin = 9
)

// ErrCorrupt means that a part of a file is not what a Writer wrote.
var ErrCorrupt = errors.New("the sealed file is corrupt")

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Checksum returns the CRC-32C of data.
func Checksum(data []byte) uint32 { return crc32.Checksum(data, castagnoli) }

// RunInfo is the description of a run in the footer.
type RunInfo struct {
	Series      string
	First, Last uint64 // suffixes

	Offset                     int64
	DirectoryBytes, ValueBytes uint32
	DirectoryChecksum          uint32
}

// CopyOffset returns the distance from the directory to its second copy.
func (r RunInfo) CopyOffset() int64 { return int64(r.DirectoryBytes) + int64(r.ValueBytes) }

// Bytes returns the size of the run.
func (r RunInfo) Bytes() int64 { return r.CopyOffset() + int64(r.DirectoryBytes) }

// Writer encodes a file into a buffer, which its caller empties. The zero value starts a file.
type Writer struct {
	buffer, footer []byte
	runCount       int
	bytes          int64
}

// AddRun appends a run.
func (w *Writer) AddRun(b *RunBuilder) RunInfo {
	start := len(w.buffer)
	w.buffer = b.appendDirectory(w.buffer)
	directory := w.buffer[start:]
	w.buffer = append(append(w.buffer, b.values...), directory...)

	r := RunInfo{
		Series: b.series, First: b.first, Last: b.last,
		Offset: w.bytes, DirectoryBytes: uint32(len(directory)), ValueBytes: uint32(len(b.values)),
		DirectoryChecksum: Checksum(directory),
	}
	w.bytes += int64(len(w.buffer) - start)
	w.runCount++

	w.footer = append(binary.AppendUvarint(w.footer, uint64(len(r.Series))), r.Series...)
	for _, n := range []uint64{r.First, r.Last - r.First, uint64(r.DirectoryBytes)} {
		w.footer = binary.AppendUvarint(w.footer, n)
	}
	w.footer = binary.LittleEndian.AppendUint32(w.footer, r.DirectoryChecksum)
	w.footer = binary.AppendUvarint(w.footer, uint64(r.ValueBytes))
	return r
}

// Finish appends the footer and the trailer.
func (w *Writer) Finish() {
	start := len(w.buffer)
	w.buffer = append(binary.AppendUvarint(w.buffer, uint64(w.runCount)), w.footer...)

	footer := w.buffer[start:]
	for _, n := range []uint32{uint32(len(footer)), Checksum(footer), formatVersion} {
		w.buffer = binary.LittleEndian.AppendUint32(w.buffer, n)
	}

	w.buffer = append(w.buffer, magic...)
	w.bytes += int64(len(w.buffer) - start)
}

// Bytes returns the size of the file so far.
func (w *Writer) Bytes() int64 { return w.bytes }

// Drain passes the buffered bytes to write in parts of exactly partBytes, and keeps the remainder. If
// all is set, it passes that too.
func (w *Writer) Drain(partBytes int, all bool, write func([]byte) error) error {
	rest := w.buffer
	for len(rest) >= partBytes || all && len(rest) > 0 {
		n := min(partBytes, len(rest))
		if err := write(rest[:n]); err != nil {
			return err
		}
		rest = rest[n:]
	}

	if len(rest) < len(w.buffer) {
		w.buffer = append(w.buffer[:0], rest...)
	}
	return nil
}

// ReadFooter returns the runs of a file of the given size. read must return exactly the requested
// bytes.
func ReadFooter(size int64, read func(offset int64, length int) ([]byte, error)) ([]RunInfo, error) {
	end := size - int64(trailerBytes)
	if end < 0 {
		return nil, fmt.Errorf("%w: it has only %d bytes", ErrCorrupt, size)
	}

	trailer, err := read(end, trailerBytes)
	if err != nil {
		return nil, err
	}

	d := decoder{rest: trailer}
	length, checksum, version := int64(d.uint32()), d.uint32(), d.uint32()
	if string(d.rest) != magic || length > min(end, footerBytesMax) {
		return nil, fmt.Errorf("%w: the trailer is invalid", ErrCorrupt)
	}
	if version != formatVersion {
		return nil, fmt.Errorf("%w: it has the unknown format version %d", ErrCorrupt, version)
	}

	footer, err := read(end-length, int(length))
	if err != nil {
		return nil, err
	}
	if Checksum(footer) != checksum {
		return nil, fmt.Errorf("%w: checksum mismatch in the footer", ErrCorrupt)
	}
	return parseFooter(footer, end-length)
}

func parseFooter(footer []byte, runsEnd int64) ([]RunInfo, error) {
	d := decoder{rest: footer}
	runs := make([]RunInfo, d.atMost(uint64(len(footer)/footerRunBytesMin)))

	offset := int64(0)
	for i := range runs {
		r := RunInfo{Offset: offset, Series: string(d.take(d.atMost(math.MaxUint16)))}
		r.First = d.atMost(math.MaxUint64)
		r.Last = r.First + d.atMost(math.MaxUint64-r.First)
		r.DirectoryBytes = uint32(d.atMost(math.MaxUint32))
		r.DirectoryChecksum = d.uint32()
		r.ValueBytes = uint32(d.atMost(math.MaxUint32))

		runs[i] = r
		offset += r.Bytes()
	}

	if !d.isDone() || offset != runsEnd {
		return nil, fmt.Errorf("%w: cannot decode the footer", ErrCorrupt)
	}
	return runs, nil
}
