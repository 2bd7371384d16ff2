package compaction

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/multiraftd/multiraftd/test/bench/internal/harness"
)

const (
	multiraftd  = harness.Multiraftd
	apacheKafka = harness.Kafka

	loadMeasurement       = "load"
	latencyMeasurement    = "latency"
	throughputMeasurement = "throughput"
	memoryMeasurement     = "memory"
)

// options holds the command's flags.
type options struct {
	binDir, profileDir                         string
	systems, selectedMeasurements, serverFlags []string

	keyCount, updatesPerKey, partitions, loadRecordsPerSecond int
	settlePeriod, compactionTimeout                           time.Duration
	profileSeconds                                            int
	diskGBMax                                                 float64

	rounds, roundRecordsPerSecond int
	roundDuration                 time.Duration

	memoryTestKeyCount, memoryTestUpdatesPerKey, nodeMemoryMiB int
}

func (o *options) isMeasurementSelected(part string) bool {
	return slices.Contains(o.selectedMeasurements, part)
}

func parseFlags(args []string) (*options, error) {
	o := new(options)
	f := harness.NewFlags("compaction", &o.binDir)
	f.Systems(&o.systems, multiraftd, apacheKafka)
	f.List(&o.selectedMeasurements, "parts", []string{loadMeasurement, latencyMeasurement, throughputMeasurement},
		"measurements to run: load, latency, throughput, memory",
		loadMeasurement, latencyMeasurement, throughputMeasurement, memoryMeasurement)
	serverFlags := f.String("server-flags", "", "additional flags for multiraftd start, separated by spaces")
	f.IntVar(&o.keyCount, "keys", 1_000_000, "number of keys")
	f.IntVar(&o.updatesPerKey, "updates", 100, "records per key")
	f.IntVar(&o.partitions, "partitions", 1, "partitions per topic")
	f.IntVar(&o.loadRecordsPerSecond, "rate", 1_000_000,
		"maximum records per second in the parts load and memory; 0 for no limit")
	f.DurationVar(&o.settlePeriod, "settle", 22*time.Second,
		"how long multiraftd's disk use must be constant to count as settled; its store collects garbage every 20 s")
	f.DurationVar(&o.compactionTimeout, "clean-timeout", 10*time.Minute, "how long to wait for cleaning to finish")
	f.StringVar(&o.profileDir, "profile", "",
		"directory for CPU profiles of multiraftd's leader: load.prof and memory.prof")
	f.IntVar(&o.profileSeconds, "profile-seconds", 30, "length of a CPU profile, which starts with the load")
	f.Float64Var(&o.diskGBMax, "disk-gb-max", 44, "stop if the three servers together use more GB of disk")
	f.Rounds(&o.rounds, 4, "rounds of the parts latency and throughput")
	f.IntVar(&o.roundRecordsPerSecond, "round-rate", 200_000, "records per second in a round")
	f.DurationVar(&o.roundDuration, "round-duration", 4*time.Second, "length of each measurement in a round")
	f.IntVar(&o.memoryTestKeyCount, "memory-keys", 10_000_000, "number of keys in the part memory")
	f.IntVar(&o.memoryTestUpdatesPerKey, "memory-updates", 3, "records per key in the part memory")
	f.IntVar(&o.nodeMemoryMiB, "memory-mib", 512, "value of --memory in the part memory, in MiB")
	if err := f.Parse(args); err != nil {
		return nil, err
	}

	o.serverFlags = strings.Fields(*serverFlags)
	switch {
	case min(o.updatesPerKey, o.memoryTestUpdatesPerKey, o.partitions, o.roundRecordsPerSecond,
		o.profileSeconds) < 1 || o.roundDuration <= 0 || o.loadRecordsPerSecond < 0:
		return nil, errors.New("counts, rates and durations must be positive; only -rate may be 0")
	case min(o.keyCount, o.memoryTestKeyCount) < producerCount(o.partitions):
		return nil, fmt.Errorf("-keys and -memory-keys must be at least %d, the number of producers",
			producerCount(o.partitions))
	}

	return o, nil
}

// Run runs the benchmark with the given command-line arguments.
func Run(ctx context.Context, args []string) error {
	o, err := parseFlags(args)
	if err != nil {
		return err
	}

	var r report
	err = run(ctx, o, &r)

	// A run takes minutes, so the finished parts are printed even after a failure.
	fmt.Print(r.markdown(o))
	return err
}

// run measures each system on a new cluster, and continues with the next one after a failure.
func run(ctx context.Context, o *options, r *report) error {
	var errs []error
	for _, system := range o.systems {
		results := &r.multiraftd
		if system == apacheKafka {
			results = &r.kafka
		}
		if o.isMeasurementSelected(loadMeasurement) || o.isMeasurementSelected(latencyMeasurement) ||
			o.isMeasurementSelected(throughputMeasurement) {
			errs = append(errs, withCluster(ctx, o, system, o.serverFlags, results.measure))
		}
	}

	if o.isMeasurementSelected(memoryMeasurement) {
		flags := append([]string{"--memory", fmt.Sprintf("%dMiB", o.nodeMemoryMiB)}, o.serverFlags...)
		errs = append(errs,
			withCluster(ctx, o, multiraftd, flags, func(ctx context.Context, o *options, c *cluster) (err error) {
				r.lowMemoryResults, err = measureLoad(ctx, o, c, memoryMeasurement, o.memoryTestKeyCount,
					o.memoryTestUpdatesPerKey)
				return err
			}))
	}

	return errors.Join(errs...)
}

// measure runs the measurements that -parts selects. The "load" part runs first, because it
// measures the disk use of the whole data directory, which must not hold other topics' data.
func (r *systemResults) measure(ctx context.Context, o *options, c *cluster) (err error) {
	if o.isMeasurementSelected(loadMeasurement) {
		r.load, err = measureLoad(ctx, o, c, loadMeasurement, o.keyCount, o.updatesPerKey)
		if err != nil {
			return err
		}
		r.baselineCPUPerGB, err = measureCPUWithoutCompaction(ctx, o, c)
		if err != nil {
			return err
		}
	}

	if o.isMeasurementSelected(latencyMeasurement) || o.isMeasurementSelected(throughputMeasurement) {
		return r.measureRounds(ctx, o, c)
	}
	return nil
}
