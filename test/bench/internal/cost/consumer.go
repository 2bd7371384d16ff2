package cost

import (
	"context"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	fetchVersion  = 11
	fetchBytesMax = 1 << 20

	// tailWaitMillis is the time for which the leader may hold a fetch that waits for a record.
	tailWaitMillis = 5000

	// emptyFetchesMax limits the wait for an acknowledged record. One empty response is normal if
	// the fetch timed out before the record was sent.
	emptyFetchesMax = 2
)

// consumer reads one partition from its leader, and checks every batch.
type consumer struct {
	conn      *kafkaConn
	partition *partition
	batch     batch
	offset    int64 // of the next record to read
}

func (c *consumer) sendFetch(waitMillis int32) error {
	p := kmsg.NewFetchRequestTopicPartition()
	p.Partition = c.partition.index
	p.FetchOffset = c.offset
	p.PartitionMaxBytes = fetchBytesMax

	req := kmsg.NewPtrFetchRequest()
	req.Version = fetchVersion
	req.MaxWaitMillis = waitMillis
	req.MinBytes = 1
	req.Topics = []kmsg.FetchRequestTopic{
		{Topic: c.partition.topic, Partitions: []kmsg.FetchRequestTopicPartition{p}},
	}

	if err := c.conn.send(req); err != nil {
		return fmt.Errorf("sending a Fetch request for %s: %w", c.partition, err)
	}
	return nil
}

// receiveFetch reads a response and advances the offset. It reports whether there were batches.
func (c *consumer) receiveFetch() (hasBatches bool, err error) {
	resp := &kmsg.FetchResponse{Version: fetchVersion}
	if err := c.conn.receive(resp); err != nil {
		return false, fmt.Errorf("receiving a Fetch response for %s: %w", c.partition, err)
	}

	next, err := c.checkResponse(resp)
	if err != nil {
		return false, fmt.Errorf("fetching %s at offset %d: %w", c.partition, c.offset, err)
	}

	hasBatches = next > c.offset
	c.offset = next
	return hasBatches, nil
}

func (c *consumer) checkResponse(resp *kmsg.FetchResponse) (next int64, err error) {
	if err := kerr.ErrorForCode(resp.ErrorCode); err != nil {
		return 0, err
	}
	if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
		return 0, errors.New("the response does not have exactly one partition")
	}

	p := resp.Topics[0].Partitions[0]
	if err := kerr.ErrorForCode(p.ErrorCode); err != nil {
		return 0, err
	}
	return c.batch.checkFetched(p.RecordBatches, c.offset)
}

// catchUp reads up to the last record that was sent. A fetch must be in flight before the call, and
// the next one is in flight after it.
func (c *consumer) catchUp() error {
	for emptyFetches := 0; c.offset < c.partition.endOffset; {
		hasBatches, err := c.receiveFetch()
		if err != nil {
			return err
		}

		if !hasBatches {
			emptyFetches++
		}
		if emptyFetches == emptyFetchesMax {
			return fmt.Errorf("fetching %s: the acknowledged record at offset %d did not arrive", c.partition, c.offset)
		}

		if err := c.sendFetch(tailWaitMillis); err != nil {
			return err
		}
	}
	return nil
}

// verify reads the rest of the partition, and checks that it ends with the last record sent.
func (c *consumer) verify() error {
	for {
		if err := c.sendFetch(0); err != nil {
			return err
		}

		hasBatches, err := c.receiveFetch()
		if err != nil {
			return err
		}
		if !hasBatches {
			break
		}
	}

	if c.offset != c.partition.endOffset {
		return fmt.Errorf("%s has %d records, but %d were acknowledged", c.partition, c.offset, c.partition.endOffset)
	}
	return nil
}

// verifyPartitions checks that every partition holds exactly the batches that were sent to it.
func verifyPartitions(ctx context.Context, leaders []leader, b batch) error {
	ctx, disconnect := context.WithCancel(ctx)
	defer disconnect()

	for _, l := range leaders {
		conn, err := dialKafka(ctx, l)
		if err != nil {
			return fmt.Errorf("reading back: %w", err)
		}

		for _, p := range l.partitions {
			c := consumer{conn: conn, partition: p, batch: b}
			if err := c.verify(); err != nil {
				return fmt.Errorf("reading back: %w", err)
			}
		}
	}
	return nil
}
