package mirror

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/mirror/copier"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// produceWithGaps adds six offsets to partition 0 of "orders": the key "a", a gap of two, the key
// "b", and another gap of two.
func (c *testCluster) produceWithGaps() {
	c.t.Helper()
	ctx := testkit.Context(c.t)
	producer, err := kgo.NewClient(
		kgo.SeedBrokers(c.Nodes.Configs[1].KafkaAddrs...),
		kgo.Dialer(testkit.NetworkOf(c.t).DialContext),
		kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.DefaultProduceTopic("orders"),
		kgo.TransactionalID("gaps"))
	testkit.Must(c.t, err)
	defer producer.Close()

	for _, key := range []string{"a", "b"} {
		c.Produce("orders", key)
		testkit.Must(c.t, producer.BeginTransaction())
		testkit.Must(c.t, producer.ProduceSync(ctx, kgo.KeyStringRecord(key, "aborted")).FirstErr())
		testkit.Must(c.t, producer.EndTransaction(ctx, kgo.TryAbort))
		testkit.Eventually(c.t, "the marker is stored", func() bool {
			p := c.firstPartition()
			return p.GetLastStableOffset() == p.GetHighWatermark()
		})
	}
}

func (c *testCluster) firstPartition() *multiraftv1.PartitionInfo {
	c.t.Helper()
	return c.describe("orders").GetPartitions()[0]
}

// withGaps runs a test once a cluster of the given size has copied the output of produceWithGaps.
func withGaps(t *testing.T, size int, test func(t *testing.T, old, here *testCluster, stop func())) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClockUpTo(t, 30*time.Minute, func(t *testing.T) {
		old, here := startTestCluster(t, 1), startTestCluster(t, size)
		old.createTopic("orders", 1)
		old.produceWithGaps()

		stop := here.follow(old, copier.Config{})
		here.AwaitCopyOf(old, "orders")
		test(t, old, here, stop)
	})
}

// wantWorkingMirror checks that "orders" is read-only, still follows, and can be promoted.
func (c *testCluster) wantWorkingMirror(old *testCluster) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), 1100*time.Millisecond)
	defer cancel()

	_, err := c.AppendOnce(ctx, "orders", 0, client.Record{Key: []byte("early")})
	if !errors.Is(err, client.TopicReadOnly) {
		c.t.Fatalf("append before the promotion: error = %v, want TopicReadOnly", err)
	}

	old.produceWithGaps()
	c.AwaitCopyOf(old, "orders")
	c.awaitNoProblem()
	_, err = c.promote(old)
	testkit.Must(c.t, err)

	end := old.firstPartition().GetHighWatermark()
	_, err = c.AppendAt(testkit.Context(c.t), "orders", 0, end, client.Record{Key: []byte("promoted")})
	testkit.Must(c.t, err)
}

// installedSnapshots returns the line of a node's metrics that counts installed snapshots.
func (c *testCluster) installedSnapshots(id raftcore.NodeID) string {
	c.t.Helper()
	transport := &http.Transport{DialContext: testkit.NetworkOf(c.t).DialContext, DisableKeepAlives: true}
	resp, err := (&http.Client{Transport: transport}).Get("http://" + c.Nodes.Configs[id].HTTPAddr + "/metrics")
	testkit.Must(c.t, err)

	page, err := io.ReadAll(resp.Body)
	testkit.Must(c.t, errors.Join(err, resp.Body.Close()))
	return string(regexp.MustCompile(`(?m)^multiraft_replica_snapshots_installed_total.*`).Find(page))
}

// The only replica moves, so every later read comes from the snapshot.
func TestMirrorSurvivesReplicaMove(t *testing.T) {
	withGaps(t, 1, func(t *testing.T, old, here *testCluster, _ func()) {
		old.produceWithGaps()
		old.deleteRecords(5) // inside a gap
		here.AwaitCopyOf(old, "orders")

		here.Nodes.AddNode()
		testkit.AdvanceClock(t, 20*time.Second) // the node receives the internal Raft groups
		before := here.installedSnapshots(2)

		_, err := here.MovePartition(t.Context(), "orders", 0, []uint64{2})
		testkit.Must(t, err)
		here.Await("node 2 leads, and has installed a snapshot", func() error {
			p, after := here.firstPartition(), here.installedSnapshots(2)
			if p.GetLeader() != 2 || after == before {
				return fmt.Errorf("partition = %v, metric = %q", p, after)
			}
			return nil
		})

		here.AwaitCopyOf(old, "orders")
		here.Nodes.Stop(2)
		here.Nodes.Start(2)
		here.AwaitCopyOf(old, "orders")
		here.wantWorkingMirror(old)
	})
}

