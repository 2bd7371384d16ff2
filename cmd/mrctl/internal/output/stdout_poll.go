//go:build unix

package output

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// watchClosed calls onClosed once, on a new goroutine, when the read end of f is closed. The
// returned function stops watching.
func watchClosed(f *os.File, onClosed func()) (stop func()) {
	wake, end, err := os.Pipe()
	if err != nil {
		return func() {} // the next write still detects a closed pipe
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		if waitClosed(f, wake) {
			onClosed()
		}
	}()
	return func() {
		_ = end.Close() // wakes waitClosed
		<-done
		_ = wake.Close()
	}
}

// waitClosed blocks until the reader of the pipe f has closed it, and returns true. It returns
// false if polling fails, or if the caller cancels the wait by closing the write end of the pipe
// wake.
func waitClosed(f, wake *os.File) bool {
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
		case fds[0].Revents != 0: // f itself is closed or cannot be polled
			return false
		}
	}
}
