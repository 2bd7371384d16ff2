package bodybudget

import (
	"context"
	"errors"
	"io"
	"net/http"

	"golang.org/x/sync/semaphore"
)

// freeBytes of each request do not count, so that large uploads cannot lock out small requests. The
// connection limit bounds their sum.
const freeBytes = 16 << 10

// ErrExhausted is the error of a read while the budget is used up. The client should retry.
var ErrExhausted = errors.New("the node's memory for request bodies is in use; retry later")

// usage belongs to one request.
type usage struct {
	budget         *semaphore.Weighted
	read, reserved int64
}

type contextKey struct{}

// Handler counts the bodies of all requests to next against a budget of bytesMax.
func Handler(bytesMax int64, next http.Handler) http.Handler {
	budget := semaphore.NewWeighted(bytesMax)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		u := &usage{budget: budget}
		defer func() { budget.Release(u.reserved) }()

		r = r.WithContext(context.WithValue(r.Context(), contextKey{}, u))
		r.Body = &reader{r.Body, u}
		next.ServeHTTP(w, r)
	})
}

// Count returns a reader whose bytes count for the request of ctx too. It is for decompressed bodies.
func Count(ctx context.Context, from io.ReadCloser) io.ReadCloser {
	if u, ok := ctx.Value(contextKey{}).(*usage); ok {
		return &reader{from, u}
	}
	return from
}

type reader struct {
	io.ReadCloser
	*usage
}

func (r *reader) Read(p []byte) (int, error) {
	n, err := r.ReadCloser.Read(p)
	r.read += int64(n)
	if missing := r.read - freeBytes - r.reserved; missing > 0 {
		if !r.budget.TryAcquire(missing) {
			return 0, ErrExhausted
		}
		r.reserved += missing
	}
	return n, err
}
