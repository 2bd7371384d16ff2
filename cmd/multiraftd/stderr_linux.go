package main

import (
	"io/fs"
	"os"

	"golang.org/x/sys/unix"
)

// stderrPipeBytes is the requested pipe capacity. It buffers the stack traces of a crashing process
// for a slow reader.
const stderrPipeBytes = 1 << 20

// nonblockingStderr reopens stderr in non-blocking mode as descriptor 2 if it is a pipe. The Go
// runtime writes the stack traces of a crash directly to that descriptor. With a full blocking
// pipe, a crashed process would hang with its ports still open. A non-blocking descriptor drops the
// excess instead. Reopening leaves the mode unchanged for other processes that write to the same
// pipe.
//
// Other kinds of stderr are left alone: files do not fill up, a terminal has a user who notices a
// hang, and under systemd the watchdog kills a hung process. A pipe that this user may not reopen
// is also left alone.
func nonblockingStderr() *os.File {
	info, err := os.Stderr.Stat()
	if err != nil || info.Mode()&fs.ModeNamedPipe == 0 {
		return os.Stderr
	}
	own, err := unix.Open("/proc/self/fd/2", unix.O_WRONLY|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err != nil {
		return os.Stderr
	}
	defer unix.Close(own)
	// Best effort: an unprivileged process may not be allowed to enlarge the pipe.
	_, _ = unix.FcntlInt(uintptr(own), unix.F_SETPIPE_SZ, stderrPipeBytes)
	if err := unix.Dup3(own, 2, 0); err != nil {
		return os.Stderr
	}
	return os.NewFile(2, "/dev/stderr")
}
