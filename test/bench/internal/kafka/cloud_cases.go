package kafka

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/test/bench/internal/harness"
	"github.com/multiraftd/multiraftd/test/testkit/cloudvolume"
)

const (
	cloudRecords     = 600_000 // over four times a server's page cache
	cloudProduceRate = 10_000  // records/s
	cloudRateTime    = 10 * time.Second

	// cloudSealAfter makes multiraftd do the work in each run that it would otherwise do minutes later.
	cloudSealAfter       = time.Second
	sealingBacklogMetric = "multiraft_store_sealing_backlog_bytes"
	cloudPollInterval    = 100 * time.Millisecond
)

var cloudConfig = harness.Config{
	Volume:    &cloudvolume.Config{Model: cloudvolume.GeneralPurpose, SizeBytes: 2 << 30, CachedBytesMax: 128 << 20},
	RoundTrip: time.Millisecond,
	Flags:     []string{"--seal-after", cloudSealAfter.String()},
}

func (r *runner) cloudClusters(ctx context.Context, topics ...topic) ([]*cluster, error) {
	return r.sharedClustersOf(ctx, cloudConfig, topics)
}

// prepareCloudThroughput measures until the records are on the volumes, because Kafka acknowledges them
// from the page cache.
func prepareCloudThroughput(ctx context.Context, r *runner) ([]benchmarkStep, error) {
	clusters, err := r.cloudClusters(ctx)
	runs := 0
	measure := func(ctx context.Context, c *cluster, s scaleFactor) (metrics, error) {
		runs++
		l := oneKiBRecordLoad(topic{name: fmt.Sprint("sustained-", runs), partitions: defaultPartitions})
		l.recordsMax = s.count(cloudRecords)
		if err := c.createTopics(ctx, l.topics...); err != nil {
			return nil, err
		}

		result, err := l.produceAndVerify(ctx, c, nil)
		if err != nil {
			return nil, err
		}

		began, megabytes := time.Now().Add(-result.elapsed), float64(result.records)*kib/1e6
		syscall.Sync()
		m := metrics{mbPerSecond: megabytes / time.Since(began).Seconds()}
		err = c.awaitSealing(ctx)
		m[sealedMBPerSecond] = megabytes / time.Since(began).Seconds()
		return m, errors.Join(err, deleteTopics(ctx, []*cluster{c}))
	}
	return []benchmarkStep{{clusters: clusters, measure: measure}}, err
}

// awaitSealing returns at once for Kafka.
func (c *cluster) awaitSealing(ctx context.Context) error {
	for {
		m, err := c.Metrics(ctx)
		if err != nil || m[sealingBacklogMetric] == 0 {
			return err
		}
		if err := harness.Sleep(ctx, cloudPollInterval); err != nil {
			return err
		}
	}
}

func prepareCloudLatency(ctx context.Context, r *runner) ([]benchmarkStep, error) {
	l := oneKiBRecordLoad(topic{name: "cloud-latency", partitions: defaultPartitions})
	l.targetRecordsPerSecond = cloudProduceRate
	clusters, err := r.cloudClusters(ctx, l.topics...)
	return []benchmarkStep{{clusters: clusters, measure: l.newMeasureFunc(cloudRateTime)}}, err
}

// fillCloudTopic returns the clusters once they have finished their work on a new backlog.
func (r *runner) fillCloudTopic(ctx context.Context, backlog topic, others ...topic) ([]*cluster, error) {
	clusters, err := r.cloudClusters(ctx, append(others, backlog)...)
	if err != nil {
		return nil, err
	}
	if err := fillTopic(ctx, clusters, backlog, r.scale.count(cloudRecords)); err != nil {
		return nil, err
	}
	return clusters, forEachCluster(clusters, func(c *cluster) error { return c.awaitSealing(ctx) })
}

func prepareCloudReplay(ctx context.Context, r *runner) ([]benchmarkStep, error) {
	backlog := topic{name: "cloud-backlog", partitions: defaultPartitions}
	producers := oneKiBRecordLoad(topic{name: "cloud-live", partitions: defaultPartitions})
	producers.targetRecordsPerSecond = backlogProduceRate
	measure := func(ctx context.Context, c *cluster, _ scaleFactor) (metrics, error) {
		return consumeUncachedBacklog(ctx, c, backlog, producers)
	}

	clusters, err := r.fillCloudTopic(ctx, backlog, producers.topics...)
	return []benchmarkStep{{clusters: clusters, measure: measure}}, err
}

// prepareCloudReplacement measures from the start of an empty server until all its replicas are in sync.
func prepareCloudReplacement(ctx context.Context, r *runner) ([]benchmarkStep, error) {
	t := topic{name: "cloud-replaced", partitions: defaultPartitions}
	measure := func(ctx context.Context, c *cluster, _ scaleFactor) (metrics, error) {
		if err := errors.Join(c.Wipe(ctx, harness.ServerCount), c.evictFromPageCache()); err != nil {
			return nil, err
		}
		if err := c.awaitInSyncReplicas(ctx, t, harness.ServerCount-1); err != nil {
			return nil, err
		}

		began := time.Now()
		if err := c.StartReplacement(harness.ServerCount); err != nil {
			return nil, err
		}
		if err := c.awaitInSyncReplicas(ctx, t, harness.ServerCount); err != nil {
			return nil, err
		}

		var err error
		if c.Nodes != nil {
			err = c.WaitHealthy(ctx)
		}
		return metrics{seconds: time.Since(began).Seconds()}, err
	}

	clusters, err := r.fillCloudTopic(ctx, t)
	return []benchmarkStep{{clusters: clusters, measure: measure}}, err
}

func (c *cluster) awaitInSyncReplicas(ctx context.Context, t topic, want int) error {
	isOther := func(p kmsg.MetadataResponseTopicPartition) bool { return len(p.ISR) != want }
	for {
		var described kmsg.MetadataResponseTopic
		err := harness.Retry(ctx, func() (err error) {
			described, err = harness.DescribeTopic(ctx, c.admin, t.name)
			return err
		})
		if err != nil || !slices.ContainsFunc(described.Partitions, isOther) {
			return err
		}
		if err := harness.Sleep(ctx, cloudPollInterval); err != nil {
			return fmt.Errorf("waiting for %d in-sync replicas: %w", want, err)
		}
	}
}
