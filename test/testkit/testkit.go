package testkit

import (
	"context"
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/test/ports"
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

// ReserveAddr returns a loopback address that stays reserved until the test ends, whether or not a
// server is listening on it. See package ports.
func ReserveAddr(t testing.TB) string {
	t.Helper()
	port, release, err := ports.Reserve(0)
	Must(t, err)
	t.Cleanup(func() { Must(t, release()) })
	return fmt.Sprintf("127.0.0.1:%d", port)
}

// ShortElectionTimeout returns an election timeout that speeds up a test with several in-process
// nodes. With the race detector, it returns the default of one second.
//
// A shorter timeout also makes the nodes tick and send heartbeats more often. With the race
// detector, that keeps half a CPU busy for three idle nodes. On a loaded machine, round trips then
// take longer than the timeout, and the repeated elections starve all tests in the process.
func ShortElectionTimeout() time.Duration {
	if raceDetectorEnabled {
		return time.Second
	}
	return 250 * time.Millisecond
}

func longTestsEnabled() bool { return os.Getenv("TEST_LONG") == "1" }

// QuickOrLong returns long if long tests are enabled (TEST_LONG=1), and quick otherwise.
func QuickOrLong[T any](quick, long T) T {
	if longTestsEnabled() {
		return long
	}
	return quick
}

// SkipUnlessLong skips the test unless long tests are enabled. The reason states what makes the
// test long.
func SkipUnlessLong(t testing.TB, reason string) {
	t.Helper()
	if !longTestsEnabled() {
		t.Skipf("long test (%s): run make test-long, or set TEST_LONG=1", reason)
	}
}
