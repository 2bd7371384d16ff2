package records

import (
	"fmt"
	"testing"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

func TestCopyPlanLetsOnlySafeEndsMove(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		target      string
		isCompacted bool
		to          int64
		want        string
	}{
		{"other", true, partitionEnd, "[0:2-end]"},
		{"other", true, 20, "[0:2-9]"},
		{"other", false, partitionEnd, "[0:2-9]"},
		{"source", true, partitionEnd, "[0:2-9]"},
	} {
		c := &copyOptions{selection: selection{topic: "source"}, target: test.target}
		source := &multiraftv1.DescribeResponse{
			Compacting: test.isCompacted,
			Partitions: []*multiraftv1.PartitionInfo{{HighWatermark: 9}},
		}

		got, err := c.limitToCommitted([]offsetRange{{from: 2, to: test.to}}, source, source)
		if err != nil || fmt.Sprint(got) != test.want {
			t.Errorf("limitToCommitted(%+v) = %v, %v, want %s", test, got, err, test.want)
		}
	}
}
