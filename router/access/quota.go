package access

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// Limits of quota enforcement.
const (
	// burstAllowance limits how much unused quota an idle user can save up: 200 ms worth of its
	// byte rate. The saved quota lets a client send its next request slightly late without losing
	// throughput.
	burstAllowance = 200 * time.Millisecond
	// ThrottleWaitMax is the longest throttle delay. An append that would wait longer is rejected.
	// The throttle delay plus the longest wait for the disk must stay below the client's request
	// timeout.
	ThrottleWaitMax = 4 * time.Second
	// retrySpreadWindow keeps a throttled user's rejected requests from all retrying at once. Their
	// suggested retry times are spread over a period of this length, and wrap around at its end.
	// The period starts shortly before the throttling ends, so that no quota goes unused.
	retrySpreadWindow = 3 * time.Second
	// meterEvictionThresholdMin is how many per-user usage meters must exist before idle ones are
	// evicted.
	meterEvictionThresholdMin = 64
)

// Use is the kind of traffic that a quota limits.
type Use uint8

// The kinds of traffic that a quota can limit.
const (
	Appends Use = iota
	Reads
	trafficKindCount
)

func (u Use) String() string { return [trafficKindCount]string{"append", "read"}[u] }

// rateLimitFromQuota returns the limit that quota q sets for this kind of traffic; 0 means no
// limit.
func (u Use) rateLimitFromQuota(q *metav1.Quota) uint64 {
	if u == Appends {
		return q.GetAppendBytes()
	}
	return q.GetReadBytes()
}

// QuotaExceededError is the error for an append that would be throttled for too long. Its bytes are
// not counted against the quota.
type QuotaExceededError struct {
	User           string
	TrafficKind    Use
	BytesPerSecond uint64        // the quota that was exceeded
	RetryAfter     time.Duration // how long to wait before retrying
}

func (e *QuotaExceededError) Error() string {
	return fmt.Sprintf("%s exceeded its %s quota of %d bytes per second on this node",
		metadata.PrincipalOf(e.User), e.TrafficKind, e.BytesPerSecond)
}

// Quotas enforces each user's byte rate on this node, across all of the user's clients and
// protocols.
//
// Each user has a throttledUntil time, and its requests wait until then. Each request moves that
// time forward by bytes / rate. For an idle user, the time can lie up to burstAllowance in the
// past, which allows a short burst.
//
// A request is never cut short. A user within its quota may transfer any amount, and its next
// request then waits longer. As in Kafka, the rate holds in the long run, and a batch larger than
// one second's quota still gets through.
//
// Requests of users without a quota take no lock, and the check is nearly free while no user has a
// quota.
type Quotas struct {
	clusterMetadata    func() *metadata.State
	now                func() time.Time
	counters           *QuotaCounters
	quotaPresenceCache atomic.Pointer[quotaPresenceEntry]

	mu                     sync.Mutex // guards the fields below
	meters                 map[meterKey]*usageMeter
	meterEvictionThreshold int // number of meters at which idle ones are evicted
}

// quotaPresenceEntry caches whether any user has a quota, for one revision of the metadata.
type quotaPresenceEntry struct {
	accessMetadata  *metadata.Access
	anyUserHasQuota bool
}

// meterKey identifies a meter by user and kind of traffic.
type meterKey struct {
	user        string
	trafficKind Use
}

// usageMeter tracks how much of its quota one user has used. Deleting an idle user's meter loses
// nothing, because a new meter has the same state.
type usageMeter struct {
	bytesPerSecond uint64
	throttledUntil time.Time // when the user is within its quota again
	nextRetryTime  time.Time // earliest retry time to suggest to the next rejected request
}

// NewQuotas returns a Quotas for the users in the metadata, with now as its clock.
func NewQuotas(meta func() *metadata.State, now func() time.Time, counters *QuotaCounters) *Quotas {
	return &Quotas{
		clusterMetadata:        meta,
		now:                    now,
		counters:               counters,
		meters:                 map[meterKey]*usageMeter{},
		meterEvictionThreshold: meterEvictionThresholdMin,
	}
}

// Bound reports whether the caller in ctx has a quota for the given kind of traffic.
func (q *Quotas) Bound(ctx context.Context, use Use) bool {
	_, rate := q.callerRateLimit(ctx, use)
	return rate > 0
}

// Take charges bytes to the caller's quota, and returns how long the caller must wait before
// transferring them. If the wait would exceed maxWait, Take charges nothing and returns a
// *QuotaExceededError.
func (q *Quotas) Take(ctx context.Context, use Use, bytes int, maxWait time.Duration) (wait time.Duration, err error) {
	who, rate := q.callerRateLimit(ctx, use)
	if rate == 0 {
		return 0, nil
	}

	q.mu.Lock()
	defer q.mu.Unlock()

	now := q.now()
	m := q.meterFor(meterKey{who, use}, rate, now)
	wait = max(0, m.throttledUntil.Sub(now))
	if wait > maxWait {
		return 0, &QuotaExceededError{who, use, rate, m.nextStaggeredRetryDelay(now, bytes, maxWait)}
	}

	m.charge(bytes)
	q.counters.recordThrottling(use, bytes, wait)
	return wait, nil
}

// Count charges the caller's quota for bytes whose transfer has already started. It returns how
// long the caller must wait before transferring more.
func (q *Quotas) Count(ctx context.Context, use Use, bytes int) (wait time.Duration) {
	who, rate := q.callerRateLimit(ctx, use)
	if rate == 0 {
		return 0
	}

	q.mu.Lock()
	defer q.mu.Unlock()

	now := q.now()
	m := q.meterFor(meterKey{who, use}, rate, now)
	m.charge(bytes)
	wait = max(0, m.throttledUntil.Sub(now))
	q.counters.recordThrottling(use, bytes, wait)
	return wait
}

