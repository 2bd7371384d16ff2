package runindex

import (
	"bytes"
	"cmp"
	"slices"
	"sync/atomic"

	"github.com/multiraftd/multiraftd/raftcore/store/journal"
)

const (
	kindRun      = 'R'
	kindDeletion = 'D'
)

// View is a consistent view of the store's index. Its scans can be nested.
type View interface {
	Scan(lo, hi []byte, reverse bool, f func(key, value []byte) bool) error
}

// Batch collects writes to the store's index.
type Batch interface {
	Set(key, value []byte)
	Delete(key []byte)
	DeleteRange(lo, hi []byte)
}

// Layout describes the store's keys.
type Layout interface {
	// InternalKey returns a key that the store's views hide.
	InternalKey(kind byte, suffix []byte) []byte
	// SeriesOf returns the series with which key starts, or nil if such keys are never sealed.
	SeriesOf(key []byte) []byte
	// IsInline reports whether the runs of a series are inline.
	IsInline(series string) bool
	// MayHaveRuns reports whether r can overlap a series.
	MayHaveRuns(r Range) bool
	// OwnerOf returns a prefix of a fixed length that all keys of r share, or nil.
	OwnerOf(r Range) []byte
}

// Options configure New.
type Options struct {
	Layout Layout
	// Read reads from a sealed file, and verifies the checksum.
	Read func(journal.ValueSpan) ([]byte, error)
	// Report receives the errors of reading a run of a series, and returns the error for the reader.
	Report func(series []byte, directory journal.ValueSpan, err error) error
	// CacheBytes limits the memory for directories.
	CacheBytes int
}

// Index reads and changes the runs. It is safe for concurrent use.
type Index struct {
	Options
	isEnabled atomic.Bool
	cache     directoryCache
}

// New returns an Index that is not enabled.
func New(o Options) *Index { return &Index{Options: o, cache: newDirectoryCache(o.CacheBytes)} }

// Enable must be called before a run is added, and before the commits of a store with runs are
// replayed. Until then, reads and deletions cost nothing extra.
func (x *Index) Enable() { x.isEnabled.Store(true) }

func (x *Index) mayHaveRuns(r Range) bool {
	return x.isEnabled.Load() && !r.IsEmpty() && x.Layout.MayHaveRuns(r)
}

func (x *Index) runKey(r Run) []byte { return x.Layout.InternalKey(kindRun, r.AppendKey(nil, r.Last)) }

// EachRun calls f for each run that overlaps r, until f returns false. It ignores pending deletions.
func (x *Index) EachRun(v View, r Range, reverse bool, f func(Run) bool) error {
	if r.IsEmpty() {
		return nil
	}

	prefixBytes := len(x.Layout.InternalKey(kindRun, nil))
	more := true
	var fault error
	scan := func(lastKeys Range, reverse, onlyFirst bool) {
		if !more || lastKeys.IsEmpty() {
			return
		}

		lo, hi := x.Layout.InternalKey(kindRun, lastKeys.Lo), x.Layout.InternalKey(kindRun, lastKeys.Hi)
		err := v.Scan(lo, hi, reverse, func(key, value []byte) bool {
			var run Run
			run, fault = decodeRun(key[prefixBytes:], value)
			if _, overlaps := run.Intersect(r); fault == nil && overlaps {
				more = f(run)
			}
			return more && fault == nil && !onlyFirst
		})
		fault = cmp.Or(err, fault)
		more = more && fault == nil
	}

	// One run can start in r and end after it.
	var beyond Range
	if series := x.Layout.SeriesOf(r.Hi); series != nil {
		beyond = Range{r.Hi, WholeSeries(string(series)).Range().Hi}
	}

	if reverse {
		scan(beyond, false, true)
		scan(r, true, false)
	} else {
		scan(r, false, false)
		scan(beyond, false, true)
	}
	return fault
}

// Growth holds changes of the live bytes, by sealed file.
type Growth map[uint32]int64

// Replace adds the writes to b that remove some ranges from the runs in v, and then add new runs. Each
// new run must lie within one of the ranges.
func (x *Index) Replace(v View, b Batch, removed []Range, added []Run) (Growth, error) {
	var old []Run
	for _, r := range removed {
		err := x.EachRun(v, r, false, func(run Run) bool {
			old = append(old, run)
			return true
		})
		if err != nil {
			return nil, err
		}
	}

	slices.SortFunc(old, CompareRuns)
	growth := Growth{}
	added = slices.Clone(added)
	for _, run := range slices.Compact(old) {
		b.Delete(x.runKey(run))
		growth[run.File()] -= run.Bytes
		for _, part := range run.Without(removed) {
			added = append(added, run.trimmedTo(part))
		}
	}

	for _, run := range added {
		b.Set(x.runKey(run), run.encode())
		growth[run.File()] += run.Bytes
	}
	return growth, nil
}

// CompareRuns orders runs by their keys.
func CompareRuns(a, b Run) int {
	return cmp.Or(cmp.Compare(a.Series, b.Series), cmp.Compare(a.First, b.First))
}

// TakeRuns returns up to limit runs from the front of r, and removes the keys up to the last from r.
func (x *Index) TakeRuns(v View, r *Range, limit int) (runs []Run, err error) {
	next := r.Hi
	err = x.EachRun(v, *r, false, func(run Run) bool {
		if len(runs) == limit {
			next = run.Range().Lo
			return false
		}
		runs = append(runs, run)
		return true
	})

	if bytes.Compare(next, r.Lo) > 0 {
		r.Lo = next
	}
	return runs, err
}
