package actors

import (
	"errors"
	"slices"
	"testing"

	"github.com/asynkron/protoactor-go/actor"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

func newTestWrite(key string, sync bool, to *actor.PID, done any) *WriteRequest {
	w := &WriteRequest{Batch: new(store.Batch), Sync: sync, Requester: to, CompletionMessage: done}
	w.Batch.Set([]byte(key), []byte("v"))
	return w
}

func TestLogWriterSharesFsyncAcrossGroups(t *testing.T) {
	r := newFixture(t, nil)
	r.dispatcher.runUntilIdle()
	commits := r.counters.Commits.Load()
	syncs := r.counters.Syncs.Load()
	appends := r.counters.SyncedAppends.Load()
	for _, k := range []string{"a", "b", "c", "d"} {
		r.system.Root.Send(r.logWriterPID, newTestWrite("test/"+k, k != "d", nil, nil))
	}

	r.runUntilIdle()
	c := r.counters.Commits.Load() - commits
	s := r.counters.Syncs.Load() - syncs
	a := r.counters.SyncedAppends.Load() - appends
	if c != 1 || s != 1 || a != 3 {
		t.Fatalf("4 queued writes caused %d commits, %d fsyncs and %d synced appends, want 1, 1 and 3", c, s, a)
	}
}

func TestSmallWritesWaitForOneLargeEntryAtMost(t *testing.T) {
	a, b, c := actor.NewPID("", "a"), actor.NewPID("", "b"), actor.NewPID("", "c")
	large := newTestWrite("large", true, a, new(WriteCompleted))
	large.Batch.Set([]byte("entry"), make([]byte, raftcore.OrdinaryEntryBytesMax))
	other := newTestWrite("other", true, b, new(WriteCompleted))
	queue := []*WriteRequest{
		large, newTestWrite("after", true, a, new(WriteCompleted)), newTestWrite("router", true, c, nil), other,
	}

	l := &LogWriter{queue: slices.Clone(queue)}
	if got := l.orderQueue(); !slices.Equal(got, queue) {
		t.Errorf("after a small commit, orderQueue() = %v, want the order of arrival", got)
	}

	l.hasWrittenLargeEntry = true
	if got := l.orderQueue(); !slices.Equal(got, queue[3:]) || !slices.Equal(l.queue[1:], queue[:3]) {
		t.Errorf("after a large commit, orderQueue() = %v, want only the other replica's write", got)
	}
}

type discardingContext struct{ actor.Context }

func (discardingContext) Send(*actor.PID, any) {}

func TestSlowWriteOfLargeEntryIsNoStall(t *testing.T) {
	backlog := new(Backlog)
	var stalled int
	slowDisk := &failingKV{injectFailure: func() error {
		for range 30 {
			backlog.Tick()
		}
		stalled = backlog.Stalled()
		return nil
	}}
	l := &LogWriter{cfg: LogWriterConfig{Log: slowDisk, Backlog: backlog, Counters: new(Counters)}}

	for _, tc := range []struct{ bytes, want int }{{20 << 20, 10}, {8 << 20, 30}} {
		w := newTestWrite("key", true, nil, nil)
		w.Batch.Set([]byte("entry"), make([]byte, tc.bytes))
		backlog.recordWriteQueued()
		l.queue = append(l.queue, w)

		l.commitNextBatch(discardingContext{})
		if stalled != tc.want {
			t.Errorf("Stalled() after 30 ticks of writing %d bytes = %d, want %d", tc.bytes, stalled, tc.want)
		}
	}
}

func TestLogWriterAcksNothingAfterFailure(t *testing.T) {
	for name, how := range map[string]func() error{
		"an error": func() error { return errors.New("disk is gone") },
		"a panic":  func() error { panic("disk is gone") },
	} {
		t.Run(name, func(t *testing.T) {
			var kv *failingKV
			r := newFixture(t, func(k store.KV) store.KV {
				kv = &failingKV{KV: k, commitsBeforeFailure: 1 << 30, injectFailure: how}
				return kv
			})
			r.electAsLeader()
			kv.commitsBeforeFailure = 0

			ms, results := newProposals(t, "a")
			r.queueForReplica(ms...)
			app := requireOneMessage(t, r.runUntilIdle(), raftv1.MessageType_MESSAGE_TYPE_APPEND, 2)
			r.queueForReplica(newInboundMessages(2, &raftv1.Envelope{
				Type:    raftv1.MessageType_MESSAGE_TYPE_PRE_VOTE,
				Term:    app.Term + 1,
				Index:   9,
				LogTerm: app.Term,
			}))

			r.runUntilIdle()
			// The disk recovers, but the LogWriter must not write again.
			kv.commitsBeforeFailure = 1 << 30
			ms, more := newProposals(t, "b")
			r.queueForReplica(ms...)
			r.runUntilIdle()
			if len(r.writerErrors) != 1 || len(r.panics) != 0 {
				t.Fatalf("a failed commit caused %d OnFailure calls and %d panics, want 1 and 0",
					len(r.writerErrors), len(r.panics))
			}
			if results[0].completed || more[0].completed {
				t.Fatalf("proposals after a failed commit = %+v, %+v, want both pending", results[0], more[0])
			}
		})
	}
}
