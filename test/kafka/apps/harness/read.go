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

// Isolation levels of ListOffsets and Fetch requests.
const (
	readUncommitted = 0
	readCommitted   = 1
)

// TopicContents holds the records of a topic.
type TopicContents struct {
	// Records is in offset order within each partition. It has no transaction markers.
	Records []*kgo.Record
	// MissingOffsetCount counts the offsets that have no record, between the log start offset and
	// the end of each partition. They come from compaction, and from aborted records that
	// ReadCommitted omits. Retention does not add to the count, because it advances the log start
	// offset.
	MissingOffsetCount int64
}

// LatestValues returns the last value of each key. It omits keys that end with a tombstone.
func (c TopicContents) LatestValues() map[string]string {
	values := map[string]string{}
	for _, record := range c.Records {
		values[string(record.Key)] = string(record.Value)
		if record.Value == nil {
			delete(values, string(record.Key))
		}
	}
	return values
}

// ReadTopic reads a topic from its start, at least up to its current end. The result includes the
// records of open and aborted transactions.
func (c *Client) ReadTopic(ctx context.Context, topic string) (TopicContents, error) {
	return c.read(ctx, topic, readUncommitted, kgo.ReadUncommitted())
}

// ReadCommitted reads a topic with read_committed, at least up to its current last stable offset.
func (c *Client) ReadCommitted(ctx context.Context, topic string) (TopicContents, error) {
	return c.read(ctx, topic, readCommitted, kgo.ReadCommitted())
}

func (c *Client) read(
	ctx context.Context, topic string, listLevel int8, fetchLevel kgo.IsolationLevel,
) (TopicContents, error) {
	ctx, cancel := context.WithTimeout(ctx, testkit.Timeout)
	defer cancel()

	next, err := c.listOffsets(ctx, topic, earliestOffset, listLevel)
	if err != nil {
		return TopicContents{}, err
	}

	ends, err := c.listOffsets(ctx, topic, latestOffset, listLevel)
	if err != nil {
		return TopicContents{}, err
	}

	// The last offset can hold a transaction marker. Keep control records, so that the loop below
	// can reach the end.
	consumer, err := newKgoClient(c.Addrs, kgo.ConsumeTopics(topic), kgo.FetchMaxWait(100*time.Millisecond),
		kgo.FetchIsolationLevel(fetchLevel), kgo.KeepControlRecords())
	if err != nil {
		return TopicContents{}, err
	}
	defer consumer.Close()

	var contents TopicContents
	for partition, end := range ends {
		for next[partition] < end {
			fetches := consumer.PollFetches(ctx)
			if err := fetches.Err(); err != nil {
				return TopicContents{}, fmt.Errorf("reading %s/%d at offset %d of %d: %w",
					topic, partition, next[partition], end, err)
			}

			for record := range fetches.RecordsAll() {
				if !record.Attrs.IsControl() {
					contents.Records = append(contents.Records, record)
				}
				contents.MissingOffsetCount += record.Offset - next[record.Partition]
				next[record.Partition] = record.Offset + 1
			}
		}
	}

	return contents, nil
}

// listOffsets returns the offset for a timestamp in each partition of a topic.
func (c *Client) listOffsets(ctx context.Context, topic string, timestamp int64, isolationLevel int8) ([]int64, error) {
	partitions, err := c.DescribePartitions(ctx, topic)
	if err != nil {
		return nil, fmt.Errorf("describing topic %s: %w", topic, err)
	}

	item := kmsg.ListOffsetsRequestTopic{Topic: topic}
	for _, p := range partitions {
		item.Partitions = append(item.Partitions, kmsg.ListOffsetsRequestTopicPartition{
			Partition:          p.Partition,
			CurrentLeaderEpoch: -1,
			Timestamp:          timestamp,
		})
	}

	req := kmsg.NewPtrListOffsetsRequest()
	req.Topics = append(req.Topics, item)
	req.IsolationLevel = isolationLevel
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
