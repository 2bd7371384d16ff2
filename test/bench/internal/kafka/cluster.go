package kafka

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/multiraftd/multiraftd/test/bench/internal/harness"
)

// kafkaFsyncSetting is the broker's default for the topic setting flush.messages.
const kafkaFsyncSetting = "log.flush.interval.messages=1"

var (
	// kafkaSettings holds the non-default settings that every Kafka cluster gets.
	// log.segment.delete.delay.ms frees the disk space of deleted data after a second instead of a
	// minute.
	kafkaSettings = []string{"min.insync.replicas=2", "log.segment.delete.delay.ms=1000"}

	// sharedKafkaSettings holds further settings for the Kafka cluster that the benchmark cases
	// share. They make retention run during a measurement. By default, Kafka checks the retention
	// limits only every 5 minutes.
	sharedKafkaSettings = []string{"log.retention.check.interval.ms=5000"}
)

// cluster is a running Kafka or multiraftd cluster, with an admin client.
type cluster struct {
	*harness.Cluster
	admin      *kgo.Client
	topics     []string // names of the topics that currently exist
	hasVolumes bool
}

// sharedClusters returns the multiraftd and Kafka clusters that the benchmark cases share, after
// creating the given topics in them. The first call starts the clusters.
func (r *runner) sharedClusters(ctx context.Context, topics ...topic) ([]*cluster, error) {
	return r.sharedClustersOf(ctx, harness.Config{KafkaSettings: sharedKafkaSettings}, topics)
}

// sharedClustersOf replaces the shared clusters if they are not on the disks that config asks for.
func (r *runner) sharedClustersOf(ctx context.Context, config harness.Config, topics []topic) ([]*cluster, error) {
	if r.longLivedClusters == nil || r.longLivedClusters[0].hasVolumes != (config.Volume != nil) {
		if err := closeClusters(&r.longLivedClusters); err != nil {
			return nil, err
		}
		if _, err := r.startClusters(ctx, &r.longLivedClusters, config); err != nil {
			return nil, err
		}
	}

	clusters := slices.DeleteFunc(slices.Clone(r.longLivedClusters), func(c *cluster) bool {
		return c.Name == kafkaFsync && !slices.Contains(writeCases, r.currentResult.Name)
	})
	return clusters, forEachCluster(clusters, func(c *cluster) error { return c.createTopics(ctx, topics...) })
}

// startClusters starts and warms up one cluster for each selected system (multiraftd, Kafka). It
// appends every started cluster to *owner, even if it then fails, so that the caller can close
// them.
func (r *runner) startClusters(
	ctx context.Context, owner *[]*cluster, config harness.Config,
) (started []*cluster, err error) {
	config.BinDir = r.binDir
	settings := slices.Concat(kafkaSettings, config.KafkaSettings)
	for _, system := range r.systems {
		config.Binary, config.KafkaSettings = r.binary, settings
		switch system {
		case baseline:
			config.Binary = r.baselineBinary
		case kafkaFsync:
			config.KafkaSettings = slices.Concat(settings, []string{kafkaFsyncSetting})
		}

		config.Name = system
		config.UseApacheKafka = system == kafka || system == kafkaFsync
		c := &cluster{hasVolumes: config.Volume != nil}
		c.Cluster, err = harness.Start(ctx, config)
		if err != nil {
			return nil, err
		}

		*owner, started = append(*owner, c), append(started, c)
		if err := c.initialize(ctx, r.warmup); err != nil {
			return nil, fmt.Errorf("%s: warming up: %w", c.Name, err)
		}
	}
	return started, deleteTopics(ctx, started)
}

func (c *cluster) initialize(ctx context.Context, warmup time.Duration) (err error) {
	c.admin, err = c.Connect(kgo.MetadataMinAge(100 * time.Millisecond))
	if err != nil {
		return err
	}

	if c.Nodes != nil {
		// Make topic deletion immediate. By default, multiraftd keeps a deleted topic on disk for a
		// day.
		if output, err := c.Nodes.MrctlCommand(ctx, "cluster", "keep-deleted", "0").CombinedOutput(); err != nil {
			return fmt.Errorf("making topic deletion permanent: %w: %s", err, output)
		}
	}

	return c.warmUp(ctx, warmup)
}

// warmUp produces and consumes records, which warms up Kafka's JIT compiler and multiraftd's buffers and
// journal. It sends single-record requests first, because the JVM compiles a method only after many calls,
// and then full batches.
func (c *cluster) warmUp(ctx context.Context, duration time.Duration) error {
	warm := topic{name: "warm-up", partitions: defaultPartitions}
	if err := c.createTopics(ctx, warm); err != nil || duration == 0 {
		return err
	}

	c.Logf("warming up for %v", duration)
	for _, buffered := range []int{1, 512} {
		l := load{topics: []topic{warm}, producers: 4, recordBytes: 100, bufferedRecordsMax: buffered, noLinger: true}
		start, err := c.listOffsets(ctx, latestOffset, warm)
		if err != nil {
			return err
		}

		consumer, err := c.newConsumer(start)
		if err != nil {
			return err
		}

		_, err = l.produceAndVerify(ctx, c, func() error {
			for end := time.Now().Add(duration / 2); time.Now().Before(end); {
				if err := consumer.PollFetches(ctx).Err(); err != nil {
					return err
				}
			}
			return nil
		})

		consumer.Close()
		if err != nil {
			return err
		}
	}

	return nil
}

// forEachCluster calls f for one cluster after another, and stops at the first error.
func forEachCluster(clusters []*cluster, f func(*cluster) error) error {
	for _, c := range clusters {
		if err := f(c); err != nil {
			return fmt.Errorf("%s: %w", c.Name, err)
		}
	}
	return nil
}

// closeClusters stops the clusters, deletes their data and empties the list.
func closeClusters(clusters *[]*cluster) (err error) {
	for _, c := range *clusters {
		if c.admin != nil {
			c.admin.Close()
		}
		err = errors.Join(err, c.Close())
	}
	*clusters = nil
	return err
}

// inParallel calls f(0) to f(n-1) concurrently. The first error cancels the context of the other
// calls, and is returned.
func inParallel(ctx context.Context, n int, f func(ctx context.Context, i int) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)

	var wg sync.WaitGroup
	for i := range n {
		wg.Go(func() {
			if err := f(ctx, i); err != nil {
				cancel(err)
			}
		})
	}

	wg.Wait()
	return context.Cause(ctx)
}
