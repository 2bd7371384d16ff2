package output

import (
	"context"
	"errors"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// lookMillis is how often who waits for a reader looks whether it is to end.
const lookMillis = 100

// narrow has a pipe hold one page, so that there is room in it only when all has been read. False: f is no pipe. While another program's
// output waits there, it waits too.
func narrow(ctx context.Context, f *os.File) bool {
	for {
		_, err := unix.FcntlInt(f.Fd(), unix.F_SETPIPE_SZ, os.Getpagesize())
		if !errors.Is(err, unix.EBUSY) || ctx.Err() != nil {
			return err == nil
		}
		select {
		case <-ctx.Done():
		case <-time.After(lookMillis * time.Millisecond):
		}
	}
}

// emptied waits until a narrow pipe has been read empty; false when it won't be, or ctx ends before.
func emptied(ctx context.Context, f *os.File) bool {
	fds := []unix.PollFd{{Fd: int32(f.Fd()), Events: unix.POLLOUT}}
	for {
		_, err := unix.Poll(fds, lookMillis)
		switch {
		case err != nil && !errors.Is(err, unix.EINTR) && !errors.Is(err, unix.EAGAIN):
			return false
		case fds[0].Revents != 0:
			return fds[0].Revents&unix.POLLOUT != 0 // whether or not the reader has gone since
		case ctx.Err() != nil:
			return false
		}
	}
}
