//go:build !cgo

package main

import (
	"log/slog"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

func TestTimerSlackKeepsChosenValue(t *testing.T) {
	for _, c := range []struct{ inherited, want time.Duration }{
		{time.Microsecond, time.Microsecond},
		{kernelDefaultTimerSlack, timerSlack},
	} {
		_, _, errno := syscall.AllThreadsSyscall(unix.SYS_PRCTL, unix.PR_SET_TIMERSLACK, uintptr(c.inherited), 0)
		if errno != 0 {
			t.Fatalf("cannot set the timer slack: %v", errno)
		}

		raiseTimerSlack(slog.New(slog.DiscardHandler))

		// AllThreadsSyscall ends the process if the threads return different values.
		got, _, errno := syscall.AllThreadsSyscall(unix.SYS_PRCTL, unix.PR_GET_TIMERSLACK, 0, 0)
		if errno != 0 || time.Duration(got) != c.want {
			t.Errorf("timer slack after inheriting %v = %v (error %d), want %v",
				c.inherited, time.Duration(got), errno, c.want)
		}
	}
}
