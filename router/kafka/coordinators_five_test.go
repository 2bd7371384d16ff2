package kafka_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/cespare/xxhash/v2"
	"github.com/twmb/franz-go/pkg/kgo"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/test/testkit"
)

const coordinatorCount = 16

func (c *cluster) awaitHealthy() {
	c.t.Helper()
	testkit.Eventually(c.t, "the cluster is healthy", func() error {
		health, err := c.goClient.ClusterHealth(c.t.Context())
		if err == nil && !health.GetHealthy() {
			return fmt.Errorf("its problems are %v", health.GetReasons())
		}
		return err
	})
}

func (c *cluster) awaitFinding(text string) {
	c.t.Helper()
	testkit.Eventually(c.t, "health reports that "+text, func() error {
		health, err := c.goClient.ClusterHealth(c.t.Context())
		if err == nil && !slices.ContainsFunc(slices.Concat(health.GetReasons(), health.GetNotes()),
			func(r *multiraftv1.HealthReason) bool { return strings.Contains(r.GetWhat(), text) }) {
			return fmt.Errorf("its report is %v", health)
		}
		return err
	})
}

// awaitRunningBrokers waits until no running node lists a stopped one as a broker, and returns the
// addresses of the running nodes. Until then, a new client can pick a stopped node to look up its
// coordinator, and franz-go reports the failed dial to the application.
func (c *cluster) awaitRunningBrokers() (addrs []string) {
	c.t.Helper()
	for id := range c.Nodes {
		addr := c.Configs[id].KafkaAddrs[0]
		addrs = append(addrs, addr)

		conn := c.dial(addr)
		testkit.Eventually(c.t, "only running nodes are listed as brokers", func() bool {
			ids, _ := conn.listedBrokers()
			return len(ids) == len(c.Nodes)
		})
	}
	return addrs
}

// namesForAllCoordinators returns one consumer group name, or transactional ID, per coordinator.
func namesForAllCoordinators() []string {
	names := make([]string, coordinatorCount)
	for i := 0; slices.Contains(names, ""); i++ {
		name := fmt.Sprint("app-", i)
		names[xxhash.Sum64String(name)%coordinatorCount] = name
	}
	return names
}

// copyRecordInTransaction joins the consumer group, and consumes the record at the given offset. It
// commits the record's offset and a copy of the record in one transaction.
func copyRecordInTransaction(ctx context.Context, t *testing.T, seeds []string, name string, offset int64) error {
	session, err := kgo.NewGroupTransactSession(kgo.SeedBrokers(seeds...), kgo.Dialer(testkit.NetworkOf(t).DialContext),
		kgo.ConsumerGroup(name), kgo.TransactionalID(name), kgo.ConsumeTopics("in"),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	if err != nil {
		return err
	}
	defer session.Close()

	fetches := session.PollRecords(ctx, 1)
	if err := fetches.Err(); err != nil {
		return fmt.Errorf("%s: consume: %w", name, err)
	}
	if got := fetches.Records()[0].Offset; got != offset {
		return fmt.Errorf("%s resumed at offset %d, want %d", name, got, offset)
	}

	if err := session.Begin(); err != nil {
		return err
	}
	if err := session.ProduceSync(ctx, &kgo.Record{Topic: "out", Value: []byte(name)}).FirstErr(); err != nil {
		return fmt.Errorf("%s: produce: %w", name, err)
	}
	if committed, err := session.End(ctx, kgo.TryCommit); !committed {
		return fmt.Errorf("%s: the transaction was not committed: %v", name, err)
	}
	return nil
}

// The cluster grows from three nodes, so the metadata Raft group must gain voters too.
func TestCoordinatorsSurviveAnyTwoNodes(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		c := startCluster(t, 3)
		c.awaitCoordinators()
		c.AddNode()
		c.AddNode()
		c.createTopic("in", 1)
		c.createTopic("out", 1)
		c.produceRecords("in", 10)
		awaitVoterCount(c, 1+coordinatorCount, 5)

		var offset int64
		for first := raftcore.NodeID(1); first <= 5; first++ {
			for second := first + 1; second <= 5; second++ {
				testkit.Step(t, fmt.Sprintf("without nodes %d and %d", first, second), func(t *testing.T) {
					c.awaitHealthy()
					c.Stop(first, second)
					seeds := c.awaitRunningBrokers()

					ctx := testkit.Context(t)
					errs := make([]error, coordinatorCount)
					var apps sync.WaitGroup
					for i, name := range namesForAllCoordinators() {
						apps.Go(func() { errs[i] = copyRecordInTransaction(ctx, t, seeds, name, offset) })
					}
					apps.Wait()
					must(t, errors.Join(errs...))

					c.Start(first, second)
					offset++
				})
			}
		}

		c.ctx = testkit.Context(t)
		must(t, c.kafkaClient().ProduceSync(c.ctx, &kgo.Record{Topic: "out", Value: []byte("end")}).FirstErr())
		copies := c.readUntilValue("out", 0, kgo.ReadCommitted(), "end")
		if got, want := len(copies)-1, 10*coordinatorCount; got != want {
			t.Errorf("topic out has %d committed copies, want %d", got, want)
		}
	})
}

func TestCoordinatorHealthFollowsTopics(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		c := startCluster(t, 5)
		c.awaitCoordinators()
		_, _, err := c.goClient.CreateTopic(c.ctx, "_schemas", 1, 3)
		must(t, err)

		c.Stop(5)
		c.createTopic("wide", 1)
		c.awaitFinding("has only 4 of 5 replicas")
		c.awaitFinding("the schema registry's topic has a replication factor of only 3")

		c.Start(5)
		c.ctx = testkit.Context(t)
		awaitVoterCount(c, 1+coordinatorCount, 5)

		_, err = c.goClient.DrainNode(c.ctx, 5, false)
		must(t, err)
		c.awaitFinding("the coordinators are limited to 3 replicas")

		_, err = c.goClient.AlterReplicas(c.ctx, "wide", 3)
		must(t, err)
		testkit.Eventually(t, "the drain is done", func() bool {
			progress, err := c.goClient.DrainNode(t.Context(), 5, false)
			return err == nil && progress.GetDone()
		})
	})
}
