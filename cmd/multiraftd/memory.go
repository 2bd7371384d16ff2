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
	memoryMin = 256 << 20 // that can be set; a container may have less
	// goPercent is how much of the memory Go may use before it collects garbage all the time. The rest is for what it does not
	// count: buffers of sockets, pages of files that are being written, the program itself.
	goPercent = 70
	// gcPercent is how much garbage may come to what is in use before it is collected, in percent of that. With Go's 100 a tenth of the
	// processor's time went there, more with thousands of partitions, and a busy node took a third less memory. A limit holds all the same.
	gcPercent = 200
)

// collectLater sets gcPercent, unless somebody has given a GOGC.
func collectLater() {
	if os.Getenv("GOGC") == "" {
		debug.SetGCPercent(gcPercent)
	}
}

// memory is what the setting says; 0 = what the process runs under does.
func (e effective) memory() (int64, error) {
	text := e.String("memory")
	if text == "auto" {
		return 0, nil
	}
	n, err := parseBytes(text)
	if err != nil || n < memoryMin {
		return 0, fmt.Errorf("%s %q: want auto, or a size of at least 256MiB (use a unit such as MiB, GiB or GB)", e.at("memory"), text)
	}
	return int64(n), nil
}

// limitMemory keeps Go's heap below what the process may use, and returns that; 0 = all that the machine has. A GOMEMLIMIT that
// somebody has given stays, and the node is not larger than fits into it.
func limitMemory(set int64, cgroup func() (uint64, error), logger *slog.Logger) int64 {
	collectLater()
	limit, heap := cmp.Or(set, containerMemory(cgroup, logger)), debug.SetMemoryLimit(-1)
	switch given := heap != math.MaxInt64; {
	case given && limit == 0:
		limit = heap / goPercent * 100
	case given:
		limit = min(limit, heap/goPercent*100)
	case limit == 0:
		return 0
	default:
		heap = limit / 100 * goPercent
		debug.SetMemoryLimit(heap)
	}
	logger.Info("memory limit applied", "bytes", limit, "go_heap_bytes_max", heap)
	return limit
}

// containerMemory is the limit of the container or unit that the process is in; 0 = there is none.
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
