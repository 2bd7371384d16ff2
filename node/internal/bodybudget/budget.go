package bodybudget

import (
	"context"
	"errors"
	"io"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"
)

const (
	// freeBytes of each request do not count, so that large uploads cannot lock out small requests. The
	// connection limit bounds their sum.
	freeBytes = 16 << 10
	// An upload older than slowUploadAge can be evicted. evictionTimeout limits the wait for its end.
	slowUploadAge   = 2 * time.Second
	evictionTimeout = time.Second
)

// ErrExhausted is the error of a read while the budget is used up. The client should retry.
var ErrExhausted = errors.New("the node's memory for request bodies is in use; retry later")

type budget struct {
	bytes *semaphore.Weighted

	mu      sync.Mutex
	uploads map[*usage]bool // those with reserved bytes that have not ended
}

// usage belongs to one request.
type usage struct {
	*budget
	ctx       context.Context
	conn      *http.ResponseController
	startedAt time.Time
	read      int64
	reserved  atomic.Int64
	isEvicted atomic.Bool
}

type contextKey struct{}

// Handler counts the bodies of all requests to next against a budget of bytesMax.
func Handler(bytesMax int64, next http.Handler) http.Handler {
	b := &budget{bytes: semaphore.NewWeighted(bytesMax), uploads: map[*usage]bool{}}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		u := &usage{budget: b, ctx: r.Context(), conn: http.NewResponseController(w), startedAt: time.Now()}
		defer func() {
			u.setUploading(false)
			b.bytes.Release(u.reserved.Load())
		}()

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

// Filter passes a request body through a filter. Only the bytes that the filter returns count.
func Filter(body io.ReadCloser, filter func(io.ReadCloser) io.ReadCloser) io.ReadCloser {
	if r, ok := body.(*reader); ok {
		return &reader{filter(r.ReadCloser), r.usage}
	}
	return filter(body)
}

type reader struct {
	io.ReadCloser
	*usage
}

func (r *reader) Read(p []byte) (n int, err error) {
	if !r.isEvicted.Load() {
		n, err = r.ReadCloser.Read(p)
	}

	r.read += int64(n)
	missing := r.read - freeBytes - r.reserved.Load()
	isReserved := missing <= 0 || r.reserve(missing)
	r.setUploading(err == nil)
	if !isReserved || r.isEvicted.Load() {
		return 0, ErrExhausted
	}
	return n, err
}

func (u *usage) setUploading(isUploading bool) {
	if u.reserved.Load() == 0 {
		return
	}

	u.mu.Lock()
	defer u.mu.Unlock()

	if isUploading {
		u.uploads[u] = true
	} else {
		delete(u.uploads, u)
	}
}

func (u *usage) reserve(bytes int64) bool {
	if !u.bytes.TryAcquire(bytes) {
		ctx, cancel := context.WithTimeout(u.ctx, evictionTimeout)
		defer cancel()

		if !u.evictSlowUpload() || u.bytes.Acquire(ctx, bytes) != nil {
			return false
		}
	}

	u.reserved.Add(bytes)
	return true
}

// evictSlowUpload interrupts the largest slow upload, unless u is slow itself.
func (u *usage) evictSlowUpload() bool {
	u.mu.Lock()
	defer u.mu.Unlock()

	var largest *usage
	for other := range u.uploads { // map order does not matter
		isSlow := time.Since(other.startedAt) >= slowUploadAge
		if isSlow && (largest == nil || other.reserved.Load() > largest.reserved.Load()) {
			largest = other
		}
	}
	if largest == nil || time.Since(u.startedAt) >= slowUploadAge {
		return false
	}

	largest.isEvicted.Store(true)
	return largest.conn.SetReadDeadline(time.Now()) == nil
}
