package flow

import (
	"container/list"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/multiraftd/multiraftd/router/access"
)

const (
	// competitionTime is how long a tenant counts as competing after its last request.
	competitionTime = time.Second
	// tenantEvictionThresholdMin is how many tenants must exist before idle ones are evicted.
	tenantEvictionThresholdMin = 64
)

// FairQueue shares a number of slots between tenants. A tenant is a user, or a client ID of
// unauthenticated clients.
//
// A free slot goes to the waiting tenant that has held slots for the shortest time (start-time fair
// queuing). A tenant that is alone gets all slots. While others compete, it gets at most half of
// them, so that their requests need not wait at all.
type FairQueue struct {
	slots int

	mu      sync.Mutex
	held    int
	tenants map[tenantKey]*tenant
	waiting []*tenant
	// virtualTime is the used time of the tenant that got a slot last. A tenant that was idle starts
	// there, so it has no credit for the time before.
	virtualTime       time.Duration
	evictionThreshold int
	// latest is the tenant of the latest request, and othersActiveAt the time of the latest request of
	// any other.
	latest         *tenant
	othersActiveAt time.Time
}

type tenantKey struct{ user, clientID string }

type tenant struct {
	used     time.Duration
	held     int
	activeAt time.Time
	waiters  list.List // of chan struct{}
}

// NewFairQueue returns a queue with the given number of slots.
func NewFairQueue(slots int) *FairQueue {
	return &FairQueue{slots: slots, tenants: map[tenantKey]*tenant{}}
}

// Run calls f in a slot for the caller in ctx, and returns how long f took. If ctx ends while Run
// waits, it returns the error of ctx without calling f.
func (q *FairQueue) Run(ctx context.Context, f func()) (time.Duration, error) {
	t, err := q.acquire(ctx)
	if err != nil {
		return 0, err
	}

	start := time.Now()
	f()
	elapsed := time.Since(start)
	q.release(t, elapsed)
	return elapsed, nil
}

func (q *FairQueue) acquire(ctx context.Context) (*tenant, error) {
	q.mu.Lock()
	t := q.arrive(ctx)
	if t.waiters.Len() == 0 && q.hasSlotFor(t) {
		q.grant(t)
		q.mu.Unlock()
		return t, nil
	}

	granted := make(chan struct{})
	waiter := t.waiters.PushBack(granted)
	if t.waiters.Len() == 1 {
		q.waiting = append(q.waiting, t)
	}
	q.mu.Unlock()

	select {
	case <-granted:
		return t, nil
	case <-ctx.Done():
	}

	q.mu.Lock()
	defer q.mu.Unlock()
	select {
	case <-granted:
		return t, nil
	default:
		q.removeWaiter(t, waiter)
		return nil, ctx.Err()
	}
}

// arrive returns the tenant of a new request.
func (q *FairQueue) arrive(ctx context.Context) *tenant {
	caller, _ := access.CallerFromContext(ctx)
	key := tenantKey{user: caller.User}
	if caller.User == "" {
		key.clientID = caller.ClientID
	}

	now := time.Now()
	t := q.tenants[key]
	if t == nil {
		q.evictIdleTenants()
		t = new(tenant)
		q.tenants[key] = t
	}

	if q.latest != nil && q.latest != t {
		q.othersActiveAt = q.latest.activeAt
	}
	q.latest, t.activeAt, t.used = t, now, max(t.used, q.virtualTime)
	return t
}

func (q *FairQueue) hasSlotFor(t *tenant) bool {
	if q.held == q.slots {
		return false
	}
	if t.held < max(1, q.slots/2) {
		return true
	}

	othersActiveAt := q.othersActiveAt
	if t != q.latest {
		othersActiveAt = q.latest.activeAt
	}
	return time.Since(othersActiveAt) >= competitionTime
}

func (q *FairQueue) grant(t *tenant) {
	q.held++
	t.held++
	q.virtualTime = max(q.virtualTime, t.used)
	t.used++ // tenants alternate even if their work takes no measurable time
}

func (q *FairQueue) release(t *tenant, elapsed time.Duration) {
	q.mu.Lock()
	defer q.mu.Unlock()

	q.held--
	t.held--
	t.used += elapsed
	for next := q.lightestWaiting(); next != nil; next = q.lightestWaiting() {
		first := next.waiters.Front()
		q.removeWaiter(next, first)
		q.grant(next)
		close(first.Value.(chan struct{}))
	}
}

func (q *FairQueue) lightestWaiting() (lightest *tenant) {
	for _, t := range q.waiting {
		if (lightest == nil || t.used < lightest.used) && q.hasSlotFor(t) {
			lightest = t
		}
	}
	return lightest
}

func (q *FairQueue) removeWaiter(t *tenant, waiter *list.Element) {
	t.waiters.Remove(waiter)
	if t.waiters.Len() == 0 {
		i := slices.Index(q.waiting, t)
		q.waiting = slices.Delete(q.waiting, i, i+1)
	}
}

// evictIdleTenants deletes the tenants without requests, once the number of tenants has doubled.
func (q *FairQueue) evictIdleTenants() {
	if len(q.tenants) < max(tenantEvictionThresholdMin, q.evictionThreshold) {
		return
	}

	for key, t := range q.tenants { // tenants are independent, so order does not matter
		if t.held+t.waiters.Len() == 0 {
			delete(q.tenants, key)
		}
	}
	q.evictionThreshold = 2 * len(q.tenants)
}
