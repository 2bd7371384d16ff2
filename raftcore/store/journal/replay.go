package journal

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
)

// WindowBytes is how much a replay reads at a time.
const WindowBytes = 64 << 10

// Open opens the journal in o.FS, or creates it. It calls replay for the frames from a position on, in order, and begins a segment
// behind them. from is a position that End has returned, or 0. ErrDamaged and ErrForeign say that it must not be used.
func Open(o Options, from Position, replay func(*Frame) error) (*Journal, error) {
	j := &Journal{segments: newSegments(o.FS), segmentBytes: o.SegmentBytes, onCut: o.OnCut}
	if j.segmentBytes == 0 {
		j.segmentBytes = segmentBytesDefault
	}
	next, err := j.replay(from, replay)
	if err == nil {
		err = j.begin(next)
	}
	if err != nil {
		return nil, errors.Join(err, j.closeAll())
	}
	return j, nil
}

// replay replays the segments from a position on, and returns the number of the next one.
func (j *Journal) replay(from Position, replay func(*Frame) error) (next uint32, err error) {
	ids, err := j.find()
	if err != nil {
		return 0, err
	}
	next = max(from.Segment(), 1) // earlier ones hold values only, and have gaps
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

// replaySegment replays a segment from a position in it on. Only the last one may have no seal: it gets one where its valid frames
// end.
func (j *Journal) replaySegment(from Position, last bool, replay func(*Frame) error) error {
	s, err := j.open(from.Segment())
	if err != nil {
		return err
	}
	defer j.release(s)
	r := &reader{file: s.file, segment: s.id, size: s.bytes.Load()}
	known := from // the caller knows what was synced only
	if last {
		if known, err = r.known(from); err != nil {
			return err
		}
	}
	end, isSealed, err := r.walk(from, func(f *Frame) (bool, error) {
		if last && f.End > known {
			if whole, err := j.isWhole(f); !whole || err != nil {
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
	return cut(s.file, end)
}

// cut puts a seal where the valid frames end.
func cut(file File, end Position) error {
	if err := file.WriteParts([][]byte{appendSeal(nil, end, end)}, end.Offset()); err != nil {
		return err
	}
	return file.Sync()
}

// isWhole says whether the values of a frame are what was written.
func (j *Journal) isWhole(f *Frame) (bool, error) {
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

// reader reads a segment forward.
type reader struct {
	file    File
	segment uint32
	size    int64
	at      int64 // of buf, in the file
	buf     []byte
	spans   []Span
}

// bytes returns the n bytes from an offset on, or fewer at the end of the file. They are valid until the next call.
func (r *reader) bytes(at int64, n int) ([]byte, error) {
	if at < r.at || at+int64(n) > r.at+int64(len(r.buf)) {
		buf := r.buf[:cap(r.buf)]
		if len(buf) < max(n, WindowBytes) {
			buf = make([]byte, max(n, WindowBytes))
		}
		got, err := r.file.ReadAt(buf, at)
		if err != nil && err != io.EOF {
			return nil, err
		}
		r.at, r.buf = at, buf[:got]
	}
	from := at - r.at
	return r.buf[min(from, int64(len(r.buf))):min(from+int64(n), int64(len(r.buf)))], nil
}

// frame returns the frame at a position, or nil if no valid head is there.
func (r *reader) frame(at Position) (*Frame, error) {
	b, err := r.bytes(at.Offset(), headBytes)
	if err != nil {
		return nil, err
	}
	n := headSize(b, at)
	if n == 0 || int64(n) > r.size-at.Offset() {
		return nil, nil
	}
	if b, err = r.bytes(at.Offset(), n); err != nil || len(b) < n {
		return nil, err
	}
	f, ok := decodeFrame(b, at, r.spans)
	if !ok {
		return nil, nil
	}
	r.spans = f.Values
	return &f, nil
}

// walk calls f for the frames from a position on, up to a seal, or to the first that has no valid head.
func (r *reader) walk(from Position, f func(*Frame) (bool, error)) (end Position, isSealed bool, err error) {
	for at := from; ; {
		frame, err := r.frame(at)
		if err != nil || frame == nil || frame.seal {
			return at, frame != nil, err
		}
		if more, err := f(frame); err != nil || !more {
			return at, false, err
		}
		at = frame.End
	}
}

// known returns the latest position that was synced: from is one, and whatever valid head there is may name another. First it makes
// durable what can be read: after the end of a process that may be in the system's memory only.
func (r *reader) known(from Position) (known Position, err error) {
	if err := r.file.Sync(); err != nil {
		return 0, err
	}
	if f, ok := r.file.(CacheDropper); ok {
		if err := f.DropCache(); err != nil {
			return 0, err
		}
	}
	known = from
	end, isSealed, err := r.walk(At(r.segment, 0), func(f *Frame) (bool, error) { known = max(known, f.synced); return true, nil })
	switch {
	case err != nil:
		return 0, err
	case end < from:
		return 0, fmt.Errorf("%w: Raft log segment file %s was fsynced up to byte %d, but is valid only up to byte %d", ErrDamaged, Name(r.segment), from.Offset(), end.Offset())
	case isSealed:
		return known, nil
	}
	beyond, err := r.knownBeyond(end.Offset() + 1)
	return max(known, beyond), err
}

// knownBeyond looks for valid heads at all offsets from one on: behind one that is damaged nobody knows where the next begins.
func (r *reader) knownBeyond(at int64) (known Position, err error) {
	magic := binary.LittleEndian.AppendUint32(nil, frameMagic)
	buf := make([]byte, WindowBytes)
	for {
		n, err := r.file.ReadAt(buf, at)
		if err != nil && err != io.EOF {
			return 0, err
		}
		for i := 0; ; i++ {
			next := bytes.Index(buf[i:n], magic)
			if i += next; next < 0 || n-i < headBytes {
				break
			}
			if headSize(buf[i:n], At(r.segment, at+int64(i))) == 0 {
				continue
			}
			frame, err := r.frame(At(r.segment, at+int64(i)))
			if err != nil {
				return 0, err
			}
			if frame != nil {
				known = max(known, frame.synced)
			}
		}
		if n < len(buf) {
			return known, nil
		}
		at += int64(n - headBytes)
	}
}
