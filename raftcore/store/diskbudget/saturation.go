package diskbudget

import "time"

const (
	// A commit holds all writes that arrived during the one before, so a large one means a queue.
	queuedCommitBytesMin = 1 << 20
	saturationPeriod     = time.Second
	// The disk is saturated if such commits take this part of the time.
	saturatedPercent = 60
)

// saturationTracker measures the time that large commits take, in consecutive periods.
type saturationTracker struct {
	periodStart  time.Time
	busy         time.Duration
	wasSaturated bool // in the last complete period
}

func (s *saturationTracker) add(bytes int, took time.Duration) {
	if bytes >= queuedCommitBytesMin {
		s.busy += took
	}
	s.endPeriodIfDue()
}

func (s *saturationTracker) endPeriodIfDue() {
	if elapsed := time.Since(s.periodStart); elapsed >= saturationPeriod {
		*s = saturationTracker{periodStart: time.Now(), wasSaturated: s.busy > elapsed/100*saturatedPercent}
	}
}

// IsSaturated reports whether the commits of clients have recently needed most of the disk's
// throughput. Work that can wait indefinitely should then do so.
func (b *Budget) IsSaturated() bool {
	if b == nil {
		return false
	}

	b.mu.Lock()
	defer b.mu.Unlock()

	b.saturation.endPeriodIfDue()
	return b.saturation.wasSaturated
}
