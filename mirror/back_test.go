package mirror

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/internal/async"
	"github.com/multiraftd/multiraftd/mirror/copier"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/mirrortest"
)

// withPromotedTopic runs a test after "orders" was promoted with the cut 2 in partition 0.
func withPromotedTopic(t *testing.T, test func(t *testing.T, old, here *testCluster)) {
	withTwoClusters(t, 1, func(t *testing.T, old, here *testCluster) {
		old.Produce("orders", "a", "b")
		stop := here.follow(old, copier.Config{})
		here.AwaitCopyOf(old, "orders")
		stop()

		_, err := here.promote(old)
		testkit.Must(t, err)
		test(t, old, here)
	})
}

func (c *testCluster) goBack(old *testCluster, copied, verified int64) *BackResult {
	c.t.Helper()
	result, err := Back(c.t.Context(), c.withSource(old), nil)
	testkit.Must(c.t, err)
	if want := (BackTopic{"orders", copied, verified}); result.Topics[0] != want {
		c.t.Fatalf("Back() = %+v, want %+v", result, want)
	}
	return result
}

func (c *testCluster) wantBackError(old *testCluster, text string) {
	c.t.Helper()
	before := old.ordersWithoutOffsets()
	_, err := Back(c.t.Context(), c.withSource(old), nil)
	wantErrorWith(c.t, err, text)
	old.wantOrders(before)
}

func (c *testCluster) ordersWithoutOffsets() (records []client.Record) {
	r, err := c.NewReader(c.t.Context(), "orders", client.ReadConfig{})
	testkit.Must(c.t, err)
	defer r.Close()

	for record, err := range r.All(c.t.Context()) {
		testkit.Must(c.t, err)
		record.Offset = 0
		records = append(records, record)
	}
	return records
}

func (c *testCluster) wantOrders(want []client.Record) {
	c.t.Helper()
	if got := c.ordersWithoutOffsets(); !reflect.DeepEqual(got, want) {
		c.t.Fatalf("records = %v, want %v", got, want)
	}
}

func (c *testCluster) configureOrders(settings map[string]string) {
	_, err := c.AlterTopicWith(c.t.Context(), "orders", client.TopicChange{Settings: settings})
	testkit.Must(c.t, err)
}

func (c *testCluster) deleteOrdersBefore(offset int64) {
	var offsets kadm.Offsets
	offsets.AddOffset("orders", 0, offset, -1)
	resp, err := kadm.NewClient(c.withSource(c).Source.Client).DeleteRecords(c.t.Context(), offsets)
	testkit.Must(c.t, err)
	testkit.Must(c.t, resp.Error())
}

func wantFinding(t *testing.T, findings []Finding, text string) {
	t.Helper()
	if !strings.Contains(fmt.Sprint(findings), text) {
		t.Fatalf("findings = %v, want one that contains %q", findings, text)
	}
}

func TestBackTranslatesOffsetsAcrossGaps(t *testing.T) {
	withPromotedTopic(t, func(t *testing.T, old, here *testCluster) {
		here.beginTransaction("orders", "aborted")(kgo.TryAbort)
		here.Produce("orders", "c")
		here.beginTransaction("orders", "committed")(kgo.TryCommit)
		translated := []int64{0, 1, 2, 2, 2, 3, 4, 4}
		for offset := range translated {
			here.commit(fmt.Sprint(offset), int64(offset))
		}

		here.createTopic("new", 1)
		wantFinding(t, here.goBack(old, 2, 0).Notes, "topic new")
		for offset, want := range translated {
			old.wantCommitted(fmt.Sprint(offset), want)
		}

		here.Produce("orders", "d")
		here.goBack(old, 1, 2)
		old.wantOrders(here.ordersWithoutOffsets())

		// A repeated call does not disturb the clients that have resumed at the source.
		old.Produce("orders", "later")
		old.commit("7", 6)
		wantFinding(t, here.goBack(old, 0, 3).Notes, "later records")
		old.wantCommitted("7", 6)
	})
}

func TestBackPreparesBothTopics(t *testing.T) {
	withPromotedTopic(t, func(t *testing.T, old, here *testCluster) {
		old.configureOrders(map[string]string{"cleanup.policy": "compact", "message.timestamp.type": "LogAppendTime"})
		here.configureOrders(map[string]string{"cleanup.policy": "compact,delete", "retention.ms": "600000"})
		_, _, err := here.AddPartitions(t.Context(), "orders", 3)
		testkit.Must(t, err)
		_, err = here.AppendOnce(t.Context(), "orders", 2, client.Record{Key: []byte("tombstone")})
		testkit.Must(t, err)

		wantFinding(t, here.goBack(old, 1, 0).Notes, "message.timestamp.type=LogAppendTime")
		wantFinding(t, here.goBack(old, 0, 1).Notes, "min.compaction.lag.ms=0")
		old.AwaitCopyOf(here, "orders")
		if d := here.describe("orders"); d.GetCompacting() || d.GetRetentionMs() != 0 {
			t.Fatalf("topic = %v, want neither compaction nor retention", d)
		}
	})
}

