package cost

import (
	"context"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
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
	leaders = divideLeaders(leaders, s.Connections)
	return &LightClient{workload: w, leaders: leaders, batch: newBatch(w, producerID)}, nil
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

	r, err := newBacklogReader(ctx, c.leaders, ReadOptions{})
	if err == nil {
		_, err = r.ReadAll(ctx)
	}
	return c.Batches(), err
}

// ConsumeRepeatedly is like Consume, but reads the topic again and again for at least the duration d.
// The results exclude a first pass, which fills the server's caches and grows the client's buffers.
func (c *LightClient) ConsumeRepeatedly(
	ctx context.Context, d time.Duration,
) (batches int, elapsed time.Duration, err error) {
	ctx, disconnect := context.WithCancel(ctx)
	defer disconnect()

	r, err := newBacklogReader(ctx, c.leaders, ReadOptions{})
	if err == nil {
		_, err = r.ReadAll(ctx)
	}
	for began := time.Now(); err == nil && elapsed <= d; elapsed = time.Since(began) {
		_, err = r.ReadAll(ctx)
		batches += c.Batches()
	}
	return batches, elapsed, err
}
