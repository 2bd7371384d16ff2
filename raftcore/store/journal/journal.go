package journal

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"sync"
	"sync/atomic"
)

const (
	segmentBytesDefault = 64 << 20
	// A small frame is followed by enough zeros for zeroAheadFrames frames of its size. Later
	// frames then overwrite allocated blocks, so their fsyncs need not write file system metadata.
	// This writes each byte twice, so it is done only while the average frame fits in one block,
	// which is the least that an fsync writes anyway.
	zeroAheadFrames        = 32
	avgWindowFrames        = 16 // approximate window of the moving average of frame sizes
	smallFrameBytes        = 16 << 10
	blockBytes             = 4 << 10
	retainedHeaderBytesMax = 1 << 20
)

// Options configure Open.
type Options struct {
	FS FS
	// SegmentBytes is the size at which a new segment is started; 0 means 64 MiB. Disk space is
	// reclaimed one segment at a time.
	SegmentBytes int64
	// OnCut, if not nil, is called by Open when the last segment was not closed cleanly. end is the
	// position at which its valid frames end.
	OnCut func(end Position)
}

// Journal is an open journal.
type Journal struct {
	segments
	segmentBytes int64
	onCut        func(Position)
	bypass       cacheBypass

	// The fields in this block belong to the appending goroutine.
	current       *segment
	offset        int64    // offset of the next frame in the current segment
	zeroedTo      int64    // the file has been filled with zeros up to this offset
	avgFrameBytes int64    // moving average of the frame size
	syncMarkedTo  Position // end of the journal at the last Vouch
	headerBuf     []byte
	parts         [][]byte
	spans         []Span

	end         atomic.Uint64 // the Position that End returns
	synced      atomic.Uint64 // the Position that Synced returns
	syncMu      sync.Mutex    // guards currentFile and failure
	currentFile File          // file of the current segment
	failure     error         // the first write or fsync error; never cleared
}

// End returns the position just after the last appended frame.
func (j *Journal) End() Position { return Position(j.end.Load()) }

// Append writes one commit as a frame and returns the locations of its values. The returned slice
// is valid until the next call. The frame is not durable until Sync.
func (j *Journal) Append(ops []byte, values []Value) ([]Span, error) {
	if err := j.failed(); err != nil {
		return nil, err
	}
	if j.offset >= j.segmentBytes {
		if err := j.rotate(); err != nil {
			return nil, err
		}
	}
	at, synced := j.End(), j.Synced()
	head := appendFrameHeader(j.headerBuf[:0], ops, values, at, synced)
	j.parts = append(j.parts[:0], head, ops)
	j.spans = j.spans[:0]
	end := at + Position(len(head)+len(ops))
	for i, v := range values {
		j.spans = append(j.spans, Span{end, uint32(v.bytes()), binary.LittleEndian.Uint32(head[frameHeaderBytes+i*valueHeaderBytes+4:])})
		j.parts = append(j.parts, v.Head, v.Data)
		end += Position(v.bytes())
	}
	if j.headerBuf = head; cap(head) > retainedHeaderBytesMax {
		j.headerBuf = nil
	}
	j.zeroAhead(end.Offset())
	return j.spans, j.write(end.Offset(), j.coldParts(values, end))
}

// zeroAhead adds zeros after the frame that ends at offset end, if it and the recent frames are
// small and the file does not yet extend past it.
func (j *Journal) zeroAhead(end int64) {
	bytes := end - j.offset
	j.avgFrameBytes += (bytes - j.avgFrameBytes) / avgWindowFrames
	if end <= j.zeroedTo || bytes > smallFrameBytes || j.avgFrameBytes > blockBytes || end >= j.segmentBytes {
		return
	}
	j.zeroedTo = min((end+zeroAheadFrames*bytes)|(blockBytes-1)+1, j.segmentBytes)
	j.parts = append(j.parts, zeros[:j.zeroedTo-end])
}

// write writes the frame in j.parts, which ends at offset end.
func (j *Journal) write(end int64, coldParts int) error {
	err := j.writeParts(coldParts)
	clear(j.parts)
	if err != nil {
		return j.fail(fmt.Errorf("write journal segment %s: %w", Name(j.current.id), err))
	}
	j.offset = end
	j.current.bytes.Store(end)
	j.end.Store(uint64(At(j.current.id, end)))
	return nil
}

var zeros = make([]byte, zeroAheadFrames*smallFrameBytes+blockBytes)

