package sweep

import (
	"os"
	"time"

	"github.com/prometheus/procfs"
)

// SeedTimeoutDefault is the time limit for one seed, about a hundred times the usual duration.
const SeedTimeoutDefault = 2 * time.Minute

// watchWorker kills a worker that hangs. The returned function ends the watch, and reports whether
// the worker was killed.
func watchWorker(worker *os.Process, limit time.Duration) (stop func() (killed bool)) {
	done, result := make(chan struct{}), make(chan bool, 1)
	go func() {
		hangs := awaitHang(done, limit, func() time.Duration { return cpuTime(worker.Pid) })
		if hangs {
			_ = worker.Kill() // fails only if the worker has already exited
		}
		result <- hangs
	}()

	return func() bool {
		close(done)
		return <-result
	}
}

// awaitHang returns true when a process has used limit of CPU time, or almost none for that long. A
// process that only waits for a busy machine does not hang. It returns false when done is closed.
func awaitHang(done <-chan struct{}, limit time.Duration, cpuTime func() time.Duration) bool {
	start := cpuTime()
	for previous := start; ; {
		select {
		case <-done:
			return false
		case <-time.After(limit):
		}

		used := cpuTime()
		if used-start >= limit || used-previous < limit/1000 {
			return true
		}
		previous = used
	}
}

// cpuTime returns the CPU time that a process has used. Without /proc it returns 0, so that the limit
// applies to wall-clock time.
func cpuTime(pid int) time.Duration {
	process, err := procfs.NewProc(pid)
	if err != nil {
		return 0
	}

	stat, err := process.Stat()
	if err != nil {
		return 0
	}
	return time.Duration(stat.CPUTime() * float64(time.Second))
}
