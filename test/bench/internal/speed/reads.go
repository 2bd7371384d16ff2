package speed

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/multiraftd/multiraftd/test/bench/internal/cost"
	"github.com/multiraftd/multiraftd/test/bench/internal/harness"
)

const (
	readConnections = 3
	cachedReadTime  = time.Second
	// kafkaWarmupPasses is the number of unrecorded measurements, in which the JVM compiles its code.
	kafkaWarmupPasses = 4

	// The size of the sealed files differs a little from that of the batches in them.
	sealedShareMin, sealedShareMax = 0.95, 1.1
)

// storedTopic describes a topic that is written once and read in every round.
type storedTopic struct {
	batchKiB   int
	partitions int
	megabytes  float64
	isSealed   bool
}

var (
	cachedTopics = []storedTopic{
		{1, 12, 100, true}, {16, 48, 400, true},
		{1, 12, 100, false}, {16, 48, 400, false}, {256, 48, 400, false},
	}
	replayedTopics = []storedTopic{{1, 12, 50, true}, {16, 48, 100, true}, {1, 12, 30, false}, {16, 48, 100, false}}
)

func (t storedTopic) String() string {
	if t.isSealed {
		return fmt.Sprintf("%d KiB, sealed", t.batchKiB)
	}
	return fmt.Sprintf("%d KiB, in the journal", t.batchKiB)
}

// load returns the requests that write the topic with one batch per Raft entry.
func (t storedTopic) load() load {
	return load{t.batchKiB, t.partitions, readConnections, t.partitions / readConnections, 1}
}

// readFunc reads one topic, and adds its values to r.
type readFunc func(c *harness.Cluster, t storedTopic, client *cost.LightClient, r *result) error

func compareCachedReads(ctx context.Context, o *options) ([]series, error) {
	read := func(_ *harness.Cluster, t storedTopic, client *cost.LightClient, r *result) error {
		batches, elapsed, err := client.ConsumeRepeatedly(ctx, o.scaled(cachedReadTime))
		r.add(t.String()+", MB/s", megabytes(client, batches)/elapsed.Seconds())
		return err
	}
	return compareReads(ctx, o, o.systems(singleServer(nil)), cachedTopics, read)
}

func compareReplays(ctx context.Context, o *options) ([]series, error) {
	read := func(c *harness.Cluster, t storedTopic, client *cost.LightClient, r *result) error {
		volume := c.Volumes[0]
		if err := volume.EvictCache(); err != nil {
			return err
		}

		before, beforeErr := volume.Stats()
		began := time.Now()
		batches, err := client.Consume(ctx)
		elapsed := time.Since(began)
		after, afterErr := volume.Stats()

		mb := megabytes(client, batches)
		r.add(t.String()+", MB/s", mb/elapsed.Seconds())
		r.add(t.String()+", device reads per MB", float64(after.Reads-before.Reads)/mb)
		r.add(t.String()+", device bytes read per byte", float64(after.ReadBytes-before.ReadBytes)/1e6/mb)
		return errors.Join(beforeErr, err, afterErr)
	}
	return compareReads(ctx, o, o.builds(singleServer(cloudVolume(0))), replayedTopics, read)
}

// compareReads lets the builds take turns on one data directory, so that they read the same pages. The
// first baseline writes that directory, because it may be unable to open that of a newer build.
func compareReads(
	ctx context.Context, o *options, systems []harness.Config, topics []storedTopic, read readFunc,
) ([]series, error) {
	writers := slices.DeleteFunc(slices.Clone(systems), func(c harness.Config) bool {
		return len(o.baselines) > 0 && c.Name != baselineName && !c.UseApacheKafka
	})

	return withClusters(ctx, writers, func(clusters []*harness.Cluster) ([]series, error) {
		var servers []*filledServer
		for i, c := range clusters {
			s := &filledServer{Cluster: c, topics: topics}
			if err := s.fill(ctx, writers[i].Binary, o.scale); err != nil {
				return nil, fmt.Errorf("writing the topics of %s: %w", c.Name, err)
			}

			for pass := 0; c.Nodes == nil && pass < kafkaWarmupPasses; pass++ {
				if err := s.readTopics(read, new(result)); err != nil {
					return nil, fmt.Errorf("warming up %s: %w", c.Name, err)
				}
			}
			servers = append(servers, s)
		}

		isVerified := make([]bool, len(systems))
		return o.runRounds(ctx, systems, func(i int, r *result) error {
			if systems[i].UseApacheKafka {
				return servers[len(servers)-1].readTopics(read, r)
			}

			s := servers[0]
			if err := s.Restart(ctx, systems[i].Binary); err != nil {
				return err
			}
			if err := s.readTopics(read, r); err != nil || isVerified[i] {
				return err
			}

			isVerified[i] = true
			return s.verify(ctx)
		})
	})
}

// filledServer is a single server with a client for each of its topics.
type filledServer struct {
	*harness.Cluster
	topics  []storedTopic // the sealed topics come first
	clients []*cost.LightClient
}

func (s *filledServer) fill(ctx context.Context, binary string, scale float64) error {
	for i, t := range s.topics {
		if s.Nodes != nil && !t.isSealed && s.topics[i-1].isSealed {
			if err := s.sealAndPause(ctx, binary); err != nil {
				return err
			}
		}

		client, err := t.load().newClient(ctx, s.Cluster, fmt.Sprint("stored", i))
		if err != nil {
			return err
		}

		batches := int(t.megabytes*scale*1e6) / client.BatchBytes()
		if _, err := client.Produce(ctx, batches); err != nil {
			return err
		}
		s.clients = append(s.clients, client)
	}
	return nil
}

// sealAndPause seals all records so far, and keeps later records in the journal.
func (s *filledServer) sealAndPause(ctx context.Context, binary string) error {
	if err := s.Restart(ctx, binary); err != nil { // A restart ends the last segment.
		return err
	}
	if err := awaitSealing(ctx, s.Cluster, sealedShareMin*s.sealedTopicsMB()); err != nil {
		return err
	}
	if err := awaitRemoval(ctx, s.Cluster, 1); err != nil {
		return err
	}

	if out, err := s.Nodes.MrctlCommand(ctx, "cluster", "sealing", "--pause").CombinedOutput(); err != nil {
		return fmt.Errorf("pausing the sealing: %w: %s", err, out)
	}
	return nil
}

func (s *filledServer) sealedTopicsMB() (total float64) {
	for i, client := range s.clients {
		if s.topics[i].isSealed {
			total += megabytes(client, client.Batches())
		}
	}
	return total
}

func (s *filledServer) readTopics(read readFunc, r *result) error {
	for i, t := range s.topics {
		if err := read(s.Cluster, t, s.clients[i], r); err != nil {
			return fmt.Errorf("reading the topic with batches of %v: %w", t, err)
		}
	}

	usage, err := harness.ReadResourceUsage(s.PIDs)
	r.add("Peak resident memory, MiB", usage.PeakResidentBytes/(1<<20))
	return err
}

// verify checks every byte of the topics, and that only the intended topics are sealed.
func (s *filledServer) verify(ctx context.Context) error {
	for _, client := range s.clients {
		if err := client.Verify(ctx); err != nil {
			return err
		}
	}

	metrics, err := s.Metrics(ctx)
	if err != nil {
		return err
	}

	gotMB, wantMB := metrics[sealedBytesMetric]/1e6, s.sealedTopicsMB()
	if gotMB < sealedShareMin*wantMB || gotMB > sealedShareMax*wantMB {
		return fmt.Errorf("the node has sealed %.0f MB, but the sealed topics have %.0f MB", gotMB, wantMB)
	}
	return nil
}
