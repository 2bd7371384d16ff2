package trial

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"
)

// ResourceUsage is the resource use of a set of processes.
type ResourceUsage struct {
	// MemoryBytes is the average resident memory per process, in bytes. It excludes file-backed
	// pages, which the kernel can reclaim.
	MemoryBytes float64
	// CPUTime is the total CPU time of the processes.
	CPUTime time.Duration
}

// ReadResourceUsage reads the resource use of processes from /proc.
func ReadResourceUsage(pids []int) (u ResourceUsage, err error) {
	for _, pid := range pids {
		status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
		if err != nil {
			return u, err
		}

		stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
		if err != nil {
			return u, err
		}

		u.MemoryBytes += parseResidentMemory(string(status)) / float64(len(pids))
		u.CPUTime += parseCPUTime(string(stat))
	}
	return u, nil
}

// parseResidentMemory returns the anonymous and shared resident memory from the text of
// /proc/PID/status.
func parseResidentMemory(status string) (bytes float64) {
	for line := range strings.Lines(status) {
		name, value, _ := strings.Cut(line, ":")
		if name == "RssAnon" || name == "RssShmem" {
			// The kernel always prints a valid number.
			kib, _ := strconv.Atoi(strings.TrimSuffix(strings.TrimSpace(value), " kB"))
			bytes += float64(kib) * 1024
		}
	}
	return bytes
}

// parseCPUTime returns the user and system time from the text of /proc/PID/stat.
func parseCPUTime(stat string) time.Duration {
	// Linux reports CPU time in ticks of 1/100 s (USER_HZ) on all supported platforms.
	const tick = 10 * time.Millisecond
	// utime and stime are fields 12 and 13 after the process name, which may contain any character.
	fields := strings.Fields(stat[strings.LastIndexByte(stat, ')')+1:])
	user, _ := strconv.Atoi(fields[11])
	system, _ := strconv.Atoi(fields[12])
	return time.Duration(user+system) * tick
}
