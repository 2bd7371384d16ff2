package grpcapi

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// While the node with a partition's only replica is down, the health report advises restarting that
// node. Once the node is removed, the report lists the partition as lost.
func TestHealthReportsLostPartition(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		c := newCluster(t, 3)
		ctx := testkit.Context(t)
		c.nodes[1].createTopic(ctx, "t", 1, 1)
		c.nodes[1].createTopic(ctx, "everywhere", 1, 3)

		d, err := c.nodes[1].logClient.Describe(ctx, &multiraftv1.DescribeRequest{
			Topic: &multiraftv1.DescribeRequest_Name{Name: "t"},
		})
		must(t, err)

		gone := d.GetPartitions()[0].GetReplicas()[0]
		c.killNode(raftcore.NodeID(gone))
		asked := c.nodes[raftcore.NodeID(gone%3+1)]
		const partition = "Raft group 2 (topic t, partition 0)"
		var reported map[string]*multiraftv1.HealthReason

		reports := func(what string) func() bool {
			return func() bool {
				h, err := asked.adminClient.ClusterHealth(ctx, &multiraftv1.ClusterHealthRequest{})
				reported = map[string]*multiraftv1.HealthReason{}
				for _, r := range h.GetReasons() {
					reported[r.GetWhat()] = r
				}
				return err == nil && reported[what] != nil
			}
		}

		testkit.Eventually(t, "the partition is under-replicated", reports(partition+" is under-replicated"))
		if try := reported[partition+" is under-replicated"].GetTry(); !strings.HasPrefix(try,
			fmt.Sprintf("start node %d again", gone)) {
			t.Errorf("health advice while node %d is down = %q, want advice to start it again", gone, try)
		}

		retryWhileRetriable(t, func() error {
			_, err := asked.adminClient.RemoveNode(ctx, &multiraftv1.RemoveNodeRequest{NodeId: gone, Force: true})
			return err
		})
		testkit.Eventually(t, "the partition is lost", reports(partition+" has permanently lost its quorum"))
		if try := reported[partition+
			" has permanently lost its quorum"].GetTry(); !strings.Contains(try, "mrctl topic delete t. ") {
			t.Errorf("health advice after removing node %d = %q, want it to name mrctl topic delete t", gone, try)
		}

		try := reported["Raft group 3 (topic everywhere, partition 0) is under-replicated"].GetTry()
		if !strings.Contains(try, fmt.Sprintf("the removed nodes [%d] are rebuilt", gone)) {
			t.Errorf("health advice for a group that is available without node %d = %q, want it to state that the "+
				"replicas are rebuilt", gone, try)
		}
	})
}

// alterReplicationFactor changes a topic's replication factor, like mrctl topic alter --replicas.
func (n *testNode) alterReplicationFactor(ctx context.Context, topic string, replicas uint32) error {
	_, err := n.adminClient.AlterTopic(ctx, &multiraftv1.AlterTopicRequest{
		Topic:    &multiraftv1.AlterTopicRequest_Name{Name: topic},
		Replicas: &replicas,
	})
	return err
}

// The health report must show a partition that has fewer replicas than its topic's replication
// factor. A partition move can cause this.
func TestHealthReportsTooFewReplicas(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		c := newCluster(t, 3)
		ctx := testkit.Context(t)
		n := c.nodes[2]
		n.createTopic(ctx, "t", 1, 3)
		retryWhileRetriable(t, func() error {
			_, err := n.adminClient.MovePartition(ctx, &multiraftv1.MovePartitionRequest{
				Topic: "t",
				Nodes: []uint64{1},
			})
			return err
		})

		const what = "Raft group 2 (topic t, partition 0) has only 1 of 3 replicas"
		const try = "restore the missing replicas: mrctl topic alter t --replicas 3. If you want the topic to have " +
			"fewer replicas, lower its replication factor instead: mrctl topic alter t --replicas 1"
		testkit.Eventually(t, "health reports "+what, func() bool {
			health, err := n.adminClient.ClusterHealth(ctx, &multiraftv1.ClusterHealthRequest{})
			return err == nil && !health.GetHealthy() &&
				slices.ContainsFunc(health.GetReasons(), func(r *multiraftv1.HealthReason) bool {
					return r.GetWhat() == what && r.GetTry() == try
				})
		})

		for _, replicas := range []uint32{1, 3} {
			retryWhileRetriable(t, func() error { return n.alterReplicationFactor(ctx, "t", replicas) })
			testkit.Eventually(t, fmt.Sprintf("%d replicas are healthy", replicas), func() bool {
				h, err := n.adminClient.ClusterHealth(ctx, &multiraftv1.ClusterHealthRequest{})
				d, gone := n.logClient.Describe(ctx, describeRequestForTopic("t"))
				return err == nil && gone == nil && h.GetHealthy() &&
					len(d.GetPartitions()[0].GetReplicas()) == int(replicas)
			})
		}
	})
}
