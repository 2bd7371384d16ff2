package grpcapi

import (
	"errors"
	"slices"
	"sync"
	"testing"

	"github.com/multiraftd/multiraftd/router/broker"
	"github.com/multiraftd/multiraftd/router/broker/admin"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// Exactly one of two concurrent assignments of a partition takes effect.
func TestAssignmentConcurrentOneWins(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		ctx := testkit.Context(t)
		c := newCluster(t, 2)
		brokers := []*broker.Local{c.nodes[1].direct(), c.nodes[2].direct()}
		onOwnNode := func(d *broker.Local) admin.Assignments {
			return admin.Assignments{{Nodes: []uint64{d.Node()}}}
		}

		spec := admin.TopicSpec{Name: "grown", Partitions: 1, ReplicationFactor: 1}
		_, err := brokers[0].CreateTopicFromSpec(ctx, spec)
		must(t, err)
		topic, err := brokers[0].Topic("grown")
		must(t, err)

		errs := make([]error, len(brokers))
		var wg sync.WaitGroup
		for i, d := range brokers {
			wg.Go(func() { errs[i] = d.AddAssignedPartitions(ctx, topic, 2, onOwnNode(d)) })
		}

		wg.Wait()

		if !slices.Contains(errs, nil) || errors.Join(errs...) == nil {
			t.Fatalf("concurrent AddAssignedPartitions = %v, want exactly one success", errs)
		}

		winner := brokers[slices.Index(errs, nil)]
		topic, err = winner.Topic("grown")
		must(t, err)
		if got := topic.GetPartitions()[1].GetReplicas()[0].GetNodeId(); got != winner.Node() {
			t.Errorf("the new partition is on node %d, want node %d", got, winner.Node())
		}
	})
}
