package output

import (
	"context"
	"errors"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// cancelCheckMillis is how often shrinkPipe and waitDrained check for cancellation while they wait.
const cancelCheckMillis = 100

// shrinkPipe sets the capacity of a pipe to one page, so that the pipe is writable only when it is
// empty. It retries while another program's output fills the pipe. It returns false if f is not a
// pipe or ctx ends first.
func shrinkPipe(ctx context.Context, f *os.File) bool {
	for {
		_, err := unix.FcntlInt(f.Fd(), unix.F_SETPIPE_SZ, os.Getpagesize())
		if !errors.Is(err, unix.EBUSY) || ctx.Err() != nil {
			return err == nil
		}
		select {
		case <-ctx.Done():
		case <-time.After(cancelCheckMillis * time.Millisecond):
		}
	}
}

// waitDrained waits until the reader has emptied a pipe that shrinkPipe has shrunk. It returns
// false if the reader exits or ctx ends first.
func waitDrained(ctx context.Context, f *os.File) bool {
	fds := []unix.PollFd{{Fd: int32(f.Fd()), Events: unix.POLLOUT}}
	for {
		_, err := unix.Poll(fds, cancelCheckMillis)
		switch {
		case err != nil && !errors.Is(err, unix.EINTR) && !errors.Is(err, unix.EAGAIN):
			return false
		case fds[0].Revents != 0:
			// POLLOUT means that the pipe is empty, even if the reader has exited since.
			return fds[0].Revents&unix.POLLOUT != 0
		case ctx.Err() != nil:
			return false
		}
	}
}
