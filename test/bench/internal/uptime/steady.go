package uptime

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sync/errgroup"

	"github.com/multiraftd/multiraftd/test/bench/internal/harness"
)

const (
	steadyPartitions = 6
	steadyValueBytes = 50_000
	steadyInterval   = 100 * time.Millisecond
)

// steady is an idempotent producer, a transactional producer and a consumer group. Each record's key counts
// the records of its partition.
type steady struct {
	*cluster
	produced, consumed atomic.Int64
}

// withSteadyApplications runs f beside the applications. The first error of any of them ends the run.
func (c *cluster) withSteadyApplications(ctx context.Context, f func(context.Context) error) error {
	for _, topic := range []string{"events", "payments"} {
		err := c.mrctl(ctx, "topic", "create", topic, "--partitions", fmt.Sprint(steadyPartitions),
			"--config", "retention.ms=60000")
		if err != nil {
			return err
		}
	}

	s := &steady{cluster: c}
	finished := errors.New("the run has finished")
	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() error { return s.produce(ctx, "events", steadyValueBytes, false) })
	group.Go(func() error { return s.produce(ctx, "payments", 100, true) })
	group.Go(func() error { return s.consume(ctx) })
	group.Go(func() error {
		if err := s.awaitConsumer(ctx, 2*steadyPartitions); err != nil {
			return err
		}
		if err := f(ctx); err != nil {
			return err
		}
		if err := s.awaitConsumer(ctx, s.produced.Load()+1); err != nil {
			return err
		}
		return finished
	})

	stopped := make(chan error, 1)
	go func() { stopped <- group.Wait() }()
	<-ctx.Done()
	select {
	case err := <-stopped:
		if !errors.Is(err, finished) {
			return err
		}
	case <-time.After(stepTimeout): // returning stops the nodes
		return fmt.Errorf("a client did not stop within %v after: %w", stepTimeout, context.Cause(ctx))
	}
	fmt.Printf("The steady applications saw no error, and read %d records once and in order.\n", s.consumed.Load())
	return nil
}

func (s *steady) awaitConsumer(ctx context.Context, records int64) error {
	for began := time.Now(); s.consumed.Load() < records; {
		if time.Since(began) > stepTimeout {
			return fmt.Errorf("the steady consumer has read %d of %d records", s.consumed.Load(), records)
		}
		if err := harness.Sleep(ctx, steadyInterval); err != nil {
			return err
		}
	}
	return nil
}

func (s *steady) produce(ctx context.Context, topic string, valueBytes int, isTransactional bool) error {
	opts := []kgo.Opt{kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(0),
		kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.StopProducerOnDataLossDetected()}
	if isTransactional {
		opts = append(opts, kgo.TransactionalID(topic))
	}

	cl, err := s.connect(opts...)
	if err != nil {
		return err
	}
	defer cl.Close()

	value := make([]byte, valueBytes)
	_, _ = rand.Read(value) // never fails
	for n := uint64(0); err == nil; n++ {
		var records []*kgo.Record
		for p := range int32(steadyPartitions) {
			key := binary.BigEndian.AppendUint64(nil, n)
			records = append(records, &kgo.Record{Topic: topic, Partition: p, Key: key, Value: value})
		}

		err = send(ctx, cl.Client, records, isTransactional)
		s.produced.Add(steadyPartitions)
		if err == nil {
			err = harness.Sleep(ctx, steadyInterval)
		}
	}
	return fmt.Errorf("the steady producer of %s: %w", topic, err)
}

func send(ctx context.Context, cl *kgo.Client, records []*kgo.Record, isTransactional bool) error {
	if !isTransactional {
		return cl.ProduceSync(ctx, records...).FirstErr()
	}

	if err := cl.BeginTransaction(); err != nil {
		return err
	}
	if err := cl.ProduceSync(ctx, records...).FirstErr(); err != nil {
		return err
	}
	return cl.EndTransaction(ctx, kgo.TryCommit)
}

func (s *steady) consume(ctx context.Context) error {
	cl, err := s.connect(kgo.ConsumerGroup("billing"), kgo.ConsumeTopics("events", "payments"),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.DisableAutoCommit())
	if err != nil {
		return err
	}
	defer cl.Close()

	next := map[string]*[steadyPartitions]uint64{"events": {}, "payments": {}}
	for err == nil {
		fetches := cl.PollFetches(ctx)
		for _, r := range fetches.Records() {
			want := &next[r.Topic][r.Partition]
			if got := binary.BigEndian.Uint64(r.Key); got != *want {
				return fmt.Errorf("the steady consumer read record %d of %s/%d, want %d",
					got, r.Topic, r.Partition, *want)
			}
			*want++
			s.consumed.Add(1)
		}
		err = errors.Join(fetches.Err(), cl.CommitUncommittedOffsets(ctx))
	}
	return fmt.Errorf("the steady consumer: %w", err)
}
