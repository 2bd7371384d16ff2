package main

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"os"
	"runtime/debug"

	"github.com/KimMachineGun/automemlimit/memlimit"
)

const (
	memoryBytesMin = 256 << 20 // lowest value of --memory; a container's limit may be lower
	// heapLimitPercent is the share of the memory limit that becomes Go's soft memory limit. The
	// rest is for memory that Go does not count: socket buffers, dirty file pages and the binary.
	heapLimitPercent = 70
	// gcPercent is the default GOGC. Go's default of 100 would save a third of a busy node's
	// memory, but spends at least a tenth of the CPU time on garbage collection. The memory limit
	// applies in either case.
	gcPercent = 200
)

// setGCPercent applies gcPercent unless GOGC is set.
func setGCPercent() {
	if os.Getenv("GOGC") == "" {
		debug.SetGCPercent(gcPercent)
	}
}

// memoryBytes returns the --memory setting in bytes, or 0 for "auto".
func (e mergedSettings) memoryBytes() (int64, error) {
	text := e.String("memory")
	if text == "auto" {
		return 0, nil
	}
	n, err := parseBytes(text)
	if err != nil || n < memoryBytesMin {
		return 0, fmt.Errorf("%s %q: want auto, or a size of at least 256MiB (use a unit such as MiB, GiB or GB)", e.flagLabel("memory"), text)
	}
	return int64(n), nil
}

// limitMemory sets Go's soft memory limit and returns the node's memory budget in bytes, or 0 if
// there is no limit. The budget is the configured value (--memory) if that is nonzero, and
// otherwise the cgroup's limit. An explicit GOMEMLIMIT is left in place, and the budget is reduced
// to fit it.
func limitMemory(set int64, cgroup func() (uint64, error), logger *slog.Logger) int64 {
	setGCPercent()
	limit, heap := cmp.Or(set, containerMemory(cgroup, logger)), debug.SetMemoryLimit(-1)
	switch given := heap != math.MaxInt64; {
	case given && limit == 0:
		limit = heap / heapLimitPercent * 100
	case given:
		limit = min(limit, heap/heapLimitPercent*100)
	case limit == 0:
		return 0
	default:
		heap = limit / 100 * heapLimitPercent
		debug.SetMemoryLimit(heap)
	}
	logger.Info("memory limit applied", "bytes", limit, "go_heap_bytes_max", heap)
	return limit
}

// containerMemory returns the memory limit of the container or systemd unit, or 0 if there is none.
func containerMemory(cgroup func() (uint64, error), logger *slog.Logger) int64 {
	found, err := cgroup()
	if err != nil && !errors.Is(err, memlimit.ErrNoLimit) && !errors.Is(err, memlimit.ErrNoCgroup) && !errors.Is(err, memlimit.ErrCgroupsNotSupported) {
		logger.Warn("cannot determine the memory limit of the process: set --memory", "err", err)
	}
	if err != nil || found > math.MaxInt64 {
		return 0
	}
	return int64(found)
}
