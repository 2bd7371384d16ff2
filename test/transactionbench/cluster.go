package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/multiraftd/multiraftd/test/kafkabench"
)

const (
	latencyTopic           = "narrow"
	latencyTopicPartitions = kafkabench.ServerCount
	manyPartitionTopic     = "wide"
	manyPartitionCount     = 48

	// measurementTimeoutMargin limits how long a measurement may exceed its planned length.
	measurementTimeoutMargin = 2 * time.Minute
	cpuProfileSeconds        = 4
)

// cluster is a running multiraftd or Apache Kafka cluster that has the topics latencyTopic and
// manyPartitionTopic.
type cluster struct{ *kafkabench.Cluster }

// withClusters starts one cluster for each config, calls f, and stops the clusters.
func withClusters(ctx context.Context, configs []kafkabench.Config, f func([]*cluster) error) (err error) {
	var clusters []*cluster
	for _, config := range configs {
		servers, startErr := kafkabench.Start(ctx, config)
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

	if _, err := kafkabench.CreateTopic(ctx, client, latencyTopic, latencyTopicPartitions); err != nil {
		return err
	}

	_, err = kafkabench.CreateTopic(ctx, client, manyPartitionTopic, manyPartitionCount)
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

	err = kafkabench.Retry(ctx, func() error {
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

	var wg sync.WaitGroup
	errs := make([]error, 1+kafkabench.ServerCount)
	for node := 1; node <= kafkabench.ServerCount; node++ {
		wg.Go(func() {
			errs[node] = c.SaveCPUProfile(ctx, node, cpuProfileSeconds,
				filepath.Join(o.profileDir, fmt.Sprintf("%s-node%d.prof", name, node)))
		})
	}

	errs[0] = load(cpuProfileSeconds * time.Second)
	wg.Wait()
	return errors.Join(errs...)
}
