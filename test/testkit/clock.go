package testkit

import (
	"fmt"
	"os"
	"runtime/debug"
	"testing"
	"testing/synctest"
	"time"

	"github.com/multiraftd/multiraftd/test/testkit/memnet"
)

// fakeTimeMax limits the fake time of one test. A running cluster keeps the clock advancing, so
// synctest does not report a test that waits forever as a deadlock.
const fakeTimeMax = 30 * time.Minute

// fakeStartTime is the time at which each test starts. synctest starts in 2000, but clients do not
// accept a record's storage time if it is that early.
var fakeStartTime = time.Date(2026, time.January, 1, 0, 0, 0, 0, time.UTC)

// WithFakeClock runs test in a testing/synctest bubble with its own in-memory network, which
// NetworkOf returns. The clock advances only while all goroutines of the test are blocked, so a busy
// machine cannot cause an election or a timeout.
//
// The test must not use real sockets, t.Run or t.Parallel. A goroutine that waits for a mutex, or
// loops without sleeping, stops the clock.
//
// With TEST_REAL_TIME=1, the test runs on the real clock and on TCP, and must pass there too. A
// test that calls package synctest, expects exact times or waits for minutes must therefore use
// WithFakeClockUpTo.
func WithFakeClock(t *testing.T, test func(t *testing.T)) {
	t.Helper()
	if isRealTime() {
		test(t)
		return
	}
	WithFakeClockUpTo(t, fakeTimeMax, test)
}

// WithFakeClockUpTo is like WithFakeClock for a test that waits for up to limit, such as several
// days. It uses the fake clock even with TEST_REAL_TIME=1.
func WithFakeClockUpTo(t *testing.T, limit time.Duration, test func(t *testing.T)) {
	t.Helper()
	runOnFakeClock(t, fakeStartTime, limit, test)
}

// WithFakeClockAt is like WithFakeClock for a test that must start at a given time, which must be
// after the year 2000. It uses the fake clock even with TEST_REAL_TIME=1.
func WithFakeClockAt(t *testing.T, start time.Time, test func(t *testing.T)) {
	t.Helper()
	runOnFakeClock(t, start, fakeTimeMax, test)
}

func runOnFakeClock(t *testing.T, start time.Time, limit time.Duration, test func(t *testing.T)) {
	t.Helper()
	memoryNetworks.Store(t.Name(), memnet.New())
	defer memoryNetworks.Delete(t.Name())

	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(start))

		watchdog := time.AfterFunc(limit, func() {
			debug.SetTraceback("all")
			panic(fmt.Sprintf("%s is still running after %v on the fake clock", t.Name(), limit))
		})

		// This cleanup runs last. The clock stops when it returns, so goroutines that exit after a
		// timeout need that time now. synctest reports those that remain.
		t.Cleanup(func() {
			watchdog.Stop()
			time.Sleep(Timeout)
		})

		test(t)
	})
}

// AdvanceClock lets d pass in a test that uses WithFakeClock, also with TEST_REAL_TIME=1. Requests
// take no fake time, so a loop that sends them continuously must call it to let timers fire.
func AdvanceClock(t testing.TB, d time.Duration) {
	if hasFakeClock(t) || isRealTime() {
		time.Sleep(d)
	}
}

// Step runs one of several cases that share a cluster. It replaces t.Run, which synctest forbids.
// On the fake clock, a step is part of t: t.Fatal and t.Skip also end the remaining steps, cleanups
// run when t ends, and -run cannot select a step.
func Step(t *testing.T, name string, step func(t *testing.T)) {
	t.Helper()
	if !hasFakeClock(t) {
		t.Run(name, step)
		return
	}

	t.Logf("step %s", name)
	step(t)
}

func isRealTime() bool { return os.Getenv("TEST_REAL_TIME") == "1" }

func hasFakeClock(t testing.TB) bool { return NetworkOf(t).memory != nil }
