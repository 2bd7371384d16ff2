package grpc

import (
	"math"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/test/bench/internal/harness"
)

func TestResourceUsageCountsOnlyTheLoad(t *testing.T) {
	// These rates imply records of 1,000 B, so the load wrote 1 MB of record values in total.
	f := loadResults{Records: 1000, RecordsPerS: 500, MBPerS: 0.5}
	f.setResourceUsage(resourceUsageSample{harness.ResourceUsage{MemoryBytes: 9e6, CPUTime: time.Second}, 5e6},
		resourceUsageSample{harness.ResourceUsage{MemoryBytes: 7e6, CPUTime: 3 * time.Second}, 14e6}, 3)
	if f.MemoryMB != 7 || f.CPUMicrosPerRecord != 2000 || math.Abs(f.WriteAmplification-3) > 1e-9 {
		t.Errorf(
			"results after setResourceUsage = %+v, want MemoryMB 7, CPUMicrosPerRecord 2000 and "+
				"WriteAmplification 3", f)
	}
}
