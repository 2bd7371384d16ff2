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
	ctx, cancel := context.WithTimeout(ctx, b.duration+waitTimeout)
	defer cancel()

	first := t.topic.records
	ackedAt := make([]time.Time, warmUpRecords+int(b.duration/recordInterval))
	receivedAt := make([]time.Time, len(ackedAt))

	cpu, err := t.startCPUMeter()
	if err != nil {
		return err
	}

	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() error { return t.produceOnSchedule(ctx, ackedAt) })
	group.Go(func() error { return t.consume(ctx, first, receivedAt) })
	if err := group.Wait(); err != nil {
		return err
	}

	cores, err := cpu.formatCores()
	if err != nil {
		return err
	}
	b.results.Add(fmt.Sprintf("CPU cores at 1 MB/s, %d partitions", t.topic.partitions), cores)

	var millis []float64
	for i := warmUpRecords; i < len(ackedAt); i++ {
		millis = append(millis, 1000*receivedAt[i].Sub(ackedAt[i]).Seconds())
	}
	slices.Sort(millis)

	name := fmt.Sprintf("Lag at 1 MB/s, %d partitions", t.topic.partitions)
	b.results.Add(name+", p50 in ms", harness.FormatNumber(harness.Median(millis)))
	b.goals.AddUpperLimitGoal(name+", p99 in ms", goalMillis, millis[len(millis)*99/100])
	return nil
}

// produceOnSchedule sends one record to the source for each element of ackedAt, and sets it.
func (t *target) produceOnSchedule(ctx context.Context, ackedAt []time.Time) error {
	var result kgo.FirstErrPromise
	start := time.Now()
	for i := range ackedAt {
		if err := harness.Sleep(ctx, time.Duration(i)*recordInterval-time.Since(start)); err != nil {
			return err
		}

		done := result.Promise()
		t.source.client.Produce(ctx, t.topic.nextRecord(), func(r *kgo.Record, err error) {
			ackedAt[i] = time.Now()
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
