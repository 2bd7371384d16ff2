package lag

import (
	"testing"

	"github.com/multiraftd/multiraftd/raftcore"
)

func TestSkippableRangeKeepsHighestOffsets(t *testing.T) {
	var r skippableOffsetRange
	for _, step := range []struct{ from, to, skipFrom, want raftcore.Offset }{
		{10, 20, 10, 20},
		{20, 30, 10, 30}, // an adjacent range extends the cached one
		{5, 10, 5, 30},   // an adjacent earlier range extends it too
		{1, 3, 1, 1},     // an earlier range that is not adjacent is not cached
		{40, 40, 29, 30}, // an empty range changes nothing
		{31, 35, 30, 30}, // a later range replaces the cached one; offset 30 is between them
		{31, 32, 31, 35},
	} {
		r.add(step.from, step.to)
		if r.advancePastRange(step.skipFrom) != step.want {
			t.Errorf("after add(%d, %d), advancePastRange(%d) = %d, want %d",
				step.from, step.to, step.skipFrom, r.advancePastRange(step.skipFrom), step.want)
		}
	}
}
