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
	tracedAppendsMax = 64               // per replica; the oldest is dropped first
	tracedAppendTTL  = 10 * time.Minute // how long to wait for a fetch and an offset commit
	// Limit on fetch spans, and on consume spans, per traced append.
	consumerSpansMax = 16
)

// tracedAppends holds a replica's recent sampled appends, so that their traces can continue with a
// span for each consumer that fetches the records and each consumer group that commits them. The
// zero value is ready to use.
type tracedAppends struct {
	mu      sync.Mutex
	appends []*tracedAppend
}

// tracedAppend is a sampled append of the offsets from first up to, but excluding, next.
type tracedAppend struct {
	span        trace.Context
	first, next raftcore.Offset
	storedAt    time.Time
	deliveries  []delivery
	committedBy []string // consumer groups that have committed the records
}

// delivery records that a consumer has fetched the records of a traced append.
type delivery struct {
	fetcher   Fetcher
	fetchedAt time.Time
	span      trace.Context
}

// add starts tracking a stored append, unless it is unsampled or a duplicate.
func (ts *tracedAppends) add(span *trace.Span, r *multiraftv1.Receipt, now time.Time) {
	if span == nil || r.GetDuplicate() {
		return
	}
	ts.mu.Lock()
	defer ts.mu.Unlock()
	if ts.expire(now); len(ts.appends) == tracedAppendsMax {
		ts.appends = ts.appends[1:]
	}
	first := raftcore.Offset(r.GetFirstOffset())
	ts.appends = append(ts.appends, &tracedAppend{span: span.At(), first: first, next: first + raftcore.Offset(r.GetCount()), storedAt: now})
}

// expire drops the appends that are older than tracedAppendTTL. The list is sorted oldest first.
func (ts *tracedAppends) expire(now time.Time) {
	for len(ts.appends) > 0 && now.Sub(ts.appends[0].storedAt) > tracedAppendTTL {
		ts.appends = ts.appends[1:]
	}
}

// recordFetch emits a fetch span for each traced append that the consumer has received completely.
func (ts *tracedAppends) recordFetch(t actors.Tracer, f fetchPosition, now time.Time) {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	for _, ta := range ts.appends {
		if f.first <= ta.first && ta.next <= f.next {
			ta.emitFetchSpan(t, f.fetcher, now)
		}
	}
}

func (ta *tracedAppend) emitFetchSpan(t actors.Tracer, by Fetcher, now time.Time) {
	for _, a := range ta.deliveries {
		if a.fetcher.sameConsumer(by) {
			return
		}
	}
	if len(ta.deliveries) == consumerSpansMax {
		return
	}
	span := t.Start(trace.SpanFetch, ta.span).As(trace.Consumer).Set(by.attrs()...)
	span.Since(ta.storedAt).EndAt(now)
	ta.deliveries = append(ta.deliveries, delivery{by, now, span.At()})
}

// sameConsumer reports whether two fetchers are equal apart from their connections.
func (f Fetcher) sameConsumer(other Fetcher) bool {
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

// recordCommit emits a consume span for each traced append that has been fetched and that the group
// in q has committed.
func (ts *tracedAppends) recordCommit(t actors.Tracer, q *multiraftv1.LagQuestion) {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	for _, ta := range ts.appends {
		if q.Committed != nil && int64(ta.next) <= q.GetCommitted() && len(ta.deliveries) > 0 && q.GetCommittedTimeMs() >= ta.storedAt.UnixMilli() {
			ta.emitConsumeSpan(t, q)
		}
	}
}

// emitConsumeSpan emits the consume span once per group. Its parent is the fetch span of the
// assigned member, or else the first fetch span, which may be that of a former member.
func (ta *tracedAppend) emitConsumeSpan(t actors.Tracer, q *multiraftv1.LagQuestion) {
	for _, g := range ta.committedBy {
		if g == q.GetConsumerGroup() {
			return
		}
	}
	if len(ta.committedBy) == consumerSpansMax {
		return
	}
	ta.committedBy = append(ta.committedBy, q.GetConsumerGroup())
	from := ta.deliveries[0]
	for _, a := range ta.deliveries {
		if a.fetcher.Member == q.GetMemberId() || a.fetcher.Member == "" && a.fetcher.Client == q.GetClientId() && a.fetcher.Host == q.GetHost() {
			from = a
		}
	}
	span := t.Start(trace.SpanConsume, from.span).As(trace.Consumer).Set(trace.Text(trace.AttrConsumerGroup, q.GetConsumerGroup()))
	span.Since(from.fetchedAt).EndAt(time.UnixMilli(q.GetCommittedTimeMs()))
}
