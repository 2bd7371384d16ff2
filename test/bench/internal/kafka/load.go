package kafka

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/multiraftd/multiraftd/test/bench/internal/harness"
)

const (
	// These are the defaults of the Java producer's batch.size and linger.ms.
	batchBytesMax = 16 * kib
	linger        = 5 * time.Millisecond

	// These are the sizes of a batch's header, and of the length and delta fields in each record.
	batchHeaderBytes    = 70
	recordOverheadBytes = 11

	keyBytes = 8

	// warmupPartitionsMax limits how many partitions of each topic a producer writes to as a
	// warm-up before a measurement.
	warmupPartitionsMax = 12
)

// randomBytes is the source of all keys and values. It cannot be compressed.
var randomBytes = sync.OnceValue(func() []byte {
	b := make([]byte, 4<<20)
	for i := range b {
		b[i] = byte(rand.Uint32())
	}
	return b
})

func randomSlice(length int) []byte {
	all := randomBytes()
	start := rand.IntN(len(all) - length)
	return all[start : start+length]
}

// load describes a workload of franz-go producers. They are configured like the Java producer:
// idempotent, with acks=all, no compression, and the Java producer's batch size and linger time.
type load struct {
	topics             []topic
	producers          int
	recordBytes        int
	bufferedRecordsMax int // the most unacknowledged records that one producer may buffer

	// With randomKeys, the key's hash selects the partition. Otherwise a producer sends one batch's
	// worth of records to a partition, and then takes the next partition in turn.
	randomKeys             bool
	noLinger               bool
	targetRecordsPerSecond float64 // records/s of all producers together; 0 means as fast as possible
	recordsMax             int     // the most records that all producers together send; 0 means no limit
}

// loadResult describes a finished load.
type loadResult struct {
	records   int
	elapsed   time.Duration // from the start until the last acknowledgment
	serverCPU time.Duration
	// Sorted produce latencies, each counted from the record's scheduled send time. Only a
	// fixed-rate load records them.
	latencies []time.Duration
}

func (r loadResult) metrics() metrics {
	m := metrics{
		recordsPerSecond:   float64(r.records) / r.elapsed.Seconds(),
		serverCPUPerRecord: microsPerRecord(r.serverCPU, r.records),
	}
	if n := len(r.latencies); n > 0 {
		m[latencyP50], m[latencyP99] = r.latencies[n/2].Seconds()*1e3, r.latencies[n*99/100].Seconds()*1e3
	}
	return m
}

// newMeasureFunc returns a function for step.measure that runs the load for the duration d, times
// the scale.
func (l load) newMeasureFunc(d time.Duration) func(context.Context, *cluster, scaleFactor) (metrics, error) {
	return func(ctx context.Context, c *cluster, s scaleFactor) (metrics, error) {
		result, err := l.produceAndVerify(ctx, c, func() error { return harness.Sleep(ctx, s.duration(d)) })
		return result.metrics(), err
	}
}

// produceAndVerify produces records until the wait function returns. If wait is nil, it produces
// l.recordsMax records. It fails unless every record is acknowledged and stored exactly once.
func (l load) produceAndVerify(ctx context.Context, c *cluster, wait func() error) (result loadResult, err error) {
	run := newLoadRun(l)
	defer run.close()

	err = c.verifyAppends(ctx, l.topics, func() (int, error) {
		primed, err := run.connect(ctx, c)
		if err != nil {
			return 0, err
		}

		cpu, err := harness.MeasureCPU(c.PIDs, func() (err error) {
			result, err = run.produce(ctx, wait)
			return err
		})
		result.serverCPU = cpu
		return primed + result.records, err
	})
	return result, err
}

// loadRun is one execution of a load.
type loadRun struct {
	load
	clients    []*kgo.Client
	partitions []topicPartition

	start time.Time
	// stopAfterNanos is the end of the load, in nanoseconds since start. Records that are scheduled
	// later are not sent.
	stopAfterNanos atomic.Int64
	batchCounter   atomic.Int64 // counts batches, to assign them to the partitions round-robin

	mu           sync.Mutex
	ackedRecords int
	latencies    []time.Duration
	err          error // the first error that producing a record returned
}

func newLoadRun(l load) *loadRun {
	r := &loadRun{load: l}
	for _, t := range l.topics {
		for p := range t.partitions {
			r.partitions = append(r.partitions, topicPartition{t.name, int32(p)})
		}
	}

	r.stopAfterNanos.Store(math.MaxInt64)
	r.batchCounter.Store(rand.Int64N(int64(len(r.partitions))))
	return r
}

func (r *loadRun) close() {
	for _, client := range r.clients {
		client.Close()
	}
}

