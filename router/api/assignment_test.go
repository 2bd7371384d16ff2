package api

import (
	"errors"
	"slices"
	"sync"
	"testing"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/router/broker"
	"github.com/multiraftd/multiraftd/router/reason"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// Replica assignments are rejected before cluster version 9. From then on, exactly one of two
// concurrent assignments of a partition takes effect.
func TestAssignmentVersionAndConcurrency(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		ctx := testkit.Context(t)
		c := newCluster(t, 2)
		raise := func(v raftcore.Version) {
			for _, n := range c.nodes {
				n.core.Raise(v)
				testkit.Eventually(t, "the version has risen", func() bool { return n.core.Version() >= v })
			}
		}

		brokers := []*broker.Direct{c.nodes[1].direct(), c.nodes[2].direct()}
		onOwnNode := func(d *broker.Direct) broker.Assignments {
			return broker.Assignments{{Nodes: []uint64{d.Node()}}}
		}

		raise(raftcore.Version8)
		_, err := brokers[0].CreateTopicFromSpec(ctx, broker.TopicSpec{Name: "grown", Partitions: 1, ReplicationFactor: 1})
		must(t, err)
		topic, err := brokers[0].Topic("grown")
		must(t, err)

		for _, d := range brokers {
			spec := broker.TopicSpec{Name: "new", Partitions: 1, ReplicationFactor: 1, Assignments: onOwnNode(d)}
			_, createErr := d.CreateTopicFromSpec(ctx, spec)
			addErr := d.AddAssignedPartitions(ctx, topic, 2, spec.Assignments)
			validateErr := d.ValidateAssignments(&metav1.Topic{Replicas: 1}, 1, spec.Assignments)

			for i, err := range []error{createErr, addErr, validateErr} {
				if reason.FromError(err) != reason.UpgradeIncomplete {
					t.Errorf("call %d on node %d at version 8 = %v, want UPGRADE_INCOMPLETE", i, d.Node(), err)
				}
			}
		}

		raise(raftcore.Version9)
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
