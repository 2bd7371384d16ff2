package compaction

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/test/bench/internal/harness"
)

const (
	producersMin    = 4
	batchRecordsMax = 4000 // about 430 KiB
	// dummyRecordKey is the key of dummy records, which the benchmark writes only to keep an idle
	// partition active or to make Kafka start a new segment. Readers ignore these records.
	dummyRecordKey = math.MaxUint64
)

// producerCount returns the number of producers for a topic. It is the smallest multiple of the
// partition count that is at least producersMin.
func producerCount(partitions int) int {
	return (producersMin + partitions - 1) / partitions * partitions
}

// producer is an idempotent producer for one partition, with one request in flight. Producer i of
// n owns the keys i, i+n, i+2n and so on, so it alone determines their last values.
type producer struct {
	topic                *topic
	client               *kgo.Client
	index, producerCount uint64 // this producer's index, and the number of the topic's producers
	partition            int32
	leader               int
	header               kmsg.RecordBatch // holds the producer ID, epoch and next sequence number
	encoder              *batchEncoder
	keyGenerator         keyGenerator
	// lastRecordVersion is the number of records written so far, not counting dummy records. Each
	// record's value starts with its version, which shows which write of a key a reader has
	// received.
	lastRecordVersion uint64
	// lastVersionByKey holds, for each key that this producer owns, the version number in the key's
	// latest value, or 0 if the key has not been written. It is indexed by key/producerCount.
	lastVersionByKey []uint64
}

func newProducer(t *topic, client *kgo.Client, index, updates int) *producer {
	count := producerCount(t.partitions)
	keys := (t.keyCount - index + count - 1) / count
	return &producer{
		topic:            t,
		client:           client,
		index:            uint64(index),
		producerCount:    uint64(count),
		partition:        int32(index % t.partitions),
		encoder:          newBatchEncoder(batchRecordsMax),
		keyGenerator:     keyGenerator{keyCount: uint64(keys), updatesPerKey: uint64(updates)},
		lastVersionByKey: make([]uint64, keys),
	}
}

// start obtains a producer ID, and waits until the partition accepts a record.
func (p *producer) start(ctx context.Context) error {
	err := harness.Retry(ctx, func() error {
		resp, err := kmsg.NewPtrInitProducerIDRequest().RequestWith(ctx, p.client)
		if err != nil {
			return err
		}
		p.header.ProducerID = resp.ProducerID
		p.header.ProducerEpoch = resp.ProducerEpoch
		return kerr.ErrorForCode(resp.ErrorCode)
	})
	if err != nil {
		return err
	}

	p.leader, err = p.topic.leader(ctx, p.partition)
	if err != nil {
		return err
	}
	return p.sendDummyRecord(ctx, time.Now())
}

func (p *producer) sendDummyRecord(ctx context.Context, timestamp time.Time) error {
	p.encoder.setKeyAndVersion(0, dummyRecordKey, 0)
	return p.send(ctx, 1, timestamp)
}

// sendUpdates writes new values for the producer's next n keys, as one batch.
func (p *producer) sendUpdates(ctx context.Context, n int) error {
	for i := range n {
		k := p.keyGenerator.next()
		p.lastRecordVersion++
		p.lastVersionByKey[k] = p.lastRecordVersion
		p.encoder.setKeyAndVersion(i, k*p.producerCount+p.index, p.lastRecordVersion)
	}
	return p.send(ctx, n, time.Now())
}

