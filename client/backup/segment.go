package backup

import (
	"bufio"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"hash"
	"io"
	"io/fs"
	"slices"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
)

const (
	bufferBytes = 1 << 20
	// batchBytesMax is the largest batch that is read: as much as a partition takes.
	batchBytesMax = 64 << 20
	// frameBytes is the part of a batch that tells its length, which is counted from there on.
	frameBytes = 12
)

// source reads the batches of one partition, segment after segment. It checks what it reads against the manifest;
// the checksum of a segment only when its end has been reached.
type source struct {
	place     Place
	topic     *Topic
	partition *Partition
	progress  *Progress

	segment int // the next one to open
	open    *segmentReader
	next    int64 // the offset after what was read
}

func (a *archive) source(t *Topic, p *Partition) *source {
	return &source{place: a.place, topic: t, partition: p, progress: a.progress, next: p.Start}
}

// batch returns the next batch, which is the caller's own, io.EOF behind the last one. Of a segment that has more records than the
// partition, at a point in time, it returns those of the partition.
func (s *source) batch(ctx context.Context) ([]byte, recordbatch.Info, error) {
	for {
		if s.open == nil {
			if s.segment == len(s.partition.Segments) {
				return nil, recordbatch.Info{}, io.EOF
			}
			s.segment++ // also when it can't be opened: whoever goes on, goes on behind it
			open, err := openSegment(ctx, s.place, &s.partition.Segments[s.segment-1])
			if err != nil {
				return nil, recordbatch.Info{}, err
			}
			s.open = open
		}
		b, info, err := s.open.batch()
		if errors.Is(err, io.EOF) {
			if err := s.close(); err != nil {
				return nil, recordbatch.Info{}, err
			}
			continue
		}
		if err == nil {
			s.progress.add(0, int64(len(b)))
			if info.BaseOffset+int64(info.Count) <= s.partition.Start || info.BaseOffset >= s.partition.End {
				continue
			}
			if b, info, err = between(b, s.partition.Start, s.partition.End); err == nil {
				s.next = info.BaseOffset + int64(info.Count)
			}
		}
		return b, info, err
	}
}

// between returns what a batch has from one offset on, and before another.
func between(batch []byte, start, end int64) ([]byte, recordbatch.Info, error) {
	info, err := recordbatch.ParseHeader(batch)
	if err != nil || info.BaseOffset >= start && info.BaseOffset+int64(info.Count) <= end {
		return batch, info, err
	}
	records, err := decode(batch)
	if err != nil {
		return nil, recordbatch.Info{}, err
	}
	left := slices.DeleteFunc(records, func(r recordbatch.Record) bool { return r.Offset < start || r.Offset >= end })
	if batch, err = recordbatch.Encode(nil, recordbatch.None, left); err != nil {
		return nil, recordbatch.Info{}, err
	}
	recordbatch.SetBase(batch, max(start, info.BaseOffset), info.LeaderEpoch)
	info, err = recordbatch.ParseHeader(batch)
	return batch, info, err
}

func (s *source) close() error {
	if s.open == nil {
		return nil
	}
	err := s.open.file.Close()
	s.open = nil
	return err
}

// segmentReader reads one segment.
type segmentReader struct {
	decoder
	file   io.Closer
	sum    hash.Hash
	sha256 string
}

// openSegment opens a file of the size that the manifest says.
func openSegment(ctx context.Context, p Place, seg *Segment) (*segmentReader, error) {
	f, size, err := p.Get(ctx, seg.File)
	switch {
	case errors.Is(err, ErrDamaged):
		return nil, err
	case errors.Is(err, fs.ErrNotExist):
		return nil, damaged(seg.File, "the file is missing")
	case err != nil:
		return nil, fmt.Errorf("backup: %w", err)
	case size != seg.Bytes:
		return nil, errors.Join(damaged(seg.File, "the file has %d bytes, but the manifest specifies %d", size, seg.Bytes), f.Close())
	}
	sum := sha256.New()
	r := &segmentReader{file: f, sum: sum, sha256: seg.SHA256}
	r.decoder = decoder{in: bufio.NewReaderSize(io.TeeReader(f, sum), bufferBytes), name: seg.File, left: seg.Bytes, next: seg.Start, end: seg.End}
	return r, nil
}

// batch returns the next batch; io.EOF when all are there and the checksum is right.
func (r *segmentReader) batch() ([]byte, recordbatch.Info, error) {
	b, info, err := r.decoder.batch()
	if !errors.Is(err, io.EOF) {
		return b, info, err
	}
	if got := hex.EncodeToString(r.sum.Sum(nil)); got != r.sha256 {
		return nil, info, damaged(r.name, "the file's sha256 is %s, but the manifest specifies %s", got, r.sha256)
	}
	return nil, info, io.EOF
}

// decode returns the records of a batch, compressed or not: partitionsAtOnce of them are unpacked at once, to some megabytes each.
func decode(b []byte) ([]recordbatch.Record, error) {
	info, err := recordbatch.ParseHeader(b)
	if err == nil && info.Compression != 0 {
		b, err = recordbatch.Inflate(b)
	}
	if err != nil {
		return nil, err
	}
	return recordbatch.Decode(b)
}

// decoder takes batches off a segment.
type decoder struct {
	in        *bufio.Reader
	name      string // for errors
	at        int64  // bytes taken
	left      int64  // bytes that must be there
	next, end int64  // offsets
}

// batch returns the next batch. Memory is bounded by what is left of the file.
func (d *decoder) batch() ([]byte, recordbatch.Info, error) {
	if d.left == 0 {
		if d.next != d.end {
			return nil, recordbatch.Info{}, damaged(d.name, "the records in the file end at offset %d, but the manifest specifies end offset %d", d.next, d.end)
		}
		return nil, recordbatch.Info{}, io.EOF
	}
	frame, err := d.in.Peek(int(min(frameBytes, d.left)))
	if err != nil {
		return nil, recordbatch.Info{}, d.unread(err)
	}
	if len(frame) < frameBytes {
		return nil, recordbatch.Info{}, damaged(d.name, "incomplete record batch at byte %d: the remaining %d bytes of the file are fewer than a batch header", d.at, d.left)
	}
	size := frameBytes + int64(int32(binary.BigEndian.Uint32(frame[8:])))
	if size < recordbatch.HeaderBytes || size > min(d.left, batchBytesMax) {
		return nil, recordbatch.Info{}, damaged(d.name, "corrupt record batch at byte %d: invalid batch length of %d bytes (the file has %d bytes left)", d.at, size, d.left)
	}
	b := make([]byte, size)
	if _, err := io.ReadFull(d.in, b); err != nil {
		return nil, recordbatch.Info{}, d.unread(err)
	}
	info, err := recordbatch.Check(b)
	if err != nil {
		return nil, recordbatch.Info{}, damaged(d.name, "invalid batch at byte %d, record offset %d: %v", d.at, d.next, err)
	}
	if info.BaseOffset != d.next || int64(info.Count) > d.end-d.next {
		return nil, recordbatch.Info{}, damaged(d.name, "the batch at byte %d has unexpected offsets (%d records from offset %d); according to the manifest, the rest of the file should hold offsets %d to %d", d.at, info.Count, info.BaseOffset, d.next, d.end-1)
	}
	d.at, d.left, d.next = d.at+size, d.left-size, d.next+int64(info.Count)
	return b, info, nil
}

func (d *decoder) unread(err error) error {
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return damaged(d.name, "the file is truncated: cannot read all of its last %d bytes", d.left)
	}
	return fmt.Errorf("backup: %w", err)
}
