package lag

import (
	"sync"
	"time"

	"github.com/multiraftd/multiraftd/actors"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/proto/trace"
	"github.com/multiraftd/multiraftd/raftcore"
)

const (
	journeysMax     = 64               // of one replica: the oldest ends first
	journeyPatience = 10 * time.Minute // for somebody who reads and commits
	companionsMax   = 16               // readers of one journey, and groups
)

// journeys are the sampled appends to a replica whose records somebody may still read. Their traces go on with who has fetched them, and
// with the groups of consumers that have committed them. The zero value knows none.
type journeys struct {
	mu  sync.Mutex
	all []*journey
}

// journey is one of them.
type journey struct {
	at          trace.Context
	first, next raftcore.Offset
	stored      time.Time
	read        []arrival
	committed   []string // groups
}

// arrival is that of a journey's records at somebody who reads.
type arrival struct {
	by Fetcher
	at time.Time
	of trace.Context
}

// begin remembers a sampled append that was stored here.
func (js *journeys) begin(span *trace.Span, r *multiraftv1.Receipt, now time.Time) {
	if span == nil || r.GetDuplicate() {
		return
	}
	js.mu.Lock()
	defer js.mu.Unlock()
	if js.forget(now); len(js.all) == journeysMax {
		js.all = js.all[1:]
	}
	first := raftcore.Offset(r.GetFirstOffset())
	js.all = append(js.all, &journey{at: span.At(), first: first, next: first + raftcore.Offset(r.GetCount()), stored: now})
}

// forget ends those that have waited long enough. They are in the order of their time.
func (js *journeys) forget(now time.Time) {
	for len(js.all) > 0 && now.Sub(js.all[0].stored) > journeyPatience {
		js.all = js.all[1:]
	}
}

// fetched tells the journeys whose records somebody has got.
func (js *journeys) fetched(t actors.Tracer, f fetch, now time.Time) {
	js.mu.Lock()
	defer js.mu.Unlock()
	for _, j := range js.all {
		if f.first <= j.first && j.next <= f.next {
			j.arrive(t, f.by, now)
		}
	}
}

func (j *journey) arrive(t actors.Tracer, by Fetcher, now time.Time) {
	for _, a := range j.read {
		if a.by.isSame(by) {
			return
		}
	}
	if len(j.read) == companionsMax {
		return
	}
	span := t.Start(trace.SpanFetch, j.at).As(trace.Consumer).Set(by.attrs()...)
	span.Since(j.stored).EndAt(now)
	j.read = append(j.read, arrival{by, now, span.At()})
}

// isSame says whether two are one program, whatever its connection.
func (f Fetcher) isSame(other Fetcher) bool {
	return f.Member == other.Member && f.Client == other.Client && f.Host == other.Host
}

func (f Fetcher) attrs() (all []trace.Attr) {
	for _, a := range []struct{ key, value string }{
		{trace.AttrMember, f.Member}, {trace.AttrClient, f.Client}, {trace.AttrClientAddress, f.Host},
	} {
		if a.value != "" {
			all = append(all, trace.Text(a.key, a.value))
		}
	}
	return all
}

// settled tells the journeys whose records a group has committed, after somebody has read them.
func (js *journeys) settled(t actors.Tracer, q *multiraftv1.LagQuestion) {
	js.mu.Lock()
	defer js.mu.Unlock()
	for _, j := range js.all {
		if q.Committed != nil && int64(j.next) <= q.GetCommitted() && len(j.read) > 0 && q.GetCommittedTimeMs() >= j.stored.UnixMilli() {
			j.settle(t, q)
		}
	}
}

// settle ends the journey for a group. What it has committed it has got from one of its members, or from who was one.
func (j *journey) settle(t actors.Tracer, q *multiraftv1.LagQuestion) {
	for _, g := range j.committed {
		if g == q.GetConsumerGroup() {
			return
		}
	}
	if len(j.committed) == companionsMax {
		return
	}
	j.committed = append(j.committed, q.GetConsumerGroup())
	from := j.read[0]
	for _, a := range j.read {
		if a.by.Member == q.GetMemberId() || a.by.Member == "" && a.by.Client == q.GetClientId() && a.by.Host == q.GetHost() {
			from = a
		}
	}
	span := t.Start(trace.SpanConsume, from.of).As(trace.Consumer).Set(trace.Text(trace.AttrConsumerGroup, q.GetConsumerGroup()))
	span.Since(from.at).EndAt(time.UnixMilli(q.GetCommittedTimeMs()))
}
