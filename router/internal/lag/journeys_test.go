package lag

import (
	"slices"
	"testing"
	"time"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/proto/trace"
)

// ended is a tracer that keeps what has ended.
type ended struct{ spans []*trace.Span }

func (e *ended) Start(name string, parent trace.Context) *trace.Span {
	return trace.New(name, trace.Context{TraceID: parent.TraceID, SpanID: [8]byte{byte(len(e.spans) + 100)}}, parent.SpanID, time.Now(), e)
}

func (e *ended) Ended(s *trace.Span) { e.spans = append(e.spans, s) }

func (e *ended) names() (all []string) {
	for _, s := range e.spans {
		all = append(all, s.Name)
	}
	return all
}

func TestATraceGoesOnWithWhoFetchesAndEndsWithTheCommitOfEachGroup(t *testing.T) {
	var js journeys
	var f fetches
	tracer, stored := new(ended), time.Now()
	appended := trace.New(trace.SpanAppend, trace.Context{TraceID: [16]byte{1}, SpanID: [8]byte{1}}, [8]byte{}, stored, nil)
	js.begin(appended, &multiraftv1.Receipt{FirstOffset: 10, Count: 2}, stored)
	js.begin(appended, &multiraftv1.Receipt{FirstOffset: 10, Count: 2, Duplicate: true}, stored)
	anna, late := Fetcher{Client: "anna", Host: "h"}, Fetcher{Client: "late", Host: "h"}
	js.fetched(tracer, f.note(anna, 5, stored), stored)
	js.fetched(tracer, f.note(anna, 11, stored), stored) // half of it
	js.fetched(tracer, f.note(late, 12, stored), stored) // begins behind it
	js.fetched(tracer, f.note(late, 20, stored), stored)
	if len(tracer.spans) > 0 {
		t.Fatalf("%q before anybody has it", tracer.names())
	}
	got, done := stored.Add(time.Second), stored.Add(3*time.Second).Truncate(time.Millisecond)
	js.settled(tracer, question("billing", 12, done)) // as if reset by hand: nobody has read it
	js.fetched(tracer, f.note(anna, 12, got), got)
	js.fetched(tracer, f.note(anna, 13, got), got)
	for _, q := range []*multiraftv1.LagQuestion{question("billing", 11, done), question("billing", 12, done), question("billing", 30, done), question("audit", 12, done), question("old", 12, stored.Add(-time.Hour))} {
		js.settled(tracer, q)
	}
	if want := []string{trace.SpanFetch, trace.SpanConsume, trace.SpanConsume}; !slices.Equal(tracer.names(), want) {
		t.Fatalf("%q, want %q", tracer.names(), want)
	}
	fetch, consume := tracer.spans[0], tracer.spans[1]
	if fetch.Parent != appended.Context.SpanID || !fetch.Began.Equal(stored) || !fetch.Over.Equal(got) {
		t.Errorf("%+v", fetch)
	}
	if consume.Parent != fetch.Context.SpanID || !consume.Began.Equal(got) || !consume.Over.Equal(done) || consume.Attrs[0].Text != "billing" {
		t.Errorf("%+v", consume)
	}
}

func question(group string, committed int64, at time.Time) *multiraftv1.LagQuestion {
	return &multiraftv1.LagQuestion{ConsumerGroup: group, Committed: &committed, CommittedTimeMs: at.UnixMilli(), ClientId: "anna", Host: "h"}
}

func TestJourneysAreFewAndEnd(t *testing.T) {
	var js journeys
	now := time.Now()
	for i := range 3 * journeysMax {
		js.begin(&trace.Span{}, &multiraftv1.Receipt{FirstOffset: int64(i), Count: 1}, now)
	}
	if len(js.all) != journeysMax || js.all[0].first != 2*journeysMax {
		t.Errorf("%d are remembered, from offset %d on", len(js.all), js.all[0].first)
	}
	js.begin(&trace.Span{}, &multiraftv1.Receipt{Count: 1}, now.Add(2*journeyPatience))
	if len(js.all) != 1 {
		t.Errorf("%d are remembered for ever", len(js.all))
	}
}
