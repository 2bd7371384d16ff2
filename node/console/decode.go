package console

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/multiraftd/multiraftd/internal/registry/decoding"
	"github.com/multiraftd/multiraftd/internal/registry/schema"
)

const (
	// The sum of these two is below readTimeout, so that a slow registry does not hide the records.
	schemaLookupTimeout = 750 * time.Millisecond
	decodeTimeMax       = searchTimeMax

	cachedSchemasMax = 8 // per request; the registry has its own cache
)

var errDecodeTime = errors.New("cannot decode: the page has reached its time limit for decoding")

// recordDecoder decodes the records of one request. It is safe for concurrent use.
type recordDecoder struct {
	mu        sync.Mutex
	decoder   *decoding.Decoder // nil if the console has no registry
	timeSpent time.Duration
}

// decodedValue is zero for a key or value without a schema ID.
type decodedValue struct {
	json []byte
	err  error
}

func (c *Console) newRecordDecoder() *recordDecoder {
	if c.cfg.Schemas == nil {
		return &recordDecoder{}
	}

	lookup := func(ctx context.Context, id int) (schema.Parsed, error) {
		ctx, cancel := context.WithTimeout(ctx, schemaLookupTimeout)
		defer cancel()
		return c.cfg.Schemas.Parsed(ctx, id)
	}
	return &recordDecoder{decoder: decoding.New(decoding.Typed(lookup), cachedSchemasMax)}
}

// decode fills in the decoded key and value, with the permissions of the caller in ctx.
func (d *recordDecoder) decode(ctx context.Context, r *storedRecord) {
	if d.decoder == nil || decoding.SchemaID(r.Key) == 0 && decoding.SchemaID(r.Value) == 0 {
		return
	}

	d.mu.Lock()
	defer d.mu.Unlock()

	r.decodedValue = d.decodeValue(ctx, r.Value)
	r.decodedKey = d.decodeValue(ctx, r.Key)
}

func (d *recordDecoder) decodeValue(ctx context.Context, data []byte) (v decodedValue) {
	if d.timeSpent >= decodeTimeMax && decoding.SchemaID(data) != 0 {
		return decodedValue{err: errDecodeTime}
	}

	start := time.Now()
	v.json, v.err = d.decoder.Decode(ctx, data)
	d.timeSpent += time.Since(start)
	return v
}

// format formats the JSON if there is any, and otherwise the stored bytes.
func (v decodedValue) format(stored []byte) displayValue {
	if v.json == nil {
		shown := formatValue(stored)
		shown.DecodeError = v.err
		return shown
	}

	shown := formatValue(v.json)
	shown.Kind = "JSON"
	shown.Bytes = len(stored)
	shown.SchemaID = decoding.SchemaID(stored)
	return shown
}
