package main

import (
	"context"
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/cmd/mrbench/load"
	"github.com/multiraftd/multiraftd/test/tools/peers/driver"
)

const (
	replicationFactor = 3
	topic             = "compare"
	linger            = 10 * time.Millisecond // franz-go's default
)

func main() {
	if isReadMode() {
		runReadMode()
		return
	}
	driver.Main(openCluster)
}

type cluster struct {
	options driver.Options
	clients []*kgo.Client
}

// openCluster creates the topic as soon as enough brokers are up, and waits until every partition
// accepts records.
func openCluster(ctx context.Context, o driver.Options) (driver.System, error) {
	c := &cluster{options: o}
	admin, err := c.connect()
	if err != nil {
		return nil, err
	}
	if err := driver.RetryUntilSuccess(ctx, func() error { return createTopic(ctx, admin, o.Partitions) }); err != nil {
		return nil, err
	}

	var first []*kgo.Record
	for p := range o.Partitions {
		first = append(first, &kgo.Record{Topic: topic, Partition: int32(p), Value: []byte("ready")})
	}
	return c, admin.ProduceSync(ctx, first...).FirstErr()
}

// createTopic creates the topic unless it already exists.
func createTopic(ctx context.Context, cl *kgo.Client, partitions int) error {
	t := kmsg.NewCreateTopicsRequestTopic()
	t.Topic = topic
	t.NumPartitions = int32(partitions)
	t.ReplicationFactor = replicationFactor

	req := kmsg.NewPtrCreateTopicsRequest()
	req.TimeoutMillis = 10_000
	req.Topics = append(req.Topics, t)
	resp, err := req.RequestWith(ctx, cl)
	if err != nil {
		return err
	}
	if err := kerr.ErrorForCode(resp.Topics[0].ErrorCode); !errors.Is(err, kerr.TopicAlreadyExists) {
		return err
	}
	return nil
}

func (c *cluster) connect() (*kgo.Client, error) {
	wait := linger
	if c.options.InFlightMax == 1 {
		wait = 0 // with one record in flight, lingering cannot fill the batch
	}

	cl, err := kgo.NewClient(kgo.SeedBrokers(c.options.Addrs...), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.RequiredAcks(kgo.AllISRAcks()),
		kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.ProducerLinger(wait),
		kgo.MaxBufferedRecords(2*c.options.InFlightMax))
	if err == nil {
		c.clients = append(c.clients, cl)
	}
	return cl, err
}

// Producer implements driver.System.
func (c *cluster) Producer(_ context.Context, _ int, generator *load.Generator) (load.Producer, error) {
	cl, err := c.connect()
	return &producer{cl: cl, generator: generator, flushTimeout: c.options.Timeout}, err
}

// Close implements driver.System.
func (c *cluster) Close() error {
	for _, cl := range c.clients {
		cl.Close()
	}
	return nil
}
