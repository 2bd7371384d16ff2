package client

import (
	"errors"
	"testing"
	"time"

	"google.golang.org/grpc/codes"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
)

// fakeSender is an appendSender that discards all items.
type fakeSender struct{ addr string }

func (p *fakeSender) send(*multiraftv1.AppendItem) {}
func (p *fakeSender) address() string              { return p.addr }
func (p *fakeSender) stop()                        {}

func (p *fakeSender) mayBeUploading(uint64, time.Time) bool { return false }
func (p *fakeSender) queuedUntil(uint64) time.Time          { return time.Time{} }

const testInFlightLimit = 5

var testStartTime = time.UnixMilli(1_700_000_000_000)

// queueFixture drives a partitionQueue without a Producer, clock or network.
type queueFixture struct {
	*testing.T
	queue  *partitionQueue
	now    time.Time
	sender appendSender
}

func newQueueFixture(t *testing.T, batches int) *queueFixture {
	qt := &queueFixture{
		T:      t,
		queue:  &partitionQueue{producerIDAndSequence: recordbatch.Producer{ID: 7}},
		now:    testStartTime,
		sender: &fakeSender{"a"},
	}

	for i := range batches {
		qt.addBatch(i)
	}
	return qt
}

func (t *queueFixture) addBatch(i int) {
	t.queue.openBatch = newBatch(t.queue, t.now)
	t.queue.openBatch.addRecord(&Record{Value: []byte{byte(i)}}, 1)
	t.queue.openBatch.addRecord(&Record{Value: []byte{byte(i)}}, 1)
	t.queue.closeOpenBatch(t.now)
}

// markSendableBatchesSent marks all batches that can be sent as in flight, and returns them.
func (t *queueFixture) markSendableBatchesSent() []*batch {
	t.Helper()
	var out []*batch
	t.queue.resumeAfterError()
	for b := t.queue.nextSendableBatch(t.now,
		testInFlightLimit); b != nil; b = t.queue.nextSendableBatch(t.now, testInFlightLimit) {
		if err := t.queue.assignSequenceNumber(b, false); err != nil {
			t.Fatal(err)
		}
		t.queue.markSent(b, t.sender, uint64(len(out)), t.now)
		out = append(out, b)
	}
	return out
}

func (t *queueFixture) baseSequences(bs []*batch) (out []int32) {
	t.Helper()
	for _, b := range bs {
		info, err := recordbatch.ParseHeader(b.encodedWithSequence)
		if err != nil {
			t.Fatal(err)
		}
		out = append(out, info.BaseSequence)
	}
	return out
}

func (t *queueFixture) wantCount(what string, got, want int) {
	t.Helper()
	if got != want {
		t.Fatalf("number of batches %s = %d, want %d", what, got, want)
	}
}

func newTestAppendError(reason Reason, retry time.Duration) *Error {
	return &Error{Op: "append", Code: codes.Unavailable, Reason: reason, RetryAfter: retry}
}

func TestQueueLimitsBatchesInFlight(t *testing.T) {
	qt := newQueueFixture(t, 8)
	out := qt.markSendableBatchesSent()
	qt.wantCount("sent", len(out), testInFlightLimit)
	qt.queue.handleAck(out[1], Receipt{})
	qt.wantCount("sent while the oldest is in flight", len(qt.markSendableBatchesSent()), 0)
	qt.queue.handleAck(out[0], Receipt{})
	qt.wantCount("completed in order", len(qt.queue.popCompletedBatches(qt.now)), 2)
	qt.wantCount("sent after the oldest was acked", len(qt.markSendableBatchesSent()), 2)
}

func TestQueueResendsSameBytesInOrder(t *testing.T) {
	qt := newQueueFixture(t, 3)
	out := qt.markSendableBatchesSent()
	first := string(out[0].encodedWithSequence)
	qt.queue.handleError(out[0], newTestAppendError(NotLeader, 0), qt.now)
	qt.queue.handleError(out[1], newTestAppendError(SequenceGap, 0), qt.now)
	qt.now = qt.now.Add(time.Minute)
	qt.wantCount("sent with a response pending", len(qt.markSendableBatchesSent()), 0)
	qt.queue.handleError(out[2], newTestAppendError(UnknownProducer, 0), qt.now)

	again := qt.markSendableBatchesSent()
	qt.wantCount("resent", len(again), 3)
	for i, s := range qt.baseSequences(again) {
		if s != int32(2*i) {
			t.Fatalf("resent batch %d has base sequence %d, want %d", i, s, 2*i)
		}
	}

	if string(again[0].encodedWithSequence) != first {
		t.Fatal("first batch was resent with different bytes, want identical bytes")
	}
}

