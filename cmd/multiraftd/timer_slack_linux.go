package main

import (
	"log/slog"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

const (
	kernelDefaultTimerSlack = 50 * time.Microsecond
	// timerSlack is how late the kernel may end a thread's sleep. While a process is busy, the Go
	// runtime's monitor thread sleeps for only 20 µs at a time. With the kernel's default slack, its
	// wake-ups are half of a node's context switches. A much higher value would keep other goroutines
	// waiting when one blocks in a system call, because the monitor thread must notice that.
	timerSlack = 250 * time.Microsecond
)

// raiseTimerSlack applies timerSlack to all threads, unless the parent process has chosen a value.
// Threads that start later inherit it.
func raiseTimerSlack(logger *slog.Logger) {
	current, err := unix.PrctlRetInt(unix.PR_GET_TIMERSLACK, 0, 0, 0, 0)
	if err == nil && time.Duration(current) == kernelDefaultTimerSlack {
		_, _, errno := syscall.AllThreadsSyscall(unix.SYS_PRCTL, unix.PR_SET_TIMERSLACK, uintptr(timerSlack), 0)
		if errno != 0 {
			err = errno // ENOTSUP in a build with cgo
		}
	}

	if err != nil {
		logger.Debug("cannot raise the timer slack, which only saves CPU time", "err", err)
	}
}
