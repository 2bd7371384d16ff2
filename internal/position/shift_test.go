package position

import (
	"errors"
	"testing"
)

// Shift must agree with stepping one offset at a time, for every arrangement of gaps in 8 offsets.
func TestShiftCountsRecords(t *testing.T) {
	const start, end = 3, 11
	clamp := func(o int64) int64 { return min(max(o, start), end) }

	for gaps := range 1 << (end - start) {
		isRecord := func(o int64) bool { return o < start || o >= end || gaps>>(o-start)&1 == 0 }
		p := Partition{start, end, func(first Position, to int64, visit func(int64) bool) error {
			from := first.Value
			for o := from; o < to; o++ {
				if isRecord(o) && !visit(o) {
					break
				}
			}
			return nil
		}}

		for offset := range int64(end + 3) {
			for records := int64(-end); records <= end; records++ {
				want := offset
				for left := records; left > 0; want++ {
					if isRecord(want) {
						left--
					}
				}

				for left := records; left < 0; want-- {
					if isRecord(want - 1) {
						left++
					}
				}

				got, err := p.shift(offset, records)
				if err != nil || clamp(got) != clamp(want) {
					t.Fatalf("Shift(%d, %d) with gaps %08b = %d, %v, want %d", offset, records, gaps, got, err, want)
				}
			}
		}
	}
}

func TestShiftReturnsReadError(t *testing.T) {
	want := errors.New("no leader")
	p := Partition{0, 10, func(Position, int64, func(int64) bool) error { return want }}

	for _, records := range []int64{-1, 1} {
		_, err := p.shift(5, records)
		if !errors.Is(err, want) {
			t.Errorf("Shift(5, %d) returned error %v, want %v", records, err, want)
		}
	}
}

// A node sends the whole requested range without waiting for visit, so the ranges are the cost.
func TestShiftLimitsReads(t *testing.T) {
	const offset = 1 << 20

	for records, wantMax := range map[int64]int64{1: 1, -1: 2, 1000: 1000, 1001: 0, -1001: 0} {
		var requested int64
		p := Partition{0, 2 * offset, func(first Position, to int64, visit func(int64) bool) error {
			from := first.Value
			requested += to - from
			for from < to && visit(from) {
				from++
			}
			return nil
		}}

		got, err := p.shift(offset, records)
		if err != nil || got != offset+records || requested > wantMax {
			t.Errorf("Shift(%d, %d) = %d, %v and requested %d offsets, want %d and at most %d offsets",
				offset, records, got, err, requested, offset+records, wantMax)
		}
	}
}
