package access

import (
	"cmp"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/multiraftd/multiraftd/raftcore/measure"
)

// QuotaCounters say what quotas have done. They name no user: there may be thousands.
type QuotaCounters struct {
	slowed [uses]atomic.Uint64
	waits  [uses]measure.Durations
}

// note counts bytes of a user that has a quota, and how long that has somebody wait.
func (c *QuotaCounters) note(use Use, bytes int, wait time.Duration) {
	if wait > 0 {
		c.slowed[use].Add(uint64(bytes))
		c.waits[use].Observe(wait.Nanoseconds())
	}
}

// Each calls f for every counter.
func (c *QuotaCounters) Each(f func(name, label, value, help string, v uint64)) {
	for use := range uses {
		f("quota_slowed_bytes_total", "use", use.String(), "Bytes of record batches that were delayed because their user exceeded a quota.", c.slowed[use].Load())
	}
}

// EachHistogram calls f for every histogram.
func (c *QuotaCounters) EachHistogram(f func(name, label, value, help string, r measure.Reading)) {
	for use := range uses {
		f("quota_wait_duration_seconds", "use", use.String(), "Throttle time: how long a record batch or a response was delayed because its user exceeded a quota.", c.waits[use].Read())
	}
}

// slowedMax is how many users are named that are over their quota.
const slowedMax = 100

// Slowed is a user that is over its quota.
type Slowed struct {
	User string
	Use  Use
	Owed time.Duration // for how long it will be
}

// Slowed returns who is over its quota now: those that owe most, and 100 at most.
func (q *Quotas) Slowed() (all []Slowed) {
	a := q.meta().Access()
	q.mu.Lock()
	now := q.now()
	for of, m := range q.meters { // in any order: they are sorted below
		if owed := m.paid.Sub(now); owed > 0 && of.use.of(a.QuotaOf(of.user)) > 0 {
			all = append(all, Slowed{of.user, of.use, owed})
		}
	}
	q.mu.Unlock()
	slices.SortFunc(all, func(a, b Slowed) int {
		return cmp.Or(cmp.Compare(b.Owed, a.Owed), strings.Compare(a.User, b.User), cmp.Compare(a.Use, b.Use))
	})
	return all[:min(len(all), slowedMax)]
}
