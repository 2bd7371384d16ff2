package console

import (
	"context"
	"sync"
	"time"
)

const (
	// refreshInterval is how old a cached result must be before a page view refreshes it.
	refreshInterval = 4 * time.Second
	// slowQueryBackoffFactor keeps slow queries from running often. The pause between two
	// refreshes is at least this many times the duration of the last refresh.
	slowQueryBackoffFactor = 10
	// refreshIntervalMax caps the pause between two refreshes, however slow the query is.
	refreshIntervalMax = 15 * time.Second
	// cacheIdleTimeout is how long an unused result stays cached.
	cacheIdleTimeout = time.Minute
	// waitForFirstResultTimeout is how long a page waits for a query if nothing is cached.
	// waitForRefreshTimeout is how long a page waits if an older result is cached.
	waitForFirstResultTimeout = 100 * time.Millisecond
	waitForRefreshTimeout     = 20 * time.Millisecond
)

// cachedResult is the latest result of a query.
type cachedResult[T any] struct {
	Value     T
	FetchedAt time.Time // zero if there is no value yet
	Err       error     // error of the latest refresh; Value keeps the older result
}

// HasValue reports whether a value has been fetched, however long ago.
func (a cachedResult[T]) HasValue() bool { return !a.FetchedAt.IsZero() }

// Age returns the age of the value for display, or "" if it is under two seconds.
func (a cachedResult[T]) Age() string {
	if age := time.Since(a.FetchedAt); a.HasValue() && age >= 2*time.Second {
		return formatAge(age)
	}
	return ""
}

// resultCache caches a query that may be too slow for a page view. Pages get the latest result and
// trigger a refresh in the background.
type resultCache[T any] struct {
	fetch func(context.Context) (T, error)

	mu            sync.Mutex
	result        cachedResult[T]
	lastFetchAt   time.Time
	fetchDuration time.Duration
	lastUsedAt    time.Time
	fetchDone     chan struct{} // closed when the running query ends; nil if none is running
}

// refreshIfStale starts a background query if the result is stale.
func (k *resultCache[T]) refreshIfStale(c *Console) pendingRefresh {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.lastUsedAt = time.Now()
	wait := min(max(refreshInterval, slowQueryBackoffFactor*k.fetchDuration), refreshIntervalMax)
	if k.fetchDone == nil && time.Since(k.lastFetchAt) >= wait && c.runInBackground(func() { k.fetchAndStore(c.ctx) }) {
		k.fetchDone = make(chan struct{})
	}
	return pendingRefresh{k.fetchDone, k.result.HasValue() || k.result.Err != nil}
}

func (k *resultCache[T]) fetchAndStore(ctx context.Context) {
	began := time.Now()
	v, err := k.fetch(ctx)
	k.mu.Lock()
	defer k.mu.Unlock()

	k.lastFetchAt = time.Now()
	k.fetchDuration = k.lastFetchAt.Sub(began)
	k.result.Err = err
	if err == nil {
		k.result.Value = v
		k.result.FetchedAt = k.lastFetchAt
	}

	close(k.fetchDone)
	k.fetchDone = nil
}

// lastResult returns the cached result.
func (k *resultCache[T]) lastResult() cachedResult[T] {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.result
}

// invalidate makes the next page view refresh the cached result. Call it after an action that
// changes what the result shows, such as deleting a topic.
func (k *resultCache[T]) invalidate() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.lastFetchAt = time.Time{}
}

// expireIfUnused drops a result that has not been used for cacheIdleTimeout.
func (k *resultCache[T]) expireIfUnused() {
	k.mu.Lock()
	defer k.mu.Unlock()
	if time.Since(k.lastUsedAt) > cacheIdleTimeout && k.fetchDone == nil {
		k.result = cachedResult[T]{}
		k.lastFetchAt = time.Time{}
		k.fetchDuration = 0
	}
}

// pendingRefresh lets a page wait for a background refresh of a cached result.
type pendingRefresh struct {
	done            <-chan struct{} // nil if no query is running
	hasCachedResult bool            // an older value or error is cached
}

// awaitRefreshes waits briefly for cache refreshes to finish. It waits longer for a cache that has
// no earlier result to show.
func awaitRefreshes(ctx context.Context, all ...pendingRefresh) {
	first, cancel := context.WithTimeout(ctx, waitForFirstResultTimeout)
	defer cancel()

	newer, cancel := context.WithTimeout(ctx, waitForRefreshTimeout)
	defer cancel()

	for _, a := range all {
		enough := first
		if a.hasCachedResult {
			enough = newer
		}
		if a.done == nil {
			continue
		}

		select {
		case <-a.done:
		case <-enough.Done():
		}
	}
}
