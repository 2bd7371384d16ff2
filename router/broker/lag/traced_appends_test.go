package lag

import (
	"slices"
	"testing"
	"time"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/proto/trace"
)

// spanRecorder is a tracer that collects the finished spans.
type spanRecorder struct{ spans []*trace.Span }

func (e *spanRecorder) Start(name string, parent trace.Context) *trace.Span {
	return trace.New(name, trace.Context{TraceID: parent.TraceID, SpanID: [8]byte{byte(len(e.spans) + 100)}},
		parent.SpanID, time.Now(), e)
}

func (e *spanRecorder) Ended(s *trace.Span) { e.spans = append(e.spans, s) }

func (e *spanRecorder) spanNames() (all []string) {
	for _, s := range e.spans {
		all = append(all, s.Name)
	}
	return all
}

func TestTracedAppendFetchAndConsumeSpans(t *testing.T) {
	var ts tracedAppends
	var f fetchTracker
	tracer := new(spanRecorder)
	stored := time.Now()
	appended := trace.New(trace.SpanAppend, trace.Context{TraceID: [16]byte{1}, SpanID: [8]byte{1}},
		[8]byte{}, stored, nil)
	ts.add(appended, &multiraftv1.Receipt{FirstOffset: 10, Count: 2}, stored)
	ts.add(appended, &multiraftv1.Receipt{FirstOffset: 10, Count: 2, Duplicate: true}, stored)

	anna := Fetcher{Client: "anna", Host: "h"}
	late := Fetcher{Client: "late", Host: "h"}
	ts.recordFetch(tracer, f.recordFetch(anna, nil, 5, stored), stored)

	// At offset 11, the consumer has received only one of the append's two records.
	ts.recordFetch(tracer, f.recordFetch(anna, nil, 11, stored), stored)

	// The consumer "late" starts at offset 12, after the traced records, so it never receives them.
	ts.recordFetch(tracer, f.recordFetch(late, nil, 12, stored), stored)
	ts.recordFetch(tracer, f.recordFetch(late, nil, 20, stored), stored)
	if len(tracer.spans) > 0 {
		t.Fatalf("spans before any complete fetch = %q, want none", tracer.spanNames())
	}

	got := stored.Add(time.Second)
	done := stored.Add(3 * time.Second).Truncate(time.Millisecond)

	// A commit before any fetch, as in a manual offset reset, must emit no span.
	ts.recordCommit(tracer, lagQueryWithCommit("billing", 12, done))
	ts.recordFetch(tracer, f.recordFetch(anna, nil, 12, got), got)
	ts.recordFetch(tracer, f.recordFetch(anna, nil, 13, got), got)

	for _, q := range []*multiraftv1.LagQuestion{
		lagQueryWithCommit("billing", 11, done),
		lagQueryWithCommit("billing", 12, done),
		lagQueryWithCommit("billing", 30, done),
		lagQueryWithCommit("audit", 12, done),
		lagQueryWithCommit("old", 12, stored.Add(-time.Hour)),
	} {
		ts.recordCommit(tracer, q)
	}

	want := []string{trace.SpanFetch, trace.SpanConsume, trace.SpanConsume}
	if !slices.Equal(tracer.spanNames(), want) {
		t.Fatalf("spans after a fetch and commits by two groups = %q, want %q", tracer.spanNames(), want)
	}

	fetch := tracer.spans[0]
	consume := tracer.spans[1]
	if fetch.Parent != appended.Context.SpanID || !fetch.Began.Equal(stored) || !fetch.Over.Equal(got) {
		t.Errorf("fetch span = %+v, want a child of the append span from %v to %v", fetch, stored, got)
	}

	if consume.Parent != fetch.Context.SpanID || !consume.Began.Equal(got) || !consume.Over.Equal(done) ||
		consume.Attrs[0].Text != "billing" {
		t.Errorf("consume span = %+v, want a child of the fetch span for group billing from %v to %v",
			consume, got, done)
	}
}

func lagQueryWithCommit(group string, committed int64, at time.Time) *multiraftv1.LagQuestion {
	return &multiraftv1.LagQuestion{
		ConsumerGroup:   group,
		Committed:       &committed,
		CommittedTimeMs: at.UnixMilli(),
		ClientId:        "anna",
		Host:            "h",
	}
}

func TestTracedAppendsAreBoundedAndExpire(t *testing.T) {
	var ts tracedAppends
	now := time.Now()
	for i := range 3 * tracedAppendsMax {
		ts.add(&trace.Span{}, &multiraftv1.Receipt{FirstOffset: int64(i), Count: 1}, now)
	}

	if len(ts.appends) != tracedAppendsMax || ts.appends[0].firstOffset != 2*tracedAppendsMax {
		t.Errorf("after exceeding the limit, %d traced appends are kept from offset %d, want %d from offset %d",
			len(ts.appends), ts.appends[0].firstOffset, tracedAppendsMax, 2*tracedAppendsMax)
	}

	ts.add(&trace.Span{}, &multiraftv1.Receipt{Count: 1}, now.Add(2*tracedAppendTTL))
	if len(ts.appends) != 1 {
		t.Errorf("add() after the TTL left %d traced appends, want 1", len(ts.appends))
	}
}
