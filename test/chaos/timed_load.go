package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	timedTopic         = "timed"
	timedWriteInterval = 50 * time.Millisecond
)

// timedLoad writes to every partition at a fixed rate, and records the latency of each write.
type timedLoad struct {
	cluster *routedCluster
	client  *kgo.Client
	stop    context.CancelFunc
	stopped chan struct{}

	mu     sync.Mutex
	writes []timedWrite
	err    error
}

type timedWrite struct {
	sentAt, ackedAt time.Time // ackedAt is zero while the write is in flight
	partition       int
}

func (c *routedCluster) startTimedLoad(ctx context.Context, bytesPerSecond int) (*timedLoad, error) {
	if err := c.createTopic(ctx, timedTopic); err != nil {
		return nil, err
	}

	client, err := kgo.NewClient(c.kafkaOptions(1, kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.ProducerLinger(0))...)
	if err != nil {
		return nil, err
	}

	l := &timedLoad{cluster: c, client: client, stopped: make(chan struct{})}
	running, stop := context.WithCancel(ctx)
	l.stop = stop
	padding := strings.Repeat("x", bytesPerSecond/c.partitions()/int(time.Second/timedWriteInterval))

	go func() {
		defer close(l.stopped)
		for next := time.Now(); sleepWithContext(running, time.Until(next)) == nil; {
			next = next.Add(timedWriteInterval)
			for p := range c.partitions() {
				l.write(ctx, p, padding)
			}
		}
	}()
	return l, nil
}

func (l *timedLoad) write(ctx context.Context, partition int, padding string) {
	l.mu.Lock()
	i := len(l.writes)
	l.writes = append(l.writes, timedWrite{sentAt: time.Now(), partition: partition})
	l.mu.Unlock()

	record := &kgo.Record{Topic: timedTopic, Partition: int32(partition), Value: fmt.Appendf(nil, "%d %s", i, padding)}
	l.client.Produce(ctx, record, func(_ *kgo.Record, err error) {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.writes[i].ackedAt = time.Now()
		if l.err == nil {
			l.err = err
		}
	})
}

// writesSince returns the writes that were sent from a time on. Those in flight count as acknowledged now.
func (l *timedLoad) writesSince(from time.Time) (writes []timedWrite) {
	l.mu.Lock()
	defer l.mu.Unlock()

	for _, w := range l.writes {
		if w.ackedAt.IsZero() {
			w.ackedAt = time.Now()
		}
		if !w.sentAt.Before(from) {
			writes = append(writes, w)
		}
	}
	return writes
}

// longestStall returns the longest time in which a partition had writes in flight, but acknowledged none.
func (l *timedLoad) longestStall(from time.Time) (longest time.Duration) {
	lastAckAt := map[int]time.Time{}
	for _, w := range l.writesSince(from) {
		longest = max(longest, min(w.ackedAt.Sub(w.sentAt), w.ackedAt.Sub(lastAckAt[w.partition])))
		lastAckAt[w.partition] = w.ackedAt
	}
	return longest
}

// timeUntilNormal returns how long it took until no later write had more than the given latency.
func (l *timedLoad) timeUntilNormal(from time.Time, latencyMax time.Duration) time.Duration {
	for _, w := range slices.Backward(l.writesSince(from)) {
		if w.ackedAt.Sub(w.sentAt) > latencyMax {
			return w.ackedAt.Sub(from)
		}
	}
	return 0
}

// finish stops the load, and checks that every write was acknowledged and reads back once.
func (l *timedLoad) finish(ctx context.Context) (records int, err error) {
	l.stop()
	<-l.stopped
	err = l.client.Flush(ctx)
	l.client.Close()

	l.mu.Lock()
	defer l.mu.Unlock()
	if err := errors.Join(err, l.err); err != nil {
		return 0, fmt.Errorf("a write of the steady load failed: %w", err)
	}

	values := make([]string, len(l.writes))
	for i := range values {
		values[i] = fmt.Sprint(i)
	}
	return len(values), l.cluster.checkReadOnce(ctx, timedTopic, values)
}
