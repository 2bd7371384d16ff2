package console

import (
	"context"
	"sync"
	"time"
)

const (
	// refreshInterval is how old a cached result must be before a page view refreshes it.
	refreshInterval = 4 * time.Second
	// refreshCostFactor limits the cost of refreshing. The pause between two refreshes is at least
	// this many times the duration of the last one.
	refreshCostFactor = 10
	// refreshIntervalMax caps the pause between two refreshes of a cached result.
	refreshIntervalMax = 15 * time.Second
	// cacheIdleTimeout is how long an unused result stays cached.
	cacheIdleTimeout = time.Minute
	// firstResultWait is how long a page waits for a query if nothing is cached. refreshWait is how
	// long it waits if an older result is cached.
	firstResultWait = 100 * time.Millisecond
	refreshWait     = 20 * time.Millisecond
)

// cachedResult is the latest result of a query.
type cachedResult[T any] struct {
	Value T
	At    time.Time // when Value was fetched; zero if there is no value yet
	Err   error     // error of the latest refresh; Value keeps the older result
}

// Known reports whether there is a value, however old.
func (a cachedResult[T]) Known() bool { return !a.At.IsZero() }

// Age returns the age of the value for display, or "" if it is under two seconds.
func (a cachedResult[T]) Age() string {
	if age := time.Since(a.At); a.Known() && age >= 2*time.Second {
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
	lastFetch     time.Time
	fetchDuration time.Duration
	lastUsed      time.Time
	inFlight      chan struct{} // closed when the running query ends; nil if none is running
}

// refresh starts a background query if the result is stale.
func (k *resultCache[T]) refresh(c *Console) pendingRefresh {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.lastUsed = time.Now()
	wait := min(max(refreshInterval, refreshCostFactor*k.fetchDuration), refreshIntervalMax)
	if k.inFlight == nil && time.Since(k.lastFetch) >= wait && c.goBackground(func() { k.runFetch(c.ctx) }) {
		k.inFlight = make(chan struct{})
	}
	return pendingRefresh{k.inFlight, k.result.Known() || k.result.Err != nil}
}

func (k *resultCache[T]) runFetch(ctx context.Context) {
	began := time.Now()
	v, err := k.fetch(ctx)
	k.mu.Lock()
	defer k.mu.Unlock()
	k.lastFetch = time.Now()
	k.fetchDuration, k.result.Err = k.lastFetch.Sub(began), err
	if err == nil {
		k.result.Value, k.result.At = v, k.lastFetch
	}
	close(k.inFlight)
	k.inFlight = nil
}

// lastResult returns the cached result.
func (k *resultCache[T]) lastResult() cachedResult[T] {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.result
}

// invalidate makes the next page view refresh the result. Call it after changing the cluster.
func (k *resultCache[T]) invalidate() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.lastFetch = time.Time{}
}

// expire drops a result that has not been used for cacheIdleTimeout.
func (k *resultCache[T]) expire() {
	k.mu.Lock()
	defer k.mu.Unlock()
	if time.Since(k.lastUsed) > cacheIdleTimeout && k.inFlight == nil {
		k.result, k.lastFetch, k.fetchDuration = cachedResult[T]{}, time.Time{}, 0
	}
}

// pendingRefresh lets a page wait for a refresh.
type pendingRefresh struct {
	done      <-chan struct{} // nil if no query is running
	hasResult bool            // an older value or error is cached
}

// awaitRefreshes waits briefly for all refreshes to finish.
func awaitRefreshes(ctx context.Context, all ...pendingRefresh) {
	first, cancel := context.WithTimeout(ctx, firstResultWait)
	defer cancel()
	newer, cancel := context.WithTimeout(ctx, refreshWait)
	defer cancel()
	for _, a := range all {
		enough := first
		if a.hasResult {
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
