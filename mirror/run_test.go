package mirror

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/mirror/clusters"
	"github.com/multiraftd/multiraftd/mirror/copier"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/test/testkit"
)

const (
	groupWaiting = multiraftv1.MirrorGroupState_MIRROR_GROUP_STATE_WAITING
	groupReady   = multiraftv1.MirrorGroupState_MIRROR_GROUP_STATE_READY
	groupMoved   = multiraftv1.MirrorGroupState_MIRROR_GROUP_STATE_MOVED
)

// beginTransaction writes one record to partition 0 in a new transaction.
func (c *testCluster) beginTransaction(topic, value string) (end func(kgo.TransactionEndTry)) {
	c.t.Helper()
	producer, err := kgo.NewClient(
		kgo.SeedBrokers(c.Nodes.Configs[1].KafkaAddrs...),
		kgo.Dialer(testkit.NetworkOf(c.t).DialContext),
		kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.TransactionalID(value),
		kgo.TransactionTimeout(10*time.Minute))
	testkit.Must(c.t, err)
	c.t.Cleanup(producer.Close)

	testkit.Must(c.t, producer.BeginTransaction())
	testkit.Must(c.t, producer.ProduceSync(c.t.Context(), &kgo.Record{Topic: topic, Value: []byte(value)}).FirstErr())
	return func(result kgo.TransactionEndTry) {
		testkit.Must(c.t, producer.EndTransaction(c.t.Context(), result))
		testkit.Eventually(c.t, "the marker is stored", func() bool {
			p := c.describe(topic).GetPartitions()[0]
			return p.GetLastStableOffset() == p.GetHighWatermark()
		})
	}
}

func TestMigration(t *testing.T) {
	withTwoClusters(t, 1, func(t *testing.T, old, here *testCluster) {
		old.Produce("orders", "a", "b")
		old.beginTransaction("orders", "committed")(kgo.TryCommit)
		old.beginTransaction("orders", "aborted")(kgo.TryAbort)
		old.commit("billing", 1)

		stop := here.follow(old, copier.Config{})
		here.AwaitCopyOf(old, "orders")
		here.awaitGroupState(groupReady)
		here.wantCommitted("billing", 1)

		ctx, cancel := context.WithTimeout(t.Context(), 1100*time.Millisecond)
		defer cancel()
		if _, err := here.AppendOnce(ctx, "orders", 0, client.Record{}); !errors.Is(err, client.TopicReadOnly) {
			t.Fatalf("append before the promotion: error = %v, want TopicReadOnly", err)
		}

		// Promote copies the last offsets itself, and can be repeated.
		stop()
		old.commit("billing", 6)
		for range 2 {
			result, err := here.promote(old)
			testkit.Must(t, err)
			if got := result.Topics[0].GetCut(); !slices.Equal(got, []int64{6, 0}) {
				t.Fatalf("cut = %v, want [6 0]", got)
			}
		}

		here.wantCommitted("billing", 6)
		_, err := here.AppendAt(t.Context(), "orders", 0, 6, client.Record{})
		testkit.Must(t, err)
	})
}

func TestRunFollowsTopicChanges(t *testing.T) {
	withTwoClusters(t, 1, func(t *testing.T, old, here *testCluster) {
		here.follow(old, copier.Config{Topics: clusters.Filter{Include: patterns(t, "order|orders", "pay.*")}})
		here.AwaitCopyOf(old, "orders")

		old.createTopic("payments", 1)
		old.createTopic("orders-old", 1)
		old.Produce("orders", "a", "b", "c")
		old.Produce("payments", "p")
		_, _, err := old.AddPartitions(t.Context(), "orders", 3)
		testkit.Must(t, err)
		here.AwaitCopyOf(old, "payments")
		here.AwaitCopyOf(old, "orders")

		old.deleteRecords(2)
		here.AwaitCopyOf(old, "orders")

		change := client.TopicChange{Settings: map[string]string{"retention.ms": "7200000"}}
		_, err = old.AlterTopicWith(t.Context(), "orders", change)
		testkit.Must(t, err)
		testkit.AdvanceClock(t, copier.SettingsInterval+copier.RoundInterval)

		if got := here.describe("orders").GetRetentionMs(); got != 7200000 {
			t.Errorf("retention = %d ms, want 7200000", got)
		}
		if _, err := here.Describe(t.Context(), "orders-old", false); !errors.Is(err, client.UnknownTopic) {
			t.Errorf("describing a topic outside the filter: error = %v, want UnknownTopic", err)
		}
		here.awaitNoProblem()
	})
}

