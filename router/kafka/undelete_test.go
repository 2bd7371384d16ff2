package kafka_test

import (
	"fmt"
	"net/http"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/client"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// A consumer group reads half of a topic, and a Kafka client deletes the topic. After an undelete,
// the consumer group must read the rest.
func TestConsumersResumeAfterUndelete(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		c := startCluster(t, 3)
		c.createTopic("orders", ordersPartitionCount)
		_, err := c.goClient.FinalizeUpgrade(c.ctx)
		must(t, err)

		j := &consumedRecordHistory{valuesByPartitionOffset: map[string][]string{}, allRecordsRead: make(chan struct{})}
		values := produceTestRecords(c)
		before, err := c.goClient.Describe(c.ctx, "orders", true)
		must(t, err)

		// Commit offset 0 first, because a consumer group without committed offsets would start at the
		// end and read nothing.
		for _, p := range before.GetPartitions() {
			must(t, c.goClient.CommitOffsets(c.ctx, "billing", &multiraftv1.OffsetToCommit{
				TopicId:   before.GetTopicId(),
				Partition: p.GetPartition(),
			}))
		}

		committed := j.consumeUntilOffsets(c.ctx, c, halfwayOffsets)
		req := kmsg.NewPtrDeleteTopicsRequest()
		name := "orders"
		req.TopicNames = []string{name}
		req.Topics = []kmsg.DeleteTopicsRequestTopic{{Topic: &name}}
		req.TimeoutMillis = 20_000
		must(t,
			kerr.ErrorForCode(mustSendRequest[*kmsg.DeleteTopicsResponse](c, c.kafkaClient(), req).Topics[0].ErrorCode))

		for _, p := range before.GetPartitions() {
			// The test expects the undelete to restart the replicas, so wait until they have stopped. A
			// node that applied the delete and the undelete together would keep its replica running.
			awaitReplicasStopped(c, p.GetGroupId())
		}

		back, err := c.goClient.UndeleteTopic(c.ctx, client.Undelete{Name: "orders"})
		must(t, err)
		after, err := c.goClient.Describe(c.ctx, "orders", true)
		must(t, err)
		if !back.GetReady() || after.GetTopicId() != before.GetTopicId() {
			t.Fatalf("UndeleteTopic() = %v with topic ID %v, want ready and the ID of %v",
				back, after.GetTopicId(), before)
		}

		for i, p := range after.GetPartitions() {
			was := before.GetPartitions()[i]
			if p.GetHighWatermark() != was.GetHighWatermark() || p.GetTerm() <= was.GetTerm() {
				t.Errorf("undeleted partition %d has high watermark %d in term %d, want %d in a term above %d",
					i, p.GetHighWatermark(), p.GetTerm(), was.GetHighWatermark(), was.GetTerm())
			}
		}

		j.verifyRemainingRecords(c, values, committed)
	})
}

// awaitReplicasStopped waits until all replicas of the given Raft group have stopped.
func awaitReplicasStopped(c *cluster, group uint64) {
	c.t.Helper()
	for id, n := range c.Nodes {
		testkit.Eventually(c.t, fmt.Sprintf("node %d has stopped its replica of group %d", id, group), func() bool {
			resp, err := newHTTPClient(c.t).Get(fmt.Sprintf("http://%s/debug/groups/%d", n.HTTPAddr(), group))
			must(c.t, err)
			must(c.t, resp.Body.Close())
			return resp.StatusCode == http.StatusNotFound
		})
	}
}

// A topic is deleted and undeleted while a consumer is halfway through it. The consumer commits
// offsets while the topic is deleted, and must read every record exactly once.
func TestRunningConsumerSurvivesUndelete(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		const records = 1000
		c := startCluster(t, 3)
		c.createTopic("t", 2)
		_, err := c.goClient.FinalizeUpgrade(c.ctx)
		must(t, err)
		c.produceRecords("t", records)

		reader, err := c.goClient.NewConsumer(c.ctx, "readers", []string{"t"}, client.ConsumerConfig{})
		must(t, err)
		defer reader.Close()

		seen := map[string]int{}
		next := func() {
			t.Helper()
			r, err := reader.Next(c.ctx)
			must(t, err)
			seen[string(r.Value)]++
		}

		for range records / 2 {
			next()
		}

		_, err = c.goClient.DeleteTopic(c.ctx, "t")
		must(t, err)
		testkit.Eventually(t, "the group has revoked the partitions", func() bool {
			must(t, reader.Commit(c.ctx))
			group, err := c.goClient.DescribeConsumerGroup(c.ctx, "readers")
			must(t, err)
			return len(group.GetMembers()[0].GetPartitions()) == 0
		})

		_, err = c.goClient.UndeleteTopic(c.ctx, client.Undelete{Name: "t"})
		must(t, err)
		for len(seen) < records {
			next()
		}

		for v, n := range seen {
			if n != 1 {
				t.Errorf("record %s was read %d times, want once", v, n)
			}
		}
	})
}
