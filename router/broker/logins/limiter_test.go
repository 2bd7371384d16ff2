package logins

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/test/testkit"
)

const sharedHost = "2001:db8::1"

type fixture struct {
	*Limiter
	t       *testing.T
	log     bytes.Buffer
	guesses atomic.Int64
}

func withFixture(t *testing.T, test func(*fixture)) {
	testkit.WithFakeClockUpTo(t, time.Hour, func(t *testing.T) {
		view, err := store.NewMem().View()
		testkit.Must(t, err)
		machine, err := metadata.Open(view, []byte("m"))
		testkit.Must(t, errors.Join(err, view.Close()))

		f := &fixture{t: t}
		f.Limiter = NewLimiter(machine.State, slog.New(slog.NewTextHandler(&f.log, nil)))
		test(f)
	})
}

// guess makes 50 clients in one /64 fail their logins without a pause, until stop is called.
func (f *fixture) guess(user func(client int) string) (stop func()) {
	ctx, cancel := context.WithCancel(f.t.Context())
	var wg sync.WaitGroup
	for i := range 50 {
		wg.Go(func() {
			for ctx.Err() == nil {
				err := f.Attempt(ctx, user(i), fmt.Sprintf("2001:db8::%x", 100+i), func() error {
					f.guesses.Add(1)
					return access.ErrInvalidCredentials
				})
				if err == nil {
					f.t.Error("Attempt() = nil for a wrong password")
				}
			}
		})
	}

	return func() {
		cancel()
		wg.Wait()
	}
}

func (f *fixture) wantImmediateLogins(user, ip string) {
	f.t.Helper()
	for range 300 {
		start := time.Now()
		if err := f.Attempt(f.t.Context(), user, ip, func() error { return nil }); err != nil || time.Since(start) > 0 {
			f.t.Fatalf("Attempt(%s from %s) = %v after %v, want nil immediately", user, ip, err, time.Since(start))
		}
		testkit.AdvanceClock(f.t, 10*time.Millisecond)
	}
}

func TestWrongPasswordSlowsOnlyItsUser(t *testing.T) {
	withFixture(t, func(f *fixture) {
		stop := f.guess(func(client int) string { return fmt.Sprint("stale", client%5) })
		testkit.AdvanceClock(f.t, time.Second)
		f.wantImmediateLogins("good", sharedHost)
		f.wantImmediateLogins("stale0", "2001:db8:0:1::1")

		// A typo does not put a user among those that keep failing.
		if err := f.Attempt(f.t.Context(), "typist", sharedHost,
			func() error { return errors.New("typo") }); err == nil {
			f.t.Error("Attempt() = nil for a wrong password")
		}
		f.wantImmediateLogins("typist", sharedHost)

		stop()
		testkit.AdvanceClock(f.t, time.Second)
		f.wantImmediateLogins("stale0", sharedHost)
	})
}

func TestCorrectedPasswordGoesFirst(t *testing.T) {
	withFixture(t, func(f *fixture) {
		for range 2 * typosMax {
			f.RecordFailure("corrected", sharedHost, access.ErrInvalidCredentials)
		}

		defer f.guess(func(int) string { return "stale" })()
		for range 10 {
			testkit.AdvanceClock(f.t, 700*time.Millisecond)
			start := time.Now()
			err := f.Attempt(f.t.Context(), "corrected", sharedHost, func() error { return nil })
			if err != nil || time.Since(start) > failureInterval {
				f.t.Fatalf("Attempt(correct password) = %v after %v, want nil within %v", err, time.Since(start),
					failureInterval)
			}
		}
	})
}

func TestGuessingKeepsItsRate(t *testing.T) {
	var attempt atomic.Int64
	for name, user := range map[string]func(int) string{
		"one name":    func(int) string { return "admin" },
		"new names":   func(int) string { return fmt.Sprint(attempt.Add(1)) },
		"known names": func(int) string { return fmt.Sprint("known", attempt.Add(1)%1000) },
		"mixed": func(client int) string {
			return []string{"admin", fmt.Sprint("known", attempt.Add(1)%1000)}[client%2]
		},
	} {
		withFixture(t, func(f *fixture) {
			for i := range 1000 {
				f.recordSuccess(newHistoryKey(fmt.Sprint("known", i), sharedHost))
			}

			stop := f.guess(user)
			testkit.AdvanceClock(f.t, 100*time.Second)
			stop()
			if got := f.guesses.Load(); got > 128+4*100 || got < 200 {
				t.Errorf("%s: %d passwords were checked in 100 s, want 200 to 528", name, got)
			}
		})
	}
}

func TestGuessingNamesSparesKnownUser(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.wantImmediateLogins("good", sharedHost)

		var attempt atomic.Int64
		defer f.guess(func(int) string { return fmt.Sprint(attempt.Add(1)) })()
		testkit.AdvanceClock(f.t, time.Minute)
		f.wantImmediateLogins("good", sharedHost)
	})
}

func TestFailuresNameUserAndCause(t *testing.T) {
	withFixture(t, func(f *fixture) {
		for i := range 3 * historiesMax {
			f.RecordFailure(fmt.Sprint(i), "192.0.2.1", access.ErrInvalidCredentials)
		}
		for range 20 {
			f.RecordFailure("gone\n\xff", "192.0.2.1", access.ErrInvalidCredentials)
		}

		got := f.Failures()
		if len(got) != 1 || got[0].GetUser() != "gone\n\uFFFD" || got[0].GetCount() != 20 ||
			got[0].GetCause() != "no such user exists" || len(f.histories) > historiesMax {
			t.Errorf("Failures() = %v with %d histories, want 20 of the unknown user", got, len(f.histories))
		}
		if log := f.log.String(); strings.Count(log, "\n") != 1 || !strings.Contains(log, `user="gone\n`) {
			t.Errorf("the log is %q, want one line that names the user", log)
		}

		testkit.AdvanceClock(f.t, reportTime)
		if got := f.Failures(); len(got) != 0 {
			t.Errorf("a minute later, Failures() = %v, want none", got)
		}
	})
}
