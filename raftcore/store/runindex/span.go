package runindex

import (
	"bytes"
	"encoding/binary"
	"math"
	"slices"
)

// SuffixBytes is the size of the number with which a key ends.
const SuffixBytes = 8

// Range is the keys in [Lo, Hi).
type Range struct{ Lo, Hi []byte }

// IsEmpty reports whether r has no key.
func (r Range) IsEmpty() bool { return bytes.Compare(r.Lo, r.Hi) >= 0 }

// RangeOfKey returns the range that has only key.
func RangeOfKey(key []byte) Range { return Range{key, append(key[:len(key):len(key)], 0)} }

// Span is the keys of a series with the suffixes from First to Last, inclusive.
type Span struct {
	Series      string
	First, Last uint64
}

// WholeSeries returns the span of all keys of a series.
func WholeSeries(series string) Span { return Span{series, 0, math.MaxUint64} }

// SuffixOf returns the suffix of a key of a series.
func SuffixOf(key []byte) uint64 { return binary.BigEndian.Uint64(key[len(key)-SuffixBytes:]) }

// AppendKey appends the key of the series with the given suffix.
func (s Span) AppendKey(dst []byte, suffix uint64) []byte {
	dst = slices.Grow(dst, len(s.Series)+SuffixBytes+1) // Range appends a byte
	return binary.BigEndian.AppendUint64(append(dst, s.Series...), suffix)
}

// Range returns the smallest range that has the keys of s.
func (s Span) Range() Range {
	return Range{s.AppendKey(nil, s.First), append(s.AppendKey(nil, s.Last), 0)}
}

// ceiling returns the lowest suffix whose key is not before bound, or false if there is none.
func (s Span) ceiling(bound []byte) (suffix uint64, ok bool) {
	rest, isInSeries := bytes.CutPrefix(bound, []byte(s.Series))
	if !isInSeries {
		return 0, string(bound) < s.Series
	}

	var padded [SuffixBytes]byte
	copy(padded[:], rest)
	suffix = binary.BigEndian.Uint64(padded[:])
	if len(rest) > SuffixBytes {
		return suffix + 1, suffix < math.MaxUint64
	}
	return suffix, true
}

// Intersect returns the part of s in r, or false if there is none.
func (s Span) Intersect(r Range) (Span, bool) {
	first, hasFirst := s.ceiling(r.Lo)
	end, hasEnd := s.ceiling(r.Hi)
	if !hasFirst || hasEnd && end == 0 {
		return s, false
	}

	s.First = max(s.First, first)
	if hasEnd {
		s.Last = min(s.Last, end-1)
	}
	return s, s.First <= s.Last
}

// Without returns the parts of s that are in none of the ranges, in ascending order.
func (s Span) Without(ranges []Range) []Span {
	parts := []Span{s}
	for _, r := range ranges {
		hole, overlaps := s.Intersect(r)
		if !overlaps {
			continue
		}

		var kept []Span
		for _, p := range parts {
			if p.First < hole.First {
				kept = append(kept, Span{p.Series, p.First, min(p.Last, hole.First-1)})
			}
			if p.Last > hole.Last {
				kept = append(kept, Span{p.Series, max(p.First, hole.Last+1), p.Last})
			}
		}
		parts = kept
	}
	return parts
}
