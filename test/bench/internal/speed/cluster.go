package speed

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/multiraftd/multiraftd/test/bench/internal/cost"
	"github.com/multiraftd/multiraftd/test/bench/internal/harness"
	"github.com/multiraftd/multiraftd/test/testkit/cloudvolume"
)

const (
	topicPartitionsMax = 1000 // a node's limit for one topic

	// volumeBytes is enough for journal segments of the full size, which is segmentBytes.
	volumeBytes  = 17 << 30
	segmentBytes = 64 << 20

	sealedBytesMetric = "multiraft_store_sealed_bytes"
	backlogMetric     = "multiraft_store_sealing_backlog_bytes"
	pollTimeout       = 3 * time.Minute
	pollInterval      = 100 * time.Millisecond
)

// singleServer returns the configuration of one server, which seals each full segment promptly.
func singleServer(volume *cloudvolume.Config) harness.Config {
	return harness.Config{Servers: 1, Flags: []string{"--seal-after", "1s"}, Volume: volume}
}

// cloudVolume returns a volume whose data in the page cache is limited, unless cachedBytesMax is 0.
func cloudVolume(cachedBytesMax int64) *cloudvolume.Config {
	return &cloudvolume.Config{
		Model: cloudvolume.GeneralPurpose, SizeBytes: volumeBytes, CachedBytesMax: cachedBytesMax,
	}
}

// withClusters starts a cluster for each configuration, calls f, and closes the clusters.
func withClusters(
	ctx context.Context, configs []harness.Config, f func([]*harness.Cluster) ([]series, error),
) (all []series, err error) {
	var clusters []*harness.Cluster
	defer func() {
		for _, c := range clusters {
			err = errors.Join(err, c.Close())
		}
	}()

	for _, config := range configs {
		c, err := harness.Start(ctx, config)
		if err != nil {
			return nil, err
		}
		clusters = append(clusters, c)
	}
	return f(clusters)
}

// load describes a set of partitions, and the requests that write to them. Each Raft entry has one
// batch if a leader has no more batches in flight than partitions.
type load struct {
	batchKiB          int
	partitions        int
	connections       int // per leader
	batchesPerRequest int
	requestsInFlight  int // per connection
}

// newClient creates topics whose names start with name, with a replica on every server. It writes to
// each partition, because the first write costs more than later ones.
func (l load) newClient(ctx context.Context, c *harness.Cluster, name string) (*cost.LightClient, error) {
	admin, err := c.Connect()
	if err != nil {
		return nil, err
	}
	defer admin.Close()

	var topics []string
	for left := l.partitions; left > 0; left -= topicPartitionsMax {
		topic := topicName(name, len(topics))
		topics = append(topics, topic)
		_, err := harness.CreateTopicWithReplicas(ctx, admin, topic, min(left, topicPartitionsMax), len(c.Brokers))
		if err == nil && c.Nodes != nil {
			err = c.WaitHealthy(ctx)
		}
		if err != nil {
			return nil, fmt.Errorf("creating topic %s: %w", topic, err)
		}
	}

	// Kafka lists a leader in its metadata before that leader accepts requests.
	err = harness.Retry(ctx, func() error {
		offsets, err := kadm.NewClient(admin).ListEndOffsets(ctx, topics...)
		return errors.Join(err, offsets.Error())
	})
	if err != nil {
		return nil, fmt.Errorf("waiting for the leaders of %s: %w", name, err)
	}

	const batchHeaderBytes, recordHeaderBytes = 61, 10
	client, err := cost.NewLightClient(ctx, admin, cost.Shape{
		RecordsPerBatch:   l.batchKiB,
		ValueBytes:        (l.batchKiB<<10-batchHeaderBytes)/l.batchKiB - recordHeaderBytes,
		BatchesPerRequest: l.batchesPerRequest,
		RequestsInFlight:  l.requestsInFlight,
		Connections:       l.connections,
	}, topics...)
	if err != nil {
		return nil, err
	}

	_, err = client.Produce(ctx, l.partitions)
	return client, err
}

// topicName returns the name of one of the topics that newClient creates.
func topicName(name string, index int) string { return fmt.Sprint(name, "-", index) }

func megabytes(client *cost.LightClient, batches int) float64 {
	return float64(batches) * float64(client.BatchBytes()) / 1e6
}

// journalSegments returns a node's journal segments, oldest first.
func journalSegments(dataDir string) ([]string, error) {
	dir := filepath.Join(dataDir, "journal")
	segments, err := filepath.Glob(filepath.Join(dir, "*.seg"))
	if err == nil && len(segments) == 0 {
		err = fmt.Errorf("%s has no journal segment", dir)
	}
	return segments, err
}

// awaitSealing waits until the nodes have sealed megabytesMin in total, and have no backlog. The
// backlog alone is not enough, because it includes a full segment only after a delay.
func awaitSealing(ctx context.Context, c *harness.Cluster, megabytesMin float64) error {
	return poll(ctx, "the sealing", func() (bool, error) {
		metrics, err := c.Metrics(ctx)
		return metrics[sealedBytesMetric] >= megabytesMin*1e6 && metrics[backlogMetric] == 0, err
	})
}

// awaitRemoval waits until the first node has removed its journal segments, except the newest keptMax.
// The node does that about 20 s after it has sealed them.
func awaitRemoval(ctx context.Context, c *harness.Cluster, keptMax int) error {
	return poll(ctx, "the removal of sealed segments", func() (bool, error) {
		segments, err := journalSegments(c.DataDirs[0])
		return len(segments) <= keptMax, err
	})
}

func poll(ctx context.Context, event string, hasHappened func() (bool, error)) error {
	ctx, cancel := context.WithTimeout(ctx, pollTimeout)
	defer cancel()

	for {
		isDone, err := hasHappened()
		if err == nil && !isDone {
			err = harness.Sleep(ctx, pollInterval)
		}
		if err != nil {
			return fmt.Errorf("waiting for %s: %w", event, err)
		}
		if isDone {
			return nil
		}
	}
}
