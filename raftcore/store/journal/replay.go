package journal

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
)

// ReplayReadBytes is the number of bytes that replay reads at a time.
const ReplayReadBytes = 64 << 10

// Open opens or creates the journal in o.FS. It calls replay for each frame starting at from, in
// order, and then starts a new segment. from must be 0 or a position returned by End. ErrDamaged
// and ErrForeignDirectory mean that the journal must not be used.
func Open(o Options, from Position, replay func(*Frame) error) (*Journal, error) {
	j := &Journal{segments: newSegments(o.FS), segmentBytes: o.SegmentBytes, onCut: o.OnTornTail}
	if j.segmentBytes == 0 {
		j.segmentBytes = segmentBytesDefault
	}
	next, err := j.replay(from, replay)
	if err == nil {
		err = j.startSegment(next)
	}
	if err != nil {
		return nil, errors.Join(err, j.closeAll())
	}
	return j, nil
}

// replay replays all frames starting at from, and returns the number for the next segment.
func (j *Journal) replay(from Position, replay func(*Frame) error) (next uint32, err error) {
	ids, err := j.discoverSegments()
	if err != nil {
		return 0, err
	}
	// Replay starts in the segment of from. Older segments only hold values, and may have been
	// deleted.
	next = max(from.Segment(), 1)
	for i, id := range ids {
		if id < next {
			continue
		}
		if id != next {
			return 0, fmt.Errorf("%w: journal segment %s is missing", ErrDamaged, Name(next))
		}
		if err := j.replaySegment(max(from, At(id, 0)), i == len(ids)-1, replay); err != nil {
			return 0, err
		}
		next++
	}
	if from.Segment() == next {
		return 0, fmt.Errorf("%w: journal segment %s is missing", ErrDamaged, Name(next))
	}
	return next, nil
}

// replaySegment replays one segment, starting at from. Only the last segment may lack a seal, in
// which case one is written after its last valid frame.
func (j *Journal) replaySegment(from Position, last bool, replay func(*Frame) error) error {
	s, err := j.open(from.Segment())
	if err != nil {
		return err
	}
	defer j.release(s)
	r := &segmentReader{file: s.file, segment: s.id, size: s.bytes.Load()}
	known := from // the journal was synced at least up to the replay start
	if last {
		if known, err = r.findSyncedPosition(from); err != nil {
			return err
		}
	}
	end, isSealed, err := r.walkFrames(from, func(f *Frame) (bool, error) {
		if last && f.End > known {
			if whole, err := j.valuesIntact(f); !whole || err != nil {
				return false, err
			}
		}
		return true, replay(f)
	})
	switch {
	case err != nil || isSealed:
		return err
	case !last:
		return fmt.Errorf("%w: Raft log segment file %s is corrupt at byte %d (a later segment exists, so this is not an interrupted write)", ErrDamaged, Name(s.id), end.Offset())
	case known > end:
		return fmt.Errorf("%w: Raft log segment file %s was fsynced up to byte %d, but is valid only up to byte %d", ErrDamaged, Name(s.id), known.Offset(), end.Offset())
	}
	if j.onCut != nil {
		j.onCut(end)
	}
	return sealAt(s.file, end)
}

// sealAt writes and fsyncs a seal at end, which discards any data after it.
func sealAt(file File, end Position) error {
	if err := file.WriteParts([][]byte{appendSeal(nil, end, end)}, end.Offset()); err != nil {
		return err
	}
	return file.Sync()
}

// valuesIntact reports whether all values of f match their checksums.
func (j *Journal) valuesIntact(f *Frame) (bool, error) {
	var buf []byte
	for _, s := range f.Values {
		var err error
		if buf, err = j.AppendValue(buf[:0], s); errors.Is(err, ErrDamaged) {
			return false, nil
		} else if err != nil {
			return false, err
		}
	}
	return true, nil
}

// segmentReader is a buffered reader of the frames in one segment.
type segmentReader struct {
	file      File
	segment   uint32
	size      int64
	bufOffset int64 // file offset of buf[0]
	buf       []byte
	spans     []Span
}

