package registryapi

import (
	"context"
	"sync"

	"github.com/multiraftd/multiraftd/registry"
	"github.com/multiraftd/multiraftd/registry/schema"
)

// checkableCache holds the parsed schemas of validated topics. Unlike the cache of the parserPool, it
// needs no hash of a schema's text per lookup, and registry requests cannot evict its entries.
type checkableCache struct {
	parsers *parserPool

	mu      sync.RWMutex
	entries map[*registry.Version]cacheEntry
	bytes   int
}

func newCheckableCache(parsers *parserPool) *checkableCache {
	return &checkableCache{parsers: parsers, entries: map[*registry.Version]cacheEntry{}}
}

// get calls beforeWait if it has to parse the schema.
func (c *checkableCache) get(
	ctx context.Context, state snapshot, v *registry.Version, beforeWait func(),
) (schema.Checkable, error) {
	c.mu.RLock()
	entry, ok := c.entries[v]
	c.mu.RUnlock()
	if ok {
		return entry.parsed.(schema.Checkable), nil
	}

	beforeWait()
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()

	parse, release := c.parsers.open(ctx)
	defer release()

	var err error
	entry.parsed, err = state.Parse(v, func(source schema.Source) (schema.Parsed, error) {
		_, entry.bytes = hashSource(source)
		return parse(source)
	})
	if err != nil {
		return nil, err
	}

	entry.bytes += cacheOverheadBytes
	c.put(v, entry)
	return entry.parsed.(schema.Checkable), nil
}

// put keeps even an entry above the limit, which would otherwise be parsed for every batch.
func (c *checkableCache) put(v *registry.Version, entry cacheEntry) {
	c.mu.Lock()
	defer c.mu.Unlock()

	c.bytes = putWithin(c.entries, c.bytes, 2*c.parsers.cacheBytesMax, v, entry)
}
