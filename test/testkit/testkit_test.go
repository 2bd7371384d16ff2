package testkit

import (
	"errors"
	"fmt"
	"net"
	"os"
	"runtime"
	"testing"
	"testing/synctest"
	"time"
)

// failureRecorder captures the failure of a helper that ends the test.
type failureRecorder struct {
	testing.TB
	failure string
}

func (r *failureRecorder) Fatalf(format string, args ...any) {
	r.failure = fmt.Sprintf(format, args...)
	runtime.Goexit()
}

func captureFailure(t *testing.T, f func(testing.TB)) string {
	r := &failureRecorder{TB: t}
	done := make(chan struct{})
	go func() {
		defer close(done)
		f(r)
	}()
	<-done
	return r.failure
}

func TestEventuallyReturnsWhenTrue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		Eventually(t, "10 s have passed", func() bool { return time.Since(start) >= 10*time.Second })
		if took := time.Since(start); took < 10*time.Second || took > 10*time.Second+pollIntervalMax {
			t.Errorf("Eventually() returned after %v, want 10s", took)
		}
	})
}

func TestEventuallyTimesOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		got := captureFailure(t, func(t testing.TB) { Eventually(t, "it rains", func() bool { return false }) })
		if want := "timed out after 1m0s waiting until it rains: the condition is false"; got != want {
			t.Errorf("Eventually() failed with %q, want %q", got, want)
		}

		got = captureFailure(t, func(t testing.TB) {
			Eventually(t, "it rains", func() error { return errors.New("sunny") }, WaitTimeout(time.Hour))
		})
		if want := "timed out after 1h0m0s waiting until it rains: sunny"; got != want {
			t.Errorf("Eventually() failed with %q, want %q", got, want)
		}
	})
}

func TestSeedIsFixedUnlessSet(t *testing.T) {
	for text, want := range map[string]uint64{"": 1, "42": 42} {
		t.Setenv("TEST_SEED", text)
		if got := Seed(); got != want {
			t.Errorf("TEST_SEED=%q: got seed %d, want %d", text, got, want)
		}
	}
}

func TestWithFakeClockSkipsNetworkWaits(t *testing.T) {
	t.Setenv("TEST_REAL_TIME", "")
	WithFakeClock(t, func(t *testing.T) {
		conn := dialOwnListener(t)
		start := time.Now()
		Must(t, conn.SetDeadline(start.Add(Timeout)))

		_, err := conn.Read(make([]byte, 1))
		if took := time.Since(start); !errors.Is(err, os.ErrDeadlineExceeded) || took != Timeout {
			t.Errorf("Read() = %v after %v, want a timeout after exactly %v", err, took, Timeout)
		}
	})
}

func TestWithFakeClockUsesTCPOnRealTime(t *testing.T) {
	t.Setenv("TEST_REAL_TIME", "1")
	WithFakeClock(t, func(t *testing.T) {
		conn := dialOwnListener(t)
		if _, ok := conn.(*net.TCPConn); !ok {
			t.Errorf("Dial() returned a %T, want a TCP connection", conn)
		}
	})
}

func TestAdvanceClockWaitsOnRealTime(t *testing.T) {
	t.Setenv("TEST_REAL_TIME", "1")
	WithFakeClock(t, func(t *testing.T) {
		const wait = 10 * time.Millisecond
		start := time.Now()
		AdvanceClock(t, wait)
		if took := time.Since(start); took < wait {
			t.Errorf("AdvanceClock(%v) returned after %v, want at least that time", wait, took)
		}
	})
}

func dialOwnListener(t *testing.T) net.Conn {
	addr := ReserveAddr(t)
	listener, err := NetworkOf(t).Listen(addr)
	Must(t, err)
	t.Cleanup(func() { Must(t, listener.Close()) })

	conn, err := NetworkOf(t).Dial(t.Context(), addr)
	Must(t, err)
	t.Cleanup(func() { Must(t, conn.Close()) })
	return conn
}
