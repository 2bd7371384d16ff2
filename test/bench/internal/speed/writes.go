package speed

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/multiraftd/multiraftd/test/bench/internal/cost"
	"github.com/multiraftd/multiraftd/test/bench/internal/harness"
)

const (
	// pageCacheBytes makes the sealer read most segments from the device, as it does in a long run.
	pageCacheBytes = 128 << 20

	pacedBytesPerSecond = 8e6
	pacedTime           = 4 * time.Second
	pacedTimeMax        = 7 * time.Second // shorter than the time to fill a segment
	sustainedSegments   = 4
	warmupSegments      = 3
)

var (
	pacedLoad     = load{batchKiB: 16, partitions: 48, connections: 48, batchesPerRequest: 1, requestsInFlight: 1}
	sustainedLoad = load{batchKiB: 16, partitions: 48, connections: 1, batchesPerRequest: 16, requestsInFlight: 5}
)

// writer is a cluster on cloud volumes, with a client.
type writer struct {
	*harness.Cluster
	client *cost.LightClient
}

func compareLatencies(ctx context.Context, o *options) ([]series, error) {
	return compareWrites(ctx, o, 1, pacedLoad, func(w writer, r *result) error {
		if w.Nodes != nil {
			if err := w.startSegment(ctx, r); err != nil {
				return err
			}
		}

		latencies, err := w.client.ProduceAtRate(ctx, pacedBytesPerSecond, min(o.scaled(pacedTime), pacedTimeMax))
		if err != nil {
			return err
		}

		slices.Sort(latencies)
		r.add("Produce p50 at 8 MB/s, ms", latencies[len(latencies)/2].Seconds()*1000)
		r.add("Produce p99 at 8 MB/s, ms", latencies[len(latencies)*99/100].Seconds()*1000)
		return nil
	})
}

func compareSustainedWrites(ctx context.Context, o *options) ([]series, error) {
	segments := int(math.Ceil(sustainedSegments * o.scale))

	// A single node would read its sealed files back from the disk, because no replica could repair them.
	return compareWrites(ctx, o, harness.ServerCount, sustainedLoad, func(w writer, r *result) error {
		return w.measureSustained(ctx, segments, r)
	})
}

// compareWrites keeps a cluster of each system running through all rounds. Before the first round, each
// node has removed some segments, which it can then reuse.
func compareWrites(
	ctx context.Context, o *options, servers int, l load, measure func(writer, *result) error,
) ([]series, error) {
	config := singleServer(cloudVolume(pageCacheBytes))
	config.Servers = servers
	systems := o.systems(config)
	return withClusters(ctx, systems, func(clusters []*harness.Cluster) ([]series, error) {
		var writers []writer
		for _, c := range clusters {
			client, err := l.newClient(ctx, c, "written")
			if err != nil {
				return nil, err
			}

			w := writer{c, client}
			err = w.fillAndSettle(ctx, warmupSegments)
			if err == nil && c.Nodes == nil {
				err = measure(w, new(result)) // The JVM compiles its code in this unrecorded round.
			}
			if err != nil {
				return nil, fmt.Errorf("warming up %s: %w", c.Name, err)
			}
			writers = append(writers, w)
		}

		for _, c := range clusters {
			if c.Nodes != nil {
				if err := awaitRemoval(ctx, c, 1); err != nil {
					return nil, fmt.Errorf("warming up %s: %w", c.Name, err)
				}
			}
		}

		return o.runRounds(ctx, systems, func(i int, r *result) error { return measure(writers[i], r) })
	})
}

func (w writer) measureSustained(ctx context.Context, segments int, r *result) error {
	before, err := w.Volumes[0].Stats()
	if err != nil {
		return err
	}

	began := time.Now()
	batches, err := w.fillSegments(ctx, segments)
	if err != nil {
		return err
	}
	produceTime := time.Since(began)

	if err := w.settle(ctx); err != nil {
		return err
	}
	totalTime := time.Since(began)

	after, err := w.Volumes[0].Stats()
	if err != nil {
		return err
	}

	mb := megabytes(w.client, batches)
	r.add("Until acknowledged, MB/s", mb/produceTime.Seconds())
	r.add("Until sealed (Kafka: until synced), MB/s", mb/totalTime.Seconds())
	r.add("Device bytes read per byte", float64(after.ReadBytes-before.ReadBytes)/1e6/mb)
	r.add("Device bytes written per byte", float64(after.WrittenBytes-before.WrittenBytes)/1e6/mb)
	return nil
}

// startSegment makes a node start a new journal segment and seal the previous one, so that the sealer
// is idle until the new one is full. It records whether the new segment reuses a file.
func (w writer) startSegment(ctx context.Context, r *result) error {
	// The previous round's segment may remain, because the warm-up has left more than one spare file.
	if err := awaitRemoval(ctx, w.Cluster, 2); err != nil {
		return err
	}
	if err := w.fillAndSettle(ctx, 1); err != nil {
		return err
	}

	segments, err := journalSegments(w.DataDirs[0])
	if err != nil {
		return err
	}
	info, err := os.Stat(segments[len(segments)-1])
	if err != nil {
		return err
	}

	r.add("Segment file at the start (64 if reused), MiB", float64(info.Size())/(1<<20))
	return nil
}

func (w writer) fillAndSettle(ctx context.Context, segments int) error {
	if _, err := w.fillSegments(ctx, segments); err != nil {
		return err
	}
	return w.settle(ctx)
}

// fillSegments writes until each node has started count more journal segments, and returns the number of
// batches. Kafka gets the size of that many segments.
func (w writer) fillSegments(ctx context.Context, count int) (int, error) {
	if w.Nodes == nil {
		return w.client.Produce(ctx, count*segmentBytes/w.client.BatchBytes())
	}

	var mu sync.Mutex
	var listErr error
	seen := map[string]bool{} // the segments that have been the newest
	started := make([]int, len(w.DataDirs))
	batches, err := w.client.ProduceWhile(ctx, func() bool {
		mu.Lock()
		defer mu.Unlock()

		for i, dir := range w.DataDirs {
			segments, err := journalSegments(dir)
			if err != nil {
				listErr = err
				return false
			}

			if newest := segments[len(segments)-1]; !seen[newest] {
				seen[newest] = true
				started[i]++
			}
		}
		return slices.Min(started) <= count
	})
	return batches, errors.Join(err, listErr)
}

// settle waits after fillSegments until the nodes have sealed their full segments. For Kafka, which
// acknowledges from the page cache, it writes that cache to the volume.
func (w writer) settle(ctx context.Context) error {
	if w.Nodes == nil {
		var evictions errgroup.Group
		for _, volume := range w.Volumes {
			evictions.Go(volume.EvictCache)
		}
		return evictions.Wait()
	}

	megabytesPerNode := megabytes(w.client, w.client.Batches()) - segmentBytes/2/1e6
	return awaitSealing(ctx, w.Cluster, megabytesPerNode*float64(len(w.DataDirs)))
}
