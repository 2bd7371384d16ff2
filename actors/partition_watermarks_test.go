package actors

import (
	"testing"

	"github.com/multiraftd/multiraftd/raftcore"
)

func TestWatermarkHistoryStaysAccurateAndSmall(t *testing.T) {
	var w watermarkHistory
	const minute, year = 600, 365 * 24 * 60
	for m := range raftcore.Offset(year) { // the high watermark grows by 1 per minute
		w.nowTicks = int64(m) * minute
		w.record(m)
		if m%9973 != 0 {
			continue
		}

		for _, ago := range []raftcore.Offset{0, 1, 15, 60, 7 * 24 * 60, m} {
			got := w.highWatermarkTicksAgo(int64(ago) * minute)
			want := max(0, m-ago)
			if got > want || got < want-ago/sampleAgeToSpacingRatio-1 {
				t.Fatalf("minute %d: high watermark %d minutes ago = %d, want %d to %d",
					m, ago, got, want-ago/sampleAgeToSpacingRatio-1, want)
			}
		}
	}

	if n := len(w.samples); n > 150 {
		t.Fatalf("history has %d samples after a year, want at most 150", n)
	}
}

func TestWatermarkHistoryIsZeroBeforeFirstSample(t *testing.T) {
	var w watermarkHistory
	w.record(100)
	w.nowTicks = 50
	if got := w.highWatermarkTicksAgo(50); got != 100 {
		t.Fatalf("high watermark at the first sample = %d, want 100", got)
	}
	if got := w.highWatermarkTicksAgo(51); got != 0 {
		t.Fatalf("high watermark before the first sample = %d, want 0", got)
	}
}
