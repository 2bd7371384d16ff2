package actors

import (
	"slices"

	"go.etcd.io/raft/v3/raftpb"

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

// traces holds all of a replica's tracing state, for writes and for infrequent events.
type traces struct {
	*sharedState
	writeTraces
	eventTraces
}

// setDependencies sets the dependencies of the embedded tracers.
func (t *traces) setDependencies(m *sharedState, s *membershipChanger) {
	t.sharedState, t.writeTraces.sharedState = m, m
	t.eventTraces = eventTraces{sharedState: m, writes: &t.writeTraces, membershipChanger: s}
}

// hasOpenTraces reports whether an entry, an election or a leadership transfer is being traced.
// Raft messages need to be inspected for tracing only in that case.
func (t *traces) hasOpenTraces() bool {
	return t.tracedEntries != nil || t.election != nil || t.leaderTransferSpan != nil
}

// matchProposalsToEntries finds the Raft entry that contains each traced proposal, and starts
// tracing that entry. m is Raft's MsgStorageAppend, the earliest message in which a new entry has
// its log index.
func (t *traces) matchProposalsToEntries(m *raftpb.Message) {
	for _, e := range m.GetEntries() {
		if e.GetType() != raftpb.EntryNormal && t.confChangeSpan != nil {
			t.traceEntry(e, t.confChangeSpan.At())
		}
		if len(t.pendingProposals) == 0 || e.GetType() != raftpb.EntryNormal || len(e.GetData()) == 0 {
			continue
		}

		entry, err := raftcore.DecodeEntry(e.GetData())
		if err != nil || entry.Origin != t.proposalOrigin {
			continue
		}

		placed := &tracedEntry{position: raftcore.Position{Index: raftcore.Index(e.GetIndex()), Term: e.GetTerm()}}
		t.pendingProposals = slices.DeleteFunc(t.pendingProposals, func(p pendingProposalTrace) bool {
			if p.seq < entry.FirstSeq || p.seq-entry.FirstSeq >= uint64(len(entry.Payloads)) {
				return false
			}
			p.proposeSpan.Set(t.groupSpanAttrs(placed.position)...).Set(
				trace.Number(trace.AttrMerged, len(entry.Payloads)))
			t.proposeSpansToEnd = append(t.proposeSpansToEnd, p.proposeSpan)
			t.traceAppend(placed, p.proposeSpan.Above())
			return true
		})
		t.addEntry(placed)
	}

	for _, p := range t.pendingProposals { // the remaining proposals did not enter the log
		p.proposeSpan.Fail(ErrOutcomeUnknown)
		p.proposeSpan.End()
	}
	t.pendingProposals = nil
}

// traceContextsFor returns the trace contexts to send with m, or nil.
func (t *traces) traceContextsFor(m *raftpb.Message) []trace.Carried {
	switch m.GetType() {
	case raftpb.MsgApp:
		return t.startReplicateSpans(m)
	case raftpb.MsgPreVote:
		return t.startVoteSpan(m)
	case raftpb.MsgTimeoutNow:
		if t.leaderTransferSpan != nil {
			return []trace.Carried{{Context: t.leaderTransferSpan.At()}}
		}
	}
	return nil
}

// startWriteSpans starts a span for the disk write of each traced append or vote in Raft's
// MsgStorageAppend m. It returns nil if m contains nothing that is traced.
func (t *traces) startWriteSpans(m *raftpb.Message) *writeRequestTrace {
	var w writeRequestTrace
	write := func(at trace.Context, e *raftpb.Entry) {
		pos := raftcore.Position{Index: raftcore.Index(e.GetIndex()), Term: e.GetTerm()}
		if s := t.cfg.Tracing.startSpan(trace.SpanWrite, at); s != nil {
			w.spans = append(w.spans, s.Set(t.groupSpanAttrs(pos)...))
		}
	}

	for _, e := range m.GetEntries() {
		if own := t.findEntry(raftcore.Index(e.GetIndex())); own != nil && own.position.Term == e.GetTerm() {
			for i := range own.tracedAppends {
				write(own.tracedAppends[i].parent, e)
			}
		}

		for _, a := range t.incomingWrites {
			if a.index == raftcore.Index(e.GetIndex()) {
				write(a.parent, e)
				w.responseSpanParents = append(w.responseSpanParents, a)
			}
		}
	}

	t.addVoteWriteSpans(m, &w)
	if len(w.spans) == 0 {
		return nil
	}
	return &w
}

// recordResponse updates the traces with a peer's append or vote response.
func (t *traces) recordResponse(m *raftpb.Message) {
	if t.tracedEntries != nil {
		t.recordAck(m)
	}

	e := t.election
	kind := m.GetType()
	if e == nil || kind != raftpb.MsgVoteResp && kind != raftpb.MsgPreVoteResp {
		return
	}

	for _, a := range e.voteSpans {
		if uint64(a.to) == m.GetFrom() && a.preVote == (kind == raftpb.MsgPreVoteResp) {
			result := "granted"
			if m.GetReject() {
				result = "refused"
			}
			a.span.Set(trace.Text(trace.AttrResult, result)).End()
		}
	}

	e.voteSpans = slices.DeleteFunc(e.voteSpans, func(a voteSpan) bool {
		return uint64(a.to) == m.GetFrom() && a.preVote == (kind == raftpb.MsgPreVoteResp)
	})
}

// failOpenSpans fails all open spans at the end of the leader's term.
func (t *traces) failOpenSpans(cause error) {
	for _, p := range t.pendingProposals {
		p.proposeSpan.Fail(cause)
		p.proposeSpan.End()
	}

	t.endProposeSpans()
	for _, e := range t.tracedEntries {
		e.endSpans(cause)
	}

	t.pendingProposals = nil
	t.tracedEntries = nil
	t.confChangeSpan.Fail(cause)
	t.confChangeSpan.End()
	t.confChangeSpan = nil
	t.endReplicaMoveSpan(errLeaderChangedDuringMove)
}

func endSpans(spans []*trace.Span) {
	for _, s := range spans {
		s.End()
	}
}

// appendTraceID appends the span's trace ID to log arguments, if the span is not nil.
func appendTraceID(s *trace.Span, args ...any) []any {
	if s == nil {
		return args
	}
	return append(args, "trace_id", s.At().ID())
}
