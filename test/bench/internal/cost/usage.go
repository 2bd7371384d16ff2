package cost

import (
	"fmt"
	"time"

	"github.com/prometheus/procfs"
)

// clockTick is the unit of the CPU times in /proc/PID/stat.
const clockTick = 10 * time.Millisecond

// usage is what a set of processes spent together.
type usage struct {
	elapsed  time.Duration
	cpu      time.Duration
	kernel   time.Duration
	switches uint64
}

// usageSample holds the kernel's counters for a set of processes. The CPU time comes from the
// scheduler's statistics, because clock ticks are too coarse for an idle node.
type usageSample struct {
	threads     map[int]procfs.ProcSchedstat // by thread ID
	kernelTicks uint
}

// measureUsage returns what the processes spend while f runs.
func measureUsage(pids []int, f func() error) (usage, error) {
	before, err := sampleUsage(pids)
	if err != nil {
		return usage{}, err
	}

	start := time.Now()
	if err := f(); err != nil {
		return usage{}, err
	}
	elapsed := time.Since(start)

	after, err := sampleUsage(pids)
	if err != nil {
		return usage{}, err
	}
	return usageBetween(before, after, elapsed)
}

func usageBetween(before, after usageSample, elapsed time.Duration) (usage, error) {
	for id := range before.threads { // The order does not matter, because any missing thread fails.
		if _, ok := after.threads[id]; !ok {
			return usage{}, fmt.Errorf("thread %d exited during the measurement, so its CPU time is unknown", id)
		}
	}

	u := usage{elapsed: elapsed, kernel: time.Duration(after.kernelTicks-before.kernelTicks) * clockTick}
	for id, thread := range after.threads { // The order does not affect a sum.
		u.cpu += time.Duration(thread.RunningNanoseconds - before.threads[id].RunningNanoseconds)
		u.switches += thread.RunTimeslices - before.threads[id].RunTimeslices
	}
	return u, nil
}

func sampleUsage(pids []int) (usageSample, error) {
	s := usageSample{threads: make(map[int]procfs.ProcSchedstat)}
	for _, pid := range pids {
		if err := s.addProcess(pid); err != nil {
			return s, fmt.Errorf("reading the CPU time of process %d: %w", pid, err)
		}
	}
	return s, nil
}

func (s *usageSample) addProcess(pid int) error {
	process, err := procfs.NewProc(pid)
	if err != nil {
		return err
	}

	stat, err := process.Stat()
	if err != nil {
		return err
	}
	s.kernelTicks += stat.STime

	threads, err := procfs.AllThreads(pid)
	if err != nil {
		return err
	}
	for _, thread := range threads {
		s.threads[thread.PID], err = thread.Schedstat()
		if err != nil {
			return err
		}
	}
	return nil
}
