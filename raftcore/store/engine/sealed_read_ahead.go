package engine

import (
	"sync"

	"github.com/multiraftd/multiraftd/raftcore/store/diskbudget"
	"github.com/multiraftd/multiraftd/raftcore/store/journal"
	"github.com/multiraftd/multiraftd/raftcore/store/runindex"
)

const (
	readAheadBytesMax = diskbudget.StepBytes
	// A larger value is read directly, which saves a copy.
	readAheadValueBytesMax = readAheadBytesMax / 4
)

var readAheadBuffers = sync.Pool{New: func() any { return new([readAheadBytesMax]byte) }}

// sealedWindow holds consecutive values of a sealed run, which one request has read.
type sealedWindow struct {
	buffer *[readAheadBytesMax]byte
	start  journal.Position
	length int
	// failedUntil is the end of the last window that was unreadable.
	failedUntil journal.Position
}

func (w *sealedWindow) get(s journal.ValueSpan) ([]byte, bool) {
	end := w.start + journal.Position(w.length)
	if w.length == 0 || s.Position < w.start || s.Position+journal.Position(s.Length) > end {
		return nil, false
	}
	return w.buffer[s.Position-w.start:][:s.Length], true
}

func (w *sealedWindow) release() {
	if w.buffer != nil {
		readAheadBuffers.Put(w.buffer)
	}
	*w = sealedWindow{}
}

// readSealedAhead returns the verified value of key, which is valid until the next call. It reads the
// following values of the run too, up to the key hi unless that is nil, and up to bytesMax. It discards
// errors, because the caller then reads the value alone, which reports them.
func (v *journaledView) readSealedAhead(key []byte, s journal.ValueSpan, hi []byte, bytesMax int) ([]byte, bool) {
	w := &v.window
	if !journal.IsSealed(s.Position.Segment()) || s.Length > readAheadValueBytesMax ||
		s.Position >= w.start && s.Position < w.failedUntil {
		return nil, false
	}

	if _, isLoaded := w.get(s); !isLoaded {
		if hi == nil {
			hi = runindex.WholeSeries(string(key[:entrySeriesBytes])).Range().Hi
		}

		end, err := v.index.runs.EndOfValues(runindex.Range{Lo: key, Hi: hi})
		if err != nil || end.Segment() != s.Position.Segment() || end <= s.Position {
			return nil, false
		}
		v.fillWindow(journal.ValueSpan{
			Position: s.Position, Length: uint32(min(int(end-s.Position), max(bytesMax, int(s.Length)),
				readAheadBytesMax)),
		})
	}

	value, isLoaded := w.get(s)
	return value, isLoaded && s.MatchesLengthAndChecksum(value)
}

func (v *journaledView) fillWindow(s journal.ValueSpan) {
	w := &v.window
	if w.buffer == nil {
		w.buffer = readAheadBuffers.Get().(*[readAheadBytesMax]byte)
	}

	w.start, w.length, w.failedUntil = s.Position, int(s.Length), 0
	if v.readUnverified(w.buffer[:s.Length], s, 0) != nil {
		w.length, w.failedUntil = 0, s.Position+journal.Position(s.Length)
	}
}
