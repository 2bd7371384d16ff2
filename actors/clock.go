package actors

import "time"

// Clock is the node's wall clock.
type Clock interface {
	// NowMillis returns the Unix time in milliseconds. It may be wrong, and may jump.
	NowMillis() int64
}

// SteadyClock is a Clock that also provides monotonic time, measured from an arbitrary point in the
// life of the process.
type SteadyClock interface {
	Clock
	SteadyMillis() int64
}

// WithMonotonicClock returns c if it is a SteadyClock, and otherwise adds the process's monotonic
// clock to it.
func WithMonotonicClock(c Clock) SteadyClock {
	if s, ok := c.(SteadyClock); ok {
		return s
	}
	return monotonicClockAdapter{c, time.Now()}
}

type monotonicClockAdapter struct {
	Clock
	startTime time.Time
}

// SteadyMillis implements SteadyClock.
func (c monotonicClockAdapter) SteadyMillis() int64 { return time.Since(c.startTime).Milliseconds() }
