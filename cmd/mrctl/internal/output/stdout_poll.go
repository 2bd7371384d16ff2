//go:build unix

package output

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// whenUnread calls gone once when nobody can read any more what is written to f, a pipe or the like.
func whenUnread(f *os.File, gone func()) (stop func()) {
	wake, end, err := os.Pipe()
	if err != nil {
		return func() {} // the next write will tell
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		if unread(f, wake) {
			gone()
		}
	}()
	return func() {
		_ = end.Close() // wakes unread
		<-done
		_ = wake.Close()
	}
}

// unread waits until f has no reader, or wake no writer; it is false for the latter.
func unread(f, wake *os.File) bool {
	fds := []unix.PollFd{{Fd: int32(f.Fd())}, {Fd: int32(wake.Fd())}}
	for {
		if _, err := unix.Poll(fds, -1); err != nil && !errors.Is(err, unix.EINTR) && !errors.Is(err, unix.EAGAIN) {
			return false
		}
		switch {
		case fds[1].Revents != 0:
			return false
		case fds[0].Revents&(unix.POLLERR|unix.POLLHUP) != 0:
			return true
		case fds[0].Revents != 0: // it is closed, or cannot be asked
			return false
		}
	}
}
