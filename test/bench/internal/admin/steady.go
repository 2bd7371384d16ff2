package admin

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	steadyTopic = "steady"
	steadyPause = 5 * time.Millisecond // between a response and the next write
)

type interval struct{ start, end time.Time }

func (i interval) duration() time.Duration { return i.end.Sub(i.start) }

func (i interval) overlaps(other interval) bool {
	return i.start.Before(other.end) && other.start.Before(i.end)
}

// steadyProducer writes one record at a time to its own topic.
type steadyProducer struct {
	stopping chan struct{}
	running  sync.WaitGroup

	mu     sync.Mutex // held during a write
	writes []interval
	err    error
}

// startSteadyProducer returns after the first write, which is not recorded because it can include
// connecting. The caller must call stop.
func startSteadyProducer(ctx context.Context, client *kgo.Client) (*steadyProducer, error) {
	if err := writeOneRecord(ctx, client); err != nil {
		return nil, err
	}

	p := &steadyProducer{stopping: make(chan struct{})}
	p.running.Go(func() {
		for p.write(ctx, client) {
			select {
			case <-p.stopping:
				return
			case <-time.After(steadyPause):
			}
		}
	})
	return p, nil
}

func writeOneRecord(ctx context.Context, client *kgo.Client) error {
	ctx, cancel := context.WithTimeout(ctx, sampleTimeMax)
	defer cancel()

	// An idempotent producer ignores ctx while a record is in flight, so ProduceSync could hang.
	result := make(chan error, 1)
	client.Produce(ctx, &kgo.Record{Topic: steadyTopic, Value: recordValue}, func(_ *kgo.Record, err error) {
		result <- err
	})

	select {
	case err := <-result:
		return err
	case <-ctx.Done():
		return fmt.Errorf("writing to the topic %s: %w", steadyTopic, ctx.Err())
	}
}

// write reports whether the write succeeded.
func (p *steadyProducer) write(ctx context.Context, client *kgo.Client) bool {
	p.mu.Lock()
	defer p.mu.Unlock()

	start := time.Now()
	p.err = writeOneRecord(ctx, client)
	p.writes = append(p.writes, interval{start, time.Now()})
	return p.err == nil
}

// slowestDuring waits for the write in flight, and returns the longest write that overlaps any of
// the intervals. It returns 0 if there is none.
func (p *steadyProducer) slowestDuring(intervals ...interval) (slowest time.Duration, _ error) {
	p.mu.Lock()
	defer p.mu.Unlock()

	if p.err != nil {
		return 0, fmt.Errorf("steady producer: %w", p.err)
	}
	for _, write := range p.writes {
		if slices.ContainsFunc(intervals, write.overlaps) {
			slowest = max(slowest, write.duration())
		}
	}
	return slowest, nil
}

func (p *steadyProducer) stop() {
	close(p.stopping)
	p.running.Wait()
}
