package mirror

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/mirror/source"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/nodes"
)

// reportDeadline is the time within which every failure must appear in the health report.
const reportDeadline = testkit.WaitTimeout(90 * time.Second)

// testCluster is a multiraftd cluster that can be a source or a mirror.
type testCluster struct {
	*client.Client
	t     *testing.T
	nodes *nodes.Cluster
	dial  func(ctx context.Context, addr string) (net.Conn, error) // for its use as a source; may be nil
}

// withTwoClusters runs a test on the fake clock with two clusters of the given size. The cluster
// "old" has the topic "orders" with two partitions.
func withTwoClusters(t *testing.T, size int, test func(t *testing.T, old, here *testCluster)) {
	t.Helper()
	t.Parallel()
	testkit.WithFakeClockUpTo(t, 30*time.Minute, func(t *testing.T) {
		old, here := startTestCluster(t, size), startTestCluster(t, size)
		old.createTopic("orders", 2)
		test(t, old, here)
	})
}

func startTestCluster(t *testing.T, size int) *testCluster {
	c := nodes.Start(t, size)
	return &testCluster{c.Client(client.Config{Logger: slog.New(slog.DiscardHandler)}), t, c, nil}
}

func (c *testCluster) createTopic(name string, partitions uint32) {
	c.t.Helper()
	_, _, err := c.CreateTopic(c.t.Context(), name, partitions, uint32(len(c.nodes.IDs())))
	testkit.Must(c.t, err)
}

// produce appends one batch to partition 0.
func (c *testCluster) produce(topic string, values ...string) {
	c.t.Helper()
	var records []client.Record
	for _, v := range values {
		records = append(records, client.Record{
			Key:     []byte(v),
			Value:   []byte(v),
			Headers: []recordbatch.Header{{Key: v}},
		})
	}

	_, err := c.AppendOnce(testkit.Context(c.t), topic, 0, records...)
	testkit.Must(c.t, err)
}

func (c *testCluster) describe(topic string) *multiraftv1.DescribeResponse {
	c.t.Helper()
	desc, err := c.Describe(c.t.Context(), topic, true)
	testkit.Must(c.t, err)
	return desc
}

// commit sets a consumer group's offset in partition 0 of "orders".
func (c *testCluster) commit(group string, offset int64) {
	c.t.Helper()
	o := &multiraftv1.OffsetToCommit{TopicId: c.describe("orders").GetTopicId(), Offset: offset}
	testkit.Must(c.t, c.CommitOffsets(c.t.Context(), group, o))
}

func (c *testCluster) wantCommitted(group string, want int64) {
	c.t.Helper()
	desc, err := c.DescribeConsumerGroup(c.t.Context(), group)
	testkit.Must(c.t, err)
	if got := desc.GetPositions()[0].GetCommitted(); got != want {
		c.t.Fatalf("committed offset of %s = %d, want %d", group, got, want)
	}
}

// dump returns the bounds and the committed records of all partitions of a topic.
func (c *testCluster) dump(topic string) (string, error) {
	desc, err := c.Describe(c.t.Context(), topic, true)
	if err != nil {
		return "", err
	}

	var text strings.Builder
	for _, p := range desc.GetPartitions() {
		fmt.Fprintf(&text, "[%d,%d)", p.GetLogStart(), p.GetHighWatermark())
		r, err := c.NewReader(c.t.Context(), topic, client.ReadConfig{Partition: p.GetPartition()})
		if err != nil {
			return "", err
		}

		for rec, err := range r.All(c.t.Context()) {
			if err != nil {
				return "", err
			}
			fmt.Fprintf(&text, " %d@%d:%s=%s%v", rec.Offset, rec.TimestampMillis, rec.Key, rec.Value, rec.Headers)
		}
	}
	return text.String(), nil
}

