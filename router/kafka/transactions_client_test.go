package kafka_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/multiraftd/multiraftd/test/testkit"
)

// transactionProtocols holds the client options that select each version of the transaction
// protocol. A client limited to the API versions of Kafka 3.7 can use only protocol version 1.
var transactionProtocols = map[string][]kgo.Opt{"v1": {kgo.MaxVersions(kversion.V3_7_0())}, "v2": nil}

// writeTransaction writes one record with the given value to each of two partitions.
func (c *cluster) writeTransaction(producer *kgo.Client, topic, value string) {
	c.t.Helper()
	must(c.t, producer.BeginTransaction())
	must(c.t,
		producer.ProduceSync(c.ctx, &kgo.Record{Topic: topic, Value: []byte(value)}, &kgo.Record{
			Topic:     topic,
			Partition: 1,
			Value:     []byte(value),
		}).FirstErr())
}

// readUntilValue reads a partition up to and including the record with the value last. It returns
// each record as "OFFSET:VALUE".
func (c *cluster) readUntilValue(
	topic string, partition int32, level kgo.IsolationLevel, last string,
) (records []string) {
	c.t.Helper()
	consumer := c.kafkaClient(kgo.FetchIsolationLevel(level), kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{
		topic: {partition: kgo.NewOffset().AtStart()},
	}))

	for {
		fetches := consumer.PollFetches(c.ctx)
		must(c.t, fetches.Err())
		for _, r := range fetches.Records() {
			records = append(records, fmt.Sprintf("%d:%s", r.Offset, r.Value))
			if string(r.Value) == last {
				return records
			}
		}
	}
}

func TestTransactionsWithFranzGo(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		c := startCluster(t, 3)
		for name, versions := range transactionProtocols {
			testkit.Step(t, name, func(t *testing.T) {
				c := &cluster{Cluster: c.Cluster, t: t, ctx: c.ctx, goClient: c.goClient}
				c.createTopic(name, 2)
				opts := append(slices.Clone(versions), kgo.TransactionalID(name),
					kgo.RecordPartitioner(kgo.ManualPartitioner()))
				first := c.kafkaClient(opts...)
				second := c.kafkaClient(opts...)
				c.writeTransaction(first, name, "committed")
				must(t, first.EndTransaction(c.ctx, kgo.TryCommit))
				c.writeTransaction(first, name, "aborted")
				must(t, first.EndTransaction(c.ctx, kgo.TryAbort))
				c.writeTransaction(first, name, "fenced")
				c.writeTransaction(second, name, "last")
				if err := first.EndTransaction(c.ctx, kgo.TryCommit); err == nil {
					t.Error("the commit of a fenced producer succeeded, want an error")
				}

				must(t, second.EndTransaction(c.ctx, kgo.TryCommit))
				for partition := range int32(2) {
					if got, want :=
						c.readUntilValue(name, partition, kgo.ReadCommitted(), "last"),
						[]string{"0:committed", "6:last"}; !slices.Equal(got, want) {
						t.Errorf("read_committed: got %q, want %q", got, want)
					}

					got := c.readUntilValue(name, partition, kgo.ReadUncommitted(), "last")
					want := []string{"0:committed", "2:aborted", "4:fenced", "6:last"}
					if !slices.Equal(got, want) {
						t.Errorf("read_uncommitted: got %q, want %q", got, want)
					}
				}

				checkTransactionalOffsetCommit(c, name, versions)
			})
		}
	})
}

// checkTransactionalOffsetCommit consumes the four committed records of a topic in a
// transaction. It checks that committing the transaction also commits the consumer's offsets.
func checkTransactionalOffsetCommit(c *cluster, topic string, versions []kgo.Opt) {
	opts := append(slices.Clone(versions),
		kgo.SeedBrokers(c.Configs[1].KafkaAddrs...), kgo.TransactionalID(topic+"-copy"),
		kgo.ConsumerGroup(topic), kgo.ConsumeTopics(topic), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	s, err := kgo.NewGroupTransactSession(onTestNetwork(c.t, opts)...)
	must(c.t, err)
	defer s.Close()
	must(c.t, s.Begin())

	for n := 0; n < 4; {
		fetches := s.PollFetches(c.ctx)
		must(c.t, fetches.Err())
		n += fetches.NumRecords()
	}

	if committed, err := s.End(c.ctx, kgo.TryCommit); !committed || err != nil {
		c.t.Fatalf("End(TryCommit) = %v, %v, want true, nil", committed, err)
	}

	// Initialize a new producer with the same transactional ID. That call returns only after the
	// previous transaction has ended everywhere, including at the consumer group's coordinator.
	_, _, err = c.kafkaClient(kgo.TransactionalID(topic + "-copy")).ProducerID(c.ctx)
	must(c.t, err)

	resp, err := (&kmsg.OffsetFetchRequest{Group: topic, RequireStable: true}).RequestWith(c.ctx, s.Client())
	must(c.t, err)
	if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 2 || resp.Topics[0].Partitions[0].Offset < 7 ||
		resp.Topics[0].Partitions[1].Offset < 7 {
		c.t.Errorf("OffsetFetch after the transaction = %+v, want offsets of at least 7 in two partitions", resp.Topics)
	}
}
