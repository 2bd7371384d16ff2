package broker

import (
	"testing"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/partition"
)

func TestPackLayoutCacheEvictsUnusedLayouts(t *testing.T) {
	t.Parallel()
	var c packLayoutCache
	used := packKey{group: 2}
	c.put(used, partition.PackLayout{})

	for i := range raftcore.Index(5 * recentPackLayoutsMax) {
		c.put(packKey{3, i}, partition.PackLayout{})
		if c.get(used) == nil {
			t.Fatalf("get(a pack in use) = nil after %d other packs, want its layout", i+1)
		}
	}

	if n := len(c.recent) + len(c.older); n > 2*recentPackLayoutsMax {
		t.Errorf("the cache holds %d layouts, want at most %d", n, 2*recentPackLayoutsMax)
	}
}
