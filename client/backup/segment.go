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
	ioBufferBytes = 1 << 20
	// batchBytesMax limits the size of a batch in a segment file. No partition accepts a larger
	// batch.
	batchBytesMax = recordbatch.LargeBatchBytesMax
	// batchPrefixBytes is the size of the first two fields of a batch: base offset and length. The
	// length field counts only the bytes after this prefix.
	batchPrefixBytes = 12
)

// partitionReader reads the backed-up batches of one partition, segment by segment, and checks them
// against the manifest. It verifies a segment's checksum only on reaching the segment's end.
type partitionReader struct {
	openSegment func(context.Context, *Segment) (batchReader, error)
	topic       *Topic
	partition   *Partition
	progress    *Progress

	nextSegmentIndex int // index of the next segment to open
	currentSegment   batchReader
	nextOffset       int64 // offset after the last batch returned
}

// batchReader reads the batches of one Segment.
type batchReader interface {
	// nextBatch returns io.EOF at the end, once everything is verified.
	nextBatch() ([]byte, recordbatch.Info, error)
	Close() error
}

func (a *openedBackup) openSegment(ctx context.Context, s *Segment) (batchReader, error) {
	if a.remote != nil {
		return a.remote.openObject(ctx, s)
	}
	return openSegment(ctx, a.backupLocation, s)
}

func (a *openedBackup) newPartitionReader(t *Topic, p *Partition) *partitionReader {
	open := a.openSegment
	if a.salvager != nil {
		open = func(ctx context.Context, s *Segment) (batchReader, error) {
			return a.salvager.openSegment(ctx, t, p, s)
		}
	}

	return &partitionReader{
		openSegment: open,
		topic:       t,
		partition:   p,
		progress:    a.progress,
		nextOffset:  p.Start,
	}
}

// nextBatch returns the next batch, or io.EOF at the end. The caller owns the returned bytes.
// Records outside the partition's offset range are omitted. A segment can hold such records,
// because several restore points share it.
func (s *partitionReader) nextBatch(ctx context.Context) ([]byte, recordbatch.Info, error) {
	for {
		if s.currentSegment == nil {
			if s.nextSegmentIndex == len(s.partition.Segments) {
				return nil, recordbatch.Info{}, io.EOF
			}

			s.nextSegmentIndex++ // advance first, so that a failed segment is not reopened
			open, err := s.openSegment(ctx, s.latestSegment())
			if err != nil {
				return nil, recordbatch.Info{}, err
			}
			s.currentSegment = open
		}

		b, info, err := s.currentSegment.nextBatch()
		if errors.Is(err, io.EOF) {
			if err := s.close(); err != nil {
				return nil, recordbatch.Info{}, err
			}
			continue
		}

		if err != nil {
			return nil, info, err
		}

		s.progress.addRecordsAndBytes(0, int64(len(b)))
		if info.EndOffset() <= s.partition.Start || info.BaseOffset >= s.partition.End {
			continue
		}

		b, info, err = trimBatch(b, s.partition.Start, s.partition.End)
		if err != nil {
			return nil, info, corruptBackupError(s.latestSegment().File, "invalid batch: %v", err)
		}
		if b != nil {
			s.nextOffset = info.EndOffset()
			return b, info, nil
		}
	}
}

// latestSegment returns the segment that nextBatch has last tried to read.
func (s *partitionReader) latestSegment() *Segment {
	return &s.partition.Segments[s.nextSegmentIndex-1]
}

// trimBatch returns a batch that holds only the records with offsets in [start, end). It returns a
// nil batch if no record is in that range.
func trimBatch(batch []byte, start, end int64) ([]byte, recordbatch.Info, error) {
	info, err := recordbatch.ParseStoredHeader(batch)
	if err != nil || info.BaseOffset >= start && info.EndOffset() <= end {
		return batch, info, err
	}

	records, err := decodeBatch(batch)
	if err != nil {
		return nil, recordbatch.Info{}, err
	}

	left := slices.DeleteFunc(records, func(r recordbatch.Record) bool { return r.Offset < start || r.Offset >= end })
	if len(left) == 0 {
		return nil, recordbatch.Info{}, nil
	}

	batch, err = encodeRecords(left, info.LogAppendTime)
	if err != nil {
		return nil, recordbatch.Info{}, err
	}

	recordbatch.SetBase(batch, left[0].Offset, info.LeaderEpoch)
	info, err = recordbatch.ParseStoredHeader(batch)
	return batch, info, err
}

