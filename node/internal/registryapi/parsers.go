package registryapi

import (
	"context"
	"crypto/sha256"
	"fmt"
	"sync"

	"golang.org/x/sync/semaphore"

	"github.com/multiraftd/multiraftd/registry"
	"github.com/multiraftd/multiraftd/registry/schema"
)

const (
	// A node with less memory gets one slot, and a smaller cache.
	memoryBytesForFullPool = 2 << 30
	concurrentParsesMax    = 2
	// The cache is limited by the size of the sources, plus an overhead for each schema.
	cacheBytesMax      = 2 << 20
	cacheOverheadBytes = 1 << 10
	// memoryPerSourceByte is what a node needs to compare two schemas, and to keep serving.
	memoryPerSourceByte      = 128
	sourceBytesPerRecordByte = 8
)

type sourceHash [sha256.Size]byte

type cacheEntry struct {
	parsed schema.Parsed
	bytes  int
}

// parserPool limits the CPU and memory that untrusted schemas can use. Its cache is keyed by
// content, so no entry can become stale.
type parserPool struct {
	parse schema.Parser
	slots *semaphore.Weighted
	// sourceBytesMax limits a new schema with its references.
	sourceBytesMax, cacheBytesMax int

	mu         sync.Mutex
	cache      map[sourceHash]cacheEntry
	cacheBytes int
}

func newParserPool(parse schema.Parser, memoryBytes int64) *parserPool {
	if memoryBytes <= 0 || memoryBytes > memoryBytesForFullPool {
		memoryBytes = memoryBytesForFullPool
	}

	return &parserPool{
		parse:          parse,
		slots:          semaphore.NewWeighted(max(1, concurrentParsesMax*memoryBytes/memoryBytesForFullPool)),
		sourceBytesMax: int(memoryBytes / memoryPerSourceByte),
		cacheBytesMax:  int(cacheBytesMax * memoryBytes / memoryBytesForFullPool),
		cache:          map[sourceHash]cacheEntry{},
	}
}

// open returns a parser for one goroutine. The parser takes a slot at its first cache miss or new
// schema, and keeps it until release, so the slot also covers the compatibility checks.
func (p *parserPool) open(ctx context.Context) (parse schema.Parser, release func()) {
	var heldSlots int64
	parse = func(source schema.Source) (schema.Parsed, error) {
		hash, size := hashSource(source)
		if !source.IsStored && size > p.sourceBytesMax && size <= schema.TotalBytesMax {
			return nil, registry.Errorf(registry.SchemaTooLarge, "the schema and its references have %d bytes, and "+
				"need a node with --memory %dMiB or more; multiraftd dev divides --memory among its nodes",
				size, size*memoryPerSourceByte>>20+1)
		}

		parsed := p.get(hash)
		err := ctx.Err()
		if heldSlots == 0 && (parsed == nil || !source.IsStored) {
			err = p.slots.Acquire(ctx, 1)
			if err == nil {
				heldSlots = 1
			}
		}
		if err != nil {
			return nil, unavailable(fmt.Errorf("parse a schema: %w", err))
		}
		if parsed != nil {
			return parsed, nil
		}

		parsed, err = p.parse(source)
		if err == nil {
			p.put(hash, cacheEntry{parsed, size + cacheOverheadBytes})
		}
		return parsed, err
	}
	return parse, func() { p.slots.Release(heldSlots) }
}

// hashSource does not copy the texts, because it runs before a request has a slot.
func hashSource(source schema.Source) (sum sourceHash, size int) {
	hash := sha256.New()
	buffer := make([]byte, 4<<10)
	add := func(label, text string) {
		fmt.Fprintf(hash, "%q %d:", label, len(text))
		size += len(text)
		for text != "" {
			n := copy(buffer, text)
			hash.Write(buffer[:n])
			text = text[n:]
		}
	}

	add(fmt.Sprint(source.Type, source.IsStored, source.CountsMapEntries), source.Text)
	for _, i := range source.Imports {
		add(i.Name, i.Text)
	}
	return sourceHash(hash.Sum(nil)), size
}

func (p *parserPool) get(hash sourceHash) schema.Parsed {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.cache[hash].parsed
}

func (p *parserPool) put(hash sourceHash, entry cacheEntry) {
	if entry.bytes > p.cacheBytesMax {
		return
	}

	p.mu.Lock()
	defer p.mu.Unlock()

	p.cacheBytes = putWithin(p.cache, p.cacheBytes, p.cacheBytesMax, hash, entry)
}

// putWithin adds an entry to a cache of the given size, and returns the new size. It first evicts other
// entries until the new one fits within bytesMax, or none is left.
func putWithin[K comparable](cache map[K]cacheEntry, bytes, bytesMax int, key K, entry cacheEntry) int {
	for victim, old := range cache { // map order makes the eviction random
		if bytes+entry.bytes <= bytesMax {
			break
		}

		delete(cache, victim)
		bytes -= old.bytes
	}

	bytes += entry.bytes - cache[key].bytes
	cache[key] = entry
	return bytes
}
