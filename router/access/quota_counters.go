package access

import (
	"cmp"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/multiraftd/multiraftd/raftcore/measure"
)

// QuotaCounters holds the throttling metrics. They have no user label, because there may be
// thousands of users.
type QuotaCounters struct {
	throttledBytes    [trafficKindCount]atomic.Uint64
	throttleDurations [trafficKindCount]measure.Durations
}

// recordThrottling counts the bytes and the delay of a request, if it was throttled.
func (c *QuotaCounters) recordThrottling(use Use, bytes int, wait time.Duration) {
	if wait > 0 {
		c.throttledBytes[use].Add(uint64(bytes))
		c.throttleDurations[use].Observe(wait.Nanoseconds())
	}
}

// Each calls f for every counter.
func (c *QuotaCounters) Each(f func(name, label, value, help string, v uint64)) {
	for use := range trafficKindCount {
		f("quota_slowed_bytes_total", "use", use.String(),
			"Bytes of record batches that were delayed because their user exceeded a quota.",
			c.throttledBytes[use].Load())
	}
}

// EachHistogram calls f for every histogram.
func (c *QuotaCounters) EachHistogram(f func(name, label, value, help string, r measure.Reading)) {
	for use := range trafficKindCount {
		f("quota_wait_duration_seconds", "use", use.String(),
			"Throttle time: how long a record batch or a response was delayed because its user exceeded a quota.",
			c.throttleDurations[use].Read())
	}
}

// throttledUsersMax limits the length of the list of throttled users that Quotas.Slowed returns.
const throttledUsersMax = 100

// Slowed describes a user that is throttled because it exceeded its quota.
type Slowed struct {
	User string
	Use  Use
	Owed time.Duration // remaining throttle time
}

// Slowed returns up to 100 currently throttled users, longest throttle time first.
func (q *Quotas) Slowed() (all []Slowed) {
	a := q.clusterMetadata().Access()
	q.mu.Lock()
	now := q.now()
	for key, m := range q.meters { // sorted below, so map order does not matter
		if owed := m.throttledUntil.Sub(now); owed > 0 && key.trafficKind.rateLimitFromQuota(a.QuotaOf(key.user)) > 0 {
			all = append(all, Slowed{key.user, key.trafficKind, owed})
		}
	}
	q.mu.Unlock()

	slices.SortFunc(all, func(a, b Slowed) int {
		return cmp.Or(cmp.Compare(b.Owed, a.Owed), strings.Compare(a.User, b.User), cmp.Compare(a.Use, b.Use))
	})
	return all[:min(len(all), throttledUsersMax)]
}
