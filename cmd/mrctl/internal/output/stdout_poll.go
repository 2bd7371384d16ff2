//go:build unix

package output

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// watchPipeClosed calls onClosed once, on a new goroutine, when the read end of the pipe f is
// closed. The returned function stops watching.
func watchPipeClosed(f *os.File, onClosed func()) (stop func()) {
	wake, end, err := os.Pipe()
	if err != nil {
		return func() {} // give up watching; the next write to f will still detect a closed pipe
	}

	done := make(chan struct{})
	go func() {
		defer close(done)
		if waitPipeClosed(f, wake) {
			onClosed()
		}
	}()

	return func() {
		_ = end.Close() // makes waitPipeClosed return
		<-done
		_ = wake.Close()
	}
}

// waitPipeClosed blocks until the read end of the pipe f is closed, and then returns true. To
// cancel the wait, the caller closes the write end of cancelPipe. waitPipeClosed returns false if
// the wait is canceled or polling fails.
func waitPipeClosed(f, cancelPipe *os.File) bool {
	fds := []unix.PollFd{{Fd: int32(f.Fd())}, {Fd: int32(cancelPipe.Fd())}}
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
