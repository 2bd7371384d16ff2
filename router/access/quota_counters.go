package access

import (
	"cmp"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/multiraftd/multiraftd/internal/accessspec"
	"github.com/multiraftd/multiraftd/raftcore/measure"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// QuotaCounters holds the throttling metrics. They have no user label, because there may be
// thousands of users.
type QuotaCounters struct {
	throttledBytes    [useCount]atomic.Uint64
	throttleDurations [useCount]measure.Durations
}

// recordThrottling counts the amount and the delay of a throttled request.
func (c *QuotaCounters) recordThrottling(use Use, amount int, wait time.Duration) {
	c.throttledBytes[use].Add(uint64(amount))
	c.throttleDurations[use].Observe(wait.Nanoseconds())
}

// Each calls f for every counter.
func (c *QuotaCounters) Each(f func(name, label, value, help string, v uint64)) {
	for _, use := range []Use{Appends, Reads} {
		f("quota_slowed_bytes_total", "use", use.String(),
			"Bytes of record batches that were delayed because their user exceeded a quota.",
			c.throttledBytes[use].Load())
	}
}

// EachHistogram calls f for every histogram.
func (c *QuotaCounters) EachHistogram(f func(name, label, value, help string, r measure.Reading)) {
	for _, use := range []Use{Appends, Reads, RequestTime} {
		f("quota_wait_duration_seconds", "use", use.String(),
			"Throttle time: how long a request or a response was delayed because its user exceeded a quota.",
			c.throttleDurations[use].Read())
	}
}

// throttledUsersMax limits the length of the list of throttled users that Quotas.Slowed returns.
const throttledUsersMax = 100

// Slowed describes a user or a client that is throttled because it exceeded its quota.
type Slowed struct {
	User string // empty for a quota that all users with one client ID share
	Use  Use
	Owed time.Duration // remaining throttle time
	// ByClientID is true if the quota applies only to the clients with ClientID.
	ByClientID bool
	ClientID   string
}

// Slowed returns up to 100 currently throttled users and clients, longest throttle time first.
func (q *Quotas) Slowed() (all []Slowed) {
	a := q.clusterMetadata().Access()
	q.mu.Lock()
	now := q.now()
	for key, m := range q.meters.byKey { // sorted below, so map order does not matter
		if owed := m.throttledUntil.Sub(now); owed > 0 && isStillLimited(a, key) {
			all = append(all, Slowed{key.User, key.use, owed, key.HasClientID, key.ClientID})
		}
	}
	q.mu.Unlock()

	slices.SortFunc(all, func(a, b Slowed) int {
		return cmp.Or(cmp.Compare(b.Owed, a.Owed), strings.Compare(a.User, b.User), cmp.Compare(a.Use, b.Use),
			strings.Compare(a.ClientID, b.ClientID))
	})
	return all[:min(len(all), throttledUsersMax)]
}

// isStillLimited reports whether a meter's quota still exists.
func isStillLimited(a *metadata.Access, key meterKey) bool {
	limit, _ := accessspec.Resolve(key.User, key.ClientID, func(e accessspec.Entity) float64 {
		if e.HasUser != key.HasUser || e.HasClientID != key.HasClientID {
			return 0
		}
		return a.QuotaLimit(e, key.use.key())
	})
	return limit > 0 && limit < accessspec.Unlimited
}
