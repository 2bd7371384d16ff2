package access

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/multiraftd/multiraftd/internal/accessspec"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

const (
	// ThrottleWaitMax is the longest throttle delay. An append that would wait longer is rejected.
	// The throttle delay plus the longest wait for the disk must stay below the client's request
	// timeout.
	ThrottleWaitMax = 4 * time.Second
	// RequestThrottleMax is the longest delay for request time, as in Kafka. It is short because it
	// applies to every request, including heartbeats and the one that raises the quota.
	RequestThrottleMax = time.Second
)

// Use is the resource that a quota limits.
type Use uint8

// The resources that a quota can limit.
const (
	Appends     = Use(accessspec.ProducerByteRate)       // in bytes
	Reads       = Use(accessspec.ConsumerByteRate)       // in bytes
	RequestTime = Use(accessspec.RequestPercentage)      // in microseconds
	Mutations   = Use(accessspec.ControllerMutationRate) // in created or deleted partitions
	useCount    = Use(accessspec.QuotaKeyCount)
)

func (u Use) String() string { return [useCount]string{"append", "read", "request", "mutation"}[u] }

func (u Use) key() accessspec.Key { return accessspec.Key(u) }

// ratePerSecond converts a limit to the unit in which u is charged.
func (u Use) ratePerSecond(limit float64) float64 {
	if u == RequestTime {
		return limit / 100 * float64(time.Second/time.Microsecond)
	}
	return limit
}

// QuotaExceededError is the error for a request that would be throttled for too long. The request
// is not counted against the quota.
type QuotaExceededError struct {
	User           string
	TrafficKind    Use
	BytesPerSecond uint64        // the quota that was exceeded, if it is a byte rate
	RetryAfter     time.Duration // how long to wait before retrying

	meter meterKey
	rate  float64
}

func (e *QuotaExceededError) Error() string {
	who := metadata.PrincipalOf(e.User)
	if e.meter.HasClientID {
		who += fmt.Sprintf(" with client ID %.80q", e.meter.ClientID)
	}

	if e.TrafficKind == Mutations {
		return fmt.Sprintf("%s exceeded its quota of %g created or deleted partitions per second (%s); "+
			"the next change is allowed in %v", who, e.rate, e.TrafficKind.key(),
			max(time.Second, e.RetryAfter.Round(time.Second)))
	}
	return fmt.Sprintf("%s exceeded its %s quota of %d bytes per second on this node",
		who, e.TrafficKind, e.BytesPerSecond)
}

// Quotas enforces the quotas of users and client IDs on this node, across all protocols.
//
// The clients that share a quota have one throttledUntil time, and their requests wait until then.
// Each request moves that time forward by amount / rate. For idle clients, the time can lie in the
// past, which allows a short burst.
//
// A request is never cut short. A client within its quota may transfer any amount, and its next
// request then waits longer. As in Kafka, the rate holds in the long run, and a batch larger than
// one second's quota still gets through.
//
// Requests without a quota take no lock, and the check is nearly free while no quota exists.
type Quotas struct {
	clusterMetadata    func() *metadata.State
	now                func() time.Time
	counters           *QuotaCounters
	onThrottle         func(context.Context, time.Duration)
	quotaPresenceCache atomic.Pointer[quotaPresenceEntry]

	mu     sync.Mutex
	meters meterTable
}

// quotaPresenceEntry caches which kinds of quota exist, for one revision of the metadata.
type quotaPresenceEntry struct {
	accessMetadata *metadata.Access
	exists         [useCount]bool
	// spellings lists the user names of quotas that stand for each distinguished name.
	spellings map[acl.DistinguishedName][]string
}

func (p *quotaPresenceEntry) addSpelling(user string) {
	if name, ok := acl.ParseDistinguishedName(user); ok && !slices.Contains(p.spellings[name], user) {
		p.spellings[name] = append(p.spellings[name], user)
	}
}

// NewQuotas returns a Quotas for the users in the metadata, with now as its clock.
func NewQuotas(meta func() *metadata.State, now func() time.Time, counters *QuotaCounters) *Quotas {
	return &Quotas{
		clusterMetadata: meta,
		now:             now,
		counters:        counters,
		onThrottle:      func(context.Context, time.Duration) {},
		meters:          meterTable{byKey: map[meterKey]*usageMeter{}},
	}
}

// OnThrottle makes q call f with the context and the delay of each throttled request. It must be
// called before the first request.
func (q *Quotas) OnThrottle(f func(context.Context, time.Duration)) { q.onThrottle = f }

// Bound reports whether the caller in ctx has a quota for the given resource.
func (q *Quotas) Bound(ctx context.Context, use Use) bool {
	_, rate := q.callerRate(ctx, use)
	return rate > 0
}

// Take charges an amount to the caller's quota, and returns how long the caller must wait before
// using it. If the wait would exceed maxWait, Take charges nothing and returns a
// *QuotaExceededError.
func (q *Quotas) Take(ctx context.Context, use Use, amount int, maxWait time.Duration) (wait time.Duration, err error) {
	key, rate := q.callerRate(ctx, use)
	if rate == 0 {
		return 0, nil
	}

	var retryAfter time.Duration
	q.withMeter(key, rate, func(m *usageMeter, now time.Time) {
		if wait = m.owed(now); wait > maxWait {
			retryAfter = m.nextStaggeredRetryDelay(now, amount, maxWait)
		} else {
			m.charge(now, amount)
		}
	})

	if wait > maxWait {
		q.onThrottle(ctx, wait)
		caller, _ := CallerFromContext(ctx)
		return 0, &QuotaExceededError{caller.Name(), use, uint64(rate), retryAfter, key, rate}
	}
	q.recordThrottling(ctx, use, amount, wait)
	return wait, nil
}

