package mirror

import (
	"errors"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/mirror/copier"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// deleteRecords deletes the oldest records of partition 0 of "orders".
func (c *testCluster) deleteRecords(before int64) {
	c.t.Helper()
	var offsets kadm.Offsets
	offsets.AddOffset("orders", 0, before, -1)
	resp, err := kadm.NewClient(c.withSource(c).Source.Client).DeleteRecords(c.t.Context(), offsets)
	testkit.Must(c.t, errors.Join(err, resp.Error()))
}

// withRunningMirror runs a test once one record of "orders" has been copied.
func withRunningMirror(t *testing.T, test func(t *testing.T, old, here *testCluster, stop func())) {
	withTwoClusters(t, 1, func(t *testing.T, old, here *testCluster) {
		old.Produce("orders", "first")
		stop := here.follow(old, copier.Config{})
		here.AwaitCopyOf(old, "orders")
		test(t, old, here, stop)
	})
}

func TestReportsMissedRecords(t *testing.T) {
	withRunningMirror(t, func(t *testing.T, old, here *testCluster, stop func()) {
		stop()
		here.awaitProblem("orders", "no copier has sent a report")
		old.Produce("orders", "missed", "missed too", "kept")
		old.deleteRecords(3)

		stop = here.follow(old, copier.Config{})
		here.AwaitCopyOf(old, "orders")

		// The finding outlives the copier and the node.
		stop()
		here.Nodes.Stop(1)
		here.Nodes.Start(1)
		here.awaitProblem("partition 0 of mirrored topic orders", "offsets 1 to 2")
	})
}

func TestReportsDivergence(t *testing.T) {
	withRunningMirror(t, func(t *testing.T, old, here *testCluster, stop func()) {
		stop()
		here.AddLostRecord(1)
		stop = here.follow(old, copier.Config{})
		here.awaitProblem("orders", "the source ends at offset 1, and the copy at offset 2")

		// Promote compares the logs itself.
		stop()
		old.Produce("orders", "other")
		_, err := here.promote(old)
		wantErrorWith(t, err, "differ at offset 1")

		old.Produce("orders", "later")
		stop = here.follow(old, copier.Config{})
		here.awaitProblem("orders has diverged", "offset 1")

		// The partition stays as it is, even when the evidence has expired.
		stop()
		old.deleteRecords(2)
		here.follow(old, copier.Config{})
		testkit.AdvanceClock(t, 3*copier.RoundInterval)
		if p := here.describe("orders").GetPartitions()[0]; p.GetLogStart() != 0 || p.GetHighWatermark() != 2 {
			t.Fatalf("diverged partition = %v, want the offsets 0 to 2", p)
		}

		_, err = here.DeleteTopic(t.Context(), "orders")
		testkit.Must(t, err)
		here.AwaitCopyOf(old, "orders")
		here.awaitNoProblem()
	})
}

func TestReportsRecreatedSourceTopic(t *testing.T) {
	withRunningMirror(t, func(t *testing.T, old, here *testCluster, _ func()) {
		want, err := here.Dump("orders")
		testkit.Must(t, err)

		_, err = old.DeleteTopic(t.Context(), "orders")
		testkit.Must(t, err)
		here.awaitProblem("orders", "source topic was deleted")

		old.createTopic("orders", 2)
		old.Produce("orders", "x", "y", "z")
		old.deleteRecords(2)
		here.awaitProblem("orders", "created again")
		testkit.AdvanceClock(t, 2*copier.RoundInterval)

		if got, err := here.Dump("orders"); got != want {
			t.Errorf("copy = %s, %v, want it unchanged: %s", got, err, want)
		}
		_, err = here.promote(old)
		wantErrorWith(t, err, "created again")
	})
}

func TestReportsWriteAfterPromotion(t *testing.T) {
	withRunningMirror(t, func(t *testing.T, old, here *testCluster, _ func()) {
		_, err := here.promote(old)
		testkit.Must(t, err)

		old.Produce("orders", "late", "later")
		old.commit("billing", 3)
		here.awaitProblem("orders was written at the source", "2 offsets")
		here.awaitGroupState(groupReady)
		here.wantCommitted("billing", 1)

		_, err = here.AppendAt(t.Context(), "orders", 0, 1, client.Record{})
		testkit.Must(t, err)
	})
}

func TestForcePromoteWithoutSource(t *testing.T) {
	withRunningMirror(t, func(t *testing.T, old, here *testCluster, _ func()) {
		old.commit("billing", 0)
		here.awaitGroupState(groupReady)
		old.Nodes.Stop(1)
		here.awaitProblem("list the source's topics")

		_, err := ForcePromote(t.Context(), here.Client, PromoteConfig{Topics: []string{"orders", "typo"}})
		wantErrorWith(t, err, `"typo" is not mirrored`)

		result, err := ForcePromote(t.Context(), here.Client, PromoteConfig{})
		testkit.Must(t, err)
		if got := result.Topics[0]; got.GetCut()[0] != 1 || got.GetReport() == nil {
			t.Fatalf("promoted topic = %v, want the cut 1 and the last report", got)
		}
		here.Produce("orders", "new")
		here.awaitNoProblem()

		old.Nodes.Start(1)
		old.Produce("orders", "output")
		old.commit("billing", 1)
		here.awaitProblem("orders was written at the source")
		testkit.AdvanceClock(t, 2*copier.RoundInterval)
		here.wantCommitted("billing", 0)
	})
}

func TestForcePromoteListsOmissionsAfterCopierStops(t *testing.T) {
	withScene(t, func(s *scene) {
		s.here.createTopic("payments", 1)
		s.old.createTopic("payments", 1)
		s.here.awaitProblem("payments is not mirrored")

		s.stop()
		s.wait(2 * time.Minute)
		wantText(s.t, s.force().Obstacles, "payments is not mirrored")
		s.here.awaitNoProblem()
	})
}

func TestReportsExistingTopic(t *testing.T) {
	withTwoClusters(t, 1, func(t *testing.T, old, here *testCluster) {
		old.Produce("orders", "a", "b")
		here.createTopic("orders", 2)
		end := here.beginTransaction("orders", "other")

		stop := here.follow(old, copier.Config{})
		here.awaitProblem("orders is not mirrored", "already has a topic")
		stop()

		here.follow(old, copier.Config{Existing: true})
		here.awaitProblem("orders is not mirrored", "open transaction")
		end(kgo.TryCommit)
		here.awaitProblem("orders is not mirrored", "differ at offset 0")
		here.Produce("orders", "still writable")
	})
}

func TestReportsExpiringTombstones(t *testing.T) {
	withRunningMirror(t, func(t *testing.T, old, here *testCluster, _ func()) {
		end := old.beginTransaction("orders", "blocks the mirror")
		settings := map[string]string{"cleanup.policy": "compact", "delete.retention.ms": "20000"}
		_, err := old.AlterTopicWith(t.Context(), "orders", client.TopicChange{Settings: settings})
		testkit.Must(t, err)

		here.awaitProblem("orders", "delete.retention.ms")
		end(kgo.TryCommit)
		here.awaitNoProblem()
	})
}

// Following the source would delete records that nothing has shown to be copies.
func TestExistingNeedsCommonRecord(t *testing.T) {
	withTwoClusters(t, 1, func(t *testing.T, old, here *testCluster) {
		old.Produce("orders", "a", "b", "c")
		old.deleteRecords(2)
		here.createTopic("orders", 2)
		here.Produce("orders", "unrelated")

		here.follow(old, copier.Config{Existing: true})
		here.awaitProblem("orders is not mirrored", "no longer has any of the last records")
	})
}

// A checkpoint that waits for another topic must not replace the offsets that Promote has stored.
func TestPromoteOutdatesCheckpoint(t *testing.T) {
	withRunningMirror(t, func(t *testing.T, old, here *testCluster, _ func()) {
		old.createTopic("slow", 1)
		endFirst := old.beginTransaction("slow", "first")
		old.commit("billing", 0)
		here.awaitGroupState(groupWaiting)

		old.beginTransaction("orders", "more")(kgo.TryCommit)
		old.commit("billing", 1)
		old.createTopic("slower", 1)
		old.beginTransaction("slower", "second")
		_, err := here.promote(old, "orders")
		testkit.Must(t, err)

		testkit.AdvanceClock(t, copier.RoundInterval)
		endFirst(kgo.TryCommit)
		testkit.AdvanceClock(t, 2*copier.RoundInterval)
		here.wantCommitted("billing", 1)
	})
}
