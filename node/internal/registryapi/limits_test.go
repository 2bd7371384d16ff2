package registryapi

import (
	"context"
	"fmt"
	"io"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/registry"
	"github.com/multiraftd/multiraftd/registry/schema"
	"github.com/multiraftd/multiraftd/test/testkit"
)

func TestParserCacheIsBounded(t *testing.T) {
	parses := 0
	pool := newParserPool(func(schema.Source) (schema.Parsed, error) {
		parses++
		return struct{ schema.Parsed }{}, nil
	}, 0)

	parse, release := pool.open(t.Context())
	defer release()

	for i := range 20 {
		_, err := parse(schema.Source{Text: fmt.Sprint(strings.Repeat("a", cacheBytesMax/4), i/2)})
		testkit.Must(t, err)
	}
	if parses != 10 || len(pool.cache) != 3 {
		t.Errorf("got %d parses and %d cached schemas, want 10 and 3", parses, len(pool.cache))
	}
}

func TestParserWaitsForSlot(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), readTimeout)
		defer cancel()

		pool := newParserPool(func(schema.Source) (schema.Parsed, error) { return struct{ schema.Parsed }{}, nil }, 0)
		for i, want := range []registry.Code{0, 0, registry.Unavailable} {
			parse, release := pool.open(ctx)
			defer release()

			if _, err := parse(schema.Source{}); registry.CodeOf(err) != want {
				t.Errorf("concurrent parse %d = %v, want code %d", i, err, want)
			}
		}
	})
}

func TestSmallNodeLimitsParsing(t *testing.T) {
	pool := newParserPool(func(schema.Source) (schema.Parsed, error) { return struct{ schema.Parsed }{}, nil }, 256<<20)
	parse, release := pool.open(t.Context())
	defer release()

	text := strings.Repeat("a", 1<<20)
	source := schema.Source{Text: text, Imports: []schema.Import{{Text: text}}}
	if _, err := parse(source); err != nil || pool.slots.TryAcquire(1) {
		t.Errorf("parse(2 MiB) = %v, want it to succeed in the only slot", err)
	}

	source.Imports = append(source.Imports, schema.Import{Text: text})
	if _, err := parse(source); !strings.Contains(fmt.Sprint(err), "--memory 385MiB") {
		t.Errorf("parse(3 MiB) = %v, want an error that names the memory", err)
	}
}

func TestReferencesAreLimitedWhileDecoding(t *testing.T) {
	text := `{"references":[` + strings.Repeat("{},", 1_000_000) + "{}]}"
	r := &request{response: httptest.NewRecorder(), body: io.NopCloser(strings.NewReader(text))}
	r.restartTimeout = func() {}

	var body registry.Request
	err := r.decodeBody(&body, schemaBodyBytesMax)
	if registry.CodeOf(err) != registry.InvalidSchema || len(body.References) > schema.ReferencesMax {
		t.Errorf("decodeBody() = %v after %d references, want an error at the limit", err, len(body.References))
	}
}
