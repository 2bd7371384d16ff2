package mirror

import (
	"strings"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/internal/safety"
	"github.com/multiraftd/multiraftd/mirror/copier"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/test/testkit"
)

func TestOpenTransactionHoldsNoOtherTopic(t *testing.T) {
	withScene(t, func(s *scene) {
		s.old.createTopic("held", 1)
		s.old.Produce("held", "before")
		s.old.beginTransaction("held", "hangs")
		s.old.commit("billing", 2)
		inHeld := &multiraftv1.OffsetToCommit{TopicId: s.old.describe("held").GetTopicId(), Offset: 1}
		testkit.Must(s.t, s.old.CommitOffsets(s.t.Context(), "billing", inHeld))

		const reason = "topic held is not yet copied up to offset 2, because of an open transaction"
		s.here.awaitStatus("the wait has a reason and an age", func(status *multiraftv1.ListMirrorsResponse) bool {
			groups := status.GetGroups()
			return len(groups) == 1 && groups[0].GetWaitingMs() >= 10_000 &&
				strings.Contains(groups[0].GetWaitingReason(), reason)
		})
		wantText(s.t, s.forceDryRun().Obstacles, "billing lacks its last offsets")

		s.here.awaitGroupState(groupReady)
		s.awaitFinding("held waits for an open transaction")
		s.here.wantCommitted("billing", 1) // in "held", which is listed first

		result := s.force()
		wantText(s.t, result.Obstacles, "held waits for an open transaction")
		wantText(s.t, result.Obstacles, "the copied committed offsets are")
		if got := s.here.committed("billing"); got != 2 {
			s.t.Errorf("offset in orders = %d, want 2", got)
		}
	})
}

func (s *scene) forceDryRun() *Promotion {
	result, err := ForcePromote(s.t.Context(), s.here.Client, PromoteConfig{DryRun: true})
	testkit.Must(s.t, err)
	return result
}

func TestLagIsUnknownWithoutSource(t *testing.T) {
	withScene(t, func(s *scene) {
		s.here.awaitStatus("the topic is safe to promote", func(status *multiraftv1.ListMirrorsResponse) bool {
			return len(safety.Assess(status.GetTopics()[0], nil)) == 0
		})

		s.old.Nodes.Stop(1)
		s.wait(70 * time.Second)
		if r := s.status().GetTopics()[0].GetReport(); !r.GetLagUnknown() || r.GetLagMs() < 60_000 {
			s.t.Errorf("report after 70 s without the source = %v, want an unknown lag of over a minute", r)
		}
		s.old.Nodes.Start(1)
	})
}

func TestRunDeletesOffsetsOfDeletedGroup(t *testing.T) {
	withScene(t, func(s *scene) {
		for _, group := range []string{"replayed", "moved", "started"} {
			s.old.commit(group, 1)
		}
		s.wait(2 * copier.RoundInterval)
		s.here.commit("moved", 2)
		s.here.join("started")

		for _, group := range []string{"replayed", "moved", "started"} {
			s.old.deleteGroup(group)
		}
		s.wait(copier.SettingsInterval + 2*copier.RoundInterval)

		for group, want := range map[string]int64{"replayed": -1, "moved": 2, "started": 1} {
			if got := s.here.committed(group); got != want {
				s.t.Errorf("offset of %s = %d, want %d", group, got, want)
			}
		}
	})
}

func TestStandbyCopiesCompactionSwitch(t *testing.T) {
	withScene(t, func(s *scene) {
		s.stop()
		s.old.configureOrders(map[string]string{"cleanup.policy": "compact"})
		testkit.Must(s.t, s.old.SetCompaction(s.t.Context(), "orders", false))
		s.old.configureOrders(map[string]string{"max.compaction.lag.ms": "1000"})
		s.old.Produce("orders", "a", "a", "a")

		s.run(copier.Config{})
		s.wait(time.Minute)
		s.here.AwaitCopyOf(s.old, "orders")

		testkit.Must(s.t, s.old.SetCompaction(s.t.Context(), "orders", true))
		s.here.awaitRecordCount(2)
	})
}

// Kafka does not compact its active segment, which can be much older than the head here.
func TestMirrorKeepsSourcesActiveSegment(t *testing.T) {
	withScene(t, func(s *scene) {
		s.old.Produce("orders", "a", "a", "b")
		s.here.AwaitCopyOf(s.old, "orders")
		s.stop()

		compact := map[string]string{"cleanup.policy": "compact"}
		s.here.copyToOrders(compact)
		s.old.configureOrders(compact)
		s.wait(20 * time.Minute)
		s.old.awaitRecordCount(2)
		s.here.awaitRecordCount(5)
	})
}

// Kafka keeps the active segment of an idle topic for ever. This source does not, so the copier stops.
func TestMirrorKeepsTombstoneOfIdleTopic(t *testing.T) {
	for maxLag, want := range map[string]int{"9223372036854775807": 4, "10000": 3} {
		t.Run("max.compaction.lag.ms="+maxLag, func(t *testing.T) {
			withScene(t, func(s *scene) {
				s.old.put("a", nil)
				s.old.Produce("orders", "c")
				s.here.AwaitCopyOf(s.old, "orders")
				s.stop()

				s.here.copyToOrders(map[string]string{"cleanup.policy": "compact", "segment.ms": "10000",
					"delete.retention.ms": "1000", "max.compaction.lag.ms": maxLag})
				s.wait(2 * time.Minute)
				s.here.awaitRecordCount(want)
			})
		})
	}
}

// Kafka removes an expired tombstone from a closed segment only when new records start a pass.
func TestMirrorKeepsExpiredTombstoneOfClosedSegment(t *testing.T) {
	withScene(t, func(s *scene) {
		s.old.put("a", nil)
		s.wait(time.Minute)
		s.old.Produce("orders", "c")
		s.here.AwaitCopyOf(s.old, "orders")
		s.stop()

		s.here.copyToOrders(map[string]string{"cleanup.policy": "compact", "segment.ms": "2000",
			"delete.retention.ms": "1000", "min.cleanable.dirty.ratio": "0"})
		s.wait(2 * time.Minute)
		s.here.awaitRecordCount(3) // without the first value of "a"
	})
}
