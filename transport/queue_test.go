package transport

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
)

// connectedQueue returns a queue whose peer is connected and whose sender is asleep.
func connectedQueue() *sendQueue {
	q := newSendQueue(Limits{})
	q.open()
	q.markConnected()
	q.take()
	q.armTimer = func() { time.AfterFunc(deferredSendDelay, q.flushDeferred) }
	return q
}

// takeIndexes takes the next frame and returns the indexes of its envelopes.
func takeIndexes(q *sendQueue) (indexes []uint64) {
	_, f := q.take()
	for _, e := range f.GetEnvelopes() {
		indexes = append(indexes, e.GetIndex())
	}
	return indexes
}

func commitUpdate(group, index uint64) *raftv1.Envelope {
	return &raftv1.Envelope{GroupId: group, FromReplica: 1, ToReplica: 2, Type: raftv1.MessageType_MESSAGE_TYPE_APPEND, Index: index}
}

func TestDeferredSendIsDelayedOrSuperseded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := connectedQueue()
		wantOutcome(t, q.addDeferred(commitUpdate(7, 1)), Queued)
		wantOutcome(t, q.addDeferred(commitUpdate(7, 2)), Coalesced)
		wantOutcome(t, q.addDeferred(commitUpdate(8, 3)), Queued)
		wantOutcome(t, q.addDeferred(commitUpdate(9, 4)), Queued)
		append := commitUpdate(7, 5)
		append.Entries = []*raftv1.LogEntry{{Index: 6}}
		wantOutcome(t, q.add(append, nil), Queued)
		if <-q.wake; !slices.Equal(takeIndexes(q), []uint64{5}) {
			t.Error("the first frame is not the append alone")
		}
		began := time.Now()
		q.take() // finds nothing and marks the sender as asleep
		if <-q.wake; !slices.Equal(takeIndexes(q), []uint64{3, 4}) {
			t.Error("the second frame is not what had waited")
		}
		if waited := time.Since(began); waited != deferredSendDelay {
			t.Errorf("it has waited for %v, want %v", waited, deferredSendDelay)
		}
		wantOutcome(t, q.addDeferred(commitUpdate(7, 7)), Queued)
		q.take()
		if <-q.wake; !slices.Equal(takeIndexes(q), []uint64{7}) {
			t.Error("what came after a frame did not go")
		}
	})
}

func TestDeferredSendIsReportedAsLost(t *testing.T) {
	q := connectedQueue()
	q.addDeferred(commitUpdate(7, 1))
	if envelopes, _ := q.fail(); envelopes != 1 {
		t.Errorf("%d envelopes dropped, want 1", envelopes)
	}
	lost, f := q.take()
	if wantLostGroups(t, lost, 7); f != nil {
		t.Errorf("got frame %v, want none", f)
	}
	q.take() // finds nothing and marks the sender as asleep
	wantOutcome(t, q.addDeferred(commitUpdate(8, 2)), NotConnected)
	select {
	case <-q.wake:
	default:
		t.Fatal("the sender was not woken to report the loss")
	}
	lost, _ = q.take()
	wantLostGroups(t, lost, 8)
}
