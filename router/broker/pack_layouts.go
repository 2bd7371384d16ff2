package broker

import (
	"sync"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// recentPackLayoutsMax keeps a packLayoutCache, which holds up to twice as many layouts, at about
// 4 MiB.
const recentPackLayoutsMax = 1024

// packKey identifies a pack. A committed entry never changes, so the key stays valid after a
// snapshot or a repair, and no layout has to be invalidated.
type packKey struct {
	group raftcore.GroupID
	index raftcore.Index
}

// packLayoutCache holds the layouts of the packs that small fetches have read most recently. It
// holds no records. The zero value is empty, and safe for concurrent use.
type packLayoutCache struct {
	mu sync.Mutex
	// When recent is full, it replaces older. A layout that is used again returns to recent.
	recent, older map[packKey]partition.PackLayout
}

func (c *packLayoutCache) get(key packKey) partition.PackLayout {
	c.mu.Lock()
	recent := c.recent[key]
	older := c.older[key]
	c.mu.Unlock()

	if recent != nil {
		return recent
	}
	if older != nil {
		c.put(key, older)
	}
	return older
}

func (c *packLayoutCache) put(key packKey, layout partition.PackLayout) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.recent == nil || len(c.recent) == recentPackLayoutsMax {
		c.older = c.recent
		c.recent = map[packKey]partition.PackLayout{}
	}
	c.recent[key] = layout
}

// packSections implements partition.PackSectionSource for one read.
type packSections struct {
	cache      *packLayoutCache
	view       store.View
	group      raftcore.GroupID
	generation uint64
}

func (s *packSections) Layout(i raftcore.Index) partition.PackLayout {
	return s.cache.get(packKey{s.group, i})
}

func (s *packSections) KeepLayout(i raftcore.Index, layout partition.PackLayout) {
	s.cache.put(packKey{s.group, i}, layout)
}

func (s *packSections) ReadRange(i raftcore.Index, from, to store.EntryCursor) ([]byte, error) {
	return store.ReadEntryRange(s.view, store.EntryRef{Group: s.group, KeyGeneration: s.generation, Index: i}, from, to)
}
