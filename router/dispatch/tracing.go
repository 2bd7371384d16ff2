package dispatch

import (
	"github.com/multiraftd/multiraftd/actors"
	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/proto/trace"
	"github.com/multiraftd/multiraftd/raftcore"
)

// tracesPerFrameMax limits the trace spans that are started for one frame (a batch of messages from
// a peer), however many trace contexts the frame carries.
const tracesPerFrameMax = 256

// entryReceiveSpan traces a sampled log entry from its arrival from a peer until it enters the
// replica's mailbox.
type entryReceiveSpan struct {
	group raftcore.GroupID
	index raftcore.Index
	span  *trace.Span
}

// startReceiveSpans starts a span for each sampled trace context that a peer has sent. The contexts
// are untrusted input, so malformed ones are ignored, and valid ones are used only for tracing.
func startReceiveSpans(tracer actors.Tracer, from uint64, contexts []*raftv1.TraceContext) []entryReceiveSpan {
	var all []entryReceiveSpan
	for _, c := range contexts[:min(len(contexts), tracesPerFrameMax)] {
		at, decision := trace.Parse(c.GetTraceparent())
		if decision != trace.Sampled {
			continue
		}
		span := tracer.Start(trace.SpanReceive, at).Set(trace.Number(trace.AttrFrom, from),
			trace.Number(trace.AttrGroup, c.GetGroupId()), trace.Number(trace.AttrIndex, c.GetIndex()))
		all = append(all, entryReceiveSpan{raftcore.GroupID(c.GetGroupId()), raftcore.Index(c.GetIndex()), span})
	}
	return all
}

// endReceiveSpans ends the trace spans that measure the receipt of Raft entries from a peer. If an
// entry's Raft group has a local replica, it starts another span that measures the entry's wait in
// that replica's mailbox.
func (r *Router) endReceiveSpans(all []entryReceiveSpan) {
	for _, rec := range all {
		in, ok := r.inboundByGroup[rec.group]
		if !ok {
			rec.span.Fail(ErrNotHosted)
			rec.span.End()
			continue
		}

		rec.span.End()
		in.TracedEntries = append(in.TracedEntries, actors.IncomingTracedEntry{
			Index:       rec.index,
			MailboxSpan: r.cfg.Replica.Tracing.Tracer.Start(trace.SpanMailbox, rec.span.Above()),
		})
	}
}

// startMailboxSpan ends a traced proposal's current span, and starts a span that measures the
// proposal's wait in the replica's mailbox.
func (r *Router) startMailboxSpan(p *actors.Propose) {
	p.MailboxSpan.End()
	p.MailboxSpan = r.cfg.Replica.Tracing.Tracer.Start(trace.SpanMailbox, p.MailboxSpan.Above())
}
