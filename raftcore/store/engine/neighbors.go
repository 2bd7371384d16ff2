package engine

import (
	"iter"

	"github.com/multiraftd/multiraftd/raftcore/store/diskbudget"
	"github.com/multiraftd/multiraftd/raftcore/store/journal"
)

// neighborBytesMax limits the neighbors that one request loads. They fit in the smallest window of
// the disk budget, and are still in the CPU's cache when they are verified.
const neighborBytesMax = diskbudget.StepBytes

// neighbors holds values that follow each other in a journal segment or a sealed file. One request
// loads them all, and each is verified against its own checksum when it is read.
type neighbors struct {
	start    journal.Position
	buffer   []byte
	isLoaded bool
}

// contains compares positions, because the distance to another file can overflow an int.
func (n *neighbors) contains(s journal.ValueSpan) bool {
	return n.start <= s.Position && s.End() <= n.start+journal.Position(len(n.buffer)) && n.buffer != nil
}

// loadNeighbors fills buffer with the bytes from the start of first on. After a cache miss, a
// background view also loads some of upcoming into the page cache.
//
// A failed request does not show which value is unreadable. The error is then left to readNeighbor,
// which reads each value alone.
func (v *journaledView) loadNeighbors(
	buffer []byte, first journal.ValueSpan, upcoming iter.Seq[journal.ValueSpan],
) neighbors {
	n := neighbors{start: first.Position, buffer: buffer}
	if len(buffer) > int(first.Length) {
		all := journal.ValueSpan{Position: first.Position, Length: uint32(len(buffer))}
		n.isLoaded = v.readUnverified(buffer, all, 0, upcoming) == nil
	}
	return n
}

// readNeighbor returns the verified value of key, which n must contain. It reports a corrupt value.
func (v *journaledView) readNeighbor(
	n *neighbors, key []byte, s journal.ValueSpan, upcoming iter.Seq[journal.ValueSpan],
) ([]byte, error) {
	value, err := v.verifiedNeighbor(n, s, upcoming)
	if err != nil {
		return nil, v.kv.reportIfCorrupt(key, s, err)
	}
	return value, nil
}

// verifiedNeighbor is like readNeighbor, but leaves the report to the caller.
func (v *journaledView) verifiedNeighbor(
	n *neighbors, s journal.ValueSpan, upcoming iter.Seq[journal.ValueSpan],
) ([]byte, error) {
	value := n.buffer[s.Position-n.start:][:s.Length:s.Length]
	if !n.isLoaded {
		if err := v.readUnverified(value, s, 0, upcoming); err != nil {
			return nil, err
		}
	}
	return value, s.Verify(value)
}

func (v *journaledView) readUnverified(
	dst []byte, s journal.ValueSpan, offset int, upcoming iter.Seq[journal.ValueSpan],
) error {
	if v.budgeted != nil {
		return v.budgeted.ReadUnverified(dst, s, offset, upcoming)
	}
	return v.kv.journal.ReadUnverified(dst, s, offset)
}