// encodeRecords builds a batch from records that were decoded from a single batch, keeping their
// offsets. isLogAppendTime is true if the original batch had the timestamp type LogAppendTime.
func encodeRecords(records []recordbatch.Record, isLogAppendTime bool) ([]byte, error) {
	batch, err := recordbatch.EncodeWithOffsets(nil, recordbatch.None, records)
	if err == nil && isLogAppendTime {
		recordbatch.SetLogAppendTime(batch, records[0].TimestampMillis)
	}
	return batch, err
}

func (s *partitionReader) close() error {
	if s.currentSegment == nil {
		return nil
	}
	err := s.currentSegment.Close()
	s.currentSegment = nil
	return err
}

// segmentReader reads one segment file and verifies its checksum.
type segmentReader struct {
	segmentDecoder
	io.Closer
	hasher     hash.Hash
	wantSHA256 string
}

// openSegment opens a segment file and checks its size against the manifest.
func openSegment(ctx context.Context, p Place, seg *Segment) (*segmentReader, error) {
	f, err := openSegmentFile(ctx, p, seg)
	if err != nil {
		return nil, err
	}

	sum := sha256.New()
	r := &segmentReader{Closer: f, hasher: sum, wantSHA256: seg.SHA256}
	r.segmentDecoder = segmentDecoder{
		segmentInput:        bufio.NewReaderSize(io.TeeReader(f, sum), ioBufferBytes),
		fileName:            seg.File,
		bytesRemaining:      seg.Bytes,
		nextOffset:          seg.Start,
		endOffset:           seg.End,
		gapOffsetsRemaining: seg.Gaps,
	}
	return r, nil
}

func openSegmentFile(ctx context.Context, p Place, seg *Segment) (io.ReadCloser, error) {
	f, size, err := p.Get(ctx, seg.File)
	switch {
	case errors.Is(err, ErrDamaged):
		return nil, err
	case errors.Is(err, fs.ErrNotExist):
		return nil, corruptBackupError(seg.File, "the file is missing")
	case err != nil:
		return nil, fmt.Errorf("backup: %w", err)
	case size != seg.Bytes:
		return nil, errors.Join(corruptBackupError(seg.File, "the file has %d bytes, but the manifest specifies %d",
			size, seg.Bytes), f.Close())
	}
	return f, nil
}

// nextBatch returns the next batch, or io.EOF if the segment is complete and its checksum matches.
func (r *segmentReader) nextBatch() ([]byte, recordbatch.Info, error) {
	b, info, err := r.segmentDecoder.nextBatch()
	if !errors.Is(err, io.EOF) {
		return b, info, err
	}
	if got := hex.EncodeToString(r.hasher.Sum(nil)); got != r.wantSHA256 {
		return nil, info, corruptBackupError(r.fileName, "the file's sha256 is %s, but the manifest specifies %s",
			got, r.wantSHA256)
	}
	return nil, info, io.EOF
}

// decodeBatch returns the records of a batch, decompressing it if necessary. Each call can use
// several megabytes of memory, and up to concurrentPartitionsMax calls run concurrently.
func decodeBatch(b []byte) ([]recordbatch.Record, error) {
	info, err := recordbatch.ParseStoredHeader(b)
	if err == nil && info.Compression != 0 {
		b, err = recordbatch.InflateLarge(b)
	}
	if err != nil {
		return nil, err
	}
	return recordbatch.Decode(b)
}

