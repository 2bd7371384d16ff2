package flow

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/reason"
)

// Limits of what waits for the log.
const (
	// underWayBytesMin may always be with the replicas: it is what an idle log is given to show how fast it is. An append
	// that is larger goes when it is alone.
	underWayBytesMin = 8 << 20
	// underWayShare of what is admitted, a quarter, is with the replicas at most, however fast the log is.
	underWayShare = 4
	// queueTimeout is less than clients wait for an answer: what they would send again must not be stored behind their backs.
	queueTimeout = 5 * time.Second
)

// diskQueue holds admitted appends back that the log could not write soon:
//
//	admitted --> queue --> replica, while less is under way than the log writes in a quarter of an election timeout
//
// With the replicas they would be in everybody's way: a disk writes in the order of arrival, votes and what followers have to
// store too. Refusing them instead would have clients send the same bytes again and again, as long as there are more than
// the log takes.
//
// Invariant: one goroutine at a time takes from the queue, and waiting is 0 only when all that was in it has been dispatched.
// So no append overtakes another one.
type diskQueue struct {
	core     Core
	soon     time.Duration // a quarter of an election timeout
	most     int64         // bytes under way: followers hold as much for each leader
	underWay atomic.Int64  // bytes dispatched and not released
	waiting  atomic.Int64  // appends in queue, or on their way from there
	calls    atomic.Int32  // of pump, since nobody was in it

	mu    sync.Mutex
	queue []*Proposal // the oldest first
}

// send dispatches admitted appends, or lets them wait behind those before them.
func (q *diskQueue) send(ps ...*Proposal) {
	bytes := int64(0)
	for _, p := range ps {
		bytes += p.Bytes
	}
	if q.waiting.Load() == 0 && bytes <= q.room() {
		q.dispatch(ps)
		return
	}
	q.waiting.Add(int64(len(ps)))
	q.mu.Lock()
	q.queue = append(q.queue, ps...)
	q.mu.Unlock()
	q.pump()
}

// room is how many bytes more may be under way.
func (q *diskQueue) room() int64 {
	return max(underWayBytesMin, min(q.most, q.core.LogPace()*q.soon.Milliseconds()/1000)) - q.underWay.Load()
}

// dispatch sends proposals to their replicas, but for those that have been given up.
func (q *diskQueue) dispatch(ps []*Proposal) {
	items := make([]dispatch.Routed, 0, len(ps))
	for _, p := range ps {
		switch {
		case !q.depart(p):
		case p.answered.Load():
			actors.End(&p.Msg, actors.ErrOutcomeUnknown)
		default:
			items = append(items, dispatch.Routed{Group: p.Hosted.Group, Msg: &p.Msg})
		}
	}
	if len(items) > 0 {
		q.core.Dispatch(items...)
	}
}

// depart counts a proposal as under way. Whoever does has to see to its end; nobody else can any more.
func (q *diskQueue) depart(p *Proposal) bool {
	if !p.stage.CompareAndSwap(stageAdmitted, stageUnderWay) {
		return false
	}
	q.underWay.Add(p.Bytes)
	return true
}

// landed takes note that a proposal is under way no more.
func (q *diskQueue) landed(p *Proposal) {
	q.underWay.Add(-p.Bytes)
	if q.waiting.Load() > 0 {
		q.pump()
	}
}

// pump dispatches what there is room for. A caller who finds another one at it, perhaps the same goroutine further up, has
// that one look again.
func (q *diskQueue) pump() {
	if q.calls.Add(1) > 1 {
		return
	}
	for {
		calls := q.calls.Load()
		for ps := q.take(); len(ps) > 0; ps = q.take() {
			q.dispatch(ps)
			q.waiting.Add(-int64(len(ps)))
		}
		if q.calls.Add(-calls) == 0 {
			return
		}
	}
}

// take removes from the queue what there is room for, and what has been given up before it.
func (q *diskQueue) take() []*Proposal {
	q.mu.Lock()
	defer q.mu.Unlock()
	room, alone := q.room(), q.underWay.Load() <= 0
	n := 0
	for ; n < len(q.queue); n++ {
		p := q.queue[n]
		if p.stage.Load() != stageAdmitted {
			continue
		}
		if p.Bytes > room && !alone {
			break
		}
		room, alone = room-p.Bytes, false
	}
	ps := q.queue[:n:n]
	if q.queue = q.queue[n:]; len(q.queue) == 0 {
		q.queue = nil // lets go of those that have gone
	}
	return ps
}

// expire refuses what has waited for too long, with all that waits behind it for the same partition: what its producer has sent
// after it would be written only to be refused for the gap.
func (q *diskQueue) expire(now time.Time) {
	for _, p := range q.late(now.Add(-queueTimeout)) {
		if q.depart(p) {
			actors.End(&p.Msg, reason.Errorf(reason.Overloaded, "the append waited more than %v for the partition leader's disk; retry later", queueTimeout))
		}
	}
}

func (q *diskQueue) late(before time.Time) (ps []*Proposal) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.queue) == 0 || !q.queue[0].since.Before(before) {
		return nil
	}
	late := map[*dispatch.Hosted]bool{}
	for _, p := range q.queue {
		if late[p.Hosted] = late[p.Hosted] || p.since.Before(before); late[p.Hosted] {
			ps = append(ps, p)
		}
	}
	return ps
}
