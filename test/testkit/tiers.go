package testkit

import (
	"os"
	"testing"
)

// Integration marks an integration test. "make test" passes -short and skips it, while
// "make test-integration" and a plain "go test" run it.
func Integration(t testing.TB) {
	t.Helper()
	if testing.Short() {
		t.Skip("integration test: run make test-integration, or go test without -short")
	}
}

// ShortOrFull returns short in "make test", which passes -short, and full otherwise. Use it for the
// number of rounds of an expensive randomized test.
func ShortOrFull[T any](short, full T) T {
	if testing.Short() {
		return short
	}
	return full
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
