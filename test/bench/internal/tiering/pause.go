package tiering

import (
	"context"
	"encoding/binary"
	"errors"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/multiraftd/multiraftd/test/bench/internal/harness"
)

// produceInterval gives 1 MB/s.
const produceInterval = 10 * time.Millisecond

// measurePause compares the latency of a tiered topic's clients before and during a pause of the store.
func (b *benchmark) measurePause(ctx context.Context) error {
	client, err := b.Connect(kgo.DefaultProduceTopic("live"), kgo.ConsumeTopics("live"), kgo.ProducerLinger(0))
	if err != nil {
		return err
	}
	defer client.Close()

	if _, err := harness.CreateTopic(ctx, client, "live", 3, tieredSettings...); err != nil {
		return err
	}

	// The client finds the leaders, and the nodes and the disk finish the work of the earlier steps.
	syscall.Sync()
	if _, _, err := runLoad(ctx, client, b.phase); err != nil {
		return err
	}

	for _, phase := range []struct {
		name     string
		duration time.Duration
	}{{"before", b.phase}, {"during", b.pause}} {
		b.store.isPaused.Store(phase.name == "during")
		produced, consumed, err := runLoad(ctx, client, phase.duration)
		if err != nil {
			return err
		}
		b.add("Produce p99 "+phase.name+" the pause, ms", p99Millis(produced))
		b.add("End-to-end p99 "+phase.name+" the pause, ms", p99Millis(consumed))
	}

	began, uploads := time.Now(), b.store.uploads.Load()
	b.store.isPaused.Store(false)
	for b.store.uploads.Load() == uploads && err == nil {
		err = harness.Sleep(ctx, 100*time.Millisecond)
	}
	b.add("First upload after the pause, s", time.Since(began).Seconds())
	return err
}

func p99Millis(latencies []time.Duration) float64 {
	slices.Sort(latencies)
	return latencies[len(latencies)*99/100].Seconds() * 1000
}

// runLoad produces at a fixed rate, and returns the times from when each record was due until it was
// acknowledged and consumed.
func runLoad(ctx context.Context, client *kgo.Client, d time.Duration) (produced, consumed []time.Duration, _ error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)

	began, count := time.Now(), int(d/produceInterval)
	sinceDue := func(r *kgo.Record) time.Duration {
		return time.Since(began) - time.Duration(binary.BigEndian.Uint64(r.Key))
	}

	var consumer sync.WaitGroup
	consumer.Go(func() {
		for len(consumed) < count && ctx.Err() == nil {
			fetches := client.PollFetches(ctx)
			if err := fetches.Err(); err != nil {
				cancel(err)
			}
			fetches.EachRecord(func(r *kgo.Record) { consumed = append(consumed, sinceDue(r)) })
		}
	})

	value := randomValue()
	for due := time.Duration(0); due < time.Duration(count)*produceInterval; due += produceInterval {
		if harness.Sleep(ctx, time.Until(began.Add(due))) != nil {
			break
		}

		record := kgo.KeySliceRecord(binary.BigEndian.AppendUint64(nil, uint64(due)), value)
		client.Produce(ctx, record, func(r *kgo.Record, err error) { // the client calls these one at a time
			if produced = append(produced, sinceDue(r)); err != nil {
				cancel(err)
			}
		})
	}

	err := client.Flush(context.WithoutCancel(ctx))
	consumer.Wait()
	return produced, consumed, errors.Join(err, context.Cause(ctx))
}
