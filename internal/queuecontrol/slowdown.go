package queuecontrol

import "time"

const (
	// FailuresBeforeSlowdown is the number of consecutive failed jobs after which a worker slows down.
	FailuresBeforeSlowdown = 5
	firstPause             = 100 * time.Millisecond
)

// Slowdown paces a worker whose jobs keep failing. Such a worker is always free, so it would otherwise
// take most attempts of all records. A success resets it to the zero value.
type Slowdown struct {
	failures int
	pause    time.Duration
}

// AddFailure reports whether the worker now starts to slow down.
func (s *Slowdown) AddFailure() bool {
	s.failures++
	return s.failures == FailuresBeforeSlowdown
}

// IsActive reports whether the worker must pause between receives, and prefer new records.
func (s *Slowdown) IsActive() bool { return s.failures >= FailuresBeforeSlowdown }

// NextPause returns 0 unless the worker is slow, and otherwise twice the last pause, up to limit.
func (s *Slowdown) NextPause(limit time.Duration) time.Duration {
	if s.IsActive() {
		s.pause = min(max(2*s.pause, firstPause), limit)
	}
	return s.pause
}