// send writes the encoder's first n records, and waits for the acknowledgment.
func (p *producer) send(ctx context.Context, n int, timestamp time.Time) error {
	p.header.NumRecords, p.header.FirstTimestamp, p.header.MaxTimestamp =
		int32(n), timestamp.UnixMilli(), timestamp.UnixMilli()
	req := kmsg.NewPtrProduceRequest()
	req.Acks = -1
	req.TimeoutMillis = harness.RequestTimeoutMillis
	req.Topics = []kmsg.ProduceRequestTopic{{Topic: p.topic.name, TopicID: p.topic.id,
		Partitions: []kmsg.ProduceRequestTopicPartition{{Partition: p.partition, Records: p.encoder.encode(p.header)}}}}
	p.header.FirstSequence = (p.header.FirstSequence + int32(n)) & math.MaxInt32
	return harness.Retry(ctx, func() error {
		resp, err := req.RequestWith(ctx, p.client.Broker(p.leader))
		if err == nil {
			err = kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode)
		}
		if err == nil || ctx.Err() != nil {
			return err
		}

		if p.lastRecordVersion > 0 {
			// Log the failure only if this producer has already written a record. Earlier failures
			// are normal, because the new topic is still electing its leaders.
			p.topic.cluster.Logf("a produce request to topic %s failed: %v", p.topic.name, err)
		}

		var leaderErr error
		p.leader, leaderErr = p.topic.leader(ctx, p.partition)
		return errors.Join(err, leaderErr)
	})
}

// workload describes what a topic's producers write.
type workload struct {
	batchRecords     int
	recordsPerSecond int // records per second of all producers; 0 for no limit
	// Exactly one of these two fields is set. It determines when the workload ends.
	recordsPerKey float64
	duration      time.Duration
}

// produceResult is the result of a workload.
type produceResult struct {
	records int
	elapsed time.Duration
	// latencies holds, in ascending order, the time from each batch's scheduled send to its
	// acknowledgment. It is empty if the workload has no rate.
	latencies []time.Duration
}

func (p produceResult) recordsPerSecond() float64 { return float64(p.records) / p.elapsed.Seconds() }

func (p produceResult) gigabytes() float64 { return float64(p.records) * recordBytes / 1e9 }

func (p produceResult) p99Millis() float64 {
	return p.latencies[(len(p.latencies)*99+99)/100-1].Seconds() * 1000
}

// produce runs a workload on all producers.
func (t *topic) produce(ctx context.Context, w workload) (total produceResult, err error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)

	results := make([]produceResult, len(t.producers))
	start := time.Now()
	var wg sync.WaitGroup
	for i, p := range t.producers {
		wg.Go(func() {
			if err := p.run(ctx, w, start, &results[i]); err != nil {
				cancel(err)
			}
		})
	}

	wg.Wait()
	if ctx.Err() != nil {
		return total, fmt.Errorf("producing to topic %s: %w", t.name, context.Cause(ctx))
	}

	total.elapsed = time.Since(start)
	for _, r := range results {
		total.records = total.records + r.records
		total.latencies = append(total.latencies, r.latencies...)
	}

	slices.Sort(total.latencies)
	return total, nil
}

// run writes this producer's part of a workload. If the workload has a fixed rate, the producers
// take turns to send on a fixed schedule. A batch's latency counts from its scheduled send time, so
// it includes any wait for an earlier, slow response.
func (p *producer) run(ctx context.Context, w workload, start time.Time, result *produceResult) error {
	records := math.MaxInt
	if w.duration == 0 {
		records = int(math.Ceil(w.recordsPerKey * float64(p.keyGenerator.keyCount)))
	}

	for turn := p.index; result.records < records; turn += p.producerCount {
		due := time.Since(start)
		if w.recordsPerSecond > 0 {
			due = time.Duration(
				float64(turn) * float64(w.batchRecords) / float64(w.recordsPerSecond) * float64(time.Second))
		}
		if w.duration > 0 && due >= w.duration {
			break
		}
		if err := harness.Sleep(ctx, due-time.Since(start)); err != nil {
			return err
		}

		n := min(w.batchRecords, records-result.records)
		if err := p.sendUpdates(ctx, n); err != nil {
			return err
		}

		result.records += n
		if w.recordsPerSecond > 0 {
			result.latencies = append(result.latencies, time.Since(start)-due)
		}
	}

	return nil
}