func TestQueueBacksOffWhileOverloaded(t *testing.T) {
	qt := newQueueFixture(t, 3)
	const asked = 50 * time.Millisecond
	for _, least := range []time.Duration{
		asked, 2 * asked, 4 * asked, 8 * asked, 16 * asked, overloadBackoffMax, overloadBackoffMax,
	} {
		out := qt.markSendableBatchesSent()
		qt.wantCount("sent", len(out), 3)
		if s := qt.baseSequences(out); s[0] != 0 || s[1] != 2 || s[2] != 4 {
			t.Fatalf("base sequences of the sent batches = %v, want [0 2 4]", s)
		}

		qt.queue.handleError(out[0], newTestAppendError(Overloaded, asked), qt.now)
		qt.queue.handleError(out[1], newTestAppendError(SequenceGap, 0), qt.now)
		qt.queue.handleError(out[2], newTestAppendError(Overloaded, asked), qt.now)
		if wait := qt.queue.backoffUntil.Sub(qt.now); wait < least || wait > least+least/4+1 {
			t.Fatalf("backoff after Overloaded = %v, want %v plus at most 25%% jitter", wait, least)
		}

		qt.wantCount("sent during backoff", len(qt.markSendableBatchesSent()), 0)
		qt.now = qt.queue.backoffUntil
	}

	out := qt.markSendableBatchesSent()
	qt.queue.handleAck(out[0], Receipt{})
	qt.queue.handleError(out[1], newTestAppendError(Overloaded, asked), qt.now)
	if wait := qt.queue.backoffUntil.Sub(qt.now); wait > 2*asked {
		t.Fatalf("backoff after an ack and then Overloaded = %v, want it reset to at most %v", wait, 2*asked)
	}
}

// A node that is shutting down requests a retry delay, but the queue must retry on another node
// immediately. Otherwise the delay would dominate the append latency during a graceful restart.
func TestQueueSkipsBackoffWhenNodeStops(t *testing.T) {
	qt := newQueueFixture(t, 3)
	out := qt.markSendableBatchesSent()
	for _, b := range out {
		qt.wantCount("sent with a response pending", len(qt.markSendableBatchesSent()), 0)
		qt.queue.handleError(b, newTestAppendError(Stopping, 100*time.Millisecond), qt.now)
	}

	again := qt.markSendableBatchesSent()
	qt.wantCount("resent immediately", len(again), 3)
	for _, b := range again { // the node that receives the retries is shutting down too
		qt.queue.handleError(b, newTestAppendError(Stopping, 100*time.Millisecond), qt.now)
	}

	qt.wantCount("sent a third time immediately", len(qt.markSendableBatchesSent()), 0)
	qt.now = qt.now.Add(125 * time.Millisecond)
	again = qt.markSendableBatchesSent()
	qt.wantCount("sent after the backoff", len(again), 3)
	qt.queue.handleAck(again[0], Receipt{})
	qt.queue.handleError(again[1], newTestAppendError(Stopping, 100*time.Millisecond), qt.now)
	qt.queue.handleError(again[2], newTestAppendError(SequenceGap, 0), qt.now)
	qt.wantCount("resent immediately after an acknowledgement", len(qt.markSendableBatchesSent()), 2)
}

func TestQueueHonorsRetryAfter(t *testing.T) {
	qt := newQueueFixture(t, 1)
	qt.queue.handleError(qt.markSendableBatchesSent()[0], newTestAppendError(Overloaded, time.Second), qt.now)
	qt.now = qt.now.Add(time.Second - 1)
	qt.wantCount("sent during backoff", len(qt.markSendableBatchesSent()), 0)
	qt.now = qt.now.Add(time.Second)
	qt.wantCount("sent after the backoff", len(qt.markSendableBatchesSent()), 1)
}

