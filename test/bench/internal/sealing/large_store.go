package sealing

import (
	"context"
	"errors"
	"fmt"
	"log"
	"path/filepath"
	"time"

	"github.com/multiraftd/multiraftd/test/bench/internal/harness"
)

const (
	storePartitions  = 200
	storeConnections = 4
	// After each turn of permanent records come a tenth as many that retention deletes.
	turnBytes      = 10e6
	boundedDivisor = 10
	// The deleted topic shares its files with an eighth as many permanent records.
	deletedBytes   = 1 << 30
	keptDivisor    = 8
	freedPercent   = 95
	freeingTimeMax = 5 * time.Minute
)

// largeStore has a permanent topic, and one whose retention deletes records all the time.
type largeStore struct {
	*node
	kept, bounded *topic
	table         *harness.Table
}

func measureLargeStore(ctx context.Context, o *options, t *harness.Table) error {
	return withNode(ctx, o, false, []string{"--memory", "512MiB"}, func(n *node) (err error) {
		s := &largeStore{node: n, table: t}
		s.kept, err = createTopic(ctx, n.broker, "kept", storePartitions, smallValueBytes, "retention.ms=-1")
		if err != nil {
			return err
		}

		s.bounded, err = createTopic(ctx, n.broker, "bounded", storePartitions, smallValueBytes,
			"retention.bytes=500000")
		if err != nil {
			return err
		}

		for _, gb := range []float64{o.storeGB / 10, o.storeGB} {
			if err := s.growAndMeasure(ctx, gb); err != nil {
				return fmt.Errorf("at %g GB: %w", gb, err)
			}
		}

		log.Print("reading every permanent record")
		if _, err := s.kept.replay(ctx, n.broker, 0, storePartitions); err != nil {
			return err
		}

		usage, err := harness.ReadResourceUsage([]int{n.PID(1)})
		t.Add("Permanent records verified", fmt.Sprint(s.kept.records()))
		addNumber(t, "Peak memory while reading them, MiB", usage.PeakResidentBytes/(1<<20))
		return err
	})
}

// write has one batch per partition in flight, so that each becomes a Raft entry.
func (s *largeStore) write(ctx context.Context, to *topic, bytes float64) error {
	l := load{s.broker, to, storeConnections, storePartitions / storeConnections, 1, 0}
	_, err := l.run(ctx, forBytes(bytes))
	return err
}

func (s *largeStore) growAndMeasure(ctx context.Context, gb float64) error {
	add := func(name string, value float64) { addNumber(s.table, fmt.Sprintf("%g GB: %s", gb, name), value) }

	deleted, err := createTopic(ctx, s.broker, fmt.Sprint("deleted-", gb), storePartitions, smallValueBytes)
	for err == nil && deleted.megabytes() < deletedBytes/1e6 {
		err = errors.Join(s.write(ctx, deleted, turnBytes), s.write(ctx, s.kept, turnBytes/keptDivisor))
	}

	log.Printf("writing up to %g GB", gb)
	for err == nil && s.kept.megabytes() < gb*1e3 {
		err = errors.Join(s.write(ctx, s.kept, turnBytes), s.write(ctx, s.bounded, turnBytes/boundedDivisor))
	}
	if err == nil {
		err = s.awaitSealed(ctx)
	}
	if err != nil {
		return err
	}

	usage, err := harness.ReadResourceUsage([]int{s.PID(1)})
	if err != nil {
		return err
	}
	add("permanent records, millions", float64(s.kept.records())/1e6)
	add("peak memory, MiB", usage.PeakResidentBytes/(1<<20))

	freeing, err := s.timeDeletion(ctx, deleted)
	if err != nil {
		return err
	}
	add("time to free 1 GiB, s", freeing.Seconds())

	index, _, indexErr := harness.DiskUse([]string{filepath.Join(s.DataDir(1), "store")})
	total, _, totalErr := harness.DiskUse([]string{s.DataDir(1)})
	_, killErr := s.Kill(1)
	began := time.Now()
	if err := errors.Join(indexErr, totalErr, killErr, s.start(ctx)); err != nil {
		return err
	}

	add("restart after SIGKILL, s", time.Since(began).Seconds())
	add("index, MiB", index/(1<<20))
	add("data directory, GB", total/1e9)

	keys, err := s.countIndexKeys(ctx)
	add("index keys, thousands", float64(keys.Total)/1e3)
	add("log entries, millions", float64(keys.Entries)/1e6)
	return err
}

func (s *largeStore) timeDeletion(ctx context.Context, deleted *topic) (time.Duration, error) {
	dirs := []string{s.DataDir(1)}

	// Garbage collection must first free the sources of the last rounds.
	if err := harness.Sleep(ctx, 45*time.Second); err != nil {
		return 0, err
	}

	before, _, err := harness.DiskUse(dirs)
	began := time.Now()
	if err := errors.Join(err, s.mrctl(ctx, "topic", "delete", deleted.name, "--now")); err != nil {
		return 0, err
	}

	for now := before; before-now < deletedBytes/100*freedPercent; {
		if time.Since(began) > freeingTimeMax {
			return 0, fmt.Errorf("only %.0f MiB are freed after %v", (before-now)/(1<<20), freeingTimeMax)
		}

		now, _, err = harness.DiskUse(dirs)
		if err := errors.Join(err, harness.Sleep(ctx, pollInterval)); err != nil {
			return 0, err
		}
	}
	return time.Since(began), nil
}
