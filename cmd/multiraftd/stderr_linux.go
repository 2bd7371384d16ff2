package main

import (
	"io/fs"
	"os"

	"golang.org/x/sys/unix"
)

// stderrPipeBytes is the capacity to request if stderr is a pipe. A large pipe can hold the stack
// traces of a crashing process until a slow reader gets to them.
const stderrPipeBytes = 1 << 20

// nonblockingStderr returns stderr, after reopening it in non-blocking mode if it is a pipe. This
// keeps a crashed process from hanging with its ports still open. The Go runtime writes stack
// traces directly to descriptor 2, and would block there on a full pipe. In non-blocking mode, the
// excess output is dropped instead. Reopening the pipe leaves it blocking for other processes that
// write to it.
//
// Other kinds of stderr stay blocking. A write to a file does not hang, a user notices a hang on a
// terminal, and systemd's watchdog kills a hung service. A pipe also stays blocking if the process
// lacks permission to reopen it.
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
