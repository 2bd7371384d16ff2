package runindex

import (
	"bytes"
	"cmp"
	"iter"
	"slices"

	"github.com/multiraftd/multiraftd/raftcore/store/journal"
	"github.com/multiraftd/multiraftd/raftcore/store/sealed"
)

// Reader combines the plain keys and the runs of one view. For a sealed value, it returns a pointer as
// the index would (journal.ParsePointer), or the value itself if the run is inline. It is not safe for
// concurrent use, and its owner must have pinned the files before it took the view.
type Reader struct {
	Index *Index
	Plain View

	// deleted holds the pending deletions for deletedSeries, and for the other series of its owner.
	deletedSeries string
	deleted       []Range
}

// Visitor receives the parts of a key range in order. Its functions report whether to continue.
type Visitor struct {
	// Plain receives a range without sealed values.
	Plain func(Range) (bool, error)
	// Sealed receives a run, trimmed to the live keys of the range. Plain keys can override them.
	Sealed func(Run) (bool, error)
}

// Walk divides a range at the bounds of its runs. It reads no file.
func (r *Reader) Walk(whole Range, reverse bool, visit Visitor) error {
	w := walk{Visitor: visit, rest: whole, reverse: reverse, more: true}
	if r.Index.mayHaveRuns(whole) {
		err := r.Index.EachRun(r.Plain, whole, reverse, func(run Run) bool {
			span, _ := run.Intersect(whole)
			if w.visitPlainBefore(span); !w.more {
				return false
			}

			deleted, err := r.deletionsOf(run.Series)
			w.record(true, err)
			for _, live := range inOrder(span.Without(deleted), reverse) {
				w.visitPlainBefore(live)
				w.visitRun(run.trimmedTo(live))
			}
			return w.more
		})
		w.record(w.more, err)
	}

	w.visitPlain(w.rest)
	return w.err
}

func (r *Reader) deletionsOf(series string) (_ []Range, err error) {
	if r.deletedSeries == series {
		return r.deleted, nil
	}

	if r.deletedSeries == "" || !bytes.Equal(r.Index.ownerOf(r.deletedSeries), r.Index.ownerOf(series)) {
		r.deletedSeries = ""
		if r.deleted, err = r.Index.PendingDeletions(r.Plain, series); err != nil {
			return nil, err
		}
	}
	r.deletedSeries = series
	return r.deleted, nil
}

func inOrder[T any](elements []T, reverse bool) iter.Seq2[int, T] {
	if reverse {
		return slices.Backward(elements)
	}
	return slices.All(elements)
}

type walk struct {
	Visitor
	rest          Range
	reverse, more bool
	err           error
}

func (w *walk) record(more bool, err error) {
	w.err = cmp.Or(w.err, err)
	w.more = more && w.err == nil
}

func (w *walk) visitPlain(r Range) {
	if w.more && !r.IsEmpty() {
		w.record(w.Plain(r))
	}
}

func (w *walk) visitPlainBefore(s Span) {
	before := w.rest
	if w.reverse {
		before.Lo = s.Range().Hi
		w.rest.Hi = before.Lo
	} else {
		before.Hi = s.Range().Lo
		w.rest.Lo = before.Hi
	}
	w.visitPlain(before)
}

func (w *walk) visitRun(run Run) {
	if w.reverse {
		w.rest.Hi = run.Range().Lo
	} else {
		w.rest.Lo = run.Range().Hi
	}

	if w.more {
		w.record(w.Sealed(run))
	}
}

// Get returns a copy of the sealed value of key. The caller must look for a plain key first.
func (r *Reader) Get(key []byte) (value []byte, found bool, err error) {
	if r.Index.Layout.SeriesOf(key) == nil {
		return nil, false, nil
	}

	err = r.Walk(RangeOfKey(key), false, Visitor{
		Plain: func(Range) (bool, error) { return true, nil },
		Sealed: func(run Run) (bool, error) {
			d, err := r.Index.directoryOf(run)
			if err != nil {
				return false, err
			}

			for _, item := range d.Between(run.First, run.Last) {
				value, found = appendIndexValue([]byte{}, run, d, item), true
			}
			return false, nil
		},
	})
	return value, found, err
}

