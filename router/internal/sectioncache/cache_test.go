package sectioncache

import (
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/test/testkit"
)

type countingSource struct{ loads atomic.Int64 }

func (s *countingSource) Section(*partition.RemoteObject, int) ([]byte, error) {
	s.loads.Add(1)
	return []byte{1}, nil
}

func TestSmallFetchesLoadEachSectionOnce(t *testing.T) {
	testkit.WithFakeClockUpTo(t, time.Hour, func(t *testing.T) {
		const partitions, fetchesPerSection = 48, 32
		source := new(countingSource)
		cache := New(source, partitions/3)

		fetchesLeft := map[*partition.RemoteObject]int{}
		for i := range partitions {
			o := &partition.RemoteObject{Name: fmt.Sprint(i), Sections: []partition.Section{{Bytes: 1}}}
			fetchesLeft[o] = fetchesPerSection
		}

		for len(fetchesLeft) > 0 {
			for o := range fetchesLeft {
				if _, err := cache.Section(o, 0); err == nil {
					fetchesLeft[o]--
				}
				if fetchesLeft[o] == 0 {
					delete(fetchesLeft, o)
				}
			}
			testkit.AdvanceClock(t, 5*time.Millisecond)
		}

		if got := source.loads.Load(); got != partitions {
			t.Errorf("the cache has loaded %d sections, want %d", got, partitions)
		}
	})
}
