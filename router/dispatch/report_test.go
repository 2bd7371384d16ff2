package dispatch

import (
	"testing"

	"github.com/multiraftd/multiraftd/actors"
)

// A node that was upgraded and then stopped for two days must not finalize the upgrade on startup.
func TestUpgradeDelayCountsOnlyUptime(t *testing.T) {
	clock := &coreFixture{wallMillis: 48 * 3600 * 1000, monotonicMillis: 7000}
	r := newRouter(Config{KnownSince: 1, Replica: actors.ReplicaConfig{Clock: clock}, clock: clock})
	r.reporter.startedAtMillis = 2000
	if got := r.reporter.buildNodeReport().GetKnownSeconds(); got != 5 {
		t.Errorf("reported %d seconds, want 5", got)
	}
}
