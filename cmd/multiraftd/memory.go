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
	// memoryBytesMin is the lowest value that --memory accepts. It does not apply to a limit that
	// is detected from the container.
	memoryBytesMin = 256 << 20
	// heapLimitPercent is the share of the node's memory limit that becomes Go's soft memory limit.
	// The rest is for memory that Go does not count: socket buffers, dirty file pages and the
	// binary.
	heapLimitPercent = 70
	// gcPercent is the node's default GOGC. With Go's default of 100, a busy node would use a third
	// less memory but spend at least 10% of its CPU time on garbage collection. The memory limit
	// applies at any GOGC.
	gcPercent = 200
)

// setGCPercent applies gcPercent unless GOGC is set.
func setGCPercent() {
	if os.Getenv("GOGC") == "" {
		debug.SetGCPercent(gcPercent)
	}
}

// memoryLimitBytes returns the --memory setting in bytes, or 0 for "auto".
func (e mergedSettings) memoryLimitBytes() (int64, error) {
	text := e.Text("memory")
	if text == "auto" {
		return 0, nil
	}

	n, err := parseByteSize(text)
	if err != nil {
		return 0, fmt.Errorf("%s %q: %w, or auto", e.flagNameWithSource("memory"), text, err)
	}
	if n < memoryBytesMin {
		return 0, fmt.Errorf("%s %q: want auto, or a size of at least 256MiB (use a unit such as MiB, GiB or GB)",
			e.flagNameWithSource("memory"), text)
	}
	return int64(n), nil
}

// applyMemoryLimit sets Go's soft memory limit. It returns how many bytes the node may use in
// total, or 0 if there is no limit. That total is configuredBytes (--memory) if nonzero, and
// otherwise the cgroup's limit.
//
// If GOMEMLIMIT is set, applyMemoryLimit leaves Go's limit unchanged, and lowers the returned total
// to match it if necessary.
func applyMemoryLimit(configuredBytes int64, readCgroupLimit func() (uint64, error), logger *slog.Logger) int64 {
	setGCPercent()
	limit := cmp.Or(configuredBytes, containerMemoryLimit(readCgroupLimit, logger))
	heap := debug.SetMemoryLimit(-1)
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

// containerMemoryLimit returns the memory limit of the container or systemd unit in bytes, or 0 if
// there is none.
func containerMemoryLimit(readCgroupLimit func() (uint64, error), logger *slog.Logger) int64 {
	found, err := readCgroupLimit()
	if err != nil && !errors.Is(err, memlimit.ErrNoLimit) && !errors.Is(err, memlimit.ErrNoCgroup) &&
		!errors.Is(err, memlimit.ErrCgroupsNotSupported) {
		logger.Warn("cannot determine the memory limit of the process: set --memory", "err", err)
	}
	if err != nil || found > math.MaxInt64 {
		return 0
	}
	return int64(found)
}
