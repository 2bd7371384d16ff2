package partition

import (
	"fmt"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// EpochEnd returns where the records end that leaders of a term, or of earlier ones, have stored: the first offset of a later term, or
// the high watermark. last is the latest of those terms with a record that is still there; 0 = none has any. Terms never fall from
// one entry to the next, so some entries tell it, the last one first: who asks was as a rule at the end a moment ago.
func EpochEnd(v store.View, prefix []byte, src Source, term uint64) (last uint64, end raftcore.Offset, err error) {
	b, err := loadBounds(v, prefix)
	if err != nil || b.logStart == b.next {
		return 0, b.next, err
	}
	termAt := func(o raftcore.Offset) (r row, term uint64, err error) {
		if r, err = rowAt(v, prefix, o, b.next); err != nil {
			return r, 0, err
		}
		at, _, err := src(r.index)
		if err != nil {
			err = fmt.Errorf("partition: read Raft entry %d: %w", r.index, err)
		}
		return r, at.Term, err
	}
	lo, hi := b.logStart, b.next // rows before lo are of the term at most, those from hi on of later ones
	for probe := hi - 1; lo < hi; probe = lo + (hi-lo)/2 {
		r, t, err := termAt(probe)
		switch {
		case err != nil:
			return 0, 0, err
		case t > term:
			hi = r.first
		default:
			lo, last = r.end(), t
		}
	}
	return last, max(lo, b.logStart), nil
}
