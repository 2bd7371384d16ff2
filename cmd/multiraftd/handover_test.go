package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/localcluster"
)

// ackGapTracker records, for each partition, the longest gap between acknowledgments.
type ackGapTracker struct {
	mu                    sync.Mutex
	lastAckAt             map[uint32]time.Time
	longestGapByPartition map[uint32]time.Duration
	ackedRecords          map[uint32]int
}

func (s *ackGapTracker) recordAck(a client.Ack) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	if last, ok := s.lastAckAt[a.Partition]; ok {
		s.longestGapByPartition[a.Partition] = max(s.longestGapByPartition[a.Partition], now.Sub(last))
	}
	s.lastAckAt[a.Partition] = now
	s.ackedRecords[a.Partition] += a.Records
}

// ackedCount returns the number of records acknowledged so far for a partition.
func (s *ackGapTracker) ackedCount(partition uint32) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.ackedRecords[partition]
}

func (s *ackGapTracker) longestAckGap() (worst time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, d := range s.longestGapByPartition {
		worst = max(worst, d)
	}
	return worst
}

// rollingRestart restarts each node once while producers are running. It returns the longest gap
// between acknowledgments, and the nodes' logs.
func rollingRestart(t *testing.T, restart func(c *localcluster.Cluster, id int)) (time.Duration, string) {
	const partitions = 6
	c, ctx := startCluster(t)
	cl := openClusterClient(t, c)
	mustCreateTopic(t, ctx, cl, "t", partitions)

	s := &ackGapTracker{
		lastAckAt:             map[uint32]time.Time{},
		longestGapByPartition: map[uint32]time.Duration{},
		ackedRecords:          map[uint32]int{},
	}

	ends := make([]func() int, partitions)
	for p := range uint32(partitions) {
		ends[p] = startSteadyLoad(ctx, t, cl, p, s)
	}

	for id := 1; id <= 3; id++ {
		restart(c, id)
		must(t, c.WaitHealthy(ctx))
	}

	for i, end := range ends {
		p := uint32(i)
		n := end()
		if acked := s.ackedCount(p); acked != n {
			t.Errorf("partition %d acknowledged %d records during the rolling restart, want %d", p, acked, n)
		}
		wantNumberedRecords(ctx, t, cl, p, n)
	}

	var output strings.Builder
	for id := 1; id <= 3; id++ {
		output.WriteString(c.Log(id))
	}
	return s.longestAckGap(), output.String()
}

// startSteadyLoad appends a numbered record every few milliseconds. The returned function stops the
// appends and returns the number of records.
func startSteadyLoad(
	ctx context.Context, t *testing.T, cl *client.Client, partition uint32, s *ackGapTracker,
) (stopAndCount func() int) {
	t.Helper()
	const pause = 5 * time.Millisecond
	p, err := cl.NewProducer(ctx, "t", client.ProducerConfig{OnAck: s.recordAck})
	must(t, err)

	stop := make(chan struct{})
	done := make(chan error, 1)
	n := 0
	go func() {
		tick := time.NewTicker(pause)
		defer tick.Stop()

		for {
			select {
			case <-stop:
				done <- p.Close(ctx)
				return
			case <-tick.C:
			}

			_, err := p.Append(ctx, int(partition), client.Record{Value: fmt.Appendf(nil, "record %d", n)})
			if err != nil {
				done <- err
				return
			}
			n++
		}
	}()

	return func() int {
		close(stop)
		must(t, <-done)
		return n
	}
}

