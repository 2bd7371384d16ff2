package speed

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/multiraftd/multiraftd/test/bench/internal/cost"
	"github.com/multiraftd/multiraftd/test/bench/internal/harness"
)

const (
	// kafkaWarmupTime is the duration of the small requests with which a new Kafka broker compiles its code.
	kafkaWarmupTime = 15 * time.Second
	// kafkaRowWarmups is the number of Kafka's further unrecorded measurements before each row.
	kafkaRowWarmups = 2

	// kafkaCipherSetting selects the cipher that multiraftd uses, which is also Kafka's fastest.
	kafkaCipherSetting = "ssl.cipher.suites=TLS_AES_128_GCM_SHA256"
)

// consumerRow is a workload of the case consumers.
type consumerRow struct {
	name       string
	config     harness.Config // for the builds; Kafka takes only TLS from it
	hasBucket  bool
	skipsKafka bool
	// prepare creates the topics on one system. The connections that it opens last until ctx is done.
	prepare func(ctx context.Context, s rowServer) (measureFunc, error)
}

// measureFunc takes one measurement. A warm-up also verifies checksums, and its result is discarded.
type measureFunc func(isWarmup bool, r *result) error

// rowServer is one of the systems in a row.
type rowServer struct {
	*harness.Cluster
	options *options
	binary  string
	row     string
	topic   string // a prefix that no other row uses
}

// measure adds the rate and the servers' CPU time of f, which returns the bytes that it has transferred.
func (s rowServer) measure(r *result, f func() (bytes int, err error)) error {
	var bytes int
	var elapsed time.Duration
	cpu, err := harness.MeasureCPU(s.PIDs, func() (err error) {
		began := time.Now()
		bytes, err = f()
		elapsed = time.Since(began)
		return err
	})

	r.add(s.row+": MB/s", float64(bytes)/1e6/elapsed.Seconds())
	r.add(s.row+": CPU ms per GB", cpu.Seconds()*1e12/float64(bytes))
	return err
}

// count returns how many items of itemBytes make up the scaled size.
func (s rowServer) count(megabytes float64, itemBytes int) int {
	return max(1, int(megabytes*s.options.scale*1e6)/itemBytes)
}

// consumerRun runs the rows. Each row gets new nodes, but the rows share their Kafka brokers, which
// take long to warm up.
type consumerRun struct {
	*options
	kafkaByTLS map[bool]*harness.Cluster
}

func compareConsumers(ctx context.Context, o *options) (all []series, failures error) {
	rows := consumerRows()
	if !slices.ContainsFunc(rows, func(row consumerRow) bool { return o.rows.MatchString(row.name) }) {
		var names []string
		for _, row := range rows {
			names = append(names, row.name)
		}
		return nil, fmt.Errorf("-rows matches none of %q", names)
	}

	run := consumerRun{options: o, kafkaByTLS: map[bool]*harness.Cluster{}}
	for i, row := range rows {
		if !o.rows.MatchString(row.name) || ctx.Err() != nil {
			continue
		}

		began := time.Now()
		results, err := run.compare(ctx, row, fmt.Sprint("row", i))
		if err != nil {
			log.Printf("row %s FAILED: %v", row.name, err)
			failures = errors.Join(failures, fmt.Errorf("row %s: %w", row.name, err))
			continue
		}
		log.Printf("row %s took %v", row.name, time.Since(began).Round(time.Second))
		all = mergeSeries(all, results)
	}

	for _, c := range run.kafkaByTLS {
		failures = errors.Join(failures, c.Close())
	}
	return all, errors.Join(failures, context.Cause(ctx))
}

// compare starts the servers of a row, and runs all of its rounds.
func (run consumerRun) compare(ctx context.Context, row consumerRow, topic string) (_ []series, err error) {
	systems := run.systems(row.config)
	builds := run.builds(row.config)
	for i := 0; row.hasBucket && i < len(builds); i++ {
		bucket, mkdirErr := os.MkdirTemp("", "multiraftd-bucket-")
		if mkdirErr != nil {
			return nil, mkdirErr
		}
		defer func() { err = errors.Join(err, os.RemoveAll(bucket)) }()
		builds[i].Flags = slices.Concat(builds[i].Flags, []string{"--remote-storage", bucket})
	}

	return withClusters(ctx, builds, func(clusters []*harness.Cluster) ([]series, error) {
		if run.useKafka && !row.skipsKafka {
			kafka, err := run.warmKafka(ctx, systems[len(builds)])
			if err != nil {
				return nil, fmt.Errorf("warming up Kafka: %w", err)
			}
			clusters = append(slices.Clone(clusters), kafka)
		}

		var servers []rowServer
		for i, c := range clusters {
			servers = append(servers,
				rowServer{Cluster: c, options: run.options, binary: systems[i].Binary, row: row.name, topic: topic})
		}

		ctx, disconnect := context.WithCancel(ctx)
		defer disconnect()

		measures, err := prepareAll(ctx, row, servers)
		if err != nil {
			return nil, err
		}
		return run.runRounds(ctx, systems[:len(servers)], func(i int, r *result) error {
			unix.Sync() // The kernel would otherwise write Kafka's records during another measurement.
			return measures[i](false, r)
		})
	})
}

// prepareAll prepares and warms up the servers concurrently.
func prepareAll(ctx context.Context, row consumerRow, servers []rowServer) ([]measureFunc, error) {
	var group errgroup.Group
	measures := make([]measureFunc, len(servers))
	for i, s := range servers {
		group.Go(func() (err error) {
			measures[i], err = row.prepare(ctx, s)
			if err == nil {
				err = measures[i](true, new(result))
			}
			for pass := 0; err == nil && s.Nodes == nil && pass < kafkaRowWarmups; pass++ {
				err = measures[i](true, new(result))
			}
			if err != nil {
				return fmt.Errorf("preparing %s: %w", s.Name, err)
			}
			return nil
		})
	}
	return measures, group.Wait()
}

// warmKafka returns the broker for the configuration's TLS setting, and starts it if necessary.
func (run consumerRun) warmKafka(ctx context.Context, config harness.Config) (*harness.Cluster, error) {
	if c := run.kafkaByTLS[config.TLS]; c != nil {
		return c, nil
	}

	config.KafkaSettings = []string{kafkaCipherSetting}
	c, err := harness.Start(ctx, config)
	if err != nil {
		return nil, err
	}
	if err := sendSmallRequests(ctx, c, run.scaled(kafkaWarmupTime)); err != nil {
		return nil, errors.Join(err, c.Close())
	}

	run.kafkaByTLS[config.TLS] = c
	return c, nil
}

// sendSmallRequests produces and fetches for the duration d. The JVM compiles a method only after many
// calls, and small requests achieve that with little data.
func sendSmallRequests(ctx context.Context, c *harness.Cluster, d time.Duration) error {
	const readers, batchesPerRun = 4, 1000
	ctx, disconnect := context.WithCancel(ctx)
	defer disconnect()

	l := load{batchKiB: 1, partitions: 48, connections: 1, batchesPerRequest: 4, requestsInFlight: 2}
	client, err := l.newClient(ctx, c, "warm-up")
	if err != nil {
		return err
	}

	fanout, err := client.NewFanout(ctx, readers)
	for began := time.Now(); err == nil && time.Since(began) < d; {
		_, err = fanout.Run(ctx, batchesPerRun, cost.ReadOptions{})
	}
	return err
}
