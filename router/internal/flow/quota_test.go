package flow

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/multiraftd/multiraftd/router/dispatch"
)

// late admits appends that are due so many seconds from now.
func (q *queued) late(names string, seconds ...int) (ps []*Proposal) {
	h := &dispatch.Hosted{}
	for i, s := range seconds {
		p := &Proposal{Hosted: h, Node: q.Admission, Bytes: 1, Wait: time.Duration(s) * time.Second, To: ending{q, names[i : i+1]}}
		p.Msg.Payload, p.Msg.Reply = []byte(names[i:i+1]), p
		must(q.log.t, p.Admit(time.Now()))
		ps = append(ps, p)
	}
	return ps
}

func TestAppendsAboveAQuotaWaitForTheirTimeInOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q, held := newQueued(t), new(atomic.Int64)
		l := &LateAppends{disk: &q.disk, held: held, clock: func() int64 { return 7 }}
		after := func(d time.Duration, want string) {
			t.Helper()
			<-time.After(d) // by the clock that the test has to itself
			synctest.Wait()
			l.mu.Lock() // under which the others are sent
			defer l.mu.Unlock()
			q.log.want(want)
		}
		l.Send(q.late("ab", 0, 0))
		after(0, "a b")
		l.Send(q.late("cde", 0, 1, 3))
		after(0, "a b c")
		l.Send(q.late("f", 0)) // its quota has been raised, and it is behind the others
		after(time.Second-1, "a b c")
		after(1, "a b c d")
		if held.Load() != 2 {
			t.Errorf("%d bytes are held", held.Load())
		}
		after(2*time.Second, "a b c d e f")
		l.Send(q.late("g", 3600))
		l.Hurry()
		after(0, "a b c d e f g")
		if since := q.log.taken[6].Since; since != 7 {
			t.Errorf("it has been with the node since %d", since)
		}
		q.log.write(7)
		if q.empty(); held.Load() != 0 || l.waiting.Load() != 0 {
			t.Errorf("%d bytes are held of %d appends", held.Load(), l.waiting.Load())
		}
	})
}
