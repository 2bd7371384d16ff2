package actors

import (
	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/proto/trace"
	"github.com/multiraftd/multiraftd/raftcore"
)

// Tracer starts spans. It only observes, and never affects behavior.
type Tracer interface {
	// Start starts a child span of parent, or a new trace if parent is zero. It returns nil if the
	// span is not sampled.
	Start(name string, parent trace.Context) *trace.Span
}

// Carrier sends a Raft message to another node, together with the trace contexts of the sampled
// writes in it.
type Carrier interface {
	Carry(to raftcore.NodeID, env *raftv1.Envelope, contexts []trace.Carried)
}

// Tracing holds the actors' tracing dependencies. Set both Tracer and Carrier, or neither. While
// nothing is sampled, tracing costs one comparison per message, entry or write.
type Tracing struct {
	Tracer  Tracer
	Carrier Carrier
	// Seed makes the trace IDs of replica moves differ between clusters. Those IDs are derived from
	// Seed, the Raft group's ID and the move's ID.
	Seed string
}

func (t Tracing) startSpan(name string, parent trace.Context) *trace.Span {
	if t.Tracer == nil {
		return nil
	}
	return t.Tracer.Start(name, parent)
}

// writeRequestTrace is the tracing state of a WriteRequest. The spans field holds the spans that
// end when the write is durable. Each Raft response sent after the write gets a span too.
// responseSpanParents holds the parents of those spans, in ascending order of log index.
type writeRequestTrace struct {
	spans               []*trace.Span
	responseSpanParents []incomingWriteTrace
}

// startFsyncSpan returns the span for the fsync of a store commit. It starts a new span if the
// fsync argument is nil.
//
// The new span is a sibling of the first traced write's span. It cannot be a child, because it also
// links to the write's span, and Jaeger shows a span that links to its own parent as having no
// parent.
func (l *LogWriter) startFsyncSpan(fsync *trace.Span, w *writeRequestTrace) *trace.Span {
	if fsync == nil {
		fsync = l.cfg.Tracing.startSpan(trace.SpanFsync, w.spans[0].Above())
	}
	return fsync
}

// endFsyncSpan ends the span of an fsync, and the spans of the sampled writes that the fsync made
// durable. It first links each write's span with the fsync span, so that the fsync can be found
// from every write's trace.
func endFsyncSpan(fsync *trace.Span, ws []*WriteRequest, appends uint64) {
	for _, w := range ws {
		if w.traceState == nil {
			continue
		}
		for _, s := range w.traceState.spans {
			fsync.Link(s.At())
			s.Link(fsync.At())
		}
	}

	fsync.Set(trace.Number(trace.AttrSharedWrites, len(ws)), trace.Number(trace.AttrSharedAppends, appends))
	fsync.End()
	for _, w := range ws {
		if w.traceState != nil {
			endSpans(w.traceState.spans)
		}
	}
}

// startResponseSpans starts the spans that trace the sending of the Raft response env. It starts
// one span for each traced write or vote that env acknowledges for the first time.
func (t Tracing) startResponseSpans(w *writeRequestTrace, env *raftv1.Envelope) (contexts []trace.Carried) {
	// upTo is the highest log index that env acknowledges. A vote has no log index, and its trace
	// is recorded under index 0.
	upTo := uint64(0)
	switch env.GetType() {
	case raftv1.MessageType_MESSAGE_TYPE_APPEND_RESPONSE:
		upTo = env.GetIndex()
		if env.GetReject() {
			return nil
		}
	case raftv1.MessageType_MESSAGE_TYPE_VOTE_RESPONSE, raftv1.MessageType_MESSAGE_TYPE_PRE_VOTE_RESPONSE:
	default:
		return nil
	}

	for len(w.responseSpanParents) > 0 && uint64(w.responseSpanParents[0].index) <= upTo {
		contexts = append(contexts, trace.Carried{
			Sending: t.startSpan(trace.SpanAnswer, w.responseSpanParents[0].parent),
		})
		w.responseSpanParents = w.responseSpanParents[1:]
	}

	return contexts
}
