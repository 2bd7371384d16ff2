package main

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// readers are the members of the consumer group.
type readers struct {
	options
	ledger *ledger
	all    []*reader
}

// reader is one group member. The library commits its offsets when its partitions are revoked.
type reader struct {
	cl       *kgo.Client
	assigned chan struct{} // closed on its first assignment
	ended    sync.WaitGroup
	err      error
}

// warm reads a record with a separate consumer group, because servers create their group
// coordinators on first use.
func (r *readers) warm(ctx context.Context) error {
	cl, err := kgo.NewClient(kgo.SeedBrokers(r.addrs...), kgo.ConsumerGroup("first"), kgo.ConsumeTopics(topic), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	if err != nil {
		return err
	}
	defer cl.Close()
	return cl.PollFetches(ctx).Err()
}

func (r *readers) start() (*reader, error) {
	m := &reader{assigned: make(chan struct{})}
	var once sync.Once
	opts := []kgo.Opt{
		kgo.SeedBrokers(r.addrs...), kgo.ConsumerGroup(topic), kgo.ConsumeTopics(topic), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()),
		kgo.FetchMaxWait(500 * time.Millisecond),
		kgo.OnPartitionsAssigned(func(_ context.Context, _ *kgo.Client, given map[string][]int32) {
			if len(given[topic]) > 0 {
				once.Do(func() { close(m.assigned) })
			}
		}),
	}
	if r.served {
		opts = append(opts, kgo.ServerSideBalancer(), kgo.Balancers(kgo.StickyBalancer()))
	}
	if r.heartbeat > 0 {
		opts = append(opts, kgo.HeartbeatInterval(r.heartbeat))
	}
	var err error
	if m.cl, err = kgo.NewClient(opts...); err == nil {
		m.ended.Go(func() { m.err = m.run(r.ledger) })
	}
	return m, err
}

// run reads until the client is closed.
func (m *reader) run(l *ledger) error {
	for {
		fetches := m.cl.PollFetches(context.Background())
		if fetches.IsClientClosed() {
			return nil
		}
		if err := fetches.Err(); err != nil {
			return err
		}
		if records := fetches.Records(); len(records) > 0 {
			l.read(records)
		}
	}
}

func (m *reader) stop() error {
	m.cl.Close() // commits offsets and leaves the group
	m.ended.Wait()
	return m.err
}

// roll starts all members and then restarts them one at a time.
func (r *readers) roll(ctx context.Context) (*figures, error) {
	f, begun := new(figures), time.Now()
	for i := range r.members {
		m, err := r.start()
		if err != nil {
			return nil, err
		}
		r.all = append(r.all, m)
		if i > 0 {
			continue
		}
		if err := r.ledger.awaitNewRecords(ctx, 1); err != nil {
			return nil, fmt.Errorf("the first member reads nothing: %w", err)
		}
		f.FirstMS = millis(time.Since(begun))
	}
	for i, m := range r.all {
		if err := m.awaitPartitions(ctx); err != nil {
			return nil, fmt.Errorf("member %d at the start: %w", i, err)
		}
	}
	if err := r.ledger.awaitNewRecords(ctx, r.partitions); err != nil {
		return nil, err
	}
	r.ledger.clear()
	begun = time.Now()
	for i := range r.all {
		if err := r.restart(ctx, i); err != nil {
			return nil, fmt.Errorf("restart of member %d: %w", i, err)
		}
	}
	err := r.ledger.awaitNewRecords(ctx, r.partitions)
	f.RestartS = time.Since(begun).Seconds()
	r.ledger.fill(f)
	return f, err
}

// restart replaces member i and waits for its assignment, as one step of a rolling update.
func (r *readers) restart(ctx context.Context, i int) error {
	if err := r.all[i].stop(); err != nil {
		return err
	}
	m, err := r.start()
	if err != nil {
		return err
	}
	r.all[i] = m
	return m.awaitPartitions(ctx)
}

func (m *reader) awaitPartitions(ctx context.Context) error {
	select {
	case <-m.assigned:
		return nil
	case <-ctx.Done():
		return errors.Join(errors.New("it was given no partitions"), ctx.Err())
	}
}

func (r *readers) close() error {
	errs := make([]error, len(r.all))
	var ending sync.WaitGroup
	for i, m := range r.all {
		ending.Go(func() { errs[i] = m.stop() })
	}
	ending.Wait()
	return errors.Join(errs...)
}
