package engine

import (
	"bytes"
	"errors"
	"iter"
	"slices"
	"sync"

	"github.com/multiraftd/multiraftd/raftcore/store/journal"
	"github.com/multiraftd/multiraftd/raftcore/store/runindex"
)

const (
	// scannedNeighborBytesMax is the largest value that a scan loads with its neighbors. The last
	// neighbor is usually incomplete, and has to be loaded again.
	scannedNeighborBytesMax = neighborBytesMax / 4
	// readAheadKeysMax limits the index keys that one cache miss examines for values to read ahead.
	readAheadKeysMax = 512
)

var neighborBuffers = sync.Pool{New: func() any { return new([neighborBytesMax]byte) }}

// scanMemory holds the values that the scans of a view have loaded last.
type scanMemory struct {
	loaded      neighbors
	pooled      *[neighborBytesMax]byte
	singleValue []byte
}

func (m *scanMemory) release() {
	if m.pooled != nil {
		neighborBuffers.Put(m.pooled)
	}
	*m = scanMemory{}
}

// Scan implements View.
func (v *journaledView) Scan(lo, hi []byte, reverse bool, f func(key, value []byte) bool) error {
	readAheadEnd := hi
	if reverse {
		readAheadEnd = nil
	}

	var fault error
	err := v.index.Scan(lo, hi, reverse, func(key, value []byte) bool {
		if bytes.HasPrefix(key, replayPositionKey) {
			return true
		}

		if s, ok := journal.ParsePointer(value); ok {
			value, fault = v.readScanned(key, s, readAheadEnd)
		}
		return fault == nil && f(key, value)
	})
	return errors.Join(err, fault)
}

// readScanned returns the value of key, which is valid until the next call. It may read ahead up to
// the key hi, unless that is nil.
func (v *journaledView) readScanned(key []byte, s journal.ValueSpan, hi []byte) ([]byte, error) {
	m := &v.scanMemory
	if m.loaded.contains(s) {
		return v.readNeighbor(&m.loaded, key, s, nil)
	}

	size, err := v.sizeWithNeighbors(key, s, hi)
	if err != nil {
		return nil, err
	}

	if size == int(s.Length) {
		m.singleValue = slices.Grow(m.singleValue[:0], size)[:size]
		return v.readNeighbor(&neighbors{start: s.Position, buffer: m.singleValue}, key, s, v.spansBetween(key, hi))
	}

	if m.pooled == nil {
		m.pooled = neighborBuffers.Get().(*[neighborBytesMax]byte)
	}
	m.loaded = v.loadNeighbors(m.pooled[:size], s, nil)
	return v.readNeighbor(&m.loaded, key, s, nil)
}

// sizeWithNeighbors returns how many bytes to load for the value of key. A scan does not know its next
// keys, so it finds neighbors only in a sealed run, whose directory lists them.
func (v *journaledView) sizeWithNeighbors(key []byte, s journal.ValueSpan, hi []byte) (int, error) {
	if hi == nil || !journal.IsSealed(s.Position.Segment()) || s.Length > scannedNeighborBytesMax {
		return int(s.Length), nil
	}

	end, err := v.index.runs.EndOfValues(runindex.Range{Lo: key, Hi: hi})
	if err != nil || end.Segment() != s.Position.Segment() || end <= s.End() {
		return int(s.Length), err
	}
	return int(min(end-s.Position, neighborBytesMax)), nil
}

// spansBetween lists the journal values of the keys in (after, hi). A nil hi lists none.
func (v *journaledView) spansBetween(after, hi []byte) iter.Seq[journal.ValueSpan] {
	return func(yield func(journal.ValueSpan) bool) {
		if bytes.Compare(after, hi) >= 0 {
			return
		}

		keys := 0
		// The list is only a hint, and reading the keys reports any error.
		_ = v.index.Scan(append(bytes.Clone(after), 0), hi, false, func(_, value []byte) bool {
			keys++
			s, ok := journal.ParsePointer(value)
			return (!ok || yield(s)) && keys < readAheadKeysMax
		})
	}
}