// EndOfValues returns the position after the last value in whole that the first run in whole has,
// or 0. The run must not be inline.
func (r *Reader) EndOfValues(whole Range) (end journal.Position, err error) {
	err = r.Walk(whole, false, Visitor{
		Plain: func(Range) (bool, error) { return true, nil },
		Sealed: func(run Run) (bool, error) {
			d, err := r.Index.directoryOf(run)
			if err == nil {
				last := run.SpanOf(d.Between(run.Last, run.Last)[0])
				end = last.Position + journal.Position(last.Length)
			}
			return false, err
		},
	})
	return end, err
}

func appendIndexValue(dst []byte, run Run, d *sealed.Directory, item sealed.Item) []byte {
	if d.IsInline {
		return append(dst, d.InlineValue(item)...)
	}
	return run.SpanOf(item).AppendPointer(dst)
}

// Scan implements View.
func (r *Reader) Scan(lo, hi []byte, reverse bool, f func(key, value []byte) bool) error {
	return r.scan(lo, hi, reverse, f, nil)
}

// SpanVisitor receives the suffix and the place of a sealed value, and reports whether to continue.
type SpanVisitor func(suffix uint64, span journal.ValueSpan) bool

// ScanSpans is like a forward Scan, but passes most sealed values to visitSpan, which costs less.
func (r *Reader) ScanSpans(lo, hi []byte, f func(key, value []byte) bool, visitSpan SpanVisitor) error {
	return r.scan(lo, hi, false, f, visitSpan)
}

func (r *Reader) scan(lo, hi []byte, reverse bool, f func(key, value []byte) bool, visitSpan SpanVisitor) error {
	if !r.Index.mayHaveRuns(Range{lo, hi}) {
		return r.Plain.Scan(lo, hi, reverse, f)
	}

	return r.Walk(Range{lo, hi}, reverse, Visitor{
		Plain: func(plain Range) (more bool, err error) {
			more = true
			err = r.Plain.Scan(plain.Lo, plain.Hi, reverse, func(key, value []byte) bool {
				more = f(key, value)
				return more
			})
			return more, err
		},
		Sealed: func(run Run) (bool, error) { return r.scanRun(run, reverse, f, visitSpan) },
	})
}

// scanRun merges the values of a run with the plain keys in its range. visitSpan may be nil.
func (r *Reader) scanRun(
	run Run, reverse bool, f func(key, value []byte) bool, visitSpan SpanVisitor,
) (more bool, err error) {
	d, err := r.Index.directoryOf(run)
	if err != nil {
		return false, err
	}

	items := d.Between(run.First, run.Last)
	var key, value []byte
	// yieldBefore passes on the items that come before a plain key, or all if that is nil.
	yieldBefore := func(plainKey []byte) bool {
		for len(items) > 0 {
			item, rest := items[0], items[1:]
			if reverse {
				item, rest = items[len(items)-1], items[:len(items)-1]
			}

			key = run.AppendKey(key[:0], item.Suffix)
			order := bytes.Compare(key, plainKey)
			if plainKey != nil && order != 0 && (order < 0) == reverse {
				break
			}

			items = rest
			value = appendIndexValue(value[:0], run, d, item)
			if order != 0 && !f(key, value) {
				return false
			}
		}
		return true
	}

	more = true
	plain := run.Range()
	err = r.Plain.Scan(plain.Lo, plain.Hi, reverse, func(key, value []byte) bool {
		more = yieldBefore(key) && f(key, value)
		return more
	})
	if err != nil || !more || visitSpan == nil || d.IsInline {
		return err == nil && more && yieldBefore(nil), err
	}

	for _, item := range items {
		if !visitSpan(item.Suffix, run.SpanOf(item)) {
			return false, nil
		}
	}
	return true, nil
}

// FirstOrLastKey returns the first key of whole, or the last if reverse is set, or nil. findPlain does
// the same for plain keys. It reads no file except for an inline run.
func (r *Reader) FirstOrLastKey(
	whole Range, reverse bool, findPlain func(Range) ([]byte, error),
) (found []byte, err error) {
	err = r.Walk(whole, reverse, Visitor{
		Plain: func(plain Range) (_ bool, err error) {
			found, err = findPlain(plain)
			return found == nil, err
		},
		Sealed: func(run Run) (bool, error) {
			if r.Index.Layout.IsInline(run.Series) {
				return r.scanRun(run, reverse, func(key, _ []byte) bool {
					found = bytes.Clone(key)
					return false
				}, nil)
			}

			found = run.AppendKey(nil, run.First)
			if reverse {
				found = run.AppendKey(nil, run.Last)
			}
			return false, nil
		},
	})
	return found, err
}
