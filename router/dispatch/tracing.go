package dispatch

import (
	"github.com/multiraftd/multiraftd/actors"
	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/proto/trace"
	"github.com/multiraftd/multiraftd/raftcore"
)

// tracesPerFrameMax bounds the spans started for one frame, however many trace contexts it has.
const tracesPerFrameMax = 256

// receiveSpan traces a sampled write in a frame, from its arrival until it enters the mailbox.
type receiveSpan struct {
	group raftcore.GroupID
	index raftcore.Index
	span  *trace.Span
}

// startReceiveSpans starts a span for each sampled trace context in a frame. The contexts are
// untrusted: malformed ones are ignored, and valid ones affect nothing but spans.
func startReceiveSpans(tracer actors.Tracer, from uint64, contexts []*raftv1.TraceContext) []receiveSpan {
	var all []receiveSpan
	for _, c := range contexts[:min(len(contexts), tracesPerFrameMax)] {
		at, decision := trace.Parse(c.GetTraceparent())
		if decision != trace.Sampled {
			continue
		}
		span := tracer.Start(trace.SpanReceive, at).Set(trace.Number(trace.AttrFrom, from),
			trace.Number(trace.AttrGroup, c.GetGroupId()), trace.Number(trace.AttrIndex, c.GetIndex()))
		all = append(all, receiveSpan{raftcore.GroupID(c.GetGroupId()), raftcore.Index(c.GetIndex()), span})
	}
	return all
}

// endReceiveSpans ends a frame's receive spans and starts a mailbox span for each one whose group
// has messages in the frame.
func (r *Router) endReceiveSpans(all []receiveSpan) {
	for _, rec := range all {
		in, ok := r.inbound[rec.group]
		if !ok {
			rec.span.Fail(ErrNotHosted)
			rec.span.End()
			continue
		}
		rec.span.End()
		in.TracedArrivals = append(in.TracedArrivals, actors.TracedArrival{Index: rec.index, MailboxSpan: r.cfg.Replica.Tracing.Tracer.Start(trace.SpanMailbox, rec.span.Above())})
	}
}

// startMailboxSpan ends a sampled proposal's current span and starts one for its wait in the
// replica's mailbox.
func (r *Router) startMailboxSpan(p *actors.Propose) {
	p.WaitSpan.End()
	p.WaitSpan = r.cfg.Replica.Tracing.Tracer.Start(trace.SpanMailbox, p.WaitSpan.Above())
}