func TestQueueEndsBackoffOnNewLeaderTerm(t *testing.T) {
	qt := newQueueFixture(t, 1)
	qt.queue.leaderTerm = 4
	qt.queue.handleError(qt.markSendableBatchesSent()[0], newTestAppendError(NoLeader, time.Second), qt.now)
	qt.queue.setLeader(2, 4, qt.now)
	qt.wantCount("sent to the old leader", len(qt.markSendableBatchesSent()), 0)
	qt.queue.leaderNodeID = 0
	qt.queue.setLeader(3, 5, qt.now)
	qt.wantCount("sent to the new leader", len(qt.markSendableBatchesSent()), 1)
}

func TestQueueFailsOldestBatchOnSequenceGap(t *testing.T) {
	qt := newQueueFixture(t, 2)
	out := qt.markSendableBatchesSent()
	qt.queue.handleError(out[0], newTestAppendError(SequenceGap, 0), qt.now)
	qt.queue.handleError(out[1], newTestAppendError(SequenceGap, 0), qt.now)
	qt.wantCount("sent after a sequence gap", len(qt.markSendableBatchesSent()), 0)

	popped := qt.queue.popCompletedBatches(qt.now)
	qt.wantCount("completed", len(popped), 1)
	if !errors.Is(popped[0].ack.Err, SequenceGap) {
		t.Fatalf("oldest batch completed with %v, want SequenceGap", popped[0].ack.Err)
	}
	if !qt.queue.canRenewProducerID() {
		t.Fatal("canRenewProducerID() after a sequence gap = false, want true")
	}

	qt.queue.renewProducerID(recordbatch.Producer{ID: 8})
	again := qt.markSendableBatchesSent()
	qt.wantCount("sent with the new producer ID", len(again), 1)
	info, err := recordbatch.ParseHeader(again[0].encodedWithSequence)
	if err != nil || info.ProducerID != 8 || info.BaseSequence != 0 {
		t.Fatalf("ParseHeader(resent batch) = %+v, %v, want producer ID 8, base sequence 0", info, err)
	}
}

func TestQueueRenewsExpiredProducerID(t *testing.T) {
	qt := newQueueFixture(t, 2)
	for _, b := range qt.markSendableBatchesSent() {
		qt.queue.handleError(b, newTestAppendError(UnknownProducer, 0), qt.now)
	}

	qt.wantCount("sent without a producer ID", len(qt.markSendableBatchesSent()), 0)
	qt.queue.renewProducerID(recordbatch.Producer{ID: 9})
	again := qt.markSendableBatchesSent()
	qt.wantCount("sent with the new producer ID", len(again), 2)
	if s := qt.baseSequences(again); s[0] != 0 || s[1] != 2 {
		t.Fatalf("base sequences after renewProducerID = %v, want [0 2]", s)
	}
}

func TestQueueOutcomeUnknownIfProducerIDExpires(t *testing.T) {
	qt := newQueueFixture(t, 2)
	out := qt.markSendableBatchesSent()
	qt.queue.handleSenderFailure(qt.sender, &Error{Op: "append", Code: codes.Unavailable}, qt.now)
	qt.now = qt.now.Add(time.Minute)
	qt.wantCount("resent", len(qt.markSendableBatchesSent()), 2)
	for _, b := range out {
		qt.queue.handleError(b, newTestAppendError(UnknownProducer, 0), qt.now)
	}

	qt.queue.resumeAfterError()
	popped := qt.queue.popCompletedBatches(qt.now)
	qt.wantCount("completed", len(popped), 2)
	for _, b := range popped {
		if !errors.Is(b.ack.Err, OutcomeUnknown) {
			t.Fatalf("possibly stored batch completed with %v after UnknownProducer, want OutcomeUnknown", b.ack.Err)
		}
	}
}