// connect creates the producers. Each writes a few records, so that it has its connections, its
// metadata and its producer ID before the measurement. connect returns the number of these records.
func (r *loadRun) connect(ctx context.Context, c *cluster) (records int, err error) {
	opts := []kgo.Opt{
		kgo.ProducerBatchCompression(kgo.NoCompression()),
		kgo.ProducerBatchMaxBytes(batchBytesMax),
		kgo.ProducerLinger(linger),
		kgo.MaxBufferedRecords(r.bufferedRecordsMax),
		kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.ProduceRequestTimeout(harness.RequestTimeoutMillis * time.Millisecond),
	}

	if r.randomKeys {
		opts = append(opts, kgo.RecordPartitioner(kgo.StickyKeyPartitioner(nil)))
	}
	if r.noLinger {
		opts = append(opts, kgo.ProducerLinger(0))
	}

	for range r.producers {
		client, err := c.Connect(opts...)
		if err != nil {
			return 0, err
		}
		r.clients = append(r.clients, client)
	}

	primed := slices.DeleteFunc(slices.Clone(r.partitions), func(p topicPartition) bool {
		return p.partition >= warmupPartitionsMax
	})
	return r.producers * len(primed), inParallel(ctx, r.producers, func(ctx context.Context, i int) error {
		var batch []*kgo.Record
		for _, p := range primed {
			batch = append(batch, r.newRecord(p))
		}
		return r.clients[i].ProduceSync(ctx, batch...).FirstErr()
	})
}

func (r *loadRun) newRecord(p topicPartition) *kgo.Record {
	record := &kgo.Record{Topic: p.topic, Partition: p.partition, Value: randomSlice(r.recordBytes)}
	if r.randomKeys {
		record.Key = randomSlice(keyBytes)
	}
	return record
}

func (r *loadRun) produce(ctx context.Context, wait func() error) (loadResult, error) {
	var wg sync.WaitGroup
	var waitErr error
	r.start = time.Now()
	if wait != nil {
		wg.Go(func() {
			waitErr = wait()
			r.stopAfterNanos.Store(int64(time.Since(r.start)))
		})
	}

	err := inParallel(ctx, r.producers, r.runProducer)
	wg.Wait()
	elapsed := time.Since(r.start)
	r.mu.Lock()
	defer r.mu.Unlock()

	if err := cmp.Or(waitErr, r.err, err); err != nil {
		return loadResult{}, err
	}
	if r.ackedRecords == 0 {
		return loadResult{}, errors.New("the load ended before its first record; raise -scale")
	}

	slices.Sort(r.latencies)
	return loadResult{records: r.ackedRecords, elapsed: elapsed, latencies: r.latencies}, nil
}

// runProducer sends the records of the producer with the given index. The load's records are
// numbered and assigned round-robin to the producers. With a fixed rate, the producer sends every
// record that was scheduled before the load stopped, even if it has fallen behind.
func (r *loadRun) runProducer(ctx context.Context, index int) error {
	client := r.clients[index]
	promise := func(_ *kgo.Record, err error) { r.recordResult(0, err) }
	recordsPerBatch := (batchBytesMax - batchHeaderBytes) / (r.recordBytes + recordOverheadBytes)
	var partition topicPartition

	for sent := 0; ctx.Err() == nil; sent++ {
		number := sent*r.producers + index
		due := time.Since(r.start)
		if r.targetRecordsPerSecond > 0 {
			due = time.Duration(float64(number) / r.targetRecordsPerSecond * float64(time.Second))
			promise = func(_ *kgo.Record, err error) { r.recordResult(due, err) }
			time.Sleep(due - time.Since(r.start))
		}

		if int64(due) > r.stopAfterNanos.Load() || r.recordsMax > 0 && number >= r.recordsMax {
			break
		}
		if sent%recordsPerBatch == 0 {
			partition = r.partitions[r.batchCounter.Add(1)%int64(len(r.partitions))]
		}
		client.Produce(ctx, r.newRecord(partition), promise)
	}

	return client.Flush(ctx)
}

// recordResult handles the acknowledgment or failure of one produced record. The due parameter is
// the record's scheduled send time, relative to r.start.
func (r *loadRun) recordResult(due time.Duration, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()

	if err != nil {
		if r.err == nil {
			r.err = fmt.Errorf("producing: %w", err)
			r.stopAfterNanos.Store(-1)
		}
		return
	}

	r.ackedRecords++
	if r.targetRecordsPerSecond > 0 {
		r.latencies = append(r.latencies, time.Since(r.start)-due)
	}
}

// oneKiBRecordLoad returns the load that most benchmark cases use: four producers of 1 KiB records.
// Together they buffer about as much as one Java producer does by default.
func oneKiBRecordLoad(t topic) load {
	return load{topics: []topic{t}, producers: 4, recordBytes: kib, bufferedRecordsMax: 8192}
}

// fillTopic writes at least the given number of 1 KiB records to a topic on every cluster.
func fillTopic(ctx context.Context, clusters []*cluster, t topic, records int) error {
	l := oneKiBRecordLoad(t)
	l.recordsMax = records
	return forEachCluster(clusters, func(c *cluster) error {
		c.Logf("writing %d records to topic %s", records, t.name)
		_, err := l.produceAndVerify(ctx, c, nil)
		return err
	})
}
