package kafka_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/node"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/churn"
)

// runWithLeftovers runs a test on three nodes, of which only the last has a memory limit.
func runWithLeftovers(t *testing.T, partitions int, test func(*cluster, churn.Client, churn.Topic)) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClockUpTo(t, time.Hour, func(t *testing.T) {
		c := startCluster(t, 3, func(cfg *node.Config) {
			if cfg.ID == 3 {
				cfg.MemoryBytes = 128 << 20
			}
		})
		c.createTopic("t", partitions)
		cl := churn.Client{Client: c.kafkaClient(kgo.RequestRetries(0))}
		testkit.AdvanceClock(t, 15*time.Second) // the leaders settle

		topic, err := cl.DescribeTopic(c.ctx, "t")
		must(t, err)
		test(c, cl, topic)
	})
}

func (c *cluster) advance(d time.Duration) {
	testkit.AdvanceClock(c.t, d)
	c.ctx = testkit.Context(c.t)
}

// limitNote returns the health note about the limit on subject, or nil.
func (c *cluster) limitNote(subject string) *multiraftv1.HealthReason {
	c.t.Helper()
	health, err := c.goClient.ClusterHealth(c.ctx)
	must(c.t, err)

	i := slices.IndexFunc(health.GetNotes(), func(n *multiraftv1.HealthReason) bool {
		return strings.Contains(n.GetWhat(), "limit on "+subject)
	})
	if i < 0 {
		return nil
	}
	return health.GetNotes()[i]
}

// repeatUntilRefused returns the name for which create has failed with want.
func (c *cluster) repeatUntilRefused(want error, create func(name string) error) string {
	c.t.Helper()
	for i := range 100_000 {
		name := churn.Name("job", i)
		if err := create(name); errors.Is(err, want) {
			return name
		} else {
			must(c.t, err)
		}
	}
	c.t.Fatalf("no request has failed with %v", want)
	return ""
}

func TestFinishedGroupsFillAndFreeMemory(t *testing.T) {
	runWithLeftovers(t, 4, func(c *cluster, cl churn.Client, topic churn.Topic) {
		const subject = "a coordinator's memory for committed offsets"
		commit := func(group string) error { return cl.Commit(c.ctx, group, topic, strings.Repeat("x", 4000)) }
		refused := c.repeatUntilRefused(kerr.GroupMaxSizeReached, commit)
		must(c.t, commit(churn.Name("job", 0)))

		c.advance(15 * time.Second)
		if note := c.limitNote(subject); !strings.Contains(note.GetWhy(), `"job-*" accounts for 100%`) ||
			!strings.Contains(note.GetTry(), "--memory of node 3") {
			c.t.Fatalf("the health note is %v, want it to name the groups and the smallest node", note)
		}

		c.alterDefaults(cl.Client, "offsets.retention.minutes=1")
		c.advance(90 * time.Second)
		must(c.t, commit(refused))
		if note := c.limitNote(subject); note != nil {
			c.t.Errorf("health still has the note %v", note)
		}
	})
}

func TestIdleTransactionalIDsFillAndFreeMemory(t *testing.T) {
	runWithLeftovers(t, 1, func(c *cluster, cl churn.Client, _ churn.Topic) {
		start := func(id string) error {
			_, err := cl.InitProducer(c.ctx, new(id+strings.Repeat("x", 900)))
			return err
		}
		refused := c.repeatUntilRefused(kerr.CoordinatorLoadInProgress, start)

		c.advance(15 * time.Second)
		note := c.limitNote("transactional IDs")
		if !strings.Contains(note.GetTry(), "transactional.id.expiration.ms") {
			c.t.Fatalf("the health note is %v, want it to name the setting", note)
		}

		c.alterDefaults(cl.Client, "transactional.id.expiration.ms=20000")
		c.advance(30 * time.Second)
		must(c.t, start(refused))
	})
}

func TestIdlePartitionForgetsProducers(t *testing.T) {
	runWithLeftovers(t, 1, func(c *cluster, cl churn.Client, topic churn.Topic) {
		wantProducers := func(want int) {
			c.t.Helper()
			req := &kmsg.DescribeProducersRequest{
				Topics: []kmsg.DescribeProducersRequestTopic{{Topic: "t", Partitions: []int32{0}}},
			}
			resp := sendRequestToNode[*kmsg.DescribeProducersResponse](c, cl.Client, int(topic.Leaders[0]), req)
			if p := resp.Topics[0].Partitions[0]; p.ErrorCode != 0 || len(p.ActiveProducers) != want {
				c.t.Fatalf("%d producers (error %d), want %d", len(p.ActiveProducers), p.ErrorCode, want)
			}
		}

		c.alterDefaults(cl.Client, "producer.id.expiration.ms=30000")
		for range 200 {
			must(c.t, cl.ProduceOnce(c.ctx, topic))
		}
		c.advance(25 * time.Second)
		wantProducers(200)
		c.advance(35 * time.Second)
		wantProducers(0)
	})
}

func TestThrowawayTopicAndShareGroupExpire(t *testing.T) {
	runWithLeftovers(t, 1, func(c *cluster, cl churn.Client, topic churn.Topic) {
		must(c.t, cl.CreateTopic(c.ctx, "empty", 3))
		must(c.t, cl.VisitShareGroup(c.ctx, "throwaway", "empty"))
		must(c.t, cl.ProduceOnce(c.ctx, topic))
		must(c.t, c.goClient.KeepDeletedTopics(c.ctx, 20*time.Second))
		must(c.t, errors.Join(cl.DeleteTopic(c.ctx, "t"), cl.DeleteTopic(c.ctx, "empty")))

		status, err := c.goClient.NodeStatus(c.ctx, 1)
		must(c.t, err)
		if got := fmt.Sprint(usedOf(status, "deleted_topics"), usedOf(status, "queues")); got != "1 1" {
			c.t.Errorf("the numbers of deleted topics with records and of queues are %s, want 1 and 1", got)
		}

		c.advance(50 * time.Second)
		status, err = c.goClient.NodeStatus(c.ctx, 1)
		must(c.t, err)
		if got := usedOf(status, "queues"); got != 0 {
			c.t.Errorf("%d queues remain, want 0", got)
		}
	})
}

// usedOf returns -1 for an unknown limit.
func usedOf(status *multiraftv1.NodeStatusResponse, limit string) int64 {
	for _, u := range status.GetLimits() {
		if u.GetName() == limit {
			return u.GetUsed()
		}
	}
	return -1
}
