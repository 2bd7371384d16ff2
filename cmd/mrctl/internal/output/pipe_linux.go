package output

import (
	"context"
	"errors"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// cancelPollIntervalMillis is how often shrinkPipeToOnePage and waitPipeEmpty check for
// cancellation while they wait.
const cancelPollIntervalMillis = 100

// shrinkPipeToOnePage sets the capacity of a pipe to one memory page. poll(2) then reports the pipe
// as writable only when it is empty.
//
// The kernel refuses to shrink a pipe that holds more than a page of unread data, so the function
// retries until the data has been read. It returns false if f is not a pipe or ctx ends first.
func shrinkPipeToOnePage(ctx context.Context, f *os.File) bool {
	for {
		_, err := unix.FcntlInt(f.Fd(), unix.F_SETPIPE_SZ, os.Getpagesize())
		if !errors.Is(err, unix.EBUSY) || ctx.Err() != nil {
			return err == nil
		}
		select {
		case <-ctx.Done():
		case <-time.After(cancelPollIntervalMillis * time.Millisecond):
		}
	}
}

// waitPipeEmpty waits until the process that reads the pipe has read everything. It returns false
// if that process exits or ctx ends first.
//
// It waits by polling until the pipe is writable. The caller must first call shrinkPipeToOnePage,
// because a larger pipe is writable even while it holds unread data.
func waitPipeEmpty(ctx context.Context, f *os.File) bool {
	fds := []unix.PollFd{{Fd: int32(f.Fd()), Events: unix.POLLOUT}}
	for {
		_, err := unix.Poll(fds, cancelPollIntervalMillis)
		switch {
		case err != nil && !errors.Is(err, unix.EINTR) && !errors.Is(err, unix.EAGAIN):
			return false
		case fds[0].Revents != 0:
			// POLLOUT means that all output was read, even if the reading process then exited.
			return fds[0].Revents&unix.POLLOUT != 0
		case ctx.Err() != nil:
			return false
		}
	}
}
