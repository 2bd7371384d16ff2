package actors

import (
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/multiraftd/multiraftd/proto/trace"
	"github.com/multiraftd/multiraftd/raftcore"
)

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