func TestQueueRetryReportsTimeSinceFirstSend(t *testing.T) {
	qt := newQueueFixture(t, 1)
	b := qt.markSendableBatchesSent()[0]
	qt.queue.handleError(b, newTestAppendError(NotLeader, 0), qt.now)
	qt.now = qt.now.Add(time.Minute)
	qt.wantCount("resent", len(qt.markSendableBatchesSent()), 1)
	if ago := b.millisSinceFirstSend(qt.now); ago != nil {
		t.Fatalf("millisSinceFirstSend() after NotLeader = %d, want nil because nothing was stored", *ago)
	}

	for minutes := range uint64(3) {
		qt.queue.handleError(b, newTestAppendError(OutcomeUnknown, 0), qt.now)
		qt.now = qt.now.Add(time.Minute)
		qt.wantCount("resent", len(qt.markSendableBatchesSent()), 1)
		if ago := b.millisSinceFirstSend(qt.now); ago == nil || *ago != (minutes+2)*60_000 {
			t.Fatalf("millisSinceFirstSend() after %d minutes = %v, want a pointer to %d",
				minutes+2, ago, (minutes+2)*60_000)
		}
	}

	qt.queue.handleError(b, newTestAppendError(UnknownProducer, 0), qt.now)
	if !b.completed || !errors.Is(b.ack.Err, OutcomeUnknown) {
		t.Fatalf("possibly stored batch after UnknownProducer: completed %v, error %v, want true, OutcomeUnknown",
			b.completed, b.ack.Err)
	}
}

func TestQueueTimeoutReportsUnknownOutcome(t *testing.T) {
	qt := newQueueFixture(t, 7)
	qt.markSendableBatchesSent()
	qt.queue.failAllBatches(ErrTimedOut)
	popped := qt.queue.popCompletedBatches(qt.now)
	qt.wantCount("completed", len(popped), 7)

	for i, b := range popped {
		sent := i < testInFlightLimit
		if errors.Is(b.ack.Err, OutcomeUnknown) != sent || errors.Is(b.ack.Err, ErrTimedOut) == sent {
			t.Fatalf("batch %d (sent %v) timed out with %v, want only OutcomeUnknown if sent, else only ErrTimedOut",
				i, sent, b.ack.Err)
		}
	}
}

func TestQueueUnsentBatchFailsAsUnreachable(t *testing.T) {
	qt := newQueueFixture(t, 1)
	qt.markSendableBatchesSent()
	qt.queue.handleSenderFailure(qt.sender, &Error{Op: "append", Code: codes.Unavailable, requestNotSent: true}, qt.now)
	qt.queue.failAllBatches(errors.Join(ErrTimedOut, qt.queue.lastErr))
	err := qt.queue.popCompletedBatches(qt.now)[0].ack.Err
	if !errors.Is(err, ErrUnreachable) || !errors.Is(err, ErrTimedOut) {
		t.Fatalf("unsent batch completed with %v, want both ErrUnreachable and ErrTimedOut", err)
	}
}

func TestQueueSequenceWrapsAround(t *testing.T) {
	qt := newQueueFixture(t, 2)
	qt.queue.producerIDAndSequence.Sequence = 1<<31 - 1
	if s := qt.baseSequences(qt.markSendableBatchesSent()); s[0] != 1<<31-1 || s[1] != 1 {
		t.Fatalf("base sequences across the wraparound = %v, want [2147483647 1]", s)
	}
}

// A batch that fails with SequenceGap is retried if it may have overtaken an earlier batch. That
// can happen when the earlier batch is forwarded to the leader through another node.
func TestQueueRetriesOutOfOrderBatch(t *testing.T) {
	now := time.Now()
	q := &partitionQueue{producerIDAndSequence: recordbatch.Producer{ID: 7}}
	sender := &fakeSender{}
	var batches []*batch

	for i := range 2 {
		q.openBatch = newBatch(q, now)
		q.openBatch.addRecord(&Record{Value: []byte("v")}, 10)
		q.closeOpenBatch(now)
		b := q.nextSendableBatch(now, 5)
		if err := q.assignSequenceNumber(b, false); err != nil {
			t.Fatal(err)
		}

		q.markSent(b, sender, uint64(i), now)
		batches = append(batches, b)
	}

	gap := &Error{Reason: SequenceGap, Code: codes.FailedPrecondition}
	q.handleAck(batches[0], Receipt{Count: 1})
	q.handleError(batches[1], gap, now)
	q.resumeAfterError()
	if batches[1].completed {
		t.Fatalf("out-of-order batch completed with %v after SequenceGap, want a retry", batches[1].ack.Err)
	}

	b := q.nextSendableBatch(now, 5)
	if b != batches[1] {
		t.Fatal("nextSendableBatch() did not return the out-of-order batch, want it retried")
	}

	q.markSent(b, sender, 3, now)
	q.handleError(b, gap, now)
	if !b.completed && !q.hasSequenceGap {
		t.Fatal("SequenceGap with no earlier batch in flight was treated as retriable, want a permanent failure")
	}
}