func (c *testCluster) awaitRecordCount(want int) {
	c.t.Helper()
	c.Await(fmt.Sprintf("%d records remain", want), func() error {
		got, err := c.Dump("orders")
		if err == nil && strings.Count(got, "@") != want {
			err = fmt.Errorf("topic = %s", got)
		}
		return err
	})
}

// A copier that starts must not take a record that only one side has compacted for a divergence.
func TestMirrorSurvivesCompaction(t *testing.T) {
	for _, sides := range [][]string{{"source"}, {"here"}, {"source", "here"}} {
		t.Run(strings.Join(sides, "+"), func(t *testing.T) {
			withGaps(t, 1, func(t *testing.T, old, here *testCluster, stop func()) {
				old.configureOrders(map[string]string{"cleanup.policy": "compact", "min.compaction.lag.ms": "3600000"})
				old.produceWithGaps()
				testkit.AdvanceClock(t, copier.SettingsInterval+copier.RoundInterval)
				stop()

				eager := map[string]string{"min.compaction.lag.ms": "0", "max.compaction.lag.ms": "1000"}
				for side, c := range map[string]*testCluster{"source": old, "here": here} {
					c.awaitRecordCount(4)
					if !slices.Contains(sides, side) {
						continue
					}

					c.copyToOrders(eager)
					c.awaitRecordCount(2)
				}

				if slices.Contains(sides, "source") {
					old.produceWithGaps() // replaces every record that the copier can compare
					old.awaitRecordCount(2)
				}

				old.Produce("orders", "c")
				here.follow(old, copier.Config{})
				testkit.Eventually(t, "the copier continues", func() bool {
					return here.firstPartition().GetHighWatermark() == old.firstPartition().GetHighWatermark()
				})

				old.configureOrders(eager)
				old.awaitRecordCount(3)
				here.AwaitCopyOf(old, "orders")
				here.awaitNoProblem()
				_, err := here.promote(old)
				testkit.Must(t, err)
			})
		})
	}
}

func TestMirrorSurvivesUndelete(t *testing.T) {
	withGaps(t, 1, func(t *testing.T, old, here *testCluster, stop func()) {
		testkit.Must(t, here.KeepDeletedTopics(t.Context(), time.Hour))
		stop()
		id, err := here.DeleteTopic(t.Context(), "orders")
		testkit.Must(t, err)
		testkit.AdvanceClock(t, copier.RoundInterval)

		_, err = here.UndeleteTopic(t.Context(), client.Undelete{ID: id})
		testkit.Must(t, err)
		here.AwaitCopyOf(old, "orders")

		here.follow(old, copier.Config{})
		here.wantWorkingMirror(old)
	})
}

// A running copier creates a deleted topic again, so the earlier copy needs another name.
func TestMirrorUndeletedUnderOtherName(t *testing.T) {
	withGaps(t, 1, func(t *testing.T, old, here *testCluster, _ func()) {
		want, err := here.Dump("orders")
		testkit.Must(t, errors.Join(err, here.KeepDeletedTopics(t.Context(), time.Hour)))
		id, err := here.DeleteTopic(t.Context(), "orders")
		testkit.Must(t, err)
		here.AwaitCopyOf(old, "orders")

		_, err = here.UndeleteTopic(t.Context(), client.Undelete{ID: id, As: "earlier"})
		testkit.Must(t, err)
		old.produceWithGaps()
		if got, err := here.Dump("earlier"); got != want {
			t.Fatalf("undeleted topic = %s, %v, want %s", got, err, want)
		}

		here.Produce("earlier", "an ordinary topic")
		here.wantWorkingMirror(old)
	})
}

func TestMirrorSurvivesFullDisk(t *testing.T) {
	withGaps(t, 1, func(t *testing.T, old, here *testCluster, _ func()) {
		const diskBytes = 100 << 30
		var freeBytes atomic.Uint64
		freeBytes.Store(diskBytes)

		cfg := here.Nodes.Configs[1]
		cfg.FreeSpace = func(string) (uint64, uint64, error) { return freeBytes.Load(), diskBytes, nil }
		here.Nodes.Configs[1] = cfg
		here.Nodes.Stop(1)
		here.Nodes.Start(1)

		freeBytes.Store(1 << 20)
		testkit.AdvanceClock(t, time.Second)
		old.produceWithGaps()
		here.awaitProblem("partition 0 of mirrored topic orders is not being copied", "DISK_FULL")

		old.deleteRecords(3)
		testkit.AdvanceClock(t, copier.LogStartDelayMax)
		if p := here.firstPartition(); p.GetLogStart() != 3 || p.GetHighWatermark() != 6 {
			t.Fatalf("partition on the full disk = %v, want the offsets 3 to 6", p)
		}

		freeBytes.Store(diskBytes)
		here.AwaitCopyOf(old, "orders")
		here.wantWorkingMirror(old)
	})
}