func wantNumberedRecords(ctx context.Context, t *testing.T, cl *client.Client, partition uint32, n int) {
	t.Helper()
	r, err := cl.NewReader(ctx, "t", client.ReadConfig{Partition: partition})
	must(t, err)
	defer r.Close()

	for i := range n {
		rec, err := r.Next(ctx)
		must(t, err)
		if want := fmt.Sprintf("record %d", i); string(rec.Value) != want || rec.Offset != int64(i) {
			t.Fatalf("Next() on partition %d = %q at offset %d, want %q at offset %d",
				partition, rec.Value, rec.Offset, want, i)
		}
	}

	if rec, err := r.Next(ctx); !errors.Is(err, io.EOF) {
		t.Fatalf("Next() on partition %d after all %d records = %q, %v, want io.EOF", partition, n, rec.Value, err)
	}
}

func TestSIGTERMRestartTransfersLeadership(t *testing.T) {
	testkit.SkipUnlessLong(t, "a scenario on real processes")
	t.Parallel()
	stop, output := rollingRestart(t, func(c *localcluster.Cluster, id int) {
		code, err := c.Stop(id)
		must(t, err)
		if code != exitOK {
			t.Errorf("node %d exited with %d after SIGTERM, want exitOK:\n%s", id, code, c.LogTail(id))
		}
		must(t, c.Start(id))
	})
	if n := strings.Count(output, "leadership handed over"); n != 3 || strings.Contains(output, "not handed over") {
		t.Errorf("the nodes logged 'leadership handed over' %d times, want 3 and no 'not handed over':\n%s", n, output)
	}
	t.Logf("longest stop of appends in a rolling restart with SIGTERM: %v", stop.Round(time.Millisecond))
}

// When several nodes shut down together, they must not transfer leaderships to each other.
// Otherwise they would pass the leaderships back and forth until the shutdown timeout: over a
// thousand transfers for three nodes and 13 Raft groups.
func TestLeaderTransferSkipsStoppingNodes(t *testing.T) {
	testkit.SkipUnlessLong(t, "a scenario on real processes")
	t.Parallel()
	const partitions, coordinators = 12, 16
	const groups = partitions + coordinators + 1 // with the metadata Raft group
	c, ctx := startCluster(t)
	mustCreateTopic(t, ctx, openClusterClient(t, c), "t", partitions)

	together := func(ids ...int) (moved int) {
		for _, id := range ids {
			must(t, syscall.Kill(c.PID(id), syscall.SIGTERM))
		}

		for _, id := range ids {
			if code, err := c.Wait(ctx, id); err != nil || code != exitOK {
				t.Errorf("Wait(node %d) after SIGTERM = %d, %v, want exitOK:\n%s", id, code, err, c.LogTail(id))
			}

			output := c.LogTail(id)
			n := 0
			last := output[max(0, strings.LastIndex(output, "leadership handed over")):]
			_, err := fmt.Sscanf(last, fmt.Sprintf("leadership handed over\" node=%d groups=%%d took=", id), &n)
			if err != nil {
				t.Errorf("node %d did not log its leadership transfers: %v\n%s", id, err, output)
			}
			moved += n
		}

		return moved
	}

	// Allow two transfers per Raft group: a node may transfer leadership to another node before it
	// learns that the other node is stopping too.
	if moved := together(1, 2); moved > 2*groups {
		t.Errorf("stopping nodes 1 and 2 caused %d leadership transfers in %d Raft groups, want at most %d",
			moved, groups, 2*groups)
	}

	must(t, c.StartAll())
	must(t, c.WaitHealthy(ctx))
	if moved := together(1, 2, 3); moved > 3*groups {
		t.Errorf("stopping all nodes caused %d leadership transfers in %d Raft groups, want at most %d",
			moved, groups, 3*groups)
	}
}

func TestRollingRestartSIGKILLLosesNothing(t *testing.T) {
	testkit.SkipUnlessLong(t, "a scenario on real processes")
	t.Parallel()
	stop, _ := rollingRestart(t, func(c *localcluster.Cluster, id int) {
		_, err := c.Kill(id)
		must(t, err)
		must(t, c.Start(id))
	})
	t.Logf("longest stop of appends in a rolling restart with SIGKILL: %v", stop.Round(time.Millisecond))
}
