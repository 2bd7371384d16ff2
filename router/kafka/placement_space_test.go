package kafka_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/node"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// Node 4 shares rack a with node 1. Its disk accepts writes, but is more than 90% full.
func TestPlacementAvoidsNodeWithoutRoom(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		c := startCluster(t, 3, func(cfg *node.Config) { cfg.Rack = string("-abc"[cfg.ID]) })
		c.createTopic("t", 1)
		cl := c.kafkaClient(kgo.ProducerBatchCompression(kgo.NoCompression()))
		must(t, cl.ProduceSync(c.ctx, &kgo.Record{Topic: "t", Value: make([]byte, 900_000)}).FirstErr())

		c.AddNode(func(cfg *node.Config) {
			cfg.Rack = "a"
			cfg.FreeSpace = func(string) (uint64, uint64, error) { return 700 << 20, 100 << 30, nil }
		})

		_, err := c.goClient.MovePartition(c.ctx, "t", 0, []uint64{4, 2, 3})
		if want := "node 4 needs 9.4 GiB more free disk space"; err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("MovePartition(to node 4) = %v, want an error with %q", err, want)
		}

		req := kmsg.NewPtrAlterPartitionAssignmentsRequest()
		req.Topics = []kmsg.AlterPartitionAssignmentsRequestTopic{{
			Topic: "t", Partitions: []kmsg.AlterPartitionAssignmentsRequestTopicPartition{{Replicas: []int32{4, 2, 3}}},
		}}

		p := sendRequestToNode[*kmsg.AlterPartitionAssignmentsResponse](c, cl, 1, req).Topics[0].Partitions[0]
		if p.ErrorCode != kerr.InvalidReplicaAssignment.Code || !strings.Contains(*p.ErrorMessage, "disk space") {
			t.Errorf("reassignment to node 4 = %+v, want INVALID_REPLICA_ASSIGNMENT for lack of disk space", p)
		}

		for rack, want := range map[string]int{"a": 0, "c": 1} {
			resp, err := c.goClient.CanStopRack(c.ctx, rack)
			if err != nil || len(resp.GetNotes()) != want {
				t.Errorf("CanStopRack(%s) = %v, %v, want %d notes", rack, resp, err, want)
			}
		}

		_, _, err = c.goClient.CreateTopic(c.ctx, "new", 1, 3)
		must(t, err)
		_, _, err = c.goClient.AddPartitions(c.ctx, "new", 2)
		must(t, err)

		described, err := c.goClient.Describe(c.ctx, "new", false, 0, 1)
		must(t, err)
		for _, p := range described.GetPartitions() {
			if slices.Contains(p.GetReplicas(), 4) {
				t.Errorf("a new partition is on nodes %v, want it to avoid node 4", p.GetReplicas())
			}
		}

		c.createTopic("needs-all-nodes", 1)
	})
}
