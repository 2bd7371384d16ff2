package registryapi

import (
	"testing"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

func TestHaveAllReached(t *testing.T) {
	for name, test := range map[string]struct {
		highWatermarks map[uint64]int64
		want           bool
	}{
		"caught up":       {map[uint64]int64{1: 6, 2: 5, 3: 5}, true},
		"lagging voter":   {map[uint64]int64{1: 5, 2: 4, 3: 5}, false},
		"lagging learner": {map[uint64]int64{1: 5, 2: 5, 3: 4}, false},
		"silent voter":    {map[uint64]int64{1: 5, 3: 5}, false},
		"no response":     {nil, false},
	} {
		var responses []*multiraftv1.ReplicaStatus
		for node, offset := range test.highWatermarks {
			responses = append(responses, &multiraftv1.ReplicaStatus{
				NodeId:        node,
				HighWatermark: offset,
				Voters:        []uint64{1, 2},
				Learners:      []uint64{3},
			})
		}

		if got := haveAllReached(responses, 5); got != test.want {
			t.Errorf("%s: haveAllReached = %t, want %t", name, got, test.want)
		}
	}
}
