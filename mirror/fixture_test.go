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

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/mirror/clusters"
	"github.com/multiraftd/multiraftd/mirror/copier"
	"github.com/multiraftd/multiraftd/mirror/source"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/mirrortest"
	"github.com/multiraftd/multiraftd/test/testkit/nodes"
)

// testCluster adds the steps of a migration to a cluster.
type testCluster struct {
	*mirrortest.Cluster
	t    *testing.T
	dial func(ctx context.Context, addr string) (net.Conn, error) // for its use as a source; may be nil
}

func newTestCluster(t *testing.T, running *nodes.Cluster, cfg client.Config) *testCluster {
	return &testCluster{Cluster: mirrortest.NewCluster(t, running, running.Client(cfg)), t: t}
}

func startTestCluster(t *testing.T, size int) *testCluster {
	return &testCluster{Cluster: mirrortest.Start(t, size), t: t}
}

// withTwoClusters is like mirrortest.WithTwoClusters.
func withTwoClusters(t *testing.T, size int, test func(t *testing.T, old, here *testCluster)) {
	t.Helper()
	mirrortest.WithTwoClusters(t, size, func(t *testing.T, old, here *mirrortest.Cluster) {
		test(t, &testCluster{Cluster: old, t: t}, &testCluster{Cluster: here, t: t})
	})
}

func (c *testCluster) createTopic(name string, partitions uint32) {
	c.t.Helper()
	_, _, err := c.CreateTopic(c.t.Context(), name, partitions, uint32(len(c.Nodes.IDs())))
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

// awaitProblem waits until the health report has a problem that contains all the texts.
func (c *testCluster) awaitProblem(texts ...string) {
	c.t.Helper()
	c.Await(fmt.Sprintf("health reports %q", texts), func() error {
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
	c.Await(what, func() error {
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
func (c *testCluster) withSource(other *testCluster) *clusters.Pair {
	cfg := source.Config{Dial: testkit.NetworkOf(c.t).Dial}
	if other.dial != nil {
		cfg.Dial = other.dial
	}
	for _, id := range other.Nodes.IDs() {
		cfg.Brokers = append(cfg.Brokers, other.Nodes.Configs[id].KafkaAddrs...)
	}
	return c.withSourceConfig(&cfg)
}

func (c *testCluster) withSourceConfig(cfg *source.Config) *clusters.Pair {
	kafka, err := cfg.Open()
	testkit.Must(c.t, err)
	c.t.Cleanup(kafka.Close)
	return clusters.NewPair(kafka, c.Client)
}

// follow starts a copier, which runs until stop is called or the test ends.
func (c *testCluster) follow(other *testCluster, cfg copier.Config) (stop func()) {
	cfg.Logger = slog.New(slog.NewTextHandler(c.t.Output(), nil))
	return c.followPair(c.withSource(other), cfg)
}

func (c *testCluster) followPair(pair *clusters.Pair, cfg copier.Config) (stop func()) {
	ctx, cancel := context.WithCancel(c.t.Context())

	var running sync.WaitGroup
	running.Go(func() {
		if err := copier.Run(ctx, pair, cfg); err != nil {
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
