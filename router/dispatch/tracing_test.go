package dispatch

import (
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/proto/trace"
)

const (
	sampledTraceparent   = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"
	unsampledTraceparent = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-00"
)

// parentBasedTracer is a tracer that samples a span whenever its parent is valid.
type parentBasedTracer struct{ spanCount int }

func (s *parentBasedTracer) Start(name string, parent trace.Context) *trace.Span {
	if !parent.Valid() {
		return nil
	}
	s.spanCount++
	return trace.New(name, trace.Context{TraceID: [16]byte{1}, SpanID: [8]byte{byte(s.spanCount)}}, parent.SpanID,
		time.Time{}, nil)
}

func TestBadOrExcessTraceContextsIgnored(t *testing.T) {
	s := &parentBasedTracer{}
	junk := []*raftv1.TraceContext{
		nil, {}, {Traceparent: "00-junk"}, {Traceparent: unsampledTraceparent},
		{GroupId: 7, Index: 9, Traceparent: sampledTraceparent},
	}
	if got := startReceiveSpans(s, 2, junk); len(got) != 1 || got[0].group != 7 || got[0].index != 9 {
		t.Errorf("startReceiveSpans(one sampled context among invalid ones) = %+v, want one span for group 7, index 9",
			got)
	}

	var many []*raftv1.TraceContext
	for range 100_000 {
		many = append(many, &raftv1.TraceContext{Traceparent: sampledTraceparent})
	}

	if got := startReceiveSpans(s, 2, many); len(got) != tracesPerFrameMax {
		t.Errorf("startReceiveSpans(100000 contexts) = %d spans, want %d", len(got), tracesPerFrameMax)
	}
}

func FuzzReceive(f *testing.F) {
	for _, c := range []*raftv1.Frame{
		{Traces: []*raftv1.TraceContext{{GroupId: 7, Index: 1, Traceparent: sampledTraceparent}}},
		{},
	} {
		b, err := proto.Marshal(c)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(b)
	}

	f.Fuzz(func(t *testing.T, b []byte) {
		var frame raftv1.Frame
		if proto.Unmarshal(b, &frame) != nil {
			return
		}

		for _, r := range startReceiveSpans(&parentBasedTracer{}, 2, frame.GetTraces()) {
			if !r.span.Above().Valid() {
				t.Fatalf(
					"startReceiveSpans() returned a span with an invalid parent context for group %d, "+
						"want a valid one", r.group)
			}
		}
	})
}
