package kafka

import (
	"context"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/test/bench/internal/harness"
)

// These timestamps in a ListOffsets request select the log end offset and the log start offset.
const (
	latestOffset   = -1
	earliestOffset = -2
)

type topic struct {
	name       string
	partitions int
	settings   []string // name=value
}

type topicPartition struct {
	topic     string
	partition int32
}

// offsets holds one offset per partition.
type offsets map[topicPartition]int64

func (o offsets) sum() (total int) {
	for _, offset := range o { // The order does not affect a sum.
		total += int(offset)
	}
	return total
}

// createTopics creates topics, and waits until every partition has a leader that responds.
func (c *cluster) createTopics(ctx context.Context, topics ...topic) error {
	for _, t := range topics {
		if _, err := harness.CreateTopic(ctx, c.admin, t.name, t.partitions, t.settings...); err != nil {
			return fmt.Errorf("creating topic %s: %w", t.name, err)
		}
		c.topics = append(c.topics, t.name)
		if _, err := c.listOffsets(ctx, latestOffset, t); err != nil {
			return err
		}
	}

	if c.Nodes != nil {
		return c.WaitHealthy(ctx)
	}
	return nil
}

// deleteTopics deletes all topics of the clusters, and waits until most of their disk space has
// been freed.
func deleteTopics(ctx context.Context, clusters []*cluster) error {
	if err := forEachCluster(clusters, func(c *cluster) error { return c.deleteTopics(ctx) }); err != nil {
		return err
	}
	return forEachCluster(clusters, func(c *cluster) error { return c.waitUntilSpaceIsFreed(ctx) })
}

func (c *cluster) deleteTopics(ctx context.Context) error {
	if len(c.topics) == 0 {
		return nil
	}

	req := kmsg.NewPtrDeleteTopicsRequest()
	req.TimeoutMillis = harness.RequestTimeoutMillis
	req.TopicNames = c.topics
	for _, name := range c.topics {
		req.Topics = append(req.Topics, kmsg.DeleteTopicsRequestTopic{Topic: &name})
	}

	resp, err := req.RequestWith(ctx, c.admin)
	if err != nil {
		return err
	}

	for _, t := range resp.Topics {
		err = errors.Join(err, kerr.ErrorForCode(t.ErrorCode))
	}

	c.topics = nil
	return err
}

// listOffsets returns the log end offset (if timestamp is latestOffset) or the log start offset (if
// it is earliestOffset) of every partition of the topics.
func (c *cluster) listOffsets(ctx context.Context, timestamp int64, topics ...topic) (offsets, error) {
	req := kmsg.NewPtrListOffsetsRequest()
	partitions := 0
	for _, t := range topics {
		requested := kmsg.ListOffsetsRequestTopic{Topic: t.name}
		for i := range t.partitions {
			p := kmsg.NewListOffsetsRequestTopicPartition()
			p.Partition = int32(i)
			p.Timestamp = timestamp
			requested.Partitions = append(requested.Partitions, p)
		}

		req.Topics = append(req.Topics, requested)
		partitions = partitions + t.partitions
	}

	found := make(offsets)
	err := harness.Retry(ctx, func() error {
		resp, err := req.RequestWith(ctx, c.admin)
		if err != nil {
			return err
		}

		for _, t := range resp.Topics {
			for _, p := range t.Partitions {
				if err := kerr.ErrorForCode(p.ErrorCode); err != nil {
					return err
				}
				found[topicPartition{t.Topic, p.Partition}] = p.Offset
			}
		}

		if len(found) != partitions {
			return fmt.Errorf("the response has %d of %d partitions", len(found), partitions)
		}
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("listing the offsets of topic %s: %w", topics[0].name, err)
	}
	return found, nil
}

// verifyAppends calls produce, and fails unless the topics grow by exactly the number of records
// that produce returns.
func (c *cluster) verifyAppends(ctx context.Context, topics []topic, produce func() (records int, err error)) error {
	before, err := c.listOffsets(ctx, latestOffset, topics...)
	if err != nil {
		return err
	}

	records, err := produce()
	if err != nil {
		return err
	}

	after, err := c.listOffsets(ctx, latestOffset, topics...)
	if err != nil {
		return err
	}
	if stored := after.sum() - before.sum(); stored != records {
		return fmt.Errorf("%d records were acknowledged, but the log end offsets grew by %d", records, stored)
	}
	return nil
}

// newConsumer returns a client that reads the partitions from the given offsets, without a consumer
// group. The caller must close it.
func (c *cluster) newConsumer(start offsets, opts ...kgo.Opt) (*kgo.Client, error) {
	assigned := make(map[string]map[int32]kgo.Offset)
	for p, offset := range start { // The order does not matter, because the result is a map.
		if assigned[p.topic] == nil {
			assigned[p.topic] = make(map[int32]kgo.Offset)
		}
		assigned[p.topic][p.partition] = kgo.NewOffset().At(offset)
	}
	return c.Connect(append(opts, kgo.ConsumePartitions(assigned))...)
}

// consume polls until it has received the given number of records, and fails if it gets more.
func consume(ctx context.Context, consumer *kgo.Client, records int) error {
	received := 0
	for received < records {
		fetches := consumer.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return fmt.Errorf("consuming record %d of %d: %w", received+1, records, err)
		}
		received += fetches.NumRecords()
	}

	if received > records {
		return fmt.Errorf("a consumer received %d records, but only %d were produced", received, records)
	}
	return nil
}
