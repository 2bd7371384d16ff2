package console_test

import (
	"slices"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/node"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/nodes"
)

const sampleInterval = 30 * time.Second

// newClusterFixture starts three nodes, and requests pages from the first.
func newClusterFixture(t *testing.T) (*consoleFixture, *nodes.Cluster) {
	c := nodes.Start(t, 3)
	return &consoleFixture{
		T: t, ctx: t.Context(), node: c.Nodes[1], client: c.Client(client.Config{}), httpClient: newHTTPClient(t),
	}, c
}

// createSpreadTopic creates a topic whose partition i has n records and is only on node i+1.
func (r *consoleFixture) createSpreadTopic(name string, n int) uint64 {
	r.Helper()
	id, _, err := r.client.CreateTopicOf(r.ctx, client.NewRequestID(),
		client.NewTopic{Name: name, Partitions: 3, Replicas: 1, ExactReplicas: true})
	must(r, err)

	var holders []uint64
	for p, info := range r.describeTopic(name).GetPartitions() {
		holders = append(holders, info.GetLeader())
		_, err := r.client.AppendOnce(r.ctx, name, p, slices.Repeat([]client.Record{{Value: []byte("value")}}, n)...)
		must(r, err)
	}

	if slices.Sort(holders); !slices.Equal(holders, []uint64{1, 2, 3}) {
		r.Fatalf("the partitions of %s are on the nodes %v, want one on each node", name, holders)
	}
	return id
}

func withAuthorization(c *node.Config) {
	c.Authorization = true
	c.Admins = []string{"User:root"}
	c.User = "root"
	c.Password = "secret"
}

// The charts cover the partitions of other nodes and the time before the first page view. A node
// that is down causes a gap, not a lower number.
func TestChartsCoverWholeCluster(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClockUpTo(t, time.Hour, func(t *testing.T) {
		r, c := newClusterFixture(t)
		testkit.AdvanceClock(t, sampleInterval+time.Second) // the first sample can precede the other nodes
		id := r.createSpreadTopic("orders", 100)
		must(t, r.client.CommitOffsets(r.ctx, "billing", &multiraftv1.OffsetToCommit{TopicId: id, Offset: 40}))
		_, err := r.client.Queues().Create(r.ctx, "jobs", []string{"orders"},
			map[string]string{"share.auto.offset.reset": "earliest"})
		must(t, err)
		testkit.AdvanceClock(t, 2*sampleInterval)

		charts := [][2]string{
			{"/", "Latest: 0 records/s. Peak: 10 records/s."},
			{"/topic?name=orders&tab=activity", "Latest: 0 records/s. Peak: 10 records/s."},
			{"/group?name=billing", "Latest: 60 records. Peak: 60 records."},
			{"/queue?name=jobs", "Latest: 300 records. Peak: 300 records."},
		}
		for _, chart := range charts {
			r.assertPageContains(200, chart[1], chart[0], nil)
		}

		r.awaitPageContains("/group?name=billing", "Total lag: 60 records.",
			"omits 200 unread records in 2 partitions", "orders</a> / 1", "orders</a> / 2")

		c.Stop(3)
		testkit.AdvanceClock(t, 2*sampleInterval)
		r.assertPageContains(200, "Latest: 60 records.", "/group?name=billing", nil) // consumes nothing from node 3
		for _, chart := range slices.Delete(charts, 2, 3) {
			r.assertPageContains(200, "The latest sample is missing.", chart[0], nil)
			r.assertPageContains(200, "gray: no samples", chart[0], nil)
		}
		r.awaitPageContains("/group?name=billing", "The total omits 1 unavailable partition.")
	})
}

// Sampling must leave idle Raft groups quiesced.
func TestChartsWakeNoRaftGroup(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClockUpTo(t, time.Hour, func(t *testing.T) {
		r, _ := newClusterFixture(t)
		_, _, err := r.client.CreateTopic(r.ctx, "idle", 3, 3)
		must(t, err)

		var groups []uint64
		for _, p := range r.describeTopic("idle").GetPartitions() {
			groups = append(groups, p.GetGroupId())
		}

		// Leader balancing starts after a minute, and wakes the Raft groups whose leader it moves.
		testkit.AdvanceClock(t, 150*time.Second)
		for range 2 * sampleInterval / (100 * time.Millisecond) {
			testkit.AdvanceClock(t, 100*time.Millisecond)
			status, err := r.client.NodeStatus(r.ctx, 1, groups...)
			if err != nil || len(status.GetReplicas()) != len(groups) {
				t.Fatalf("NodeStatus = %v, %v, want %d replicas", status, err, len(groups))
			}

			for _, st := range status.GetReplicas() {
				if !st.GetQuiet() {
					t.Fatalf("Raft group %d is awake, want it quiesced", st.GetGroupId())
				}
			}
		}
		r.assertPageContains(200, "Latest: 0 records/s.", "/topic?name=idle&tab=activity", nil)
	})
}

func TestChartsHideOtherTopics(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClockUpTo(t, time.Hour, func(t *testing.T) {
		r := newFixture(t, withAuthorization)
		r.ctx = t.Context()
		orders, salaries := r.createTopic("orders", "a"), r.createTopic("salaries", "a", "b")
		must(t, r.client.CommitOffsets(r.ctx, "own", &multiraftv1.OffsetToCommit{TopicId: orders}))
		must(t, r.client.CommitOffsets(r.ctx, "both", &multiraftv1.OffsetToCommit{TopicId: orders},
			&multiraftv1.OffsetToCommit{TopicId: salaries}))
		_, err := r.client.Queues().Create(r.ctx, "jobs", []string{"salaries"}, nil)
		must(t, err)
		must(t, r.client.CreateUser(r.ctx, "ada", "pw", client.Allow("ada", "describe", "group:*"),
			client.Allow("ada", "describe", "topic:orders")))
		testkit.AdvanceClock(t, 2*sampleInterval)

		r.userAndPassword = "root:secret"
		r.assertPageContains(200, "Latest: 3 records.", "/group?name=both", nil)
		r.userAndPassword = "ada:pw"
		r.assertPageContains(200, "Latest: 1 record.", "/group?name=own", nil)
		for _, path := range []string{"/group?name=both", "/queue?name=jobs"} {
			r.assertPageContains(200, "The chart is hidden", path, nil)
		}
		for _, path := range []string{"/", "/group?name=both", "/queue?name=jobs"} {
			r.wantPageWithout(path, 200, "Peak")
		}
	})
}
