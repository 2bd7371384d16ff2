package kafka_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/test/testkit"
)

// awaitCoordinators waits until every consumer group coordinator has a leader.
func (c *cluster) awaitCoordinators() {
	c.t.Helper()
	testkit.Eventually(c.t, "all coordinators have a leader", func() error {
		_, err := c.goClient.ListConsumerGroups(c.ctx)
		return err
	})
}

// awaitVoterCount waits until the metadata Raft group and all consumer group coordinators have the
// given number of voters. It checks the Raft groups with IDs 1 to lastGroupID, except the partition
// of topic "t".
func awaitVoterCount(c *cluster, lastGroupID uint64, voters int) {
	c.t.Helper()
	for g := uint64(1); g <= lastGroupID; g++ {
		testkit.Eventually(c.t, fmt.Sprintf("group %d has %d voters", g, voters), func() error {
			d, err := c.goClient.DescribeGroup(c.ctx, g)
			voting := 0
			for _, r := range d.GetReplicas() {
				if len(r.GetVoters()) == voters && !r.GetJoint() {
					voting++
				}
			}

			if err == nil && d.GetTopic() != "t" && voting != voters {
				return fmt.Errorf("it is %v", d)
			}
			return err
		})
	}
}

func TestOffsetsSurviveLossOfFirstNode(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		c := startCluster(t, 1)
		c.createTopic("t", 1)
		c.produceRecords("t", 10)
		member := c.kafkaClient(kgo.ConsumerGroup("g"), kgo.ConsumeTopics("t"),
			kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()), kgo.DisableAutoCommit())
		if got := member.PollRecords(c.ctx, 7); got.NumRecords() == 0 {
			t.Fatalf("PollRecords() returned no records and errors %v, want records", got.Errors())
		}

		must(t, member.CommitUncommittedOffsets(c.ctx))
		want := member.CommittedOffsets()["t"][0].Offset
		member.Close()
		c.AddNode()
		c.AddNode()
		awaitVoterCount(c, 2+16, 3)

		h, err := c.goClient.ClusterHealth(c.ctx)
		must(t, err)
		for _, r := range h.GetReasons() {
			if strings.Contains(r.GetWhat(), "__consumer_offsets") {
				t.Errorf("ClusterHealth() reports %v, want no problem with a fully replicated __consumer_offsets", r)
			}
		}

		c.Stop(1)
		if got := c.committedOffset("g", "t", c.Nodes[2].KafkaAddrs()); got != want {
			t.Errorf("committed offset after stopping node 1 = %d, want %d", got, want)
		}
	})
}

// committedOffset returns a consumer group's committed offset for partition 0. It queries the nodes
// at addrs until the consumer group has a coordinator.
func (c *cluster) committedOffset(group, topic string, addrs []string) int64 {
	c.t.Helper()
	req := kmsg.NewPtrOffsetFetchRequest()
	req.Groups = []kmsg.OffsetFetchRequestGroup{{
		Group:  group,
		Topics: []kmsg.OffsetFetchRequestGroupTopic{{Topic: topic, Partitions: []int32{0}}},
	}}
	var resp *kmsg.OffsetFetchResponse
	testkit.Eventually(c.t, "the group has a coordinator that is up", func() (err error) {
		// Use a new client, because clients cache the coordinator.
		cl := c.kafkaClient(kgo.SeedBrokers(addrs...))
		resp, err = req.RequestWith(c.ctx, cl)
		return err
	})
	return resp.Groups[0].Topics[0].Partitions[0].Offset
}
