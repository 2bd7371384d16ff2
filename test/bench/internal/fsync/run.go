package fsync

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/multiraftd/multiraftd/test/bench/internal/harness"
)

// workload describes an append load that every benchmarked system runs.
type workload struct {
	partitions      int
	clients         int
	recordsInFlight int // records in flight, over all clients
	recordBytes     int
}

// workloads holds the workloads by name. The first two have 40,000 records in flight, which matches
// the Kafka client's default limit.
var workloads = map[string]workload{
	"100B": {partitions: 48, clients: 4, recordsInFlight: 40_000, recordBytes: 100},
	"1KiB": {partitions: 48, clients: 4, recordsInFlight: 40_000, recordBytes: 1024},
	"one":  {partitions: 1, clients: 1, recordsInFlight: 1, recordBytes: 100},
}

// String describes all parameters of the workload.
func (w workload) String() string {
	return fmt.Sprintf("%d partitions, %d replicas, records of %d B, %d clients, %d records in flight",
		w.partitions, harness.ServerCount, w.recordBytes, w.clients, w.recordsInFlight)
}

// options holds the command-line flags.
type options struct {
	binDir             string
	systems, workloads []string
	rounds             int
	duration, warmup   time.Duration
}

func parseFlags(args []string) (*options, error) {
	o := new(options)
	names := slices.Sorted(maps.Keys(workloads))
	f := harness.NewFlags("fsync", &o.binDir)
	f.Systems(&o.systems, harness.Multiraftd, harness.KafkaFsync, harness.Kafka)
	f.List(&o.workloads, "workloads", names, "workloads to run", names...)
	f.Rounds(&o.rounds, 4, "how often each system runs under each workload")
	f.DurationVar(&o.duration, "duration", 20*time.Second, "how long to append, each time")
	f.DurationVar(&o.warmup, "warmup", 20*time.Second, "length of the unmeasured load before each measurement")
	f.Short("-workloads=100B", "-rounds=1", "-duration=2s", "-warmup=2s")
	if err := f.Parse(args); err != nil {
		return nil, err
	}

	if o.duration <= 0 || o.warmup < 0 {
		return nil, errors.New("-duration must be positive, and -warmup must not be negative")
	}
	return o, nil
}

// Run runs the benchmark with the given command-line arguments.
func Run(ctx context.Context, args []string) error {
	o, err := parseFlags(args)
	if err != nil {
		return err
	}
	return compareSystems(ctx, o, os.Stdout)
}

// compareSystems runs all workloads and prints a table for each.
func compareSystems(ctx context.Context, o *options, out io.Writer) error {
	versions, err := readVersions(o)
	if err != nil {
		return err
	}
	fmt.Fprintf(out, "Versions: %s. A MB is 10^6 bytes.\n\n", strings.Join(versions, ", "))

	for _, name := range o.workloads {
		w := workloads[name]
		all, runErr := harness.RunRounds(ctx, o.rounds, o.systems, func(arm int) (*result, error) {
			config := harness.SystemConfig(o.systems[arm], o.binDir)
			return harness.MeasureOnNewCluster(ctx, config, func(c *harness.Cluster) (*result, error) {
				return w.measure(ctx, o, c)
			})
		})

		title := fmt.Sprintf("%s: %s; medians of %d rounds of %v", name, w, o.rounds, o.duration)
		fmt.Fprint(out, markdown(title, all))
		err = errors.Join(err, runErr)
		if ctx.Err() != nil {
			break
		}
	}
	return err
}
