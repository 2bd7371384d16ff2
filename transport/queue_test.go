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
	q := newSendQueue(OutboxLimits{})
	q.markDialing()
	q.markConnected()
	q.takePendingWork()
	q.scheduleCommitUpdateFlush = func() { time.AfterFunc(commitIndexUpdateDelay, q.flushCommitUpdates) }
	return q
}

// takeFrameLogIndexes takes the next frame and returns the Raft log index of each message in it.
func takeFrameLogIndexes(q *sendQueue) (indexes []uint64) {
	_, f := q.takePendingWork()
	for _, e := range f.GetEnvelopes() {
		indexes = append(indexes, e.GetIndex())
	}
	return indexes
}

func newCommitIndexUpdate(group, index uint64) *raftv1.Envelope {
	return &raftv1.Envelope{
		GroupId:     group,
		FromReplica: 1,
		ToReplica:   2,
		Type:        raftv1.MessageType_MESSAGE_TYPE_APPEND,
		Index:       index,
	}
}

func TestCommitUpdateIsDelayedOrReplacedByAppend(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := connectedQueue()
		wantOutcome(t, q.addDelayedCommitUpdate(newCommitIndexUpdate(7, 1)), Queued)
		wantOutcome(t, q.addDelayedCommitUpdate(newCommitIndexUpdate(7, 2)), Coalesced)
		wantOutcome(t, q.addDelayedCommitUpdate(newCommitIndexUpdate(8, 3)), Queued)
		wantOutcome(t, q.addDelayedCommitUpdate(newCommitIndexUpdate(9, 4)), Queued)

		append := newCommitIndexUpdate(7, 5)
		append.Entries = []*raftv1.LogEntry{{Index: 6}}
		wantOutcome(t, q.add(append, nil), Queued)
		<-q.wakeSender
		if !slices.Equal(takeFrameLogIndexes(q), []uint64{5}) {
			t.Error("first frame has the wrong messages, want only the append (index 5)")
		}

		began := time.Now()
		// Nothing is ready to send yet, so this call only makes the queue signal q.wake for the
		// next message.
		q.takePendingWork()
		<-q.wakeSender
		if !slices.Equal(takeFrameLogIndexes(q), []uint64{3, 4}) {
			t.Error("second frame has the wrong messages, want the delayed commit updates (indexes 3 and 4)")
		}
		if waited := time.Since(began); waited != commitIndexUpdateDelay {
			t.Errorf("commit updates were delayed by %v, want %v", waited, commitIndexUpdateDelay)
		}

		wantOutcome(t, q.addDelayedCommitUpdate(newCommitIndexUpdate(7, 7)), Queued)
		q.takePendingWork()
		<-q.wakeSender
		if !slices.Equal(takeFrameLogIndexes(q), []uint64{7}) {
			t.Error("third frame has the wrong messages, want only the new commit update (index 7)")
		}
	})
}

func TestDelayedMessageIsReportedLostOnDisconnect(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := connectedQueue()
		q.addDelayedCommitUpdate(newCommitIndexUpdate(7, 1))
		if envelopes, _ := q.markDisconnected(); envelopes != 1 {
			t.Errorf("markDisconnected dropped %d envelopes, want 1", envelopes)
		}

		lost, f := q.takePendingWork()
		wantLostGroups(t, lost, 7)
		if f != nil {
			t.Errorf("takePendingWork after a disconnect returned frame %v, want nil", f)
		}

		// Nothing is left to send, so this call only makes the queue signal q.wake for the next event.
		q.takePendingWork()
		wantOutcome(t, q.addDelayedCommitUpdate(newCommitIndexUpdate(8, 2)), NotConnected)
		select {
		case <-q.wakeSender:
		default:
			t.Fatal("the sender was not woken to report the loss")
		}

		lost, _ = q.takePendingWork()
		wantLostGroups(t, lost, 8)
	})
}
