package fsync

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"runtime/debug"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/multiraftd/multiraftd/cmd/mrbench/load"
	"github.com/multiraftd/multiraftd/test/bench/internal/harness"
)

const (
	topic          = "compare"
	producerLinger = 10 * time.Millisecond // franz-go's default

	// produceTimeout limits the wait for readiness and the wait for the last acknowledgments.
	produceTimeout = 3 * time.Minute
	readTimeout    = 5 * time.Minute

	// gcPercent is the GOGC value of the load generator, the same as in the mrbench benchmark tool.
	// A high value uses more memory, but leaves more CPU for the servers.
	gcPercent = 400

	// A client moves to the next partition at either of these limits, which are mrbench's defaults.
	partitionVisitTimeMax  = 2 * time.Millisecond
	partitionVisitBytesMax = 256 << 10
)

// result holds the results of one run.
type result struct {
	load.Stats
	readMBPerS         float64
	cpuMicrosPerRecord float64 // of all servers
	memoryMB           float64 // average per server at the end of the load
}

// measure warms up the servers, runs the load, and reads everything back.
func (w workload) measure(ctx context.Context, o *options, c *harness.Cluster) (*result, error) {
	if o.warmup > 0 {
		if _, err := w.produce(ctx, c, o.warmup); err != nil {
			return nil, fmt.Errorf("warming up: %w", err)
		}
	}

	// Each phase starts without the heap of the previous one.
	debug.FreeOSMemory()
	defer debug.FreeOSMemory()

	r := new(result)
	cpu, err := harness.MeasureCPU(c.PIDs, func() (err error) {
		r.Stats, err = w.produce(ctx, c, o.duration)
		return err
	})
	if err != nil {
		return nil, err
	}
	r.cpuMicrosPerRecord = float64(cpu.Microseconds()) / float64(r.Records)

	usage, err := harness.ReadResourceUsage(c.PIDs)
	if err != nil {
		return nil, err
	}
	r.memoryMB = usage.MemoryBytes / 1e6

	debug.FreeOSMemory()
	r.readMBPerS, err = readAll(ctx, c.Brokers)
	if err != nil {
		return nil, fmt.Errorf("reading back: %w", err)
	}
	return r, nil
}

// produce runs the workload with new clients.
func (w workload) produce(ctx context.Context, c *harness.Cluster, duration time.Duration) (load.Stats, error) {
	previous := debug.SetGCPercent(gcPercent)
	defer debug.SetGCPercent(previous)

	if err := w.prepareTopic(ctx, c); err != nil {
		return load.Stats{}, err
	}

	var clients []*kgo.Client
	for range w.clients {
		client, err := w.connect(c)
		if err != nil {
			return load.Stats{}, err
		}
		defer client.Close()
		clients = append(clients, client)
	}

	return w.generate(ctx, duration, func(client int, g *load.Generator) load.Producer {
		return &producer{cl: clients[client], generator: g}
	})
}

// generate appends the workload's records. It fails if the load had errors or no throughput.
func (w workload) generate(
	ctx context.Context, duration time.Duration, newProducer func(client int, g *load.Generator) load.Producer,
) (load.Stats, error) {
	l := load.New(load.Config{
		Partitions:         w.partitions,
		Clients:            w.clients,
		InFlightRecordsMax: w.recordsInFlight,
		BatchBytes:         partitionVisitBytesMax,
		Linger:             partitionVisitTimeMax,
	}, load.NewPayload(rand.Uint32(), w.recordBytes))

	var producers []load.Producer
	for client, g := range l.Clients() {
		producers = append(producers, newProducer(client, g))
	}

	outcome := l.Run(ctx, producers, duration, nil, io.Discard)
	if outcome.Err != nil {
		return load.Stats{}, fmt.Errorf("after %d records: %w", outcome.AckedRecords, outcome.Err)
	}

	stats := *outcome.Stats(w.recordBytes)
	if stats.FailedRecords > 0 || stats.Records == 0 {
		return stats, fmt.Errorf("%d records were acknowledged, and %d failed", stats.Records, stats.FailedRecords)
	}
	return stats, nil
}

// prepareTopic creates the topic as soon as enough brokers are up, and waits until every partition
// accepts records.
func (w workload) prepareTopic(ctx context.Context, c *harness.Cluster) error {
	ctx, cancel := context.WithTimeout(ctx, produceTimeout)
	defer cancel()

	admin, err := w.connect(c)
	if err != nil {
		return err
	}
	defer admin.Close()

	if _, err := harness.CreateTopic(ctx, admin, topic, w.partitions); err != nil {
		return err
	}

	var first []*kgo.Record
	for p := range w.partitions {
		first = append(first, &kgo.Record{Topic: topic, Partition: int32(p), Value: []byte("ready")})
	}
	return admin.ProduceSync(ctx, first...).FirstErr()
}

func (w workload) connect(c *harness.Cluster) (*kgo.Client, error) {
	wait := producerLinger
	if w.recordsInFlight == 1 {
		wait = 0 // with one record in flight, lingering cannot fill the batch
	}

	return c.Connect(kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.RequiredAcks(kgo.AllISRAcks()),
		kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.ProducerLinger(wait),
		kgo.MaxBufferedRecords(2*w.recordsInFlight))
}
