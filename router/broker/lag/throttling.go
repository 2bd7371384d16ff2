package lag

import (
	"math"
	"sync"
	"time"

	"github.com/multiraftd/multiraftd/router/access"
)

const (
	// throttlingDecayTime is the age at which a wait counts 1/e as much as a current one.
	throttlingDecayTime = 15 * time.Second
	// throttledShareMin is the share of the time from which a quota counts as the cause of lag. Below it, a
	// consumer that fetches in bursts waits for its quota but does not use all of it.
	throttledShareMin = 0.8
)

// Throttling tracks for how much of the recent time a consumer has used all of a quota. The zero value
// is ready to use, and safe for concurrent use.
type Throttling struct {
	mu        sync.Mutex
	share     float64 // as of updatedAt
	updatedAt time.Time
	until     time.Time
}

// Record notes that a quota makes the consumer wait from now on.
func (t *Throttling) Record(now time.Time, wait time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()

	// A consumer that is late by no more than its saved-up quota loses none.
	if t.advance(now); t.until.Before(now.Add(wait + access.BurstAllowance)) {
		t.until = now.Add(wait + access.BurstAllowance)
	}
}

// isLimiting reports whether a quota limits the consumer's rate. t may be nil.
func (t *Throttling) isLimiting(now time.Time) bool {
	if t == nil {
		return false
	}

	t.mu.Lock()
	defer t.mu.Unlock()
	t.advance(now)
	return t.share >= throttledShareMin
}

func (t *Throttling) advance(now time.Time) {
	elapsed := max(0, now.Sub(t.updatedAt))
	throttled := min(elapsed, max(0, t.until.Sub(t.updatedAt)))
	decay := func(d time.Duration) float64 { return math.Exp(-d.Seconds() / throttlingDecayTime.Seconds()) }

	t.share = (1 - (1-t.share)*decay(throttled)) * decay(elapsed-throttled)
	if elapsed > 0 {
		t.updatedAt = now
	}
}
