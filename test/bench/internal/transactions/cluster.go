package transactions

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/multiraftd/multiraftd/test/bench/internal/harness"
)

const (
	latencyTopic           = "narrow"
	latencyTopicPartitions = harness.ServerCount
	manyPartitionTopic     = "wide"
	manyPartitionCount     = 48

	// measurementTimeoutMargin limits how long a measurement may exceed its planned length.
	measurementTimeoutMargin = 2 * time.Minute
	cpuProfileSeconds        = 4
)

// cluster is a running multiraftd or Apache Kafka cluster that has the topics latencyTopic and
// manyPartitionTopic.
type cluster struct{ *harness.Cluster }

// withClusters starts one cluster for each config, calls f, and stops the clusters.
func withClusters(ctx context.Context, configs []harness.Config, f func([]*cluster) error) (err error) {
	var clusters []*cluster
	for _, config := range configs {
		servers, startErr := harness.Start(ctx, config)
		if startErr != nil {
			return startErr
		}
		c := &cluster{servers}
		defer func() { err = errors.Join(err, c.wrapWithSystemName(c.Close())) }()
		clusters = append(clusters, c)
	}

	for _, c := range clusters {
		if err := c.createTopics(ctx); err != nil {
			return c.wrapWithSystemName(fmt.Errorf("creating the topics: %w", err))
		}
	}
	return f(clusters)
}

// wrapWithSystemName prefixes err with the name of the system under test. It returns nil if err is
// nil.
func (c *cluster) wrapWithSystemName(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s: %w", c.Name, err)
}

func (c *cluster) createTopics(ctx context.Context) error {
	client, err := c.Connect()
	if err != nil {
		return err
	}
	defer client.Close()

	if _, err := harness.CreateTopic(ctx, client, latencyTopic, latencyTopicPartitions); err != nil {
		return err
	}

	_, err = harness.CreateTopic(ctx, client, manyPartitionTopic, manyPartitionCount)
	return err
}

// fastMetadataRefreshOpt lets a client find a new leader without franz-go's default wait of up to 5
// s.
var fastMetadataRefreshOpt = kgo.MetadataMinAge(20 * time.Millisecond)

// newProducer returns an idempotent producer that already has a producer ID.
func (c *cluster) newProducer(ctx context.Context, topic string, opts ...kgo.Opt) (*kgo.Client, error) {
	client, err := c.Connect(append([]kgo.Opt{
		fastMetadataRefreshOpt,
		kgo.DefaultProduceTopic(topic),
		kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.ProducerBatchCompression(kgo.NoCompression()),
		kgo.ProducerLinger(0),
	}, opts...)...)
	if err != nil {
		return nil, err
	}

	err = harness.Retry(ctx, func() error {
		_, _, err := client.ProducerID(ctx)
		return err
	})
	if err != nil {
		client.Close()
		return nil, fmt.Errorf("starting a producer: %w", err)
	}
	return client, nil
}

// newConsumer returns a read_committed consumer. For each of the given records, it reads that
// record's partition, starting at the record's offset.
func (c *cluster) newConsumer(from []*kgo.Record) (*kgo.Client, error) {
	offsets := map[int32]kgo.Offset{}
	for _, r := range from {
		offsets[r.Partition] = kgo.NewOffset().At(r.Offset)
	}

	return c.Connect(fastMetadataRefreshOpt,
		kgo.RetryBackoffFn(func(int) time.Duration { return 20 * time.Millisecond }),
		kgo.FetchMaxWait(100*time.Millisecond),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{from[0].Topic: offsets}))
}

// commitRecords writes records in one transaction, and returns the time just before it sent EndTxn.
func commitRecords(ctx context.Context, producer *kgo.Client, records ...*kgo.Record) (endSent time.Time, err error) {
	if err := producer.BeginTransaction(); err != nil {
		return endSent, err
	}
	if err := producer.ProduceSync(ctx, records...).FirstErr(); err != nil {
		return endSent, fmt.Errorf("producing: %w", err)
	}

	endSent = time.Now()
	if err := producer.EndTransaction(ctx, kgo.TryCommit); err != nil {
		return endSent, fmt.Errorf("committing: %w", err)
	}
	return endSent, nil
}

// awaitRecords reads n records.
func awaitRecords(ctx context.Context, consumer *kgo.Client, n int) error {
	for n > 0 {
		fetches := consumer.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return fmt.Errorf("waiting for %d committed records: %w", n, err)
		}
		n -= fetches.NumRecords()
	}
	return nil
}

// saveCPUProfiles calls load and saves a CPU profile of each node during that call. It does nothing
// unless o.profileDir is set and the cluster runs multiraftd.
func (c *cluster) saveCPUProfiles(ctx context.Context, o *options, name string, load func(time.Duration) error) error {
	if o.profileDir == "" || c.Nodes == nil {
		return nil
	}

	return c.SaveCPUProfilesDuring(ctx, cpuProfileSeconds, filepath.Join(o.profileDir, name), func() error {
		return load(cpuProfileSeconds * time.Second)
	})
}
