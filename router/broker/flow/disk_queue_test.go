package flow

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/reason"
)

// fakeDispatcher is a fake Dispatcher that holds dispatched appends until the test completes them.
type fakeDispatcher struct {
	Dispatcher
	t                 *testing.T
	logBytesPerSecond int64
	pendingProposals  []*actors.Propose
	replicaStopped    bool // fail every append immediately, like a stopped actor's mailbox
}

func (l *fakeDispatcher) LogPace() int64 { return l.logBytesPerSecond }

func (l *fakeDispatcher) Dispatch(items ...dispatch.Routed) {
	for _, it := range items {
		p := it.Msg.(*actors.Propose)
		if l.replicaStopped {
			actors.FailRequest(p, actors.ErrStopped)
			continue
		}
		l.pendingProposals = append(l.pendingProposals, p)
	}
}

// completeOldest completes the n oldest appends.
func (l *fakeDispatcher) completeOldest(n int) {
	for range n {
		p := l.pendingProposals[0]
		l.pendingProposals = l.pendingProposals[1:]
		p.Reply.OnProposalResult(actors.ProposeResult{})
	}
}

// pendingPayloads returns the payloads of the pending appends, separated by spaces.
func (l *fakeDispatcher) pendingPayloads() string {
	var all []string
	for _, p := range l.pendingProposals {
		all = append(all, string(p.Payload))
	}
	return strings.Join(all, " ")
}

func (l *fakeDispatcher) checkPendingPayloads(payloads string) {
	l.t.Helper()
	if got := l.pendingPayloads(); got != payloads {
		l.t.Fatalf("dispatched appends = %q, want %q", got, payloads)
	}
}

// queueFixture is a test fixture with an Admission (the limiter of in-flight appends) that sends
// its appends to a fakeDispatcher.
type queueFixture struct {
	*Admission
	fakeDispatcher     *fakeDispatcher
	errorsByAppendName map[string]error
	now                time.Time
}

// resultRecorder stores the result of a named append in its fixture.
type resultRecorder struct {
	fixture    *queueFixture
	appendName string
}

func (e resultRecorder) OnResult(res actors.ProposeResult) {
	e.fixture.errorsByAppendName[e.appendName] = res.Err
}

func newQueueFixture(t *testing.T) *queueFixture {
	log := &fakeDispatcher{t: t}
	return &queueFixture{
		NewAdmission(Config{Dispatcher: log, ElectionTimeout: time.Second}), log, map[string]error{},
		time.Unix(1_700_000_000, 0),
	}
}

// admitAndSend admits and sends one append of the given size for each name. The name is the
// payload.
func (q *queueFixture) admitAndSend(h *dispatch.ReplicaHandle, bytes int64, names ...string) (ps []*Proposal) {
	q.fakeDispatcher.t.Helper()
	for _, name := range names {
		p := &Proposal{
			Replica:        h,
			NodeAdmission:  q.Admission,
			Bytes:          bytes,
			ResultReceiver: resultRecorder{q, name},
			Msg:            actors.Propose{Payload: []byte(name)},
		}

		p.Msg.Reply = p
		must(q.fakeDispatcher.t, p.Admit(q.now))
		ps = append(ps, p)
	}

	q.backpressureQueue.dispatchOrEnqueue(ps...)
	return ps
}

func (q *queueFixture) checkQueueEmpty() {
	q.fakeDispatcher.t.Helper()
	if q.proposals.Load() != 0 || q.bytes.Load() != 0 || q.backpressureQueue.dispatchedBytes.Load() != 0 ||
		q.backpressureQueue.queuedCount.Load() != 0 || q.backpressureQueue.queuedProposals != nil {
		q.fakeDispatcher.t.Fatalf(
			"disk queue has %d appends, %d bytes, %d dispatched bytes and %d queued appends, want it empty",
			q.proposals.Load(), q.bytes.Load(), q.backpressureQueue.dispatchedBytes.Load(),
			q.backpressureQueue.queuedCount.Load())
	}
}

func TestDiskQueuePreservesOrder(t *testing.T) {
	q := newQueueFixture(t)
	h := &dispatch.ReplicaHandle{}
	const third = dispatchWindowBytesMin / 3
	q.admitAndSend(h, third, "a", "b")
	q.admitAndSend(h, third, "c", "d")
	q.fakeDispatcher.checkPendingPayloads("a b c")

	// "e" fits in the dispatch window, but must not overtake the queued "d".
	q.admitAndSend(h, 1, "e")
	q.fakeDispatcher.checkPendingPayloads("a b c")
	q.fakeDispatcher.completeOldest(1)
	q.fakeDispatcher.checkPendingPayloads("b c d e")
	q.fakeDispatcher.completeOldest(4)
	q.admitAndSend(h, dispatchWindowBytesMin+1, "large")
	q.admitAndSend(h, 1, "small")
	q.fakeDispatcher.checkPendingPayloads("large")
	q.fakeDispatcher.completeOldest(1)
	q.fakeDispatcher.checkPendingPayloads("small")
	q.fakeDispatcher.completeOldest(1)
	q.checkQueueEmpty()
}

