package mirror

import (
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/internal/mirror/safety"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// The first copier stores the higher retention, and is killed before it reaches the gap.
func TestNewCopierKnowsEarlierTombstoneRetention(t *testing.T) {
	withScene(t, func(s *scene) {
		s.expireUncopiedTombstone()
		s.old.configureOrders(eagerCompaction(86_400_000))
		s.here.copyToOrders(eagerCompaction(86_400_000))

		s.run(RunConfig{})
		s.wantAdvice(safety.Resync)
	})
}

func TestCaughtUpAtCoversUnfinishedBacklog(t *testing.T) {
	const storedAt = 900
	for name, tt := range map[string]struct {
		topic           *multiraftv1.MirroredTopic
		timestamp, want int64
	}{
		"not compacted":    {&multiraftv1.MirroredTopic{StartMs: 100}, 500, storedAt},
		"backlog":          {&multiraftv1.MirroredTopic{StartMs: 100, DeleteRetentionMs: new(int64(1))}, 500, 500},
		"first copy":       {&multiraftv1.MirroredTopic{StartMs: 700, DeleteRetentionMs: new(int64(1))}, 500, 700},
		"future timestamp": {&multiraftv1.MirroredTopic{DeleteRetentionMs: new(int64(1))}, 2000, storedAt},
		"existing topic": {
			&multiraftv1.MirroredTopic{StartMs: 700, Existed: true, DeleteRetentionMs: new(int64(1))}, 500, 500,
		},
	} {
		l := &localPartition{lastStoredAt: time.UnixMilli(storedAt), lastTimestampMillis: tt.timestamp}
		if got := l.caughtUpAt(tt.topic).UnixMilli(); got != tt.want {
			t.Errorf("%s: caughtUpAt() = %d, want %d", name, got, tt.want)
		}
	}
}