// Count charges the caller's quota for an amount that is already in use. It returns how long the
// caller must wait before using more.
func (q *Quotas) Count(ctx context.Context, use Use, amount int) (wait time.Duration) {
	key, rate := q.callerRate(ctx, use)
	if rate == 0 {
		return 0
	}

	q.withMeter(key, rate, func(m *usageMeter, now time.Time) {
		m.charge(now, amount)
		wait = m.owed(now)
	})
	q.recordThrottling(ctx, use, amount, wait)
	return wait
}

// Correct charges an additional amount to the caller's quota, or refunds a negative one. Call it
// once the real amount is known, to correct the estimate that was passed to Take.
func (q *Quotas) Correct(ctx context.Context, use Use, amount int) {
	if key, rate := q.callerRate(ctx, use); rate > 0 && amount != 0 {
		q.withMeter(key, rate, func(m *usageMeter, now time.Time) { m.charge(now, amount) })
	}
}

// Owed returns the caller's remaining throttle time, or 0 if the caller is within its quota.
func (q *Quotas) Owed(ctx context.Context, use Use) (wait time.Duration) {
	if key, rate := q.callerRate(ctx, use); rate > 0 {
		q.withMeter(key, rate, func(m *usageMeter, now time.Time) { wait = m.owed(now) })
	}
	return wait
}

// AtOnce returns the maximum size of one response for the caller, which is at most bytes. A caller
// with a quota may get a lower limit, because small responses let the clients of one user share the
// quota fairly.
func (q *Quotas) AtOnce(ctx context.Context, use Use, bytes int) int {
	_, rate := q.callerRate(ctx, use)
	if share := rate / float64(time.Second/BurstAllowance); rate > 0 && share < float64(bytes) {
		return int(share)
	}
	return bytes
}

func (q *Quotas) withMeter(key meterKey, rate float64, f func(*usageMeter, time.Time)) {
	q.mu.Lock()
	defer q.mu.Unlock()
	now := q.now()
	f(q.meters.get(key, rate, now), now)
}

func (q *Quotas) recordThrottling(ctx context.Context, use Use, amount int, wait time.Duration) {
	if wait > 0 {
		q.counters.recordThrottling(use, amount, wait)
		q.onThrottle(ctx, wait)
	}
}

// callerRate returns the caller's meter and its rate per second; 0 means no quota. Cluster nodes
// have no quota. All unauthenticated callers count as one user.
func (q *Quotas) callerRate(ctx context.Context, use Use) (meterKey, float64) {
	a := q.clusterMetadata().Access()
	presence := q.presence(a)
	if !presence.exists[use] {
		return meterKey{}, 0
	}

	who, hasCaller := CallerFromContext(ctx)
	if !hasCaller || who.Node != 0 {
		return meterKey{}, 0
	}

	return meterOf(a, who.Name(), presence.spellings[who.Certificate], who.ClientID, use)
}

// meterOf returns the meter of a client and its rate. As in Kafka, the clients that share a meter
// are those with the same values for the parts of the entity that sets the limit.
func meterOf(a *metadata.Access, user string, spellings []string, clientID string, use Use) (meterKey, float64) {
	limit, e := a.EffectiveQuota(user, clientID, use.key(), spellings...)
	if limit >= accessspec.Unlimited {
		return meterKey{}, 0
	}

	if e.HasUser && e.User == "" {
		e.User = user
	}
	if e.HasClientID {
		e.ClientID = clientID
	}
	return meterKey{e, use}, use.ratePerSecond(limit)
}

// presence scans the quotas once per metadata change.
func (q *Quotas) presence(a *metadata.Access) *quotaPresenceEntry {
	if p := q.quotaPresenceCache.Load(); p != nil && p.accessMetadata == a {
		return p
	}

	p := &quotaPresenceEntry{accessMetadata: a, spellings: map[acl.DistinguishedName][]string{}}
	addByteRates := func(q *metav1.Quota) {
		p.exists[Appends] = p.exists[Appends] || q.GetAppendBytes() > 0
		p.exists[Reads] = p.exists[Reads] || q.GetReadBytes() > 0
	}

	addByteRates(a.QuotaOf(""))
	for _, u := range a.Users() {
		addByteRates(u.GetQuota())
		p.addSpelling(u.GetName())
	}

	for _, stored := range a.ClientQuotas() {
		p.addSpelling(stored.GetUser())
		for k, limit := range metadata.LimitsOfQuota(stored) {
			p.exists[k] = p.exists[k] || limit > 0
		}
	}

	if before := q.quotaPresenceCache.Swap(p); before != nil && before.exists != [useCount]bool{} {
		q.dropMetersOfDeletedQuotas()
	}
	return p
}

// dropMetersOfDeletedQuotas lets an operator cancel a debt by deleting the quota.
func (q *Quotas) dropMetersOfDeletedQuotas() {
	q.mu.Lock()
	defer q.mu.Unlock()

	a := q.clusterMetadata().Access()
	maps.DeleteFunc(q.meters.byKey, func(key meterKey, _ *usageMeter) bool { return !isStillLimited(a, key) })
}