func TestDiskQueueWindowFollowsWriteRate(t *testing.T) {
	q := newQueueFixture(t)
	h := &dispatch.ReplicaHandle{}
	q.fakeDispatcher.logBytesPerSecond = 4 * 3 * dispatchWindowBytesMin
	q.admitAndSend(h, dispatchWindowBytesMin, "a", "b")
	q.admitAndSend(h, dispatchWindowBytesMin, "c")
	q.admitAndSend(h, 1, "d")
	q.fakeDispatcher.checkPendingPayloads("a b c")
	q.fakeDispatcher.completeOldest(1)
	q.fakeDispatcher.checkPendingPayloads("b c d")
}

func TestDiskQueueSkipsAbandonedAppends(t *testing.T) {
	q := newQueueFixture(t)
	h := &dispatch.ReplicaHandle{}
	q.admitAndSend(h, dispatchWindowBytesMin, "a")
	given := q.admitAndSend(h, 1, "b", "c", "d")

	// Fail append b as a timeout does: the client gets an error, but the append still counts
	// against the in-flight limits.
	given[0].deliverResult(actors.ProposeResult{Err: actors.ErrOutcomeUnknown})
	given[1].Release()
	q.fakeDispatcher.completeOldest(1)
	q.fakeDispatcher.checkPendingPayloads("d")
	q.fakeDispatcher.completeOldest(1)
	q.checkQueueEmpty()
}

func TestDiskQueueTimeoutRejectsLaterAppends(t *testing.T) {
	q := newQueueFixture(t)
	one := &dispatch.ReplicaHandle{}
	other := &dispatch.ReplicaHandle{}
	q.admitAndSend(one, dispatchWindowBytesMin, "a")
	q.admitAndSend(one, 1, "b")
	q.now = q.now.Add(time.Second)
	q.admitAndSend(other, 1, "c")
	q.admitAndSend(one, 1, "d")
	q.backpressureQueue.rejectExpiredAppends(q.now.Add(diskQueueTimeout - time.Second))
	if len(q.errorsByAppendName) != 0 {
		t.Fatalf("rejectExpiredAppends() before the timeout passed rejected %v, want none", q.errorsByAppendName)
	}

	q.backpressureQueue.rejectExpiredAppends(q.now.Add(diskQueueTimeout - time.Second/2))
	checkErrorReason(t, q.errorsByAppendName["b"], reason.Overloaded)
	checkErrorReason(t, q.errorsByAppendName["d"], reason.Overloaded)
	q.fakeDispatcher.completeOldest(1)
	q.fakeDispatcher.checkPendingPayloads("c")
	q.fakeDispatcher.completeOldest(1)
	q.checkQueueEmpty()
}

func TestDiskQueueEmptiesWhenReplicaStops(t *testing.T) {
	q := newQueueFixture(t)
	h := &dispatch.ReplicaHandle{}
	q.admitAndSend(h, dispatchWindowBytesMin, "a")
	var names []string
	for i := range 1000 {
		names = append(names, fmt.Sprint(i))
	}

	q.admitAndSend(h, dispatchWindowBytesMin/2, names[:4]...)
	q.admitAndSend(h, 1, names[4:]...)
	q.fakeDispatcher.replicaStopped = true
	q.fakeDispatcher.completeOldest(1)

	i := slices.IndexFunc(names, func(n string) bool { return !errors.Is(q.errorsByAppendName[n], actors.ErrStopped) })
	if i >= 0 {
		t.Fatalf("queued append %d after the replica stopped = %v, want ErrStopped", i, q.errorsByAppendName[names[i]])
	}
	q.checkQueueEmpty()
}

// An append that waits for its transaction coordinator does not delay other partitions' appends.
func TestCoordinatorWaitDoesNotBlockDiskQueue(t *testing.T) {
	q := newQueueFixture(t)
	waiting := q.admitAndSend(&dispatch.ReplicaHandle{}, dispatchWindowBytesMin, "transactional")[0]
	q.admitAndSend(&dispatch.ReplicaHandle{}, 1, "a")
	q.fakeDispatcher.checkPendingPayloads("transactional")
	must(t, waiting.BeginCoordinatorWait())
	q.fakeDispatcher.checkPendingPayloads("transactional a")
	waiting.EndCoordinatorWait()
	q.admitAndSend(&dispatch.ReplicaHandle{}, 1, "b")
	q.fakeDispatcher.checkPendingPayloads("transactional a")
	q.fakeDispatcher.completeOldest(3)
	q.checkQueueEmpty()
}

func TestBytesAwaitingCoordinatorAreLimited(t *testing.T) {
	q := newQueueFixture(t)
	send := func() *Proposal { return q.admitAndSend(&dispatch.ReplicaHandle{}, dispatchWindowBytesMin, "a")[0] }
	const fitting = nodeInFlightBytesDefault / coordinatorWaitBytesDivisor / dispatchWindowBytesMin
	var last *Proposal
	for range fitting {
		last = send()
		must(t, last.BeginCoordinatorWait())
	}

	if err, ok := errors.AsType[*reason.Error](send().BeginCoordinatorWait()); !ok || err.Reason != reason.Overloaded {
		t.Errorf("BeginCoordinatorWait() over the byte limit = %v, want OVERLOADED", err)
	}

	last.Release() // release the proposal while it still waits for the coordinator
	last.EndCoordinatorWait()
	q.fakeDispatcher.completeOldest(fitting + 1)
	q.checkQueueEmpty()
	if q.bytesAwaitingCoordinator.Load() != 0 {
		t.Errorf("bytesAwaitingCoordinator after all proposals completed = %d, want 0",
			q.bytesAwaitingCoordinator.Load())
	}
}
