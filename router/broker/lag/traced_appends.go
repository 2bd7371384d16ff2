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
	tracedAppendsMax = 64               // limit per replica; the oldest traced append is dropped first
	tracedAppendTTL  = 10 * time.Minute // how long to wait for a fetch and an offset commit
	// consumerSpansPerAppendMax limits the trace spans that consumers add to one traced append. The
	// limit applies separately to "fetch" spans and to "consume" (offset commit) spans.
	consumerSpansPerAppendMax = 16
)

// tracedAppends holds a replica's recent appends that were sampled for tracing. Their traces get a
// "fetch" span when a consumer fetches the records, and a "consume" span when a consumer group
// commits them. The zero value is ready to use.
type tracedAppends struct {
	mu      sync.Mutex
	appends []*tracedAppend
}

// tracedAppend is an append that was sampled for tracing. It covers the offsets [firstOffset,
// endOffsetExclusive).
type tracedAppend struct {
	span                            trace.Context
	firstOffset, endOffsetExclusive raftcore.Offset
	storedAt                        time.Time
	fetches                         []tracedFetch
	groupsThatCommitted             []string // consumer groups that have committed the records
}

// tracedFetch records that a consumer has fetched the records of a traced append.
type tracedFetch struct {
	fetcher   Fetcher
	fetchedAt time.Time
	span      trace.Context
}

// add starts tracking an append that has been stored. It ignores an append that was not sampled for
// tracing (span is nil) or that was a duplicate.
func (ts *tracedAppends) add(span *trace.Span, r *multiraftv1.Receipt, now time.Time) {
	if span == nil || r.GetDuplicate() {
		return
	}

	ts.mu.Lock()
	defer ts.mu.Unlock()

	ts.expire(now)
	if len(ts.appends) == tracedAppendsMax {
		ts.appends = ts.appends[1:]
	}

	first := raftcore.Offset(r.GetFirstOffset())
	ts.appends = append(ts.appends, &tracedAppend{
		span:               span.At(),
		firstOffset:        first,
		endOffsetExclusive: first + raftcore.Offset(r.GetCount()),
		storedAt:           now,
	})
}

// expire drops the appends that are older than tracedAppendTTL. The list is sorted oldest first.
func (ts *tracedAppends) expire(now time.Time) {
	for len(ts.appends) > 0 && now.Sub(ts.appends[0].storedAt) > tracedAppendTTL {
		ts.appends = ts.appends[1:]
	}
}

// recordFetch emits a "fetch" trace span for each traced append that a consumer has received
// completely. f is that consumer's position.
func (ts *tracedAppends) recordFetch(t actors.Tracer, f fetchPosition, now time.Time) {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	for _, ta := range ts.appends {
		if f.initialFetchOffset <= ta.firstOffset && ta.endOffsetExclusive <= f.latestFetchOffset {
			ta.emitFetchSpan(t, f.fetcher, now)
		}
	}
}

func (ta *tracedAppend) emitFetchSpan(t actors.Tracer, fetcher Fetcher, now time.Time) {
	for _, a := range ta.fetches {
		if a.fetcher.sameConsumer(fetcher) {
			return
		}
	}

	if len(ta.fetches) == consumerSpansPerAppendMax {
		return
	}

	span := t.Start(trace.SpanFetch, ta.span).As(trace.Consumer).Set(fetcher.spanAttrs()...)
	span.Since(ta.storedAt).EndAt(now)
	ta.fetches = append(ta.fetches, tracedFetch{fetcher, now, span.At()})
}

// sameConsumer reports whether two fetchers are equal apart from their connections.
func (f Fetcher) sameConsumer(other Fetcher) bool {
	return f.Member == other.Member && f.Client == other.Client && f.Host == other.Host
}

func (f Fetcher) spanAttrs() (all []trace.Attr) {
	for _, a := range []struct{ key, value string }{
		{trace.AttrMember, f.Member}, {trace.AttrClient, f.Client}, {trace.AttrClientAddress, f.Host},
	} {
		if a.value != "" {
			all = append(all, trace.Text(a.key, a.value))
		}
	}
	return all
}

// recordCommit emits a "consume" trace span for each traced append that a consumer group has
// fetched and committed. The lag query q holds the consumer group's committed offset.
func (ts *tracedAppends) recordCommit(t actors.Tracer, q *multiraftv1.LagQuestion) {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	for _, ta := range ts.appends {
		if q.Committed != nil && int64(ta.endOffsetExclusive) <= q.GetCommitted() && len(ta.fetches) > 0 &&
			q.GetCommittedTimeMs() >= ta.storedAt.UnixMilli() {
			ta.emitConsumeSpan(t, q)
		}
	}
}

// emitConsumeSpan emits a "consume" trace span, which lasts from the fetch of the records until a
// consumer group commits their offset. It emits at most one per consumer group.
//
// The parent span is the fetch span of the member that is assigned the partition. If that member
// has none, the parent is the append's first fetch span.
func (ta *tracedAppend) emitConsumeSpan(t actors.Tracer, q *multiraftv1.LagQuestion) {
	for _, g := range ta.groupsThatCommitted {
		if g == q.GetConsumerGroup() {
			return
		}
	}

	if len(ta.groupsThatCommitted) == consumerSpansPerAppendMax {
		return
	}

	ta.groupsThatCommitted = append(ta.groupsThatCommitted, q.GetConsumerGroup())
	from := ta.fetches[0]
	for _, a := range ta.fetches {
		if a.fetcher.Member == q.GetMemberId() ||
			a.fetcher.Member == "" && a.fetcher.Client == q.GetClientId() && a.fetcher.Host == q.GetHost() {
			from = a
		}
	}

	span := t.Start(trace.SpanConsume, from.span).As(trace.Consumer).Set(
		trace.Text(trace.AttrConsumerGroup, q.GetConsumerGroup()))
	span.Since(from.fetchedAt).EndAt(time.UnixMilli(q.GetCommittedTimeMs()))
}
