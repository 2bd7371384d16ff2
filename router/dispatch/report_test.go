package dispatch

import (
	"testing"

	"github.com/multiraftd/multiraftd/actors"
)

// An upgrade is finalized automatically after the nodes have run the new build for some time. That
// time must not include the two days for which this test's node was stopped.
func TestAutoFinalizeDelayExcludesDowntime(t *testing.T) {
	clock := &coreFixture{wallMillis: 48 * 3600 * 1000, monotonicMillis: 7000}
	r := newRouter(Config{KnownSince: 1, Replica: actors.ReplicaConfig{Clock: clock}, monotonicClock: clock})
	r.statusReporter.nodeStartedAtMillis = 2000
	if got := r.statusReporter.buildNodeReport().GetKnownSeconds(); got != 5 {
		t.Errorf("node report KnownSeconds after 2 days down and 5 s up = %d, want 5", got)
	}
}
