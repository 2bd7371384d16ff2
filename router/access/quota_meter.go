package access

import (
	"time"

	"github.com/multiraftd/multiraftd/internal/accessspec"
)

const (
	// BurstAllowance limits how much of a byte rate an idle client can save up. The saved quota lets
	// a client send its next request slightly late without losing throughput.
	BurstAllowance = 200 * time.Millisecond
	// requestBurstAllowance covers the burst of requests with which an application starts.
	requestBurstAllowance = 2 * time.Second
	// mutationBurstAllowance is the default of Kafka.
	mutationBurstAllowance = 11 * time.Second

	// requestDebtMax limits the request time that clients can owe. RequestThrottleMax lets many
	// connections exceed a quota, and their debt must not outlast them for long.
	requestDebtMax = 10 * time.Second
	// debtMax keeps a tiny rate from overflowing a time.Duration.
	debtMax = 365 * 24 * time.Hour

	// retrySpreadWindow keeps a throttled user's rejected requests from all retrying at once. Their
	// suggested retry times are spread over a period of this length, and wrap around at its end.
	// The period starts shortly before the throttling ends, so that no quota goes unused.
	retrySpreadWindow = 3 * time.Second

	// meterEvictionThresholdMin is how many meters must exist before idle ones are evicted.
	meterEvictionThresholdMin = 64
	// clientMetersMax bounds the meters, because clients choose their IDs. Beyond it, the new client
	// IDs of a user share one meter.
	clientMetersMax       = 16_384
	meterEvictionInterval = time.Second // while the table is full
)

// meterKey identifies a meter. Its entity has the clients' actual names, also for a default quota.
type meterKey struct {
	accessspec.Entity
	use Use
}

// meterTable holds the meters that are in use. Deleting an idle meter loses nothing, because a new
// meter has the same state.
type meterTable struct {
	byKey             map[meterKey]*usageMeter
	evictionThreshold int // number of meters at which idle ones are evicted
	evictedAt         time.Time
}

// get returns the meter for a key, creating it if needed.
func (t *meterTable) get(key meterKey, rate float64, now time.Time) *usageMeter {
	m := t.byKey[key]
	if m == nil {
		t.evictIdle(now)
		if len(t.byKey) >= clientMetersMax {
			key.ClientID = ""
		}
		if m = t.byKey[key]; m == nil {
			m = &usageMeter{use: key.use, rate: rate}
			t.byKey[key] = m
		}
	}

	m.setRate(rate, now)
	if idle := m.idleBefore(now); m.throttledUntil.Before(idle) {
		m.throttledUntil = idle
	}
	return m
}

// evictIdle deletes idle meters once their number has doubled since the last eviction.
func (t *meterTable) evictIdle(now time.Time) {
	isFull := len(t.byKey) >= clientMetersMax && now.Sub(t.evictedAt) >= meterEvictionInterval
	if !isFull && len(t.byKey) < max(meterEvictionThresholdMin, t.evictionThreshold) {
		return
	}

	for key, m := range t.byKey { // entries are independent, so order does not matter
		if !m.throttledUntil.After(m.idleBefore(now)) {
			delete(t.byKey, key)
		}
	}
	t.evictionThreshold, t.evictedAt = 2*len(t.byKey), now
}

// usageMeter tracks how much of one quota its clients have used.
type usageMeter struct {
	use            Use
	rate           float64   // per second
	throttledUntil time.Time // when the clients are within the quota again
	nextRetryTime  time.Time // earliest retry time to suggest to the next rejected request
}

// idleBefore returns the throttledUntil time of a meter that has saved up its whole burst.
func (m *usageMeter) idleBefore(now time.Time) time.Time {
	return now.Add(-[useCount]time.Duration{
		BurstAllowance, BurstAllowance, requestBurstAllowance, mutationBurstAllowance,
	}[m.use])
}

// owed returns how long the next request must wait.
func (m *usageMeter) owed(now time.Time) time.Duration {
	wait := max(0, m.throttledUntil.Sub(now))
	if m.use == RequestTime {
		return min(wait, RequestThrottleMax)
	}
	return wait
}

// setRate changes the meter's quota, and recomputes the remaining throttle time for it.
func (m *usageMeter) setRate(rate float64, now time.Time) {
	if rate == m.rate {
		return
	}

	debt := m.throttledUntil.Sub(now).Seconds() * m.rate
	m.rate, m.nextRetryTime = rate, time.Time{}
	if debt > 0 {
		m.throttledUntil = now.Add(m.timeAtRate(debt))
	}
}

func (m *usageMeter) charge(now time.Time, amount int) {
	m.throttledUntil = m.throttledUntil.Add(m.timeAtRate(float64(amount)))
	if limit := now.Add(requestDebtMax); m.use == RequestTime && m.throttledUntil.After(limit) {
		m.throttledUntil = limit
	}
}

// timeAtRate returns how long the quota takes to cover an amount, which may be negative.
func (m *usageMeter) timeAtRate(amount float64) time.Duration {
	return time.Duration(min(max(amount/m.rate*float64(time.Second), -float64(debtMax)), float64(debtMax)))
}

// nextStaggeredRetryDelay returns how long a request that was rejected for exceeding the quota
// should wait before it retries. Each request gets a different retry time, because simultaneous
// retries would exceed the quota again.
func (m *usageMeter) nextStaggeredRetryDelay(now time.Time, amount int, maxWait time.Duration) time.Duration {
	first := m.throttledUntil.Add(-maxWait / 2)
	if m.nextRetryTime.Before(first) || m.nextRetryTime.After(first.Add(retrySpreadWindow)) {
		m.nextRetryTime = first
	}
	at := m.nextRetryTime
	m.nextRetryTime = at.Add(m.timeAtRate(float64(amount)))
	return max(time.Millisecond, at.Sub(now))
}
