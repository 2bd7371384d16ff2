package cost

import (
	"context"
	"encoding/binary"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/internal/async"
)

// LightClient lets other benchmarks use this package's load generator, which costs almost no CPU time. It
// sends its requests to the leaders that the topics had at first.
type LightClient struct {
	workload workload
	leaders  []leader // an element for each connection
	batch    batch
}

// Shape describes the requests of a LightClient.
type Shape struct {
	RecordsPerBatch, ValueBytes int
	BatchesPerRequest           int
	RequestsInFlight            int // per connection
	Connections                 int // per leader; they divide its partitions
}

// DefaultShape returns the shape of the workload "batches".
func DefaultShape() Shape {
	w := workloads[0]
	return Shape{w.recordsPerBatch, w.valueBytes, w.batchesPerRequest, w.requestsInFlight, 1}
}

// NewLightClient returns a client for empty topics, to which nothing else may write.
func NewLightClient(ctx context.Context, admin *kgo.Client, s Shape, topics ...string) (*LightClient, error) {
	producerID, _, err := admin.ProducerID(ctx)
	if err != nil {
		return nil, fmt.Errorf("requesting a producer ID: %w", err)
	}

	leaders, err := findLeaders(ctx, admin, topics)
	if err != nil {
		return nil, fmt.Errorf("finding the leaders: %w", err)
	}

	w := workload{
		recordsPerBatch: s.RecordsPerBatch, valueBytes: s.ValueBytes,
		batchesPerRequest: s.BatchesPerRequest, requestsInFlight: s.RequestsInFlight,
	}
	c := &LightClient{workload: w, batch: newBatch(w, producerID)}
	for _, l := range leaders {
		for i := range s.Connections {
			first, end := i*len(l.partitions)/s.Connections, (i+1)*len(l.partitions)/s.Connections
			c.leaders = append(c.leaders, leader{addr: l.addr, partitions: l.partitions[first:end]})
		}
	}
	return c, nil
}

// BatchBytes returns the size of a batch.
func (c *LightClient) BatchBytes() int { return len(c.batch.data) }

// Batches returns the number of batches that the client has written.
func (c *LightClient) Batches() (batches int) {
	for _, l := range c.leaders {
		for _, p := range l.partitions {
			batches += int(p.endOffset / c.batch.records)
		}
	}
	return batches
}

// Produce writes at least the given number of batches, and returns their number.
func (c *LightClient) Produce(ctx context.Context, batches int) (int, error) {
	latencies, err := c.runLoad(ctx, func(l *load) ([]time.Duration, error) { return l.run(batches) })
	return len(latencies) * c.workload.batchesPerRequest, err
}

// ProduceWhile writes until hasMore returns false, and returns the number of batches. hasMore must be
// safe for concurrent use.
func (c *LightClient) ProduceWhile(ctx context.Context, hasMore func() bool) (int, error) {
	latencies, err := c.runLoad(ctx, func(l *load) ([]time.Duration, error) {
		return l.runWhile(func(int) bool { return hasMore() })
	})
	return len(latencies) * c.workload.batchesPerRequest, err
}

// ProduceAtRate writes for the duration d, with at most one request in flight per connection. It
// returns the latency of every request.
func (c *LightClient) ProduceAtRate(
	ctx context.Context, bytesPerSecond int, d time.Duration,
) ([]time.Duration, error) {
	interval := time.Duration(c.workload.batchesPerRequest*c.BatchBytes()) * time.Second / time.Duration(bytesPerSecond)
	return c.runLoad(ctx, func(l *load) ([]time.Duration, error) {
		return l.runAtRate(ctx, 1+int(d/interval), interval)
	})
}

// runLoad calls run with new connections.
func (c *LightClient) runLoad(ctx context.Context, run func(*load) ([]time.Duration, error)) ([]time.Duration, error) {
	ctx, disconnect := context.WithCancel(ctx)
	defer disconnect()

	l := &load{workload: c.workload}
	for _, leader := range c.leaders {
		p, err := newProducer(ctx, c.workload, leader, c.batch)
		if err != nil {
			return nil, err
		}
		l.clients = append(l.clients, p)
	}
	return run(l)
}

// Verify checks that the topics have exactly the batches that were written.
func (c *LightClient) Verify(ctx context.Context) error {
	return verifyPartitions(ctx, c.leaders, c.batch)
}

// Consume reads the whole topic with the Java consumer's default limits, and returns the number of
// batches. It checks only their offsets. The client must have a single topic.
func (c *LightClient) Consume(ctx context.Context) (batches int, err error) {
	ctx, disconnect := context.WithCancel(ctx)
	defer disconnect()

	return c.Batches(), c.readTopic(ctx, make([]*kafkaConn, len(c.leaders)))
}

// ConsumeRepeatedly is like Consume, but reads the topic again and again for at least the duration d.
// The results exclude a first pass, which fills the server's caches and grows the client's buffers.
func (c *LightClient) ConsumeRepeatedly(
	ctx context.Context, d time.Duration,
) (batches int, elapsed time.Duration, err error) {
	ctx, disconnect := context.WithCancel(ctx)
	defer disconnect()

	conns := make([]*kafkaConn, len(c.leaders))
	err = c.readTopic(ctx, conns)
	for began := time.Now(); err == nil && elapsed <= d; elapsed = time.Since(began) {
		err = c.readTopic(ctx, conns)
		batches += c.Batches()
	}
	return batches, elapsed, err
}

// readTopic reads every batch once. It opens the connections that are nil, for the lifetime of ctx.
func (c *LightClient) readTopic(ctx context.Context, conns []*kafkaConn) error {
	return async.Try(ctx, len(conns), len(conns), func(_ context.Context, i int) (err error) {
		if conns[i] == nil {
			conns[i], err = dialKafka(ctx, c.leaders[i].addr)
		}

		offsets := map[int32]int64{}
		for isDone := false; err == nil && !isDone; {
			isDone, err = c.fetchNext(conns[i], c.leaders[i], offsets)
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