// segmentDecoder splits the bytes of a segment into batches and checks their offsets.
type segmentDecoder struct {
	segmentInput   *bufio.Reader
	fileName       string // file name for error messages
	bytesRead      int64
	bytesRemaining int64 // unread bytes, according to the file size in the manifest
	// Next expected record offset, and the offset after the segment's last record.
	nextOffset, endOffset int64
	gapOffsetsRemaining   int64 // number of offsets without a record in the rest of the segment
}

// nextBatch returns the next batch of the segment, or io.EOF at its end. A corrupt batch length
// cannot make it allocate more than the remaining size of the file.
func (d *segmentDecoder) nextBatch() ([]byte, recordbatch.Info, error) {
	if d.bytesRemaining == 0 {
		if d.nextOffset != d.endOffset {
			return nil, recordbatch.Info{}, corruptBackupError(d.fileName,
				"the records in the file end at offset %d, but the manifest specifies end offset %d",
				d.nextOffset, d.endOffset)
		}

		if d.gapOffsetsRemaining != 0 {
			return nil, recordbatch.Info{}, corruptBackupError(d.fileName,
				"the file has %d more records than the manifest specifies", d.gapOffsetsRemaining)
		}
		return nil, recordbatch.Info{}, io.EOF
	}

	frame, err := d.segmentInput.Peek(int(min(batchPrefixBytes, d.bytesRemaining)))
	if err != nil {
		return nil, recordbatch.Info{}, d.wrapReadError(err)
	}

	if len(frame) < batchPrefixBytes {
		return nil, recordbatch.Info{}, corruptBackupError(d.fileName,
			"incomplete record batch at byte %d: the remaining %d bytes of the file are fewer than a batch header",
			d.bytesRead, d.bytesRemaining)
	}

	size := batchPrefixBytes + int64(int32(binary.BigEndian.Uint32(frame[8:])))
	if size < recordbatch.HeaderBytes || size > min(d.bytesRemaining, batchBytesMax) {
		return nil, recordbatch.Info{}, corruptBackupError(d.fileName,
			"corrupt record batch at byte %d: invalid batch length of %d bytes (the file has %d bytes left)",
			d.bytesRead, size, d.bytesRemaining)
	}

	b := make([]byte, size)
	if _, err := io.ReadFull(d.segmentInput, b); err != nil {
		return nil, recordbatch.Info{}, d.wrapReadError(err)
	}

	info, err := recordbatch.CheckStored(b)
	if err != nil {
		return nil, recordbatch.Info{}, corruptBackupError(d.fileName, "invalid batch at byte %d, record offset %d: %v",
			d.bytesRead, d.nextOffset, err)
	}

	if info.Transactional {
		return nil, recordbatch.Info{}, corruptBackupError(d.fileName,
			"invalid batch at byte %d, record offset %d: the batch has the transactional flag",
			d.bytesRead, d.nextOffset)
	}

	isInRange := info.BaseOffset >= d.nextOffset && info.BaseOffset < d.endOffset &&
		int64(info.LastOffsetDelta) < d.endOffset-info.BaseOffset
	gaps := info.EndOffset() - d.nextOffset - int64(info.Count)
	if !isInRange || gaps < 0 || gaps > d.gapOffsetsRemaining {
		return nil, recordbatch.Info{}, corruptBackupError(d.fileName,
			"the batch at byte %d has unexpected offsets (%d records from offset %d); according to the manifest, "+
				"the rest of the file should hold offsets %d to %d",
			d.bytesRead, info.Count, info.BaseOffset, d.nextOffset, d.endOffset-1)
	}

	d.bytesRead, d.bytesRemaining, d.nextOffset, d.gapOffsetsRemaining =
		d.bytesRead+size, d.bytesRemaining-size, info.EndOffset(), d.gapOffsetsRemaining-gaps
	return b, info, nil
}

func (d *segmentDecoder) wrapReadError(err error) error {
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return corruptBackupError(d.fileName, "the file is truncated: cannot read all of its last %d bytes",
			d.bytesRemaining)
	}
	return fmt.Errorf("backup: %w", err)
}
