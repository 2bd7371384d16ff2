package harness

import (
	"context"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/test/testkit"
)

// Special timestamps of a ListOffsets request.
const (
	latestOffset   = -1
	earliestOffset = -2
)

// Contents holds the records of a topic.
type Contents struct {
	// Records is in offset order within each partition.
	Records []*kgo.Record
	// Removed is the number of offsets that have no record, between the start and the end of each
	// partition. Retention moves the start, so only compaction raises this number.
	Removed int64
}

// LatestValues returns the last value of each key. It omits keys that end with a tombstone.
func (c Contents) LatestValues() map[string]string {
	values := map[string]string{}
	for _, record := range c.Records {
		values[string(record.Key)] = string(record.Value)
		if record.Value == nil {
			delete(values, string(record.Key))
		}
	}
	return values
}

// ReadTopic reads a topic from its start, at least up to its current end.
func (c *Client) ReadTopic(ctx context.Context, topic string) (Contents, error) {
	ctx, cancel := context.WithTimeout(ctx, testkit.Timeout)
	defer cancel()
	next, err := c.listOffsets(ctx, topic, earliestOffset)
	if err != nil {
		return Contents{}, err
	}
	ends, err := c.listOffsets(ctx, topic, latestOffset)
	if err != nil {
		return Contents{}, err
	}
	consumer, err := newKgoClient(c.Addrs, kgo.ConsumeTopics(topic), kgo.FetchMaxWait(100*time.Millisecond))
	if err != nil {
		return Contents{}, err
	}
	defer consumer.Close()
	var contents Contents
	for partition, end := range ends {
		for next[partition] < end {
			fetches := consumer.PollFetches(ctx)
			if err := fetches.Err(); err != nil {
				return Contents{}, fmt.Errorf("reading %s/%d at offset %d of %d: %w", topic, partition, next[partition], end, err)
			}
			for record := range fetches.RecordsAll() {
				contents.Records = append(contents.Records, record)
				contents.Removed += record.Offset - next[record.Partition]
				next[record.Partition] = record.Offset + 1
			}
		}
	}
	return contents, nil
}

// listOffsets returns the offset for a timestamp in each partition of a topic.
func (c *Client) listOffsets(ctx context.Context, topic string, timestamp int64) ([]int64, error) {
	partitions, err := c.DescribePartitions(ctx, topic)
	if err != nil {
		return nil, fmt.Errorf("describing topic %s: %w", topic, err)
	}
	item := kmsg.ListOffsetsRequestTopic{Topic: topic}
	for _, p := range partitions {
		item.Partitions = append(item.Partitions, kmsg.ListOffsetsRequestTopicPartition{Partition: p.Partition, CurrentLeaderEpoch: -1, Timestamp: timestamp})
	}
	req := kmsg.NewPtrListOffsetsRequest()
	req.Topics = append(req.Topics, item)
	resp, err := req.RequestWith(ctx, c)
	if err != nil {
		return nil, fmt.Errorf("listing the offsets of topic %s: %w", topic, err)
	}
	offsets := make([]int64, len(partitions))
	for _, p := range resp.Topics[0].Partitions {
		if err := kerr.ErrorForCode(p.ErrorCode); err != nil {
			return nil, fmt.Errorf("listing the offsets of %s/%d: %w", topic, p.Partition, err)
		}
		offsets[p.Partition] = p.Offset
	}
	return offsets, nil
}
