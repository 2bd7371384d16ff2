package decoding

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/multiraftd/multiraftd/internal/jsonshape"
	"github.com/multiraftd/multiraftd/registry"
	"github.com/multiraftd/multiraftd/registry/schema"
)

const (
	shapesMax       = 64
	failuresMax     = 1024
	failureLifetime = 30 * time.Second
)

// Lookup returns a schema.
type Lookup func(ctx context.Context, id SchemaRef) (schema.Parsed, error)

// TemporaryError marks a failed lookup that may succeed if it is repeated soon.
type TemporaryError struct{ Err error }

func (e TemporaryError) Error() string { return e.Err.Error() }
func (e TemporaryError) Unwrap() error { return e.Err }

// Decoder caches schemas and failed lookups. It is not safe for concurrent use, and must not be
// shared between users, because a cache hit skips the permission check.
type Decoder struct {
	lookup     Lookup
	schemasMax int
	schemas    map[SchemaRef]schema.Parsed
	failures   map[SchemaRef]failure
	shapes     map[shapeKey]*jsonshape.Shape
}

type shapeKey struct {
	schema      SchemaRef
	recordNames string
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
	return &Decoder{
		lookup, schemasMax, map[SchemaRef]schema.Parsed{}, map[SchemaRef]failure{}, map[shapeKey]*jsonshape.Shape{},
	}
}

// Decode returns a key or value as one line of JSON. It returns nil and no error if f is nil.
func (d *Decoder) Decode(ctx context.Context, f *Framed) ([]byte, error) {
	return d.decode(ctx, f, schema.Parsed.Decode)
}

// DecodeValues is like Decode, but returns the results of schema.Typed.DecodeValues and schema.Typed.Shape.
func (d *Decoder) DecodeValues(
	ctx context.Context, f *Framed, reader schema.Reader,
) (data []byte, shape *jsonshape.Shape, err error) {
	data, err = d.decode(ctx, f, func(parsed schema.Parsed, payload []byte) ([]byte, error) {
		parsed = unwrapTyped(parsed)
		values, err := parsed.(schema.Typed).DecodeValues(payload, reader)
		if err == nil {
			shape = d.shapeOf(parsed, f)
		}
		return values, err
	})
	return data, shape, err
}

func (d *Decoder) shapeOf(parsed schema.Parsed, f *Framed) *jsonshape.Shape {
	names, err := parsed.(schema.Checkable).RecordNames(f.Payload)
	if err != nil {
		return nil // the payload has been decoded, so this is a JSON Schema without a title, which has no shape
	}

	key := shapeKey{f.Schema, strings.Join(names, " ")}
	shape, ok := d.shapes[key]
	if !ok {
		shape = parsed.(schema.Typed).Shape(names)
		putBounded(d.shapes, key, shape, shapesMax)
	}
	return shape
}

func (d *Decoder) decode(
	ctx context.Context, f *Framed, method func(schema.Parsed, []byte) ([]byte, error),
) (data []byte, err error) {
	if f == nil {
		return nil, nil
	}

	parsed, err := d.find(ctx, f.Schema)
	if err == nil {
		data, err = method(parsed, f.Payload)
	} else if !registry.IsNotFound(err) && registry.CodeOf(err) != registry.InvalidSchema {
		err = lookupError{err}
	}
	if err != nil {
		return nil, fmt.Errorf("cannot decode with %v: %w", f.Schema, err)
	}
	return data, nil
}

type lookupError struct{ error }

func (e lookupError) Unwrap() error { return e.error }

// MayHideValue reports whether an error of Decode leaves the record's content unknown, because the schema
// could not be read. That excludes an unknown ID, since any binary data can start with a zero byte.
func MayHideValue(err error) bool {
	_, ok := errors.AsType[lookupError](err)
	return ok
}

// Doubt returns the result of schema.Numbered.Doubt for a key or value that has just been decoded.
func (d *Decoder) Doubt(f *Framed) string {
	if numbered, ok := unwrapTyped(d.schemas[f.Schema]).(schema.Numbered); ok {
		return numbered.Doubt(f.Payload)
	}
	return ""
}

func (d *Decoder) find(ctx context.Context, id SchemaRef) (schema.Parsed, error) {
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

func putBounded[K comparable, V any](cache map[K]V, id K, value V, entriesMax int) {
	for victim := range cache { // map order makes the eviction random
		if len(cache) < entriesMax {
			break
		}
		delete(cache, victim)
	}

	cache[id] = value
}
