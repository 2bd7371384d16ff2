package mirror

import (
	"testing"

	"github.com/multiraftd/multiraftd/internal/safety"
	"github.com/multiraftd/multiraftd/mirror/copier"
)

// The copier never sees the low retention.
func TestCopierFindsTombstoneLostWhileItWasDown(t *testing.T) {
	for _, policy := range []string{"compact", "delete"} {
		t.Run(policy, func(t *testing.T) {
			withScene(t, func(s *scene) {
				s.old.configureOrders(eagerCompaction(86_400_000))
				s.wait(copier.SettingsInterval + copier.RoundInterval)
				s.stop()

				s.old.configureOrders(eagerCompaction(1000))
				s.old.put("a", nil)
				s.old.Produce("orders", "c")
				s.old.awaitRecordCount(2)
				s.old.configureOrders(map[string]string{"delete.retention.ms": "86400000", "cleanup.policy": policy})

				s.run(copier.Config{})
				s.wantAdvice(safety.Resync)
			})
		})
	}
}

// compactUncopiedValue leaves a gap at the source that hides no tombstone.
func (s *scene) compactUncopiedValue() {
	s.old.configureOrders(eagerCompaction(86_400_000))
	s.stop()
	s.old.put("a", []byte("first"))
	s.old.put("a", []byte("second"))
	s.old.Produce("orders", "c")
	s.old.awaitRecordCount(3)
}