// Correct charges additional bytes to the caller's quota, or refunds them if bytes is negative.
// Call it once the real size of a read is known, to correct the estimate that was passed to Take.
func (q *Quotas) Correct(ctx context.Context, use Use, bytes int) {
	who, rate := q.callerRateLimit(ctx, use)
	if rate == 0 || bytes == 0 {
		return
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.meterFor(meterKey{who, use}, rate, q.now()).charge(bytes)
}

// Owed returns the caller's remaining throttle time, or 0 if the caller is within its quota.
func (q *Quotas) Owed(ctx context.Context, use Use) time.Duration {
	who, rate := q.callerRateLimit(ctx, use)
	if rate == 0 {
		return 0
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	now := q.now()
	return max(0, q.meterFor(meterKey{who, use}, rate, now).throttledUntil.Sub(now))
}

// AtOnce returns the maximum size of one response for the caller, which is at most bytes. A caller
// with a quota may get a lower limit, because small responses let the clients of one user share the
// quota fairly.
func (q *Quotas) AtOnce(ctx context.Context, use Use, bytes int) int {
	_, rate := q.callerRateLimit(ctx, use)
	if share := rate / uint64(time.Second/burstAllowance); rate > 0 && share < uint64(bytes) {
		return int(share)
	}
	return bytes
}

// callerRateLimit returns the caller's user name and its quota in bytes per second; 0 means no
// quota. Cluster nodes have no quota. All unauthenticated callers share one quota.
func (q *Quotas) callerRateLimit(ctx context.Context, use Use) (user string, rate uint64) {
	a := q.clusterMetadata().Access()
	if !q.anyUserHasQuota(a) {
		return "", 0
	}

	who, hasCaller := CallerFromContext(ctx)
	if !hasCaller || who.Node != 0 {
		return "", 0
	}

	user = cmp.Or(who.User, AnonymousUser)
	return user, use.rateLimitFromQuota(a.QuotaOf(user))
}

// anyUserHasQuota reports whether any user has a quota. It scans the users once per metadata
// change.
func (q *Quotas) anyUserHasQuota(a *metadata.Access) bool {
	if k := q.quotaPresenceCache.Load(); k != nil && k.accessMetadata == a {
		return k.anyUserHasQuota
	}

	k := &quotaPresenceEntry{accessMetadata: a, anyUserHasQuota: hasRateLimit(a.QuotaOf(""))}
	for _, u := range a.Users() {
		k.anyUserHasQuota = k.anyUserHasQuota || hasRateLimit(u.GetQuota())
	}

	q.quotaPresenceCache.Store(k)
	return k.anyUserHasQuota
}

func hasRateLimit(q *metav1.Quota) bool { return q.GetAppendBytes() > 0 || q.GetReadBytes() > 0 }

// meterFor returns the meter for a key, creating it if needed. The caller must hold mu.
func (q *Quotas) meterFor(key meterKey, rate uint64, now time.Time) *usageMeter {
	m := q.meters[key]
	if m == nil {
		q.evictIdleMeters(now)
		m = &usageMeter{bytesPerSecond: rate}
		q.meters[key] = m
	}

	m.setRate(rate, now)
	if idle := now.Add(-burstAllowance); m.throttledUntil.Before(idle) {
		m.throttledUntil = idle
	}
	return m
}

// evictIdleMeters deletes idle meters once the number of meters has doubled since the last
// eviction.
func (q *Quotas) evictIdleMeters(now time.Time) {
	if len(q.meters) < q.meterEvictionThreshold {
		return
	}

	for key, m := range q.meters { // entries are independent, so order does not matter
		if !m.throttledUntil.After(now.Add(-burstAllowance)) {
			delete(q.meters, key)
		}
	}
	q.meterEvictionThreshold = max(meterEvictionThresholdMin, 2*len(q.meters))
}

// setRate changes the meter's quota, in bytes per second. It recomputes the remaining throttle time
// for the new quota.
func (m *usageMeter) setRate(rate uint64, now time.Time) {
	if owed := m.throttledUntil.Sub(now); rate != m.bytesPerSecond && owed > 0 {
		m.throttledUntil = now.Add(time.Duration(float64(owed) * float64(m.bytesPerSecond) / float64(rate)))
	}
	if rate != m.bytesPerSecond {
		m.bytesPerSecond = rate
		m.nextRetryTime = time.Time{}
	}
}

func (m *usageMeter) charge(bytes int) {
	m.throttledUntil = m.throttledUntil.Add(m.transferTimeAtQuota(bytes))
}

// transferTimeAtQuota returns how long transferring the given number of bytes takes at the meter's
// quota.
func (m *usageMeter) transferTimeAtQuota(bytes int) time.Duration {
	return time.Duration(float64(bytes) / float64(m.bytesPerSecond) * float64(time.Second))
}

// nextStaggeredRetryDelay returns how long a request that was rejected for exceeding the quota
// should wait before it retries. Each request gets a different retry time, because simultaneous
// retries would exceed the quota again.
func (m *usageMeter) nextStaggeredRetryDelay(now time.Time, bytes int, maxWait time.Duration) time.Duration {
	first := m.throttledUntil.Add(-maxWait / 2)
	if m.nextRetryTime.Before(first) || m.nextRetryTime.After(first.Add(retrySpreadWindow)) {
		m.nextRetryTime = first
	}
	at := m.nextRetryTime
	m.nextRetryTime = at.Add(m.transferTimeAtQuota(bytes))
	return max(time.Millisecond, at.Sub(now))
}
