package testkit

import (
	"context"
	"testing"
	"time"
)

// Timeout is the time after which a test is considered hung. It is far longer than any test needs.
const Timeout = time.Minute

// Context returns a context that ends with the test, or after Timeout.
func Context(t testing.TB) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), Timeout)
	t.Cleanup(cancel)
	return ctx
}

// Must ends the test if err is not nil.
func Must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// ShortElectionTimeout returns an election timeout that speeds up a test with several in-process
// nodes. With the race detector, it returns the default of one second.
//
// A shorter timeout also makes the nodes tick and send heartbeats more often. With the race
// detector, that keeps half a CPU busy for three idle nodes. On a loaded machine, round trips then
// take longer than the timeout, and the repeated elections starve all tests in the process.
func ShortElectionTimeout() time.Duration {
	if RaceDetectorEnabled {
		return time.Second
	}
	return 250 * time.Millisecond
}
