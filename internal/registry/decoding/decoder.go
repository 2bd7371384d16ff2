package decoding

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"github.com/multiraftd/multiraftd/internal/registry/schema"
)

const (
	headerBytes     = 5
	failuresMax     = 1024
	failureLifetime = 30 * time.Second
)

// Lookup returns the schema with an ID.
type Lookup func(ctx context.Context, id int) (schema.Parsed, error)

// TemporaryError marks a failed lookup that may succeed if it is repeated soon.
type TemporaryError struct{ Err error }

func (e TemporaryError) Error() string { return e.Err.Error() }
func (e TemporaryError) Unwrap() error { return e.Err }

// Decoder caches schemas and failed lookups. It is not safe for concurrent use, and must not be
// shared between users, because a cache hit skips the permission check.
type Decoder struct {
	lookup     Lookup
	schemasMax int
	schemas    map[int]schema.Parsed
	failures   map[int]failure
}

type failure struct {
	err     error
	since   time.Time // the first failure for this ID
	expires time.Time
}

// after returns the cache entry that follows f when a lookup fails. A temporary error is cached
// only for as long as it has lasted. A single one therefore affects one record, and a long outage
// does not make every record wait for a timeout.
func (f failure) after(err error) failure {
	now := time.Now()
	if f.err == nil {
		f.since = now
	}

	lifetime := failureLifetime
	if _, ok := errors.AsType[TemporaryError](err); ok {
		lifetime = min(lifetime, now.Sub(f.since))
	}
	return failure{err, f.since, now.Add(lifetime)}
}

// New returns a Decoder that caches up to schemasMax schemas.
func New(lookup Lookup, schemasMax int) *Decoder {
	return &Decoder{lookup, schemasMax, map[int]schema.Parsed{}, map[int]failure{}}
}

// SchemaID returns the schema ID of a key or value, or 0 if it has none.
func SchemaID(data []byte) int {
	if len(data) < headerBytes || data[0] != 0 {
		return 0
	}
	return max(0, int(int32(binary.BigEndian.Uint32(data[1:]))))
}

// Decode returns data as one line of JSON. It returns nil and no error if data has no schema ID.
func (d *Decoder) Decode(ctx context.Context, data []byte) ([]byte, error) {
	id := SchemaID(data)
	if id == 0 {
		return nil, nil
	}

	parsed, err := d.find(ctx, id)
	if err == nil {
		data, err = parsed.Decode(data[headerBytes:])
	}
	if err != nil {
		return nil, fmt.Errorf("cannot decode with schema %d: %w", id, err)
	}
	return data, nil
}

func (d *Decoder) find(ctx context.Context, id int) (schema.Parsed, error) {
	if parsed, ok := d.schemas[id]; ok {
		return parsed, nil
	}

	failed := d.failures[id]
	if time.Now().Before(failed.expires) {
		return nil, failed.err
	}

	delete(d.failures, id)
	parsed, err := d.lookup(ctx, id)
	if err != nil {
		putBounded(d.failures, id, failed.after(err), failuresMax)
		return nil, err
	}

	putBounded(d.schemas, id, parsed, d.schemasMax)
	return parsed, nil
}

func putBounded[V any](cache map[int]V, id int, value V, entriesMax int) {
	for victim := range cache { // map order makes the eviction random
		if len(cache) < entriesMax {
			break
		}
		delete(cache, victim)
	}

	cache[id] = value
}
