package share

import (
	"iter"
	"math"
	"slices"
	"sort"

	"github.com/multiraftd/multiraftd/raftcore"
)

type holdKind uint8

const (
	reserved   holdKind = iota // a fetch is reading the offsets
	locked                     // a worker has the records
	committing                 // a change of the offsets is not applied yet
)

// hold keeps unfinished offsets from being delivered.
type hold struct {
	Delivery
	kind           holdKind
	owner          Owner
	ticket         Ticket
	hasReceipts    bool   // the worker can acknowledge at a later leader
	write          uint64 // identifies the write of a committing hold
	deadlineMillis int64  // monotonic
}

// holdList is sorted by offset, without overlaps. Settings.LocksMax bounds its length.
type holdList []hold

// search returns the index of the first hold that ends after o.
func (l holdList) search(o raftcore.Offset) int {
	return sort.Search(len(l), func(i int) bool { return l[i].End > o })
}

// overlapping returns the part of l that overlaps a non-empty span.
func (l holdList) overlapping(span Span) holdList {
	first := l.search(span.First)
	end := first
	for end < len(l) && l[end].First < span.End {
		end++
	}
	return l[first:end]
}

// covering returns the holds of span, cut to it. It returns false unless every offset has a hold
// that matches.
func (l holdList) covering(span Span, matches func(*hold) bool) (parts []hold, ok bool) {
	covered := int64(0)
	for _, h := range l.overlapping(span) {
		if !matches(&h) {
			return nil, false
		}

		h.Span = h.intersect(span)
		covered += h.Len()
		parts = append(parts, h)
	}
	return parts, covered == span.Len()
}

// free yields the parts of span that have no hold.
func (l holdList) free(span Span) iter.Seq[Span] {
	return func(yield func(Span) bool) {
		for _, h := range l[l.search(span.First):] {
			if h.First >= span.End {
				break
			}
			if h.First > span.First && !yield(Span{span.First, h.First}) {
				return
			}
			span.First = h.End
		}

		if span.Len() > 0 {
			yield(span)
		}
	}
}

// set adds h, which replaces any holds of its offsets.
func (l *holdList) set(h hold) {
	old := l.overlapping(h.Span)
	parts := make([]hold, 0, 3)
	if len(old) > 0 && old[0].First < h.First {
		before := old[0]
		before.End = h.First
		parts = append(parts, before)
	}

	parts = append(parts, h)
	if len(old) > 0 && old[len(old)-1].End > h.End {
		after := old[len(old)-1]
		after.First = h.End
		parts = append(parts, after)
	}

	i := l.search(h.First)
	*l = slices.Replace(*l, i, i+len(old), parts...)
}

// take removes and returns the holds that match.
func (l *holdList) take(matches func(*hold) bool) (taken []hold) {
	kept := (*l)[:0]
	for i := range *l {
		if h := &(*l)[i]; matches(h) {
			taken = append(taken, *h)
		} else {
			kept = append(kept, *h)
		}
	}

	*l = kept
	return taken
}

// summarize returns the number of reserved and locked offsets, and their first deadline.
func (l holdList) summarize() (offsets, deadlineMillis int64) {
	deadlineMillis = math.MaxInt64
	for i := range l {
		if l[i].kind != committing {
			offsets += l[i].Len()
			deadlineMillis = min(deadlineMillis, l[i].deadlineMillis)
		}
	}
	return offsets, deadlineMillis
}
