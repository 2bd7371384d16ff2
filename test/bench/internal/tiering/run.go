package tiering

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http/httptest"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/multiraftd/multiraftd/internal/async"
	"github.com/multiraftd/multiraftd/test/bench/internal/harness"
)

const (
	recordBytes = 10_000
	readers     = 100

	peerBytesMetric = "multiraft_transport_bytes_sent_total"
)

var tieredSettings = []string{"remote.storage.enable=true", "local.retention.ms=1000", "segment.ms=1000"}

type benchmark struct {
	*harness.Cluster
	store *objectStore
	table harness.Table

	records      int
	phase, pause time.Duration
}

func (b *benchmark) add(name string, value float64) { b.table.Add(name, harness.FormatNumber(value)) }

// Run runs the benchmark.
func Run(ctx context.Context, args []string) (err error) {
	var binDir string
	var cases []string
	var delay time.Duration
	var rate float64
	b := new(benchmark)
	names := []string{"requests", "cluster"}

	f := harness.NewFlags("tiering", &binDir)
	f.List(&cases, "cases", names, "cases to run", names...)
	f.IntVar(&b.records, "records", 100_000, "remote records of 10 kB in the case cluster")
	f.DurationVar(&delay, "delay", 120*time.Millisecond, "delay of each request to the object store")
	f.Float64Var(&rate, "rate", 85, "MB/s of each request to the object store")
	f.DurationVar(&b.phase, "phase", time.Minute, "duration of the idle phase, and of the load before the pause")
	f.DurationVar(&b.pause, "pause", 10*time.Minute, "duration of the object store's pause")
	f.Short("-cases=cluster", "-records=30000", "-phase=15s", "-pause=45s")
	if err := f.Parse(args); err != nil {
		return err
	}
	if !(rate >= 1) { // This form also rejects NaN.
		return errors.New("-rate must be at least 1")
	}

	for i := 0; i < len(cases) && err == nil; i++ {
		b.store = newObjectStore(delay, rate)
		if cases[i] == "requests" {
			err = b.runSteps(ctx, binDir, 1, "1GiB",
				b.measureTimeLookup, b.measureReplays, b.measureSlowConsumer, b.measureUploads)
		} else {
			err = b.runSteps(ctx, binDir, harness.ServerCount, "512MiB",
				b.fill, b.measureIdle, b.measureOneReader, b.measureManyReaders, b.measureMove, b.measurePause)
		}
	}

	fmt.Print(b.table.Markdown("Tiered storage", "Measurement", "Value"))
	return err
}

// runSteps starts nodes that use b.store, and runs the steps until one fails.
func (b *benchmark) runSteps(
	ctx context.Context, binDir string, nodes int, memory string, steps ...func(context.Context) error,
) (err error) {
	server := httptest.NewServer(b.store)
	defer server.Close()

	b.Cluster, err = harness.Start(ctx, harness.Config{
		Name: "multiraftd", BinDir: binDir, Servers: nodes,
		Env: []string{"AWS_ACCESS_KEY_ID=id", "AWS_SECRET_ACCESS_KEY=key"},
		Flags: []string{
			"--memory", memory, "--remote-storage", "s3://logs", "--s3-endpoint", server.URL,
			"--remote-verify-after", "1s",
		},
	})
	if err != nil {
		return err
	}

	err = b.WaitHealthy(ctx)
	for i := 0; i < len(steps) && err == nil; i++ {
		err = steps[i](ctx)
	}
	return errors.Join(err, b.Nodes.UnexpectedExitError(), b.Close())
}

func (b *benchmark) mrctl(ctx context.Context, args string) (string, error) {
	out, err := b.Nodes.MrctlCommand(ctx, strings.Fields(args)...).CombinedOutput()
	if err != nil {
		err = fmt.Errorf("mrctl %s: %w: %s", args, err, out)
	}
	return string(out), err
}

func randomValue() []byte {
	value := make([]byte, recordBytes)
	for i := range value {
		value[i] = byte(rand.Uint32())
	}
	return value
}

// fill creates the topic "old", with one replica of one partition, and waits until it is all remote.
func (b *benchmark) fill(ctx context.Context) error {
	old := topic{name: "old", partitions: 1, records: b.records}
	if err := b.produce(ctx, old); err != nil {
		return err
	}

	_, err := b.moveToBucket(ctx, old)
	return err
}

func (b *benchmark) measureIdle(ctx context.Context) error {
	before := b.store.requests.Load()
	err := harness.Sleep(ctx, b.phase)
	b.add(fmt.Sprintf("Requests to the store in %v without clients", b.phase), float64(b.store.requests.Load()-before))
	return err
}

// read consumes the offsets in [from, to), and returns when the first record arrived.
func (b *benchmark) read(ctx context.Context, from, to int64) (first time.Time, err error) {
	start := map[string]map[int32]kgo.Offset{"old": {0: kgo.NewOffset().At(from)}}
	client, err := b.Connect(kgo.ConsumePartitions(start))
	if err != nil {
		return first, err
	}
	defer client.Close()

	for next := from; next < to; {
		fetches := client.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return first, err
		}
		if first.IsZero() {
			first = time.Now()
		}

		for _, r := range fetches.Records() {
			if r.Offset != next {
				return first, fmt.Errorf("got offset %d, want %d", r.Offset, next)
			}
			next++
		}
	}
	return first, nil
}

func (b *benchmark) megabytesPerSecond(began time.Time) float64 {
	return float64(b.records) * recordBytes / 1e6 / time.Since(began).Seconds()
}

func (b *benchmark) measureOneReader(ctx context.Context) error {
	began := time.Now()
	first, err := b.read(ctx, 0, int64(b.records))
	if err != nil {
		return err
	}

	b.add("One consumer, MB/s", b.megabytesPerSecond(began))
	b.add("Its first record, ms", first.Sub(began).Seconds()*1000)
	return nil
}

func (b *benchmark) measureManyReaders(ctx context.Context) error {
	began, share := time.Now(), int64(b.records/readers)
	if err := async.Try(ctx, readers, readers, func(ctx context.Context, i int) error {
		_, err := b.read(ctx, int64(i)*share, int64(i+1)*share)
		return err
	}); err != nil {
		return err
	}

	b.add("100 consumers at different offsets on one node, MB/s", b.megabytesPerSecond(began))
	usage, err := harness.ReadResourceUsage(b.PIDs)
	b.add("Highest resident memory of a node so far, MiB", usage.PeakResidentBytes/(1<<20))
	return err
}

func (b *benchmark) measureMove(ctx context.Context) error {
	leader, _, err := b.Nodes.Leader(ctx, "old", 0)
	before, metricsErr := b.Metrics(ctx)
	if err := errors.Join(err, metricsErr); err != nil {
		return err
	}
	if _, err := b.mrctl(ctx, fmt.Sprint("partition move old 0 --to ", leader%harness.ServerCount+1)); err != nil {
		return err
	}

	after, err := b.Metrics(ctx)
	sent := after[peerBytesMetric] - before[peerBytesMetric]
	b.add("Bytes between the nodes during a replica move, % of the remote bytes",
		100*sent/float64(b.records*recordBytes))
	return err
}
