package registryapi

import (
	"context"
	"fmt"
	"io"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/internal/registry"
	"github.com/multiraftd/multiraftd/internal/registry/schema"
	"github.com/multiraftd/multiraftd/test/testkit"
)

func TestParserCacheIsBounded(t *testing.T) {
	parses := 0
	pool := newParserPool(func(schema.Source) (schema.Parsed, error) {
		parses++
		return struct{ schema.Parsed }{}, nil
	})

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

		pool := newParserPool(func(schema.Source) (schema.Parsed, error) { return struct{ schema.Parsed }{}, nil })
		for i, want := range []registry.Code{0, 0, registry.Unavailable} {
			parse, release := pool.open(ctx)
			defer release()

			if _, err := parse(schema.Source{}); registry.CodeOf(err) != want {
				t.Errorf("concurrent parse %d = %v, want code %d", i, err, want)
			}
		}
	})
}

func TestBodiesAreBounded(t *testing.T) {
	for _, tc := range []struct {
		usedBytes, bodyBytes int
		want                 registry.Code
	}{
		{0, bodyBytesMax + 1, 413},
		{totalBodyBytesMax - bodyChunkBytes, 100, 0},
		{totalBodyBytesMax - bodyChunkBytes, 2 * bodyChunkBytes, registry.Unavailable},
	} {
		body := io.NopCloser(strings.NewReader("{}" + strings.Repeat(" ", tc.bodyBytes-2)))
		r := &request{Service: New(Config{}), response: httptest.NewRecorder(), body: body}
		testkit.Must(t, r.bodyBytes.Acquire(t.Context(), int64(tc.usedBytes)))

		if err := r.decodeBody(new(registry.Request)); registry.CodeOf(err) != tc.want {
			t.Errorf("decodeBody(%+v) = %v, want code %d", tc, err, tc.want)
		}
	}
}
