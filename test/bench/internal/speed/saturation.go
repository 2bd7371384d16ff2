package speed

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"time"

	"github.com/google/pprof/profile"

	"github.com/multiraftd/multiraftd/test/bench/internal/harness"
)

const (
	// partitionsMin is the highest number of batches that a saturating load has in flight.
	partitionsMin = 480

	// The load starts after the profiles and ends before them, so that they cover all its batches.
	loadStartDelay = 100 * time.Millisecond
	loadEndMargin  = 200 * time.Millisecond

	entriesMetric      = "multiraft_replica_entries_proposed_total"
	batchesPerEntryMax = 1.1
)

// saturation describes the profiling of one batch size.
type saturation struct {
	load
	profileSeconds float64
	// fedMiBPerSecond is about the rate at which the three nodes fill the page cache on two cores.
	fedMiBPerSecond int
}

var saturations = []saturation{
	{load{1, partitionsMin, 4, 20, 2}, 5, 80},
	{load{16, 192, 4, 8, 2}, 5, 480},
	{load{256, 192, 4, 2, 2}, 3, 800},
}

func compareStages(ctx context.Context, o *options) (all []series, err error) {
	dir := o.profileDir
	if dir == "" {
		dir, err = os.MkdirTemp("", "multiraftd-profiles-")
		if err != nil {
			return nil, err
		}
		defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	}

	builds := o.builds(harness.Config{Flags: []string{"--seal-after", "24h"}})
	rounds := make([]int, len(builds))
	return o.runRounds(ctx, builds, func(i int, r *result) error {
		rounds[i]++
		for _, s := range saturations {
			s.partitions = cmp.Or(o.partitions, s.partitions)
			s.profileSeconds = math.Ceil(s.profileSeconds * o.scale)
			prefix := filepath.Join(dir, fmt.Sprintf("%s-%dKiB-round%d", builds[i].Name, s.batchKiB, rounds[i]))

			_, err := harness.MeasureOnNewCluster(ctx, builds[i], func(c *harness.Cluster) (*result, error) {
				return r, s.measure(ctx, c, prefix, r)
			})
			if err != nil {
				return fmt.Errorf("batches of %d KiB: %w", s.batchKiB, err)
			}
		}
		return nil
	})
}

// measure profiles the nodes under the load, and saves the profiles in files that start with prefix.
func (s saturation) measure(ctx context.Context, c *harness.Cluster, prefix string, r *result) error {
	client, err := s.newClient(ctx, c, "saturated")
	if err != nil {
		return err
	}

	before, err := c.Metrics(ctx)
	if err != nil {
		return err
	}

	batches, seconds := 0, int(s.profileSeconds)
	duration := time.Duration(seconds) * time.Second
	err = feedPagesDuring(seconds*s.fedMiBPerSecond<<20, duration, func() error {
		return c.SaveCPUProfilesDuring(ctx, seconds, prefix, func() (err error) {
			end := time.Now().Add(duration - loadEndMargin)
			if err := harness.Sleep(ctx, loadStartDelay); err != nil {
				return err
			}

			batches, err = client.ProduceWhile(ctx, func() bool { return time.Now().Before(end) })
			return err
		})
	})
	if err != nil {
		return err
	}

	after, err := c.Metrics(ctx)
	if err != nil {
		return err
	}
	entries := after[entriesMetric] - before[entriesMetric]
	if batches == 0 || float64(batches) > batchesPerEntryMax*entries {
		return fmt.Errorf("the nodes stored %d batches in %.0f Raft entries, want one per entry", batches, entries)
	}

	times, err := readStageTimes(prefix)
	if err != nil {
		return err
	}
	return times.addRows(r, fmt.Sprint(s.batchKiB, " KiB: "), batches*harness.ServerCount, client.BatchBytes())
}

// readStageTimes returns the sums of all nodes' profiles.
func readStageTimes(prefix string) (stageTimes, error) {
	times := stageTimes{}
	for node := 1; node <= harness.ServerCount; node++ {
		file := harness.NodeProfileFile(prefix, node)
		data, err := os.ReadFile(file)
		if err != nil {
			return nil, err
		}

		p, err := profile.ParseData(data)
		if err == nil {
			err = times.addProfile(p)
		}
		if err != nil {
			return nil, fmt.Errorf("reading the profile %s: %w", file, err)
		}
	}
	return times, nil
}
