package mirror

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/mirror/clusters"
	"github.com/multiraftd/multiraftd/mirror/copier"
	"github.com/multiraftd/multiraftd/mirror/source"
	"github.com/multiraftd/multiraftd/node"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/nodes"
)

// runCheckStep runs one step of Check with all topics of the source, and returns its findings.
func runCheckStep(
	t *testing.T, pair *clusters.Pair, scanDeadline time.Time, step func(*checker, context.Context, []*source.Topic),
) Findings {
	t.Helper()
	meta, mirrors, err := pair.DescribeBoth(t.Context())
	testkit.Must(t, err)

	c := &checker{Pair: pair, meta: meta, mirrors: mirrors, scanDeadline: scanDeadline}
	step(c, t.Context(), slices.Collect(maps.Values(meta.Topics)))
	return c.result.Findings
}

func checkAllRecords(c *checker, ctx context.Context, topics []*source.Topic) {
	for _, t := range topics {
		c.checkRecords(ctx, t)
	}
}

func startNodeWith(t *testing.T, options ...nodes.Option) *testCluster {
	c := nodes.Start(t, 1, options...)
	return newTestCluster(t, c, client.Config{})
}

func (c *testCluster) produceSized(partition int, sizes ...int) {
	c.t.Helper()
	var records []client.Record
	for _, size := range sizes {
		records = append(records, client.Record{Value: make([]byte, size)})
	}

	_, err := c.AppendOnce(testkit.Context(c.t), "orders", partition, records...)
	testkit.Must(c.t, err)
}

func TestCheckScansForLargeRecords(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClockUpTo(t, 30*time.Minute, func(t *testing.T) {
		old := startNodeWith(t)
		here := startNodeWith(t, func(cfg *node.Config) { cfg.MemoryBytes = smallMemoryBytes })
		scanUntil := func(deadline time.Time) Findings {
			return runCheckStep(t, here.withSource(old), deadline, checkAllRecords)
		}

		old.createTopic("orders", 3)
		old.allowLargeRecords()
		for partition := range 3 {
			old.produceSized(partition, 1<<20)
			old.produceSized(partition, 1<<20)
		}
		old.produceSized(0, 1, 8<<20+1, largeRecordBytes)
		old.produceSized(2, largeRecordBytes)

		f := scanUntil(time.Now().Add(time.Minute))
		wantFinding(t, f.Problems, "partition 0: the record at offset 3 cannot be copied")
		wantFinding(t, f.Problems, "partition 2: the record at offset 2 cannot be copied")
		if len(f.Problems) != 2 || len(f.Notes) > 0 {
			t.Errorf("findings = %v, want only the first large record of two partitions", f)
		}

		f = scanUntil(time.Now())
		wantFinding(t, f.Notes, "unfinished: 10 offsets were not read run the command again with a higher --timeout")
		if f := scanUntil(time.Time{}); len(f.Problems)+len(f.Notes) > 0 {
			t.Errorf("findings without a scan = %v, want none", f)
		}

		old.beginTransaction("orders", "open")
		old.deleteOrdersBefore(5)
		wantFinding(t, scanUntil(time.Now().Add(time.Minute)).Notes, "ends the scan")
	})
}

func TestCheckIgnoresCopiedRecords(t *testing.T) {
	testkit.Integration(t)
	withTwoClusters(t, 1, func(t *testing.T, old, here *testCluster) {
		old.produceSized(0, 3<<20)
		check := func() Findings {
			return runCheckStep(t, here.withSource(old), time.Now(), func(
				c *checker, ctx context.Context, topics []*source.Topic,
			) {
				// With this limit, reading the record would be a problem.
				c.mirrors.RecordBytesMax = 1 << 20
				checkAllRecords(c, ctx, topics)
				c.checkCluster(ctx, topics)
			})
		}

		before := check()
		wantFinding(t, before.Problems, "offset 0 cannot be copied")
		wantFinding(t, before.Notes, "about 3 MiB")

		stop := here.follow(old, copier.Config{})
		here.Await("the record is copied", func() error {
			desc, err := here.Describe(t.Context(), "orders", true)
			if err == nil && desc.GetPartitions()[0].GetHighWatermark() == 0 {
				return fmt.Errorf("the topic is %v", desc)
			}
			return err
		})
		stop()

		if f := check(); len(f.Problems)+len(f.Notes) > 0 {
			t.Errorf("findings after the copy = %v, want none", f)
		}
	})
}

func TestCheckReadsFreeSpace(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	old := startNodeWith(t, func(cfg *node.Config) { cfg.KafkaNoAutoCreate = true })
	here := startNodeWith(t, nodes.WithDiskStore(t))
	old.createTopic("orders", 1)
	old.produceSized(0, 2<<20)

	f := runCheckStep(t, here.withSource(old), time.Time{}, (*checker).checkCluster)
	wantFinding(t, f.Notes, "about 2 MiB for each of 1 replicas, and 1 nodes have")
	wantFinding(t, f.Notes, "--kafka-auto-create=false")
}

func TestCheckReviewsDiskSpace(t *testing.T) {
	for _, tc := range []struct {
		free     []float64
		problems int
	}{
		{[]float64{100, 100, 100}, 0},
		{[]float64{100, 100, 50, 50}, 0},
		{[]float64{100, 100, 99}, 1},
		{[]float64{1000, 1000, 99}, 1},
	} {
		if f := reviewDiskSpace(100, 3, tc.free); len(f.Problems) != tc.problems || len(f.Notes) != 1-tc.problems {
			t.Errorf("reviewDiskSpace(%v) = %v, want %d problems, or else a note", tc.free, f, tc.problems)
		}
	}
}

func TestCheckReviewsBrokerSettings(t *testing.T) {
	for minutes, notes := range map[string]int{"1440": 0, "10080": 0, "10081": 1, "": 1} {
		f := reviewBrokerSettings(map[string]string{offsetRetentionSetting: minutes, autoCreateSetting: "true"}, nil)
		if len(f.Notes) != notes {
			t.Errorf("reviewBrokerSettings(%q minutes) = %v, want %d notes", minutes, f, notes)
		}
	}
}
