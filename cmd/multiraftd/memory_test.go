package main

import (
	"errors"
	"log/slog"
	"math"
	"runtime/debug"
	"testing"

	"github.com/KimMachineGun/automemlimit/memlimit"
)

func TestSetGCPercentRespectsGOGC(t *testing.T) {
	before := debug.SetGCPercent(100)
	defer debug.SetGCPercent(before)

	t.Setenv("GOGC", "100")
	setGCPercent()
	if debug.SetGCPercent(100) != 100 {
		t.Error("setGCPercent() with GOGC=100 changed the GC percent, want it left at 100")
	}

	t.Setenv("GOGC", "")
	setGCPercent()
	if debug.SetGCPercent(100) != gcPercent {
		t.Errorf("setGCPercent() without GOGC did not set the GC percent to %d", gcPercent)
	}
}

func TestMemoryLimitPrecedence(t *testing.T) {
	const mib = 1 << 20
	before := debug.SetMemoryLimit(-1)
	defer debug.SetMemoryLimit(before)

	for name, test := range map[string]struct {
		set    int64
		found  uint64
		err    error
		given  int64 // the value of GOMEMLIMIT
		memory int64
		heap   int64
	}{
		"no limit": {err: memlimit.ErrNoLimit, given: math.MaxInt64, heap: math.MaxInt64},
		"no cgroups": {
			err:   memlimit.ErrCgroupsNotSupported,
			given: math.MaxInt64,
			heap:  math.MaxInt64,
		},
		"unparsable files": {err: errors.New("planted"), given: math.MaxInt64, heap: math.MaxInt64},
		"a container": {
			found:  500 * mib,
			given:  math.MaxInt64,
			memory: 500 * mib,
			heap:   350 * mib,
		},
		"--memory": {
			set:    1000 * mib,
			found:  500 * mib,
			given:  math.MaxInt64,
			memory: 1000 * mib,
			heap:   700 * mib,
		},
		"GOMEMLIMIT in a container": {
			found:  500 * mib,
			given:  280 * mib,
			memory: 400 * mib,
			heap:   280 * mib,
		},
		"a generous GOMEMLIMIT in a container": {
			found:  500 * mib,
			given:  480 * mib,
			memory: 500 * mib,
			heap:   480 * mib,
		},
		"GOMEMLIMIT alone": {
			err:    memlimit.ErrNoLimit,
			given:  280 * mib,
			memory: 400 * mib,
			heap:   280 * mib,
		},
	} {
		debug.SetMemoryLimit(test.given)
		memory := applyMemoryLimit(test.set, func() (uint64, error) { return test.found, test.err },
			slog.New(slog.DiscardHandler))
		if heap := debug.SetMemoryLimit(-1); memory != test.memory || heap != test.heap {
			t.Errorf("%s: applyMemoryLimit() = %d bytes with heap limit %d, want %d and %d",
				name, memory, heap, test.memory, test.heap)
		}
	}
}
