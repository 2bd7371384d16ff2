package registryapi

import (
	"context"
	"crypto/sha256"
	"fmt"
	"strings"
	"sync"

	"golang.org/x/sync/semaphore"

	"github.com/multiraftd/multiraftd/internal/registry"
	"github.com/multiraftd/multiraftd/internal/registry/schema"
)

const (
	concurrentParsesMax = 2
	// The cache is limited by the size of the sources, plus an overhead for each schema.
	cacheBytesMax      = 2 << 20
	cacheOverheadBytes = 1 << 10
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

	mu         sync.Mutex
	cache      map[sourceHash]cacheEntry
	cacheBytes int
}

func newParserPool(parse schema.Parser) *parserPool {
	return &parserPool{
		parse: parse,
		slots: semaphore.NewWeighted(concurrentParsesMax),
		cache: map[sourceHash]cacheEntry{},
	}
}

// open returns a parser for one goroutine. The parser takes a slot at its first cache miss or new
// schema, and keeps it until release, so the slot also covers the compatibility checks.
func (p *parserPool) open(ctx context.Context) (parse schema.Parser, release func()) {
	var heldSlots int64
	parse = func(source schema.Source) (schema.Parsed, error) {
		hash, size := hashSource(source)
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

func hashSource(source schema.Source) (hash sourceHash, size int) {
	b := fmt.Appendf(nil, "%q %t %d:%s", source.Type, source.IsStored, len(source.Text), source.Text)
	for _, i := range source.Imports {
		b = fmt.Appendf(b, "%q %d:%s", i.Name, len(i.Text), i.Text)
	}
	return sha256.Sum256(b), len(b)
}

func (p *parserPool) get(hash sourceHash) schema.Parsed {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.cache[hash].parsed
}

func (p *parserPool) put(hash sourceHash, entry cacheEntry) {
	if entry.bytes > cacheBytesMax {
		return
	}

	p.mu.Lock()
	defer p.mu.Unlock()

	for victim, old := range p.cache { // map order makes the eviction random
		if p.cacheBytes+entry.bytes <= cacheBytesMax {
			break
		}

		delete(p.cache, victim)
		p.cacheBytes -= old.bytes
	}

	p.cacheBytes += entry.bytes - p.cache[hash].bytes
	p.cache[hash] = entry
}

// render returns v with its text in a format: a Protobuf descriptor for "serialized", and otherwise
// source text. Text that is already in that format is returned verbatim.
func (p *parserPool) render(
	ctx context.Context, state snapshot, v *registry.Version, format string,
) (*registry.Version, error) {
	isDescriptor := !strings.ContainsAny(v.Text, ";{ ")
	if v.Type != schema.Protobuf || isDescriptor == (format == "serialized") {
		return v, nil
	}

	parse, release := p.open(ctx)
	defer release()

	parsed, err := state.Parse(v, parse)
	if err != nil {
		return nil, err
	}

	rendered := *v
	if isDescriptor {
		rendered.Text, err = parsed.Text()
	} else {
		rendered.Text, err = parsed.Serialized()
	}
	if err != nil {
		return nil, registry.Errorf(registry.Internal, "cannot convert schema %d: %v", v.ID, err)
	}
	return &rendered, nil
}
