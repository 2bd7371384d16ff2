package kafka_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/node"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// assignedTopicRequest returns a CreateTopics request that lists the partitions in reverse order.
func assignedTopicRequest(name string, replicas [][]int32, configs ...string) *kmsg.CreateTopicsRequest {
	t := topicToCreate(name, -1, -1, configs...)
	for i, r := range slices.Backward(replicas) {
		a := kmsg.CreateTopicsRequestTopicReplicaAssignment{Partition: int32(i), Replicas: r}
		t.ReplicaAssignment = append(t.ReplicaAssignment, a)
	}
	return createTopicsRequest(t)
}

func assignedPartitionsRequest(name string, count int32, replicas ...[]int32) *kmsg.CreatePartitionsRequest {
	t := kmsg.CreatePartitionsRequestTopic{Topic: name, Count: count}
	for _, r := range replicas {
		t.Assignment = append(t.Assignment, kmsg.CreatePartitionsRequestTopicAssignment{Replicas: r})
	}
	return &kmsg.CreatePartitionsRequest{TimeoutMillis: 20_000, Topics: []kmsg.CreatePartitionsRequestTopic{t}}
}

func (c *cluster) wantCreatePartitionsResult(req *kmsg.CreatePartitionsRequest, want *kerr.Error) {
	c.t.Helper()
	got := sendRawRequestToNode[*kmsg.CreatePartitionsResponse](c, 1, req).Topics
	wantErrorPerItem(c.t, got, func(t kmsg.CreatePartitionsResponseTopic) int16 { return t.ErrorCode }, want)
}

// awaitPlacement waits until a topic has the given replicas, and each first replica leads.
func (c *cluster) awaitPlacement(name string, want [][]int32, timeout time.Duration) {
	c.t.Helper()
	req := &kmsg.MetadataRequest{Version: 8, Topics: []kmsg.MetadataRequestTopic{{Topic: &name}}}
	matches := func(p kmsg.MetadataResponseTopicPartition, replicas []int32) bool {
		return slices.Equal(p.Replicas, replicas) && p.Leader == replicas[0]
	}

	cl := c.kafkaClient()
	testkit.Eventually(c.t, "the first replicas lead", func() error {
		got := sendRequestToNode[*kmsg.MetadataResponse](c, cl, 1, req).Topics[0].Partitions
		if !slices.EqualFunc(got, want, matches) {
			return fmt.Errorf("partitions = %+v, want replicas %v", got, want)
		}
		return nil
	}, testkit.WaitTimeout(timeout))
}

// An end-to-end monitor such as kminion keeps one partition on each broker, including a broker
// that joins later and is low on disk space.
func TestAssignmentOnePartitionPerBroker(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		c := startCluster(t, 3)
		req := assignedTopicRequest("t", [][]int32{{3}, {1}, {2}}, "cleanup.policy", "delete",
			"segment.ms", "43200000", "retention.ms", "86400000", "min.insync.replicas", "1")
		for _, req.ValidateOnly = range []bool{true, false} {
			got := c.wantCreateTopicsResult(2, req, nil)[0]
			if got.NumPartitions != 3 || got.ReplicationFactor != 1 {
				t.Errorf("CreateTopics = %d partitions, %d replicas, want 3, 1",
					got.NumPartitions, got.ReplicationFactor)
			}
		}

		c.AddNode(func(cfg *node.Config) {
			cfg.FreeSpace = func(string) (uint64, uint64, error) { return 700 << 20, 100 << 30, nil }
		})
		c.awaitBrokerCount(4)

		more := assignedPartitionsRequest("t", 4, []int32{4})
		for _, more.ValidateOnly = range []bool{true, false} {
			c.wantCreatePartitionsResult(more, nil)
		}

		c.awaitPlacement("t", [][]int32{{3}, {1}, {2}, {4}}, time.Second)

		cl := c.kafkaClient(kgo.RecordPartitioner(kgo.ManualPartitioner()))
		for p := range int32(4) {
			must(t, cl.ProduceSync(c.ctx, &kgo.Record{Topic: "t", Partition: p, Value: []byte("x")}).FirstErr())
		}

		if got := c.readTopic("t", 4); len(got) != 4 {
			t.Errorf("records = %q, want 4", got)
		}

		unpinned, err := c.goClient.UnpinTopic(c.ctx, "t")
		if err != nil || unpinned != 4 {
			t.Errorf("UnpinTopic = %d, %v, want 4", unpinned, err)
		}

		_, err = c.goClient.DrainNode(c.ctx, 4, false)
		must(t, err)
		c.wantCreatePartitionsResult(assignedPartitionsRequest("t", 5, []int32{4}), kerr.InvalidReplicaAssignment)
	})
}

func (c *cluster) awaitBrokerCount(want int) {
	c.t.Helper()
	cl := c.kafkaClient()
	testkit.Eventually(c.t, fmt.Sprintf("node 1 lists %d brokers", want), func() bool {
		return len(sendRequestToNode[*kmsg.MetadataResponse](c, cl, 1, kmsg.NewPtrMetadataRequest()).Brokers) == want
	})
}

func TestAssignmentWithNodeDown(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		c := startCluster(t, 3)
		c.ctx = t.Context() // leader balancing takes minutes

		replicas := slices.Repeat([][]int32{{3, 1, 2}}, 4)
		c.wantCreateTopicsResult(1, assignedTopicRequest("before", replicas), nil)
		c.awaitPlacement("before", replicas, time.Second)

		c.Stop(3)
		c.awaitBrokerCount(2)
		c.wantCreateTopicsResult(1, assignedTopicRequest("during", replicas), nil)
		must(t, c.kafkaClient().ProduceSync(c.ctx, &kgo.Record{Topic: "during"}).FirstErr())

		for want, invalid := range map[string][][]int32{ // order does not matter
			"nodes [3] are down":          {{1, 2}, {1, 3}},
			"node -1: the node is not":    {{1}, {-1}},
			"listed more than once":       {{1, 1}},
			"the replication factor is 1": {{1}, {1, 2}},
			"must have 1 to 7":            {{}},
		} {
			req := assignedTopicRequest("invalid", invalid)
			for _, req.ValidateOnly = range []bool{true, false} {
				got := *c.wantCreateTopicsResult(1, req, kerr.InvalidReplicaAssignment)[0].ErrorMessage
				if !strings.Contains(got, want) {
					t.Errorf("CreateTopics(%v) = %q, want a message with %q", invalid, got, want)
				}
			}
		}

		for _, number := range []int32{-1, 0, 2} {
			req := assignedTopicRequest("invalid", [][]int32{{1}, {2}})
			req.Topics[0].ReplicaAssignment[0].Partition = number
			c.wantCreateTopicsResult(1, req, kerr.InvalidReplicaAssignment)
		}

		c.Start(3)
		c.awaitPlacement("before", replicas, 3*time.Minute)
		c.awaitPlacement("during", replicas, 3*time.Minute)
	})
}
