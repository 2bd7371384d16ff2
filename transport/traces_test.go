package transport

import (
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/proto/trace"
)

// spanCounter counts the spans that have ended, and how many of them failed.
type spanCounter struct{ ended, failed int }

func (e *spanCounter) Ended(s *trace.Span) {
	e.ended++
	if s.Failure != "" {
		e.failed++
	}
}

func (e *spanCounter) newTraces(n int) (all []trace.Carried) {
	at := trace.Context{TraceID: [16]byte{1}, SpanID: [8]byte{2}}
	for i := range n {
		all = append(all, trace.Carried{
			Index:   uint64(i + 1),
			Context: at,
			Sending: trace.New("send", at, [8]byte{}, time.Time{}, e),
		})
	}
	return all
}

func appendOfSize(bytes int) *raftv1.Envelope {
	return &raftv1.Envelope{
		GroupId: 7,
		Type:    raftv1.MessageType_MESSAGE_TYPE_APPEND,
		Entries: []*raftv1.LogEntry{{Data: make([]byte, bytes)}},
	}
}

func TestOutboxAddsTracesToFrame(t *testing.T) {
	for _, size := range []int{10, bulkEnvelopeBytesMin} {
		var e spanCounter
		o := NewOutbox(OutboxLimits{})
		o.MarkDialing()
		o.MarkConnected()

		plain := proto.Size(appendOfSize(size))
		if outcome := o.AddWithTraces(appendOfSize(size), e.newTraces(2)); outcome != Queued || e.ended != 0 {
			t.Fatalf("AddWithTraces = %v with %d spans ended, want Queued with 0", outcome, e.ended)
		}

		f := o.TakeFrame(frameTargetBytes)
		if len(f.Traces) != 2 || f.Traces[1].GetGroupId() != 7 || f.Traces[1].GetIndex() != 2 ||
			f.Traces[1].GetTraceparent() == "" || proto.Size(f.Envelopes[0]) != plain {
			t.Errorf("%d-byte append: frame has traces %v and a %d-byte envelope, want 2 traces (the last for group "+
				"7, index 2, with a traceparent) and %d bytes", size, f.Traces, proto.Size(f.Envelopes[0]), plain)
		}

		if e != (spanCounter{2, 0}) {
			t.Errorf("%d-byte append: spans after TakeFrame = %+v, want 2 ended and 0 failed", size, e)
		}
	}
}

func TestOutboxLimitsTracesPerFrame(t *testing.T) {
	var e spanCounter
	o := NewOutbox(OutboxLimits{})
	o.MarkDialing()
	o.MarkConnected()
	for range 3 {
		o.AddWithTraces(appendOfSize(10), e.newTraces(TracesPerFrameMax/2+1))
	}

	f := o.TakeFrame(frameTargetBytes)
	if len(f.Traces) != TracesPerFrameMax || len(f.Envelopes) != 3 || e.ended != 3*(TracesPerFrameMax/2+1) {
		t.Errorf("TakeFrame returned %d traces and %d envelopes and ended %d spans, want %d, 3 and %d",
			len(f.Traces), len(f.Envelopes), e.ended, TracesPerFrameMax, 3*(TracesPerFrameMax/2+1))
	}

	traces := proto.Size(&raftv1.Frame{Traces: f.Traces})
	if traces > frameOverheadBytes-1024 {
		t.Errorf("traces of one frame take %d bytes, want at most %d", traces, frameOverheadBytes-1024)
	}
}

func TestOutboxFailsSpansOfDroppedMessages(t *testing.T) {
	var e spanCounter
	o := NewOutbox(OutboxLimits{EnvelopeBytesMax: bulkEnvelopeBytesMin, QueueBytesMax: bulkEnvelopeBytesMin})
	o.AddWithTraces(appendOfSize(10), e.newTraces(1)) // dropped: not connected
	o.MarkDialing()
	o.MarkConnected()
	o.AddWithTraces(appendOfSize(2*bulkEnvelopeBytesMin), e.newTraces(1)) // dropped: too large
	o.AddWithTraces(nil, e.newTraces(1))
	o.AddWithTraces(appendOfSize(10), e.newTraces(1)) // dropped by MarkDisconnected below
	o.MarkDisconnected()
	if e != (spanCounter{4, 4}) {
		t.Errorf("spans of dropped messages = %+v, want 4 ended and 4 failed", e)
	}
}
