package share

import (
	"cmp"
	"iter"
	"math"

	"github.com/RaduBerinde/btreemap"

	"github.com/multiraftd/multiraftd/raftcore"
)

// Span is the offsets from First up to, but excluding, End.
type Span struct{ First, End raftcore.Offset }

// SpanOf returns the span of one offset.
func SpanOf(o raftcore.Offset) Span { return Span{o, o + 1} }

// Len returns the number of offsets.
func (s Span) Len() int64 {
	if s.End <= s.First {
		return 0
	}
	return int64(s.End - s.First)
}

func (s Span) intersect(other Span) Span {
	return Span{max(s.First, other.First), min(s.End, other.End)}
}

// including returns the smallest span that contains both.
func (s Span) including(other Span) Span {
	return Span{min(s.First, other.First), max(s.End, other.End)}
}

// prefix returns at most the first n offsets.
func (s Span) prefix(n int64) Span { return Span{s.First, s.First + raftcore.Offset(min(n, s.Len()))} }

// Cause is the reason why a record is dead.
type Cause uint8

// The causes. The values are stored, and equal those of multiraft.v1.DeadCause.
const (
	NotDead   Cause = 0
	Rejected  Cause = 1
	Exhausted Cause = 2
)

// Range is a span of unfinished or dead offsets that have the same state.
type Range struct {
	Span
	Attempts    int   // failed attempts
	RetryMillis int64 // earliest time of the next attempt, in Unix milliseconds
	Cause       Cause
	Reason      string // why the last attempt of a dead record failed
	// IsScheduled means that a producer or a worker chose RetryMillis, so no backoff limit applies.
	IsScheduled bool

	// fence is the Raft index of the latest acknowledgement or retry. Older locks have ended.
	fence raftcore.Index
	// failedBy is the Ticket.id of the latest failure that a worker reported, or 0 if it is unknown.
	failedBy uint64
}

const treeDegree = 8

// rangeSet holds ranges that do not overlap.
type rangeSet struct {
	byOffset *btreemap.BTreeMap[raftcore.Offset, Range]
	offsets  int64
}

func newRangeSet() rangeSet {
	return rangeSet{byOffset: btreemap.New[raftcore.Offset, Range](treeDegree, cmp.Compare[raftcore.Offset])}
}

func (s *rangeSet) len() int { return s.byOffset.Len() }

func (s *rangeSet) first() (Range, bool) {
	_, r, ok := s.byOffset.Min()
	return r, ok
}

// overlapping returns the whole ranges that overlap span, in ascending order.
func (s *rangeSet) overlapping(span Span) (found []Range) {
	s.visit(span, func(r Range) bool {
		found = append(found, r)
		return true
	})
	return found
}

// visit is like overlapping, but calls f until it returns false.
func (s *rangeSet) visit(span Span, f func(Range) bool) {
	if span.Len() == 0 {
		return
	}

	from := span.First
	for _, r := range s.byOffset.Descend(btreemap.LT(span.First), btreemap.Min[raftcore.Offset]()) {
		if r.End > span.First {
			from = r.First
		}
		break
	}

	for _, r := range s.byOffset.Ascend(btreemap.GE(from), btreemap.LT(span.End)) {
		if !f(r) {
			return
		}
	}
}

// retryKey orders unfinished ranges by the time at which they are due.
type retryKey struct {
	millis int64
	first  raftcore.Offset
}

func compareRetryKeys(a, b retryKey) int {
	return cmp.Or(cmp.Compare(a.millis, b.millis), cmp.Compare(a.first, b.first))
}

// timeline orders unfinished ranges by retryKey.
type timeline struct {
	*btreemap.BTreeMap[retryKey, Range]
}

func newTimeline() timeline {
	return timeline{btreemap.New[retryKey, Range](treeDegree, compareRetryKeys)}
}

// between yields the ranges from a key on that are due at the given time.
func (t timeline) between(from retryKey, millis int64) iter.Seq2[retryKey, Range] {
	return t.Ascend(btreemap.GE(from), btreemap.LE(retryKey{millis, math.MaxInt64}))
}

func (t timeline) delayedAt(millis int64) iter.Seq2[retryKey, Range] {
	return t.Ascend(btreemap.GT(retryKey{millis, math.MaxInt64}), btreemap.Max[retryKey]())
}
