package console

import (
	"context"
	"errors"
	"net/http"
	"sync"
	"time"

	"github.com/multiraftd/multiraftd/internal/jsonshape"
	"github.com/multiraftd/multiraftd/registry/decoding"
	"github.com/multiraftd/multiraftd/registry/schema"
)

const (
	// The sum of these two is below readTimeout, so that a slow registry does not hide the records.
	schemaLookupTimeout = 750 * time.Millisecond
	decodeTimeMax       = time.Second

	cachedSchemasMax = 8 // per request; the registry has its own cache
)

var errDecodeTime = errors.New("cannot decode: the page has reached its time limit for decoding")

// recordDecoder decodes the records of one request. It is safe for concurrent use.
type recordDecoder struct {
	mu        sync.Mutex
	decoder   *decoding.Decoder // nil if the console has no registry
	topic     string
	timeSpent time.Duration
	// hasNoTimeLimit is set by a search, which limits its own time and must not miss a match.
	hasNoTimeLimit bool
}

// decodedValue is zero for a key or value without a schema ID.
type decodedValue struct {
	schema decoding.SchemaRef
	json   []byte
	shape  *jsonshape.Shape // set only for a filter
	err    error
	doubt  string
}

func (c *Console) newRecordDecoder(topic string) *recordDecoder {
	if c.cfg.Schemas == nil {
		return &recordDecoder{}
	}

	lookup := func(ctx context.Context, ref decoding.SchemaRef) (schema.Parsed, error) {
		ctx, cancel := context.WithTimeout(ctx, schemaLookupTimeout)
		defer cancel()

		parsed, err := c.cfg.Schemas.Resolve(ctx, ref)
		if err != nil && httpStatusOf(err) >= http.StatusInternalServerError {
			err = decoding.TemporaryError{Err: err}
		}
		return parsed, err
	}
	return &recordDecoder{decoder: decoding.New(decoding.Typed(lookup), cachedSchemasMax), topic: topic}
}

// decode fills in the decoded key and value, with the permissions of the caller in ctx.
func (d *recordDecoder) decode(ctx context.Context, r *storedRecord) {
	d.decodeParts(ctx, r, true, true)
}

// decodeParts is like decode, but leaves the parts that the caller does not need empty.
func (d *recordDecoder) decodeParts(ctx context.Context, r *storedRecord, needsKey, needsValue bool) {
	var key, value *decoding.Framed
	if needsKey {
		key = decoding.KeyOf(d.topic, r.Key, r.Headers)
	}
	if needsValue {
		value = decoding.ValueOf(d.topic, r.Value, r.Headers)
	}
	if d.decoder == nil || key == nil && value == nil {
		return
	}

	d.mu.Lock()
	defer d.mu.Unlock()

	r.decodedValue = d.decodeValue(ctx, value)
	r.decodedKey = d.decodeValue(ctx, key)
}

func (d *recordDecoder) decodeValue(ctx context.Context, data *decoding.Framed) (v decodedValue) {
	if data == nil {
		return v
	}
	if d.timeSpent >= decodeTimeMax && !d.hasNoTimeLimit {
		return decodedValue{err: errDecodeTime}
	}

	start := time.Now()
	v.schema = data.Schema
	v.json, v.err = d.decoder.Decode(ctx, data)
	if v.err == nil {
		v.doubt = d.decoder.Doubt(data)
	}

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
	shown.Schema = v.schema.String()
	if v.doubt != "" {
		shown.Schema += ": " + v.doubt
	}
	return shown
}