func TestBackKeepsCompression(t *testing.T) {
	withPromotedTopic(t, func(t *testing.T, old, here *testCluster) {
		for i, codec := range []string{"zstd", "uncompressed", "lz4", "gzip", "snappy"} {
			here.configureOrders(map[string]string{"compression.type": codec})
			here.Produce("orders", strings.Repeat("compressible", 100))
			here.goBack(old, 1, int64(i))

			cfg := client.ReadConfig{From: client.Offset(int64(2 + i)), Compressed: true}
			r, err := old.NewReader(t.Context(), "orders", cfg)
			testkit.Must(t, err)
			batch, err := r.NextBatch(t.Context())
			testkit.Must(t, errors.Join(err, r.Close()))

			info, err := recordbatch.ParseStoredHeader(batch)
			got := recordbatch.Codec(info.Compression).String()
			if want := strings.Replace(codec, "uncompressed", "none", 1); err != nil || got != want {
				t.Errorf("codec at the source = %s, %v, want %s", got, err, want)
			}
		}
		old.wantOrders(here.ordersWithoutOffsets())
	})
}

func TestBackResumesAfterFailure(t *testing.T) {
	withPromotedTopic(t, func(t *testing.T, old, here *testCluster) {
		old.configureOrders(map[string]string{"max.message.bytes": "90"})
		here.Produce("orders", "c", "c", "a record that is too large for the source", "c")
		_, err := Back(t.Context(), here.withSource(old), nil)
		wantErrorWith(t, err, "offset 4 needs a higher max.message.bytes")

		old.configureOrders(map[string]string{"max.message.bytes": "1000"})
		old.deleteOrdersBefore(3)
		here.goBack(old, 2, 2)
		old.wantOrders(here.ordersWithoutOffsets()[3:])
	})
}

// A caller that read the source's end before another caller's writes must not store a duplicate.
func TestBackDeduplicatesStaleCaller(t *testing.T) {
	withPromotedTopic(t, func(t *testing.T, old, here *testCluster) {
		here.Produce("orders", slices.Repeat([]string{"same"}, 3)...)
		stale := &rollback{Pair: here.withSource(old)}
		testkit.Must(t, stale.selectTopics(t.Context(), nil))
		testkit.Must(t, stale.prepare(t.Context(), stale.topics[0]))
		log, err := stale.topics[0].partitions[0].openSourceLog(t.Context())
		testkit.Must(t, err)

		here.goBack(old, 3, 0)
		records := here.ordersWithoutOffsets()
		testkit.Must(t, log.write(t.Context(), records[2]))
		wantErrorWith(t, log.flush(t.Context()), "another mrctl mirror back")
		old.wantOrders(records)
	})
}

func TestBackRefusesForeignRecords(t *testing.T) {
	withPromotedTopic(t, func(t *testing.T, old, here *testCluster) {
		here.Produce("orders", "c", "d")
		old.Produce("orders", "c")
		here.wantBackError(old, "another producer has written")
	})
}

func TestBackReportsDeletedRecords(t *testing.T) {
	withPromotedTopic(t, func(t *testing.T, old, here *testCluster) {
		here.Produce("orders", "c", "c", "c")
		here.deleteOrdersBefore(3)
		wantFinding(t, here.goBack(old, 2, 0).Notes, "offsets 2 to 2 were deleted")

		here.deleteOrdersBefore(4)
		here.wantBackError(old, "deleted since an earlier run")
	})
}

func TestBackRefusesActiveProducers(t *testing.T) {
	withPromotedTopic(t, func(t *testing.T, old, here *testCluster) {
		end := here.beginTransaction("orders", "open")
		here.wantBackError(old, "open transaction")
		end(kgo.TryCommit)

		var producer sync.WaitGroup
		defer producer.Wait()
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		producer.Go(func() {
			for async.Sleep(ctx, backQuietPeriod/3) {
				here.Produce("orders", "c")
			}
		})
		here.wantBackError(old, "still writing")
	})
}

func TestBackSkipsGroupWithMembers(t *testing.T) {
	withPromotedTopic(t, func(t *testing.T, old, here *testCluster) {
		member, err := kgo.NewClient(
			kgo.SeedBrokers(old.Nodes.Configs[1].KafkaAddrs...),
			kgo.Dialer(testkit.NetworkOf(t).DialContext),
			kgo.ConsumerGroup("billing"), kgo.ConsumeTopics("orders"), kgo.DisableAutoCommit())
		testkit.Must(t, err)
		defer member.Close()
		testkit.Must(t, member.PollFetches(testkit.Context(t)).Err())

		here.Produce("orders", "c")
		here.commit("billing", 3)
		wantFinding(t, here.goBack(old, 1, 0).Problems, "members at the source")

		member.LeaveGroup()
		here.goBack(old, 0, 1)
		old.wantCommitted("billing", 3)
	})
}

// endHold lets retention and compaction apply to the promoted topic "orders".
func (c *testCluster) endHold() { c.configureOrders(map[string]string{"retention.ms": "86400000"}) }

func TestBackReportsExpiredTombstones(t *testing.T) {
	withPromotedTopic(t, func(t *testing.T, old, here *testCluster) {
		here.endHold()
		_, err := here.AlterTopicWith(t.Context(), "orders", client.TopicChange{Settings: map[string]string{
			"cleanup.policy": "compact", "delete.retention.ms": "1", "max.compaction.lag.ms": "1", "segment.ms": "1",
		}})
		testkit.Must(t, err)
		_, err = here.AppendOnce(t.Context(), "orders", 0, client.Record{Key: []byte("a")})
		testkit.Must(t, err)
		here.Produce("orders", "c")
		testkit.Eventually(t, "the tombstone has expired", func() bool {
			testkit.AdvanceClock(t, copier.RoundInterval)
			return len(here.ordersWithoutOffsets()) == 2
		}, 10*mirrortest.ReportDeadline)

		if result := here.goBack(old, 1, 0); !strings.Contains(fmt.Sprint(result.Problems), "tombstones") {
			t.Errorf("problems = %v, want one about tombstones", result.Problems)
		}
	})
}
