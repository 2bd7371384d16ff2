package cost

import (
	"context"
	"encoding/binary"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/internal/parallel"
)

// LightClient lets other benchmarks use this package's load generator, which costs almost no CPU time. It
// sends the requests of the workload "batches" to the leaders that a topic had at first.
type LightClient struct {
	workload workload
	leaders  []leader
	batch    batch
}

// NewLightClient returns a client for an empty topic, to which nothing else may write.
func NewLightClient(ctx context.Context, admin *kgo.Client, topic string) (*LightClient, error) {
	producerID, _, err := admin.ProducerID(ctx)
	if err != nil {
		return nil, fmt.Errorf("requesting a producer ID: %w", err)
	}

	c := &LightClient{workload: workloads[0], batch: newBatch(workloads[0], producerID)}
	c.leaders, err = findLeaders(ctx, admin, []string{topic})
	return c, err
}

// BatchBytes returns the size of a batch.
func (c *LightClient) BatchBytes() int { return len(c.batch.data) }

// Produce writes at least the given number of batches, and returns their number.
func (c *LightClient) Produce(ctx context.Context, batches int) (int, error) {
	ctx, disconnect := context.WithCancel(ctx)
	defer disconnect()

	l := &load{workload: c.workload}
	for _, leader := range c.leaders {
		p, err := newProducer(ctx, c.workload, leader, c.batch)
		if err != nil {
			return 0, err
		}
		l.clients = append(l.clients, p)
	}

	latencies, err := l.run(batches)
	return len(latencies) * c.workload.batchesPerRequest, err
}

// Verify checks that the topic has exactly the batches that were written.
func (c *LightClient) Verify(ctx context.Context) error {
	return verifyPartitions(ctx, c.leaders, c.batch)
}

// Consume reads the whole topic with the Java consumer's default limits, and returns the number of
// batches. It checks only their offsets.
func (c *LightClient) Consume(ctx context.Context) (batches int, err error) {
	ctx, disconnect := context.WithCancel(ctx)
	defer disconnect()

	for _, l := range c.leaders {
		for _, p := range l.partitions {
			batches += int(p.endOffset / c.batch.records)
		}
	}

	return batches, parallel.Try(ctx, len(c.leaders), len(c.leaders), func(ctx context.Context, i int) error {
		conn, err := dialKafka(ctx, c.leaders[i].addr)
		offsets := map[int32]int64{}
		for isDone := false; err == nil && !isDone; {
			isDone, err = c.fetchNext(conn, c.leaders[i], offsets)
		}
		return err
	})
}

// fetchNext fetches once from the partitions that have unread batches, and advances their offsets.
func (c *LightClient) fetchNext(conn *kafkaConn, l leader, offsets map[int32]int64) (isDone bool, err error) {
	topic := kmsg.FetchRequestTopic{Topic: l.partitions[0].topic}
	for _, unread := range l.partitions {
		if offsets[unread.index] < unread.endOffset {
			p := kmsg.NewFetchRequestTopicPartition()
			p.Partition, p.FetchOffset, p.PartitionMaxBytes = unread.index, offsets[unread.index], fetchBytesMax
			topic.Partitions = append(topic.Partitions, p)
		}
	}
	if len(topic.Partitions) == 0 {
		return true, nil
	}

	req, resp := kmsg.NewPtrFetchRequest(), &kmsg.FetchResponse{Version: fetchVersion}
	req.Version, req.MaxWaitMillis, req.MinBytes, req.MaxBytes = fetchVersion, tailWaitMillis, 1, 50<<20
	req.Topics = []kmsg.FetchRequestTopic{topic}
	if err := conn.send(req); err != nil {
		return false, err
	}
	if err := conn.receive(resp); err != nil {
		return false, err
	}

	hasAdvanced := false
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			if err := kerr.ErrorForCode(p.ErrorCode); err != nil {
				return false, fmt.Errorf("fetching %s/%d: %w", t.Topic, p.Partition, err)
			}

			for data := p.RecordBatches; len(data) >= c.BatchBytes(); data = data[c.BatchBytes():] {
				if got := int64(binary.BigEndian.Uint64(data)); got != offsets[p.Partition] {
					return false, fmt.Errorf("fetching %s/%d: got offset %d, want %d",
						t.Topic, p.Partition, got, offsets[p.Partition])
				}
				offsets[p.Partition] += c.batch.records
				hasAdvanced = true
			}
		}
	}

	if !hasAdvanced {
		return false, fmt.Errorf("the response of %s has no batch, and the error code %d", l.addr, resp.ErrorCode)
	}
	return false, nil
}
