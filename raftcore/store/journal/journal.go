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
	// A small frame is followed by zeros for some like it: these overwrite blocks that the file has, and their syncs need not write
	// what the file system keeps about it. That writes each byte twice, so it is done only while the usual frame fits into a block:
	// the disk writes that much for each sync anyway.
	zeroAheadFrames   = 32
	usualFrames       = 16 // of about so many, the latest, the usual frame is the mean
	smallFrameBytes   = 16 << 10
	blockBytes        = 4 << 10
	headRetainedBytes = 1 << 20
)

// Options say where a journal is.
type Options struct {
	FS FS
	// SegmentBytes is how long a segment gets before the next one begins; 0 = 64 MiB. Space comes back in such pieces.
	SegmentBytes int64
	// OnCut is called by Open if the last segment was not closed, with the position at which it ends now; may be nil.
	OnCut func(end Position)
}

// Journal is an open journal.
type Journal struct {
	segments
	segmentBytes int64
	onCut        func(Position)
	bypass       bypass

	// Of the goroutine that appends.
	current *segment
	offset  int64    // where the next frame goes
	zeroed  int64    // the file is written up to here
	usual   int64    // bytes of a frame
	vouched Position // the end at the latest Vouch
	head    []byte
	parts   [][]byte
	spans   []Span

	end     atomic.Uint64 // Position
	synced  atomic.Uint64 // Position
	syncing sync.Mutex    // guards written and broken
	written File          // of current, for syncs
	broken  error         // the first failure
}

// End returns where the next frame goes: what is before it was appended.
func (j *Journal) End() Position { return Position(j.end.Load()) }

// Append writes one commit, and returns where its values lie, valid until the next call. It is not durable yet.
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
	head := appendHead(j.head[:0], ops, values, at, synced)
	j.parts = append(j.parts[:0], head, ops)
	j.spans = j.spans[:0]
	end := at + Position(len(head)+len(ops))
	for i, v := range values {
		j.spans = append(j.spans, Span{end, uint32(v.bytes()), binary.LittleEndian.Uint32(head[headBytes+i*valueHeadBytes+4:])})
		j.parts = append(j.parts, v.Head, v.Data)
		end += Position(v.bytes())
	}
	if j.head = head; cap(head) > headRetainedBytes {
		j.head = nil
	}
	j.zeroAhead(end.Offset())
	return j.spans, j.write(end.Offset(), j.coldParts(values, end))
}

// zeroAhead adds zeros behind a small frame among small ones that ends at an offset, if the file does not reach beyond it.
func (j *Journal) zeroAhead(end int64) {
	bytes := end - j.offset
	j.usual += (bytes - j.usual) / usualFrames
	if end <= j.zeroed || bytes > smallFrameBytes || j.usual > blockBytes || end >= j.segmentBytes {
		return
	}
	j.zeroed = min((end+zeroAheadFrames*bytes)|(blockBytes-1)+1, j.segmentBytes)
	j.parts = append(j.parts, zeros[:j.zeroed-end])
}

// write writes j.parts, a frame that ends at an offset.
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

// Vouch records durably how far the journal is synced, so that a later Open can tell the loss of its
// last frames from a torn tail. Like Append, it is called by one goroutine at a time.
//
// The record is an empty frame at the start of the next block, ahead of the frames: a disk loses or
// tears whole blocks, so a record in the last block would be lost with them. Later frames overwrite it.
func (j *Journal) Vouch() error {
	if j.vouched >= j.End() {
		return j.failed()
	}
	if err := j.Sync(); err != nil {
		return err
	}
	end := j.End()
	at := (j.offset/blockBytes + 1) * blockBytes
	err := j.written.WriteParts([][]byte{appendHead(nil, nil, nil, At(j.current.id, at), end)}, at)
	if err == nil {
		err = j.written.Sync()
	}
	if err != nil {
		return j.fail(fmt.Errorf("write journal segment %s: %w", Name(j.current.id), err))
	}
	j.vouched, j.zeroed = end, max(j.zeroed, at+headBytes)
	return nil
}

// Sync makes all that was appended before durable.
func (j *Journal) Sync() error {
	to := j.end.Load()
	j.syncing.Lock()
	defer j.syncing.Unlock()
	if j.broken != nil || j.synced.Load() >= to {
		return j.broken
	}
	to = j.end.Load() // what came meanwhile is in the same file: begin waits for the lock
	if err := j.written.Sync(); err != nil {
		j.broken = fmt.Errorf("fsync journal segment %s: %w", Name(Position(to).Segment()), err)
		return j.broken
	}
	j.synced.Store(to)
	return nil
}

// Synced returns up to where all is durable.
func (j *Journal) Synced() Position { return Position(j.synced.Load()) }

func (j *Journal) failed() error {
	j.syncing.Lock()
	defer j.syncing.Unlock()
	return j.broken
}

func (j *Journal) fail(err error) error {
	j.syncing.Lock()
	defer j.syncing.Unlock()
	if j.broken == nil {
		j.broken = err
	}
	return j.broken
}

// seal ends the current segment, durably.
func (j *Journal) seal() error {
	synced := j.Synced()
	j.parts = append(j.parts[:0], appendSeal(nil, j.End(), synced))
	if err := j.write(j.offset+headBytes, 0); err != nil {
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
	return j.begin(next)
}

// begin starts a segment. What came before is sealed and synced.
func (j *Journal) begin(id uint32) error {
	s, err := j.create(id)
	if err != nil {
		return j.fail(fmt.Errorf("create journal segment %s: %w", Name(id), err))
	}
	j.syncing.Lock()
	defer j.syncing.Unlock()
	j.current, j.written, j.offset, j.zeroed = s, s.file, 0, 0
	j.end.Store(uint64(At(id, 0)))
	j.synced.Store(uint64(At(id, 0)))
	j.vouched = At(id, 0) // the seal vouches for what came before
	return nil
}

// AppendValue appends the value of a Span to dst. Its segment must be pinned. ErrDamaged if it is not what was written.
func (j *Journal) AppendValue(dst []byte, s Span) ([]byte, error) {
	j.bypass.asked(s)
	return j.Inspect(dst, s)
}

// Inspect is AppendValue for a value that nobody waits for: it is no reason to keep others in the cache.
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

// Close seals the journal, durably, and closes its files.
func (j *Journal) Close() error {
	err := j.failed()
	if err == nil {
		err = j.seal()
	}
	j.release(j.current)
	return errors.Join(err, j.closeAll())
}