// readBytes returns n bytes starting at offset at, or fewer at the end of the file. The slice is
// valid until the next call.
func (r *segmentReader) readBytes(at int64, n int) ([]byte, error) {
	if at < r.bufOffset || at+int64(n) > r.bufOffset+int64(len(r.buf)) {
		buf := r.buf[:cap(r.buf)]
		if len(buf) < max(n, ReplayReadBytes) {
			buf = make([]byte, max(n, ReplayReadBytes))
		}
		got, err := r.file.ReadAt(buf, at)
		if err != nil && err != io.EOF {
			return nil, err
		}
		r.bufOffset, r.buf = at, buf[:got]
	}
	from := at - r.bufOffset
	return r.buf[min(from, int64(len(r.buf))):min(from+int64(n), int64(len(r.buf)))], nil
}

// readFrame returns the frame at the given position, or nil if there is no valid header there.
func (r *segmentReader) readFrame(at Position) (*Frame, error) {
	b, err := r.readBytes(at.Offset(), frameHeaderBytes)
	if err != nil {
		return nil, err
	}
	n := frameHeaderSize(b, at)
	if n == 0 || int64(n) > r.size-at.Offset() {
		return nil, nil
	}
	if b, err = r.readBytes(at.Offset(), n); err != nil || len(b) < n {
		return nil, err
	}
	f, ok := decodeFrame(b, at, r.spans)
	if !ok {
		return nil, nil
	}
	r.spans = f.Values
	return &f, nil
}

// walkFrames calls f for each frame starting at from. It stops at a seal, at an invalid header, or
// when f returns false.
func (r *segmentReader) walkFrames(from Position, f func(*Frame) (bool, error)) (end Position, isSealed bool, err error) {
	for at := from; ; {
		frame, err := r.readFrame(at)
		if err != nil || frame == nil || frame.isSeal {
			return at, frame != nil, err
		}
		if more, err := f(frame); err != nil || !more {
			return at, false, err
		}
		at = frame.End
	}
}

// findSyncedPosition returns the highest position known to have been synced: from, or the synced
// position in any valid header. It first fsyncs the file, because after a process crash readable
// data may exist only in the page cache.
func (r *segmentReader) findSyncedPosition(from Position) (known Position, err error) {
	if err := r.file.Sync(); err != nil {
		return 0, err
	}
	if f, ok := r.file.(CacheDropper); ok {
		if err := f.DropCache(); err != nil {
			return 0, err
		}
	}
	known = from
	end, isSealed, err := r.walkFrames(At(r.segment, 0), func(f *Frame) (bool, error) { known = max(known, f.syncedPosition); return true, nil })
	switch {
	case err != nil:
		return 0, err
	case end < from:
		return 0, fmt.Errorf("%w: Raft log segment file %s was fsynced up to byte %d, but is valid only up to byte %d", ErrDamaged, Name(r.segment), from.Offset(), end.Offset())
	case isSealed:
		return known, nil
	}
	beyond, err := r.scanForSyncedPosition(end.Offset() + 1)
	return max(known, beyond), err
}

// scanForSyncedPosition returns the highest synced position in any valid header at or after offset
// at. It tries every offset, because the start of the frame after a corrupt header is unknown.
func (r *segmentReader) scanForSyncedPosition(at int64) (known Position, err error) {
	magic := binary.LittleEndian.AppendUint32(nil, frameMagic)
	buf := make([]byte, ReplayReadBytes)
	for {
		n, err := r.file.ReadAt(buf, at)
		if err != nil && err != io.EOF {
			return 0, err
		}
		for i := 0; ; i++ {
			next := bytes.Index(buf[i:n], magic)
			if i += next; next < 0 || n-i < frameHeaderBytes {
				break
			}
			if frameHeaderSize(buf[i:n], At(r.segment, at+int64(i))) == 0 {
				continue
			}
			frame, err := r.readFrame(At(r.segment, at+int64(i)))
			if err != nil {
				return 0, err
			}
			if frame != nil {
				known = max(known, frame.syncedPosition)
			}
		}
		if n < len(buf) {
			return known, nil
		}
		at += int64(n - frameHeaderBytes)
	}
}