// An input offset waits for the output, even in a topic that was created just before the commit.
func TestRunHoldsOffsetsForOutput(t *testing.T) {
	withTwoClusters(t, 1, func(t *testing.T, old, here *testCluster) {
		old.Produce("orders", "a", "b", "c")
		old.commit("billing", 1)
		here.follow(old, copier.Config{})
		here.awaitGroupState(groupReady)

		old.createTopic("invoices", 1)
		end := old.beginTransaction("invoices", "blocks the mirror")
		old.Produce("invoices", "output")
		old.commit("billing", 2)
		testkit.AdvanceClock(t, 3*copier.RoundInterval)
		here.awaitGroupState(groupWaiting)
		here.wantCommitted("billing", 1)

		_, err := here.promote(old)
		wantErrorWith(t, err, "invoices waits for an open transaction at the source: partition 0 ends at offset 0 here")

		end(kgo.TryAbort)
		here.awaitGroupState(groupReady)
		here.wantCommitted("billing", 2)

		here.commit("billing", 0)
		old.commit("billing", 3)
		here.awaitGroupState(groupMoved)
		here.wantCommitted("billing", 0)
	})
}

func TestRunLimitsRateAndShowsProgress(t *testing.T) {
	withTwoClusters(t, 1, func(t *testing.T, old, here *testCluster) {
		for range 30 {
			old.Produce("orders", strings.Repeat("x", 1000)) // 3 KB
		}

		start := time.Now()
		here.follow(old, copier.Config{BytesPerSecond: 3100})
		here.awaitStatus("the status predicts the end after about 30 s", func(s *multiraftv1.ListMirrorsResponse) bool {
			if len(s.GetTopics()) == 0 {
				return false
			}
			r := s.GetTopics()[0].GetReport()
			end := time.Since(start) + time.Duration(r.GetRemainingMs())*time.Millisecond
			return r.GetLag() > 10 && r.GetSourceOffsets() == 30 && (end-30*time.Second).Abs() < 5*time.Second
		})

		here.AwaitCopyOf(old, "orders")
		if took := time.Since(start); took < 27*time.Second {
			t.Errorf("the copy took %v, want about 30s", took)
		}
	})
}

func TestTwoCopiersThroughRestarts(t *testing.T) {
	testkit.Integration(t)
	withTwoClusters(t, 3, func(t *testing.T, old, here *testCluster) {
		here.follow(old, copier.Config{})
		here.follow(old, copier.Config{})
		here.AwaitCopyOf(old, "orders")

		for _, cluster := range []*testCluster{here, old} {
			for _, id := range cluster.Nodes.IDs() {
				old.Produce("orders", "before")
				cluster.Nodes.Stop(id)
				for i := range 5 {
					testkit.AdvanceClock(t, time.Second)
					old.Produce("orders", fmt.Sprint(id, i))
				}

				here.AwaitCopyOf(old, "orders")
				cluster.Nodes.Start(id)
			}
		}

		here.awaitNoProblem()
		other := make(chan error)
		go func() {
			_, err := here.promote(old)
			other <- err
		}()
		_, err := here.promote(old, "orders")
		testkit.Must(t, errors.Join(err, <-other))
	})
}

func TestExistingSwitchesOverAndBack(t *testing.T) {
	withTwoClusters(t, 1, func(t *testing.T, primary, standby *testCluster) {
		for round := range int64(3) {
			primary.Produce("orders", fmt.Sprint(round))
			primary.commit("billing", round+1)
			testkit.AdvanceClock(t, time.Second)

			stop := standby.follow(primary, copier.Config{Existing: true})
			standby.AwaitCopyOf(primary, "orders")
			standby.awaitGroupState(groupReady)
			_, err := standby.promote(primary)
			testkit.Must(t, err)
			standby.wantCommitted("billing", round+1)

			testkit.AdvanceClock(t, copier.SettingsInterval+copier.RoundInterval)
			if standby.describe("orders").GetFollowing() {
				t.Fatal("the running copier has undone the promotion")
			}

			stop()
			stop = standby.follow(primary, copier.Config{Existing: true})
			testkit.AdvanceClock(t, 2*copier.RoundInterval)
			if standby.describe("orders").GetFollowing() {
				t.Fatal("the restarted copier has undone the promotion")
			}

			stop()
			primary, standby = standby, primary
		}
	})
}

func TestRunRejectsItsOwnCluster(t *testing.T) {
	withTwoClusters(t, 1, func(t *testing.T, old, _ *testCluster) {
		err := copier.Run(t.Context(), old.withSource(old), copier.Config{Existing: true})
		wantErrorWith(t, err, "this cluster itself")
	})
}
