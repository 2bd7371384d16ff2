package mirror

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sync/errgroup"

	"github.com/multiraftd/multiraftd/test/bench/internal/harness"
)

const (
	recordInterval = time.Second / recordsPerMB // 1 MB/s
	warmUpRecords  = int(5 * time.Second / recordInterval)
)

func (b *benchmark) runLag(ctx context.Context) error {
	live, err := b.source.createTopic(ctx, "lag", fewPartitions, fewPartitions)
	if err != nil {
		return err
	}

	return b.withTarget(ctx, live, func(t *target) error {
		if err := t.startMirror(ctx); err != nil {
			return err
		}
		return b.measureLag(ctx, t, lagGoalMillis)
	})
}

// measureLag reports the time from the source's acknowledgment to the receipt at the target.
func (b *benchmark) measureLag(ctx context.Context, t *target, goalMillis float64) error {
	name := fmt.Sprintf("Lag at 1 MB/s, %d partitions", t.topic.partitions)
	millis, err := b.runLoad(ctx, t, name, t.source.client, func(r recordTimes) time.Time { return r.acked })
	if err != nil {
		return err
	}

	b.goals.AddUpperLimitGoal(name+", p99 in ms", goalMillis, millis[len(millis)*99/100])
	return nil
}

// measureDirectLatency produces the same load to the promoted topic. The time from sending to the
// receipt is the part of the lag that no copier can avoid.
func (b *benchmark) measureDirectLatency(ctx context.Context, t *target) error {
	producer, err := t.Connect(kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.ProducerLinger(5*time.Millisecond))
	if err != nil {
		return err
	}
	defer producer.Close()

	name := fmt.Sprintf("Latency without the mirror at 1 MB/s, %d partitions", t.topic.partitions)
	millis, err := b.runLoad(ctx, t, name, producer, func(r recordTimes) time.Time { return r.sent })
	if err != nil {
		return err
	}

	b.results.Add(name+", p99 in ms", harness.FormatNumber(millis[len(millis)*99/100]))
	return nil
}

type recordTimes struct{ sent, acked time.Time }

// runLoad produces 1 MB/s, and consumes it from the target. It returns the sorted milliseconds from
// each record's start to its receipt, and reports their median and the CPU use.
func (b *benchmark) runLoad(
	ctx context.Context, t *target, name string, producer *kgo.Client, startOf func(recordTimes) time.Time,
) (millis []float64, err error) {
	ctx, cancel := context.WithTimeout(ctx, b.duration+waitTimeout)
	defer cancel()

	first := t.topic.records
	produced := make([]recordTimes, warmUpRecords+int(b.duration/recordInterval))
	receivedAt := make([]time.Time, len(produced))

	cpu, err := t.startCPUMeter()
	if err != nil {
		return nil, err
	}

	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() error { return t.produceOnSchedule(ctx, producer, produced) })
	group.Go(func() error { return t.consume(ctx, first, receivedAt) })
	if err := group.Wait(); err != nil {
		return nil, err
	}

	cores, err := cpu.formatCores()
	if err != nil {
		return nil, err
	}

	for i := warmUpRecords; i < len(produced); i++ {
		millis = append(millis, 1000*receivedAt[i].Sub(startOf(produced[i])).Seconds())
	}
	slices.Sort(millis)

	b.results.Add(name+", p50 in ms", harness.FormatNumber(harness.Median(millis)))
	b.results.Add(name+", CPU cores", cores)
	return millis, nil
}

// produceOnSchedule sends one record for each element of times, and sets it.
func (t *target) produceOnSchedule(ctx context.Context, producer *kgo.Client, times []recordTimes) error {
	var result kgo.FirstErrPromise
	start := time.Now()
	for i := range times {
		if err := harness.Sleep(ctx, time.Duration(i)*recordInterval-time.Since(start)); err != nil {
			return err
		}

		done := result.Promise()
		times[i].sent = time.Now()
		producer.Produce(ctx, t.topic.nextRecord(), func(r *kgo.Record, err error) {
			times[i].acked = time.Now()
			done(r, err)
		})
	}
	return result.Err()
}

// consume sets receivedAt for the records from the index first on.
func (t *target) consume(ctx context.Context, first int64, receivedAt []time.Time) error {
	starts := map[int32]kgo.Offset{}
	partitions := int64(t.topic.partitions)
	for i := first; i < first+partitions; i++ {
		starts[int32(i%partitions)] = kgo.NewOffset().At(i / partitions)
	}

	consumer, err := t.Connect(kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{t.topic.name: starts}))
	if err != nil {
		return err
	}
	defer consumer.Close()

	for missing := len(receivedAt); missing > 0; {
		fetches := consumer.PollFetches(ctx)
		now := time.Now()
		if err := fetches.Err(); err != nil {
			return fmt.Errorf("consume the last %d records: %w", missing, err)
		}

		for _, r := range fetches.Records() {
			i := t.topic.indexOf(r) - first
			if i < 0 || i >= int64(len(receivedAt)) || !receivedAt[i].IsZero() {
				return fmt.Errorf("unexpected record at offset %d of partition %d", r.Offset, r.Partition)
			}
			receivedAt[i] = now
			missing--
		}
	}
	return nil
}
