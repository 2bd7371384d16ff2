package mirror

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/multiraftd/multiraftd/test/kafka/apps/harness"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// batchLinger makes the records of one call of send form one batch per partition.
const batchLinger = 200 * time.Millisecond

// kafkaClient writes to and inspects either cluster.
type kafkaClient struct {
	*harness.Client
	admin *kadm.Client
}

func newKafkaClient(c *harness.Client) *kafkaClient {
	return &kafkaClient{Client: c, admin: kadm.NewClient(c.Client)}
}

func (c *kafkaClient) bootstrapServers() string { return strings.Join(c.Addrs, ",") }

// newProducer returns a producer that waits for a restarting broker.
func (c *kafkaClient) newProducer(t *testing.T, topic string, options ...kgo.Opt) *kgo.Client {
	t.Helper()
	defaults := []kgo.Opt{
		kgo.SeedBrokers(c.Addrs...),
		kgo.DefaultProduceTopic(topic),
		kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.ProducerBatchCompression(kgo.NoCompression()),
		kgo.ProducerBatchMaxBytes(16 << 20),
		kgo.ProducerLinger(batchLinger),
		kgo.MetadataMinAge(time.Second),
		kgo.UnknownTopicRetries(-1),
		kgo.RequestRetries(math.MaxInt32),
		kgo.RetryTimeout(waitTimeout),
		kgo.TransactionTimeout(15 * time.Minute),
	}

	producer, err := kgo.NewClient(append(defaults, options...)...)
	testkit.Must(t, err)
	t.Cleanup(producer.Close)
	return producer
}

// send waits for the acknowledgments. Unlike ProduceSync, it does not shorten the linger time.
func send(ctx context.Context, producer *kgo.Client, records ...*kgo.Record) (err error) {
	results := make(chan error, len(records))
	for _, r := range records {
		producer.Produce(ctx, r, func(_ *kgo.Record, err error) { results <- err })
	}

	for range records {
		select {
		case result := <-results:
			err = cmp.Or(err, result)
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return err
}

func (c *kafkaClient) produce(t *testing.T, topic string, records ...*kgo.Record) {
	t.Helper()
	testkit.Must(t, send(testkit.Context(t), c.newProducer(t, topic), records...))
}

// beginTransaction produces records in a transaction. The function end waits for the markers.
func (c *kafkaClient) beginTransaction(
	t *testing.T, topic string, records ...*kgo.Record,
) (end func(kgo.TransactionEndTry)) {
	t.Helper()
	producer := c.newProducer(t, topic, kgo.TransactionalID(rand.Text()))
	testkit.Must(t, producer.BeginTransaction())
	testkit.Must(t, send(testkit.Context(t), producer, records...))

	return func(how kgo.TransactionEndTry) {
		before := c.endOffsets(t, topic)
		after := slices.Clone(before)
		for _, r := range records {
			after[r.Partition] = before[r.Partition] + 1
		}

		testkit.Must(t, producer.EndTransaction(testkit.Context(t), how))
		c.waitForEnds(t, topic, after)
	}
}

func (c *kafkaClient) transact(t *testing.T, topic string, how kgo.TransactionEndTry, records ...*kgo.Record) {
	t.Helper()
	end := c.beginTransaction(t, topic, records...)
	end(how)
}

// keyed returns a record for each key, whose value equals the key.
func keyed(keys ...string) (records []*kgo.Record) {
	for _, key := range keys {
		records = append(records, kgo.KeyStringRecord(key, key))
	}
	return records
}

// endOffsets returns the high watermark of each partition, once all partitions have a leader.
func (c *kafkaClient) endOffsets(t *testing.T, topic string) []int64 {
	t.Helper()
	var listed kadm.ListedOffsets
	waitUntil(t, "topic "+topic+" has leaders", func() (err error) {
		listed, err = c.admin.ListEndOffsets(testkit.Context(t), topic)
		return errors.Join(err, listed.Error())
	})

	ends := make([]int64, len(listed[topic]))
	listed.Each(func(o kadm.ListedOffset) { ends[o.Partition] = o.Offset })
	return ends
}

func (c *kafkaClient) waitForEnds(t *testing.T, topic string, want []int64) {
	t.Helper()
	waitUntil(t, "topic "+topic+" has grown", func() error { return checkReached(c.endOffsets(t, topic), want) })
}

func checkReached(got, want []int64) error {
	if !slices.EqualFunc(got, want, func(got, want int64) bool { return got >= want }) {
		return fmt.Errorf("the offsets are %v, want at least %v", got, want)
	}
	return nil
}

func (c *kafkaClient) commit(t *testing.T, group, topic string, partition int32, offset int64) {
	t.Helper()
	var offsets kadm.Offsets
	offsets.AddOffset(topic, partition, offset, -1)
	testkit.Must(t, c.admin.CommitAllOffsets(testkit.Context(t), group, offsets))
}

func (c *kafkaClient) waitForCommits(t *testing.T, group, topic string, want []int64) {
	t.Helper()
	waitUntil(t, "group "+group+" has committed", func() error {
		fetched, err := c.admin.FetchOffsets(testkit.Context(t), group)
		got := make([]int64, len(want))
		for i := range got {
			got[i] = fetched[topic][int32(i)].At
		}
		return errors.Join(err, checkReached(got, want))
	})
}

func (c *kafkaClient) waitForEmptyGroup(t *testing.T, group string) {
	t.Helper()
	waitUntil(t, "group "+group+" is empty", func() error {
		listed, err := c.admin.ListGroups(testkit.Context(t))
		if err == nil && listed[group].State != "Empty" {
			return fmt.Errorf("the state is %q", listed[group].State)
		}
		return err
	})
}

func (c *kafkaClient) deleteRecords(t *testing.T, topic string, before int64) {
	t.Helper()
	var offsets kadm.Offsets
	offsets.AddOffset(topic, 0, before, -1)
	deleted, err := c.admin.DeleteRecords(testkit.Context(t), offsets)
	testkit.Must(t, errors.Join(err, deleted.Error()))
}

func (c *kafkaClient) deleteTopic(t *testing.T, topic string) {
	t.Helper()
	_, err := c.admin.DeleteTopic(testkit.Context(t), topic)
	testkit.Must(t, err)
}

// read returns the committed records, sorted by partition and offset.
func (c *kafkaClient) read(t *testing.T, topic string) []*kgo.Record {
	t.Helper()
	contents, err := c.ReadCommitted(t.Context(), topic)
	testkit.Must(t, err)

	slices.SortStableFunc(contents.Records, func(a, b *kgo.Record) int { return cmp.Compare(a.Partition, b.Partition) })
	return contents.Records
}

// dump returns one line for each committed record. It distinguishes null from empty.
func (c *kafkaClient) dump(t *testing.T, topic string) (lines []string) {
	t.Helper()
	for _, r := range c.read(t, topic) {
		lines = append(lines, fmt.Sprintf("%d@%d time=%d type=%d key=%#v value=%x null=%t headers=%#v",
			r.Partition, r.Offset, r.Timestamp.UnixMilli(), r.Attrs.TimestampType(),
			r.Key, sha256.Sum256(r.Value), r.Value == nil, r.Headers))
	}
	return lines
}
