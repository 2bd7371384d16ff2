package backup

import (
	"fmt"
	"testing"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// deliveryState encodes one character per offset: f for finished, u for unfinished and d for dead.
func deliveryState(text string) *QueuePartition {
	var ranges []*multiraftv1.QueueRange
	for i, c := range text {
		if c == 'f' {
			continue
		}
		if i > 0 && text[i-1] == text[i] {
			ranges[len(ranges)-1].EndOffset++
			continue
		}

		r := &multiraftv1.QueueRange{FirstOffset: int64(i), EndOffset: int64(i + 1)}
		if c == 'd' {
			r.Cause = multiraftv1.DeadCause_DEAD_CAUSE_REJECTED
		}
		ranges = append(ranges, r)
	}
	return &QueuePartition{End: int64(len(text)), Ranges: encodeRanges(ranges)}
}

func TestRewindDeliveryStateSkipsNoJob(t *testing.T) {
	for _, c := range []struct {
		earlier, current, want string
		wantFirst              int64
	}{
		{"fuuf", "ffffffu", "fuuf", 1},
		{"fduu", "fdfdff", "fduu", 2},
		{"", "fff", "", 0},
		{"ffuuu", "fff", "ffu", 2},    // reset to offset 3
		{"ffff", "fufffff", "f", 1},   // reset, and job 1 is running
		{"fddf", "fduff", "fd", 2},    // a dead record is being retried
		{"uuffu", "fuuufff", "uu", 0}, // reset
	} {
		got, first := rewindDeliveryState(deliveryState(c.current), deliveryState(c.earlier))
		if fmt.Sprint(got) != fmt.Sprint(*deliveryState(c.want)) || first != c.wantFirst {
			t.Errorf("rewindDeliveryState(%q, %q) = %v, %d, want %q, %d", c.current, c.earlier, got, first, c.want,
				c.wantFirst)
		}
	}
}
