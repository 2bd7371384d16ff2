package dispatch

import (
	"testing"

	"github.com/multiraftd/multiraftd/actors"
)

// A node that was upgraded and then stopped for two days must not finalize the upgrade at its start.
func TestReportCountsOnlyUptime(t *testing.T) {
	clock := &coreRig{wall: 48 * 3600 * 1000, steady: 7000}
	r := newRouter(Config{KnownSince: 1, Replica: actors.ReplicaConfig{Clock: clock}, clock: clock})
	r.reports.started = 2000
	if got := r.reports.nodeReport().GetKnownSeconds(); got != 5 {
		t.Errorf("reported %d seconds, want 5", got)
	}
}
