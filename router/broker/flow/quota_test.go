package flow

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/multiraftd/multiraftd/router/dispatch"
)

// admitWithQuotaDelays admits one append for each letter in names. Append i has a quota delay of
// seconds[i] seconds.
func (q *queueFixture) admitWithQuotaDelays(names string, seconds ...int) (ps []*Proposal) {
	h := &dispatch.ReplicaHandle{}
	for i, s := range seconds {
		p := &Proposal{
			Replica:        h,
			NodeAdmission:  q.Admission,
			Bytes:          1,
			QuotaDelay:     time.Duration(s) * time.Second,
			ResultReceiver: resultRecorder{q, names[i : i+1]},
		}

		p.Msg.Payload, p.Msg.Reply = []byte(names[i:i+1]), p
		must(q.fakeDispatcher.t, p.Admit(time.Now()))
		ps = append(ps, p)
	}
	return ps
}

func TestQuotaQueueDelaysAppendsInOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := newQueueFixture(t)
		held := new(atomic.Int64)
		l := &QuotaQueue{
			backpressureQueue:  &q.backpressureQueue,
			nodeThrottledBytes: held,
			nowNanos:           func() int64 { return 7 },
		}

		after := func(d time.Duration, want string) {
			t.Helper()
			<-time.After(d) // uses synctest's fake clock
			synctest.Wait()
			l.mu.Lock() // the timer goroutine sends under this lock
			defer l.mu.Unlock()
			q.fakeDispatcher.checkPendingPayloads(want)
		}

		l.Send(q.admitWithQuotaDelays("ab", 0, 0))
		after(0, "a b")
		l.Send(q.admitWithQuotaDelays("cde", 0, 1, 3))
		after(0, "a b c")
		l.Send(q.admitWithQuotaDelays("f", 0)) // f has no quota delay, but must not overtake d and e
		after(time.Second-1, "a b c")
		after(1, "a b c d")
		if held.Load() != 2 {
			t.Errorf("throttled bytes with two appends still delayed = %d, want 2", held.Load())
		}

		after(2*time.Second, "a b c d e f")
		l.Send(q.admitWithQuotaDelays("g", 3600))
		l.Flush()
		after(0, "a b c d e f g")
		if since := q.fakeDispatcher.pendingProposals[6].AdmittedAtNanos; since != 7 {
			t.Errorf("AdmittedAtNanos of a flushed append = %d, want the flush time 7", since)
		}

		q.fakeDispatcher.completeOldest(7)
		q.checkQueueEmpty()
		if held.Load() != 0 || l.queuedCount.Load() != 0 {
			t.Errorf("drained quota queue holds %d bytes in %d appends, want none", held.Load(), l.queuedCount.Load())
		}
	})
}
