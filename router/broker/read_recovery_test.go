package broker

import (
	"testing"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
)

func TestOffsetAfterTruncations(t *testing.T) {
	cuts := []*metav1.Cut{{Recovery: 100, Sure: 3, End: 5}, {Recovery: 200, Sure: 20, End: 20}}
	for name, c := range map[string]struct {
		offset, logStart int64
		recovery         uint64
		want             int64
	}{
		"below both cuts":           {2, 0, 0, 2},
		"in the uncertain range":    {4, 0, 0, 3},
		"above both cuts":           {30, 0, 0, 3},
		"read after the first":      {30, 0, 100, 20},
		"read after both":           {30, 0, 200, 30},
		"the partition began again": {8, 5, 0, 5},
		"new records have expired":  {8, 7, 0, 5},
	} {
		if got := offsetAfterTruncations(c.offset, c.logStart, c.recovery, cuts); got != c.want {
			t.Errorf("%s: offsetAfterTruncations(%d) = %d, want %d", name, c.offset, got, c.want)
		}
	}
}
