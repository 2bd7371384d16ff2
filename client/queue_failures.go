package client

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/multiraftd/multiraftd/internal/queuecontrol"
)

// reasonBytesSent is more than the cluster keeps.
const reasonBytesSent = 1 << 10

// RetryAfter returns an error with which a [JobHandler] fails its attempt, and chooses the time until
// the next one, instead of the queue's backoff. The limit is 365 days.
func RetryAfter(delay time.Duration, cause error) error {
	return &retryAfterError{min(max(delay, 0), queuecontrol.DelayMax), cmp.Or(cause, errRetryRequested)}
}

var errRetryRequested = errors.New("the job asked for a retry")

type retryAfterError struct {
	delay time.Duration
	cause error
}

func (e *retryAfterError) Error() string { return e.cause.Error() }
func (e *retryAfterError) Unwrap() error { return e.cause }

// chosenDelayMillis returns nil unless err is from RetryAfter.
func chosenDelayMillis(err error) *int64 {
	if e, ok := errors.AsType[*retryAfterError](err); ok {
		return new(e.delay.Milliseconds())
	}
	return nil
}

// reasonOf returns the first line of an error, which omits the stack of a panic.
func reasonOf(err error) string {
	line, _, _ := strings.Cut(fmt.Sprint(err), "\n")
	return strings.ToValidUTF8(line[:min(len(line), reasonBytesSent)], "\uFFFD")
}

// failureStreak applies a queuecontrol.Slowdown to the concurrent jobs of a worker.
type failureStreak struct {
	mu       sync.Mutex
	slowdown queuecontrol.Slowdown
	ended    chan struct{} // closed by the next success; nil until the worker slows down
}

// addFailure reports whether the worker now starts to slow down.
func (s *failureStreak) addFailure() bool {
	s.mu.Lock()
	defer s.mu.Unlock()

	if !s.slowdown.AddFailure() {
		return false
	}

	s.ended = make(chan struct{})
	return true
}

// end reports whether the worker had slowed down.
func (s *failureStreak) end() (wasSlow bool) {
	s.mu.Lock()
	defer s.mu.Unlock()

	wasSlow = s.ended != nil
	if wasSlow {
		close(s.ended)
	}

	s.slowdown, s.ended = queuecontrol.Slowdown{}, nil
	return wasSlow
}

// wait pauses twice as long as last time, up to limit, and reports whether the worker is slow. A
// success or stop ends the pause.
func (s *failureStreak) wait(stop <-chan struct{}, limit time.Duration) (isSlow bool) {
	s.mu.Lock()
	ended, pause := s.ended, s.slowdown.NextPause(limit)
	s.mu.Unlock()

	if ended == nil {
		return false
	}

	select {
	case <-ended:
		return false
	case <-stop:
	case <-time.After(pause):
	}
	return true
}
