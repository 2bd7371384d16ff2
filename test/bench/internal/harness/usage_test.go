package harness

import (
	"os"
	"testing"
	"time"

	"github.com/prometheus/procfs"
)

func TestUsageParsesProcFiles(t *testing.T) {
	status := procfs.ProcStatus{VmHWM: 950, VmRSS: 900, RssAnon: 500, RssFile: 388, RssShmem: 12}
	var got ResourceUsage
	for range 2 {
		got.add(status, procfs.ProcStat{UTime: 250, STime: 50, CUTime: 7}, 2)
	}
	if want := (ResourceUsage{MemoryBytes: 512, PeakResidentBytes: 950, CPUTime: 6 * time.Second}); got != want {
		t.Errorf("usage of two equal processes = %+v, want %+v", got, want)
	}

	if u, err := ReadResourceUsage([]int{os.Getpid()}); err != nil || u.MemoryBytes == 0 {
		t.Errorf("ReadResourceUsage(this process) = %+v, %v, want non-zero MemoryBytes", u, err)
	}
}
