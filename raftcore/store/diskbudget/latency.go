package diskbudget

import "time"

const (
	// Each commit moves an average by the given fraction of its distance. The usual latency rises
	// slowly, so that it does not follow the effect of a catch-up.
	recentDivisor    = 8
	usualFallDivisor = 64
	usualRiseDivisor = 16384

	// Pauses begin when the recent latency exceeds the usual one by the factor raisedRatio, and reach
	// their maximum at about twice the usual latency.
	raisedRatio   = 1.25
	pausePerRatio = 6
	// pausePerStepMax leaves background work at least a fifth of its speed.
	pausePerStepMax = 4
	pauseMax        = 100 * time.Millisecond

	// latencyAgeMax is how long after the last commit its latency still counts.
	latencyAgeMax = time.Second
)

// latencyTracker compares the latency of recent fsynced commits with the usual one.
type latencyTracker struct {
	recent, usual time.Duration
	updatedAt     time.Time
}

func (l *latencyTracker) add(latency time.Duration) {
	if l.usual == 0 {
		l.recent, l.usual = latency, latency
	}

	l.updatedAt = time.Now()
	l.recent += (latency - l.recent) / recentDivisor
	if l.recent < l.usual {
		l.usual += (l.recent - l.usual) / usualFallDivisor
	} else {
		l.usual += (l.recent - l.usual) / usualRiseDivisor
	}
}

// pauseAfter returns the pause after a background step that took the given time.
func (l *latencyTracker) pauseAfter(took time.Duration) time.Duration {
	if l.usual == 0 || time.Since(l.updatedAt) > latencyAgeMax {
		return 0
	}

	excess := max(0, float64(l.recent)/float64(l.usual)-raisedRatio)
	return min(pauseMax, time.Duration(min(pausePerStepMax, pausePerRatio*excess)*float64(took)))
}

// SyncTimer measures one fsynced commit. The zero value measures nothing.
type SyncTimer struct {
	budget *Budget
	began  time.Time
}

// StartSync starts to measure a commit that a client waits for.
func (b *Budget) StartSync() SyncTimer {
	if b == nil {
		return SyncTimer{}
	}
	return SyncTimer{b, time.Now()}
}

// Stop reports that a commit of the given size is durable.
func (t SyncTimer) Stop(bytes int) {
	if t.budget == nil {
		return
	}

	t.budget.mu.Lock()
	defer t.budget.mu.Unlock()

	t.budget.syncLatency.add(time.Since(t.began))
	t.budget.saturation.add(bytes, time.Since(t.began))
}
