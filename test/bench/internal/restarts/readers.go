package restarts

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// consumerGroup holds the members of the consumer group under test.
type consumerGroup struct {
	options
	tracker *readTracker
	members []*groupMember
}

// groupMember is one consumer. franz-go commits its offsets when its partitions are revoked.
type groupMember struct {
	cl       *kgo.Client
	assigned chan struct{} // closed on its first assignment
	pollLoop sync.WaitGroup
	err      error
}

// warmUpGroupCoordinator makes the servers create their group coordinators, which they do on first
// use. It reads a record with a separate consumer group.
func (r *consumerGroup) warmUpGroupCoordinator(ctx context.Context) error {
	cl, err := kgo.NewClient(kgo.SeedBrokers(r.addrs...), kgo.ConsumerGroup("first"), kgo.ConsumeTopics(topic),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	if err != nil {
		return err
	}
	defer cl.Close()
	return cl.PollFetches(ctx).Err()
}

func (r *consumerGroup) startMember() (*groupMember, error) {
	m := &groupMember{assigned: make(chan struct{})}
	var once sync.Once
	opts := []kgo.Opt{
		kgo.SeedBrokers(r.addrs...),
		kgo.ConsumerGroup(topic),
		kgo.ConsumeTopics(topic),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()),
		kgo.FetchMaxWait(500 * time.Millisecond),
		kgo.OnPartitionsAssigned(func(_ context.Context, _ *kgo.Client, given map[string][]int32) {
			if len(given[topic]) > 0 {
				once.Do(func() { close(m.assigned) })
			}
		}),
	}

	if r.serverSideAssignment {
		opts = append(opts, kgo.ServerSideBalancer(), kgo.Balancers(kgo.StickyBalancer()))
	}
	if r.heartbeatInterval > 0 {
		opts = append(opts, kgo.HeartbeatInterval(r.heartbeatInterval))
	}

	var err error
	m.cl, err = kgo.NewClient(opts...)
	if err == nil {
		m.pollLoop.Go(func() { m.err = m.pollUntilClosed(r.tracker) })
	}
	return m, err
}

// pollUntilClosed reads until the client is closed.
func (m *groupMember) pollUntilClosed(l *readTracker) error {
	for {
		fetches := m.cl.PollFetches(context.Background())
		if fetches.IsClientClosed() {
			return nil
		}
		if err := fetches.Err(); err != nil {
			return err
		}
		if records := fetches.Records(); len(records) > 0 {
			l.noteRecordsRead(records)
		}
	}
}

func (m *groupMember) stop() error {
	m.cl.Close() // commits offsets and leaves the group
	m.pollLoop.Wait()
	return m.err
}

// rollingRestart starts all members and then restarts them one at a time.
func (r *consumerGroup) rollingRestart(ctx context.Context) (*restartReport, error) {
	f := new(restartReport)
	begun := time.Now()
	for i := range r.memberCount {
		m, err := r.startMember()
		if err != nil {
			return nil, err
		}

		r.members = append(r.members, m)
		if i > 0 {
			continue
		}
		if err := r.tracker.awaitNewRecords(ctx, 1); err != nil {
			return nil, fmt.Errorf("the first member reads nothing: %w", err)
		}
		f.FirstRecordMillis = millis(time.Since(begun))
	}

	for i, m := range r.members {
		if err := m.awaitAssignment(ctx); err != nil {
			return nil, fmt.Errorf("member %d at the start: %w", i, err)
		}
	}

	if err := r.tracker.awaitNewRecords(ctx, r.partitions); err != nil {
		return nil, err
	}

	r.tracker.resetStats()
	begun = time.Now()
	for i := range r.members {
		if err := r.restartMember(ctx, i); err != nil {
			return nil, fmt.Errorf("restart of member %d: %w", i, err)
		}
	}

	err := r.tracker.awaitNewRecords(ctx, r.partitions)
	f.RestartSeconds = time.Since(begun).Seconds()
	r.tracker.fillReport(f)
	return f, err
}

// restartMember replaces member i and waits for its assignment, as one step of a rolling update.
func (r *consumerGroup) restartMember(ctx context.Context, i int) error {
	if err := r.members[i].stop(); err != nil {
		return err
	}

	m, err := r.startMember()
	if err != nil {
		return err
	}

	r.members[i] = m
	return m.awaitAssignment(ctx)
}

func (m *groupMember) awaitAssignment(ctx context.Context) error {
	select {
	case <-m.assigned:
		return nil
	case <-ctx.Done():
		return errors.Join(errors.New("it was given no partitions"), ctx.Err())
	}
}

func (r *consumerGroup) close() error {
	errs := make([]error, len(r.members))
	var ending sync.WaitGroup
	for i, m := range r.members {
		ending.Go(func() { errs[i] = m.stop() })
	}
	ending.Wait()
	return errors.Join(errs...)
}