// Vouch writes a durable marker of how far the journal is synced, so that a later Open can
// distinguish the loss of the last frames from a torn tail. Like Append, it must be called by one
// goroutine at a time.
//
// The marker is an empty frame at the start of the next block. A disk loses or tears whole blocks,
// so a marker in the last block would be lost with the frames. Later frames overwrite it.
func (j *Journal) Vouch() error {
	if j.syncMarkedTo >= j.End() {
		return j.failed()
	}
	if err := j.Sync(); err != nil {
		return err
	}
	end := j.End()
	at := (j.offset/blockBytes + 1) * blockBytes
	err := j.currentFile.WriteParts([][]byte{appendFrameHeader(nil, nil, nil, At(j.current.id, at), end)}, at)
	if err == nil {
		err = j.currentFile.Sync()
	}
	if err != nil {
		return j.fail(fmt.Errorf("write journal segment %s: %w", Name(j.current.id), err))
	}
	j.syncMarkedTo, j.zeroedTo = end, max(j.zeroedTo, at+frameHeaderBytes)
	return nil
}

// Sync makes all frames appended so far durable.
func (j *Journal) Sync() error {
	to := j.end.Load()
	j.syncMu.Lock()
	defer j.syncMu.Unlock()
	if j.failure != nil || j.synced.Load() >= to {
		return j.failure
	}
	// Include frames appended while waiting for the lock. They are in the same file, because
	// startSegment takes the lock too.
	to = j.end.Load()
	if err := j.currentFile.Sync(); err != nil {
		j.failure = fmt.Errorf("fsync journal segment %s: %w", Name(Position(to).Segment()), err)
		return j.failure
	}
	j.synced.Store(to)
	return nil
}

// Synced returns the position up to which the journal is durable.
func (j *Journal) Synced() Position { return Position(j.synced.Load()) }

func (j *Journal) failed() error {
	j.syncMu.Lock()
	defer j.syncMu.Unlock()
	return j.failure
}

func (j *Journal) fail(err error) error {
	j.syncMu.Lock()
	defer j.syncMu.Unlock()
	if j.failure == nil {
		j.failure = err
	}
	return j.failure
}

// seal appends the frame that ends the current segment, and fsyncs it.
func (j *Journal) seal() error {
	synced := j.Synced()
	j.parts = append(j.parts[:0], appendSeal(nil, j.End(), synced))
	if err := j.write(j.offset+frameHeaderBytes, 0); err != nil {
		return err
	}
	return j.Sync()
}

func (j *Journal) rotate() error {
	if err := j.seal(); err != nil {
		return err
	}
	next := j.current.id + 1
	j.release(j.current)
	return j.startSegment(next)
}

// startSegment creates segment id and makes it current. All earlier segments must be sealed and
// synced.
func (j *Journal) startSegment(id uint32) error {
	s, err := j.create(id)
	if err != nil {
		return j.fail(fmt.Errorf("create journal segment %s: %w", Name(id), err))
	}
	j.syncMu.Lock()
	defer j.syncMu.Unlock()
	j.current, j.currentFile, j.offset, j.zeroedTo = s, s.file, 0, 0
	j.end.Store(uint64(At(id, 0)))
	j.synced.Store(uint64(At(id, 0)))
	j.syncMarkedTo = At(id, 0) // the previous segment is sealed, so it needs no sync marker
	return nil
}

// AppendValue reads the value at s and appends it to dst. The segment must be pinned. It returns
// ErrDamaged if the value differs from what was written.
func (j *Journal) AppendValue(dst []byte, s Span) ([]byte, error) {
	j.bypass.noteRead(s)
	return j.Inspect(dst, s)
}

// Inspect is like AppendValue, but for background reads: it does not count as a sign that cold
// values should go through the page cache.
func (j *Journal) Inspect(dst []byte, s Span) ([]byte, error) {
	at, end := len(dst), len(dst)+int(s.Bytes)
	if cap(dst) < end {
		dst = append(make([]byte, 0, end), dst...)
	}
	err := j.read(dst[at:end], s.At)
	if err == nil && crc32.Checksum(dst[at:end], castagnoli) != s.Sum {
		err = fmt.Errorf("%w: checksum mismatch in the %d bytes that start at %v", ErrDamaged, s.Bytes, s.At)
	}
	if err != nil {
		return dst[:at], err
	}
	return dst[:end], nil
}

func (j *Journal) read(b []byte, at Position) error {
	segment, err := j.open(at.Segment())
	if err != nil {
		return err
	}
	defer j.release(segment)
	n, err := segment.file.ReadAt(b, at.Offset())
	switch {
	case n == len(b):
		return nil
	case err == io.EOF:
		return fmt.Errorf("%w: Raft log segment file %s is truncated: it ends before %v", ErrDamaged, Name(at.Segment()), at+Position(len(b)))
	}
	return err
}

// Close seals and fsyncs the current segment, and closes all files.
func (j *Journal) Close() error {
	err := j.failed()
	if err == nil {
		err = j.seal()
	}
	j.release(j.current)
	return errors.Join(err, j.closeAll())
}
