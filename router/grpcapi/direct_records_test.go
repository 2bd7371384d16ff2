package grpcapi

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/router/broker"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// awaitPartitionLeadership waits until node n leads partition 0 of the topic named "t". It returns
// a handle for appending to and reading that partition.
func (n *testNode) awaitPartitionLeadership(ctx context.Context) *broker.LeaderPartition {
	n.t.Helper()
	var l *broker.LeaderPartition
	retryWhileRetriable(n.t, func() (err error) {
		l, err = n.direct().LeaderPartition("t", 0)
		if err == nil {
			_, err = l.Offsets(ctx)
		}
		return err
	})
	return l
}

func appendWithTimestamps(ctx context.Context, t *testing.T, l *broker.LeaderPartition, millis ...int64) {
	t.Helper()
	records := make([]recordbatch.Record, len(millis))
	for i, at := range millis {
		records[i].TimestampMillis = at
	}

	b, err := recordbatch.Encode(nil, recordbatch.None, records)
	must(t, err)
	a, err := l.AppendWithOptions(ctx, b, broker.AppendOptions{})
	must(t, err)
	_, err = a.Wait(ctx)
	must(t, err)
}

func TestTimestampLookup(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		n := newSingleNode(t)
		ctx := testkit.Context(t)
		n.createTopic(ctx, "t", 1, 1)
		l := n.awaitPartitionLeadership(ctx)
		appendWithTimestamps(ctx, t, l, 10, 50)
		appendWithTimestamps(ctx, t, l, 20)
		appendWithTimestamps(ctx, t, l, 30)
		if got, ok, err := l.FirstSince(ctx, 20); err != nil || !ok || got.Offset != 1 || got.TimeMillis != 50 {
			t.Errorf("FirstSince(20) = %+v, %v, %v, want offset 1 with timestamp 50", got, ok, err)
		}
		if _, ok, err := l.FirstSince(ctx, 51); err != nil || ok {
			t.Errorf("FirstSince(51), past the newest timestamp = found %v, %v, want false, nil", ok, err)
		}
		if start, err := l.DeleteRecords(ctx, 2); err != nil || start != 2 {
			t.Errorf("DeleteRecords(2) = %d, %v, want log start 2", start, err)
		}
		if got, ok, err := l.Latest(ctx); err != nil || !ok || got.Offset != 3 {
			t.Errorf("Latest() after DeleteRecords(2) = %+v, %v, %v, want offset 3", got, ok, err)
		}
	})
}

// applyDelayingKV delays the applying of Raft entries to the store. It blocks each Commit call that
// requests no fsync, until the channel in unblockCommits is closed.
type applyDelayingKV struct {
	store.KV
	unblockCommits atomic.Pointer[chan struct{}]
}

func (k *applyDelayingKV) Commit(b *store.Batch, sync bool) error {
	if hold := k.unblockCommits.Load(); hold != nil && !sync {
		<-*hold
	}
	return k.KV.Commit(b, sync)
}

func TestEndOffsetIncludesAckedAppends(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		late := &applyDelayingKV{}
		n := newClusterWithWrappedKV(t, 1, func(_ raftcore.NodeID, kv store.KV) store.KV {
			late.KV = kv
			return late
		}).nodes[1]
		ctx := testkit.Context(t)
		n.registerInMetadata(ctx)
		n.createTopic(ctx, "t", 1, 1)

		l := n.awaitPartitionLeadership(ctx)
		for offset := range raftcore.Offset(5) {
			// A held write of an earlier entry would block the append's fsync.
			testkit.AdvanceClock(t, time.Millisecond)
			hold := make(chan struct{})
			late.unblockCommits.Store(&hold)
			appendWithTimestamps(ctx, t, l, 1)
			ends := make(chan raftcore.Offset, 2)
			go func() {
				_, high, err := l.CurrentBounds(ctx)
				_, end, err2 := l.EpochEnd(ctx, l.Term)
				if err != nil || err2 != nil {
					t.Errorf("CurrentBounds() and EpochEnd() returned errors %v and %v, want none", err, err2)
				}
				ends <- high
				ends <- end
			}()

			close(hold)
			if high, end := <-ends, <-ends; high != offset+1 || end != offset+1 {
				t.Fatalf("after offset %d was acknowledged, high watermark = %d and epoch end = %d, want both %d",
					offset, high, end, offset+1)
			}
		}
	})
}