// awaitCopyOf waits until a topic is the same as in the other cluster.
func (c *testCluster) awaitCopyOf(other *testCluster, topic string) {
	c.t.Helper()
	want, err := other.dump(topic)
	testkit.Must(c.t, err)

	c.await("the copy equals the source", func() error {
		got, err := c.dump(topic)
		if err == nil && got != want {
			err = fmt.Errorf("got %.500s, want %.500s", got, want)
		}
		return err
	})
}

// await polls once per second, which saves CPU time in waits of a minute.
func (c *testCluster) await(what string, check func() error) {
	c.t.Helper()
	testkit.Eventually(c.t, what, func() error {
		err := check()
		if err != nil {
			testkit.AdvanceClock(c.t, time.Second)
		}
		return err
	}, reportDeadline)
}

// awaitProblem waits until the health report has a problem that contains all the texts.
func (c *testCluster) awaitProblem(texts ...string) {
	c.t.Helper()
	c.await(fmt.Sprintf("health reports %q", texts), func() error {
		health, err := c.ClusterHealth(c.t.Context())
		for _, r := range health.GetReasons() {
			lacks := func(text string) bool { return !strings.Contains(r.GetWhat()+" "+r.GetWhy(), text) }
			if !slices.ContainsFunc(texts, lacks) && !health.GetHealthy() {
				return nil
			}
		}
		return fmt.Errorf("health = %v, %v", health, err)
	})
}

func (c *testCluster) awaitStatus(what string, holds func(*multiraftv1.ListMirrorsResponse) bool) {
	c.t.Helper()
	c.await(what, func() error {
		status, err := c.Mirrors().List(c.t.Context())
		if err == nil && !holds(status) {
			err = fmt.Errorf("status = %v", status)
		}
		return err
	})
}

func (c *testCluster) awaitNoProblem() {
	c.t.Helper()
	c.awaitStatus("no problem remains", func(s *multiraftv1.ListMirrorsResponse) bool {
		return len(s.GetProblems()) == 0
	})
}

func (c *testCluster) awaitGroupState(want multiraftv1.MirrorGroupState) {
	c.t.Helper()
	c.awaitStatus("the only group is "+want.String(), func(s *multiraftv1.ListMirrorsResponse) bool {
		return len(s.GetGroups()) == 1 && s.GetGroups()[0].GetState() == want
	})
}

// withSource opens the clients for a mirror from the other cluster to c.
func (c *testCluster) withSource(other *testCluster) *Clusters {
	cfg := source.Config{Dial: testkit.NetworkOf(c.t).Dial}
	if other.dial != nil {
		cfg.Dial = other.dial
	}
	for _, id := range other.nodes.IDs() {
		cfg.Brokers = append(cfg.Brokers, other.nodes.Configs[id].KafkaAddrs...)
	}

	kafka, err := cfg.Open()
	testkit.Must(c.t, err)
	c.t.Cleanup(kafka.Close)
	return NewClusters(kafka, c.Client)
}

// follow starts a copier, which runs until stop is called or the test ends.
func (c *testCluster) follow(other *testCluster, cfg RunConfig) (stop func()) {
	cfg.Logger = slog.New(slog.NewTextHandler(c.t.Output(), nil))
	clusters := c.withSource(other)
	ctx, cancel := context.WithCancel(c.t.Context())

	var running sync.WaitGroup
	running.Go(func() {
		if err := Run(ctx, clusters, cfg); err != nil {
			c.t.Errorf("Run failed: %v", err)
		}
	})

	stop = func() {
		cancel()
		running.Wait()
	}
	c.t.Cleanup(stop)
	return stop
}

func (c *testCluster) promote(other *testCluster, topics ...string) (*Promotion, error) {
	cfg := testPromoteConfig()
	cfg.Topics = topics
	return Promote(c.t.Context(), c.withSource(other), cfg)
}

func wantErrorWith(t *testing.T, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Fatalf("error = %v, want one that contains %q", err, text)
	}
}
