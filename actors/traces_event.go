package actors

import (
	"errors"
	"fmt"
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/multiraftd/multiraftd/proto/trace"
	"github.com/multiraftd/multiraftd/raftcore"
)

var (
	errNoVoteResponse = errors.New("no response to the vote request before the election ended")
	errLeaderGone     = errors.New("leadership changed during the replica move; the new leader continues the move")
)

// eventTraces traces infrequent events: elections, membership changes, replica moves, leadership
// transfers and snapshots. Each event is its own trace, unless it is part of a move. A nil field
// means that the event is not in progress or not sampled.
type eventTraces struct {
	*sharedState
	writes       *writeTraces
	reconfigurer *reconfigurer

	wonElectionTraceID  string // trace of the election that this replica last won
	election            *electionTrace
	confChangeSpan      *trace.Span // the proposed membership change
	move                *moveTrace
	transfer            *trace.Span
	snapshotInstallSpan *trace.Span // the snapshot that is being installed
}

// electionTrace covers a campaign, from the first pre-vote request until the replica becomes leader
// or follower.
type electionTrace struct {
	span  *trace.Span
	votes []voteSpan
}

// voteSpan covers a vote or pre-vote request to one member.
type voteSpan struct {
	to      raftcore.ReplicaID
	preVote bool
	span    *trace.Span
}

// startVoteSpan starts a span if m is a vote or pre-vote request of a traced election. It returns
// the context to send with m.
func (t *eventTraces) startVoteSpan(m *raftpb.Message) []trace.Carried {
	e, kind := t.election, m.GetType()
	if e == nil || kind != raftpb.MsgVote && kind != raftpb.MsgPreVote {
		return nil
	}
	preVote := kind == raftpb.MsgPreVote
	s := t.cfg.Tracing.start(trace.SpanVote, e.span.At()).Set(trace.Number(trace.AttrTo, uint64(t.nodeOf(raftcore.ReplicaID(m.GetTo())))),
		trace.Text(trace.AttrPreVote, fmt.Sprint(preVote)), trace.Number(trace.AttrTerm, m.GetTerm()))
	e.votes = append(e.votes, voteSpan{raftcore.ReplicaID(m.GetTo()), preVote, s})
	return []trace.Carried{{Context: s.At()}}
}

// updateElection starts the election trace when the replica campaigns, and ends it when the replica
// becomes leader or follower.
func (t *eventTraces) updateElection(eff *raftcore.Effects) {
	st := t.core.Status()
	switch {
	case st.Role == raftcore.PreCandidate || st.Role == raftcore.Candidate:
		if t.election != nil {
			return
		}
		t.wonElectionTraceID = ""
		var parent trace.Context
		if i := slices.IndexFunc(t.writes.incomingWrites, func(a incomingWriteTrace) bool { return a.index == 0 }); i >= 0 && st.Role == raftcore.Candidate {
			parent = t.writes.incomingWrites[i].parent // a leadership transfer triggered this election
		}
		if s := t.cfg.Tracing.start(trace.SpanElection, parent); s != nil {
			t.election = &electionTrace{span: s.Set(trace.Number(trace.AttrGroup, uint64(t.cfg.Group)))}
		}
	case t.election == nil:
	case st.Role == raftcore.Leader:
		for _, e := range eff.Append.GetEntries() {
			if e.GetTerm() == st.Term && len(e.GetData()) == 0 {
				// Trace the term's no-op entry, because the new leader can serve only after it
				// commits.
				t.writes.traceEntry(e, t.election.span.At())
			}
		}
		t.endElection("won", st.Term)
	default:
		t.endElection("lost", st.Term)
	}
}

func (t *eventTraces) endElection(result string, term uint64) {
	e := t.election
	t.election = nil
	for _, a := range e.votes {
		if result != "won" {
			a.span.Fail(errNoVoteResponse)
		}
		a.span.Set(trace.Text(trace.AttrResult, "not waited for")).End()
	}
	t.wonElectionTraceID = ""
	if result == "won" {
		t.wonElectionTraceID = e.span.At().ID()
	}
	e.span.Set(trace.Text(trace.AttrResult, result), trace.Number(trace.AttrTerm, term)).End()
}

// addVoteSpans adds spans for the write that makes a vote durable, whether the replica votes for
// itself or for a peer.
func (t *eventTraces) addVoteSpans(m *raftpb.Message, w *tracedWrite) {
	for _, resp := range m.GetResponses() {
		switch resp.GetType() {
		case raftpb.MsgVote:
			if e := t.election; e != nil && len(w.spans) == 0 {
				w.spans = append(w.spans, t.cfg.Tracing.start(trace.SpanWrite, e.span.At()).Set(trace.Number(trace.AttrTerm, m.GetTerm())))
			}
		case raftpb.MsgVoteResp, raftpb.MsgPreVoteResp:
			for _, a := range t.writes.incomingWrites {
				if a.index == 0 && !slices.ContainsFunc(w.responses, func(other incomingWriteTrace) bool { return other == a }) {
					w.spans = append(w.spans, t.cfg.Tracing.start(trace.SpanWrite, a.parent).Set(trace.Number(trace.AttrTerm, m.GetTerm())))
					w.responses = slices.Insert(w.responses, 0, a)
				}
			}
		}
	}
}

// moveTrace traces a Raft group's move to a target replica set. Its trace and span IDs are derived
// from that target's ID, so successive leaders contribute to one trace. The leader that completes
// the move reports the root span.
type moveTrace struct {
	targetID uint64
	span     *trace.Span
}

// moveRootContext returns the root span context of the move to the target replica set with the
// given ID.
func (t *eventTraces) moveRootContext(target uint64) trace.Context {
	return trace.Derive(t.cfg.Tracing.Seed, uint64(t.cfg.Group), target)
}

// startConfChange starts the span of a proposed membership change, as a child of the replica move's
// span.
func (t *eventTraces) startConfChange(change *raftpb.ConfChangeV2) {
	if t.cfg.Tracing.Tracer == nil {
		return
	}
	var parent trace.Context
	if t.reconfigurer.target.ID != 0 && len(t.reconfigurer.target.Voters) > 0 {
		parent = t.moveRootContext(t.reconfigurer.target.ID)
		if t.move == nil || t.move.targetID != t.reconfigurer.target.ID {
			t.endMove(errLeaderGone)
			s := t.cfg.Tracing.start(trace.SpanMove, parent)
			s.Context, s.Parent = parent, [8]byte{}
			t.move = &moveTrace{t.reconfigurer.target.ID, s.Set(trace.Number(trace.AttrGroup, uint64(t.cfg.Group)), trace.Number(trace.AttrTarget, t.reconfigurer.target.ID))}
		}
	}
	t.confChangeSpan.Fail(ErrOutcomeUnknown) // Raft silently dropped the previous change, if any
	t.confChangeSpan.End()
	t.confChangeSpan = t.cfg.Tracing.start(trace.SpanMembership, parent).Set(trace.Number(trace.AttrGroup, uint64(t.cfg.Group)),
		trace.Number(trace.AttrTarget, t.reconfigurer.target.ID), trace.Text(trace.AttrChange, raftpb.ConfChangesToString(change.GetChanges())))
}

// endConfChange ends the span of a membership change that has been applied.
func (t *eventTraces) endConfChange(cs *raftpb.ConfState) {
	if t.confChangeSpan == nil {
		return
	}
	t.confChangeSpan.Set(trace.Text(trace.AttrResult, fmt.Sprintf("voters %v learners %v outgoing %v", cs.GetVoters(), cs.GetLearners(), cs.GetVotersOutgoing()))).End()
	t.confChangeSpan = nil
}

// endMoveIfReached ends the replica move's span if the target replica set has been reached or
// superseded.
func (t *eventTraces) endMoveIfReached() {
	m := t.move
	if m.targetID == t.reconfigurer.target.ID && t.core.AppliedTargetID() >= m.targetID && t.reconfigurer.target.Reached(t.state.ConfState) {
		m.span.End()
		t.move = nil
	} else if m.targetID != t.reconfigurer.target.ID {
		t.endMove(errors.New("superseded by a newer replica move"))
	}
}

// endMove abandons the current move, if any. After a leadership change, it leaves the root span for
// the next leader to report.
func (t *eventTraces) endMove(why error) {
	if t.move == nil {
		return
	}
	if !errors.Is(why, errLeaderGone) {
		t.move.span.Fail(why)
		t.move.span.End()
	}
	t.move = nil
}

// startTransfer starts the span of a leadership transfer.
func (t *eventTraces) startTransfer(to raftcore.ReplicaID) {
	t.transfer = t.cfg.Tracing.start(trace.SpanTransfer, t.moveContext()).Set(
		trace.Number(trace.AttrGroup, uint64(t.cfg.Group)), trace.Number(trace.AttrTerm, t.leaderTerm), trace.Number(trace.AttrTo, uint64(t.nodeOf(to))))
}

func (t *eventTraces) endTransfer(err error) {
	t.transfer.Fail(err)
	t.transfer.End()
	t.transfer = nil
}

// moveContext returns the context of the move in progress, or the zero value.
func (t *eventTraces) moveContext() trace.Context {
	if t.move == nil {
		return trace.Context{}
	}
	return t.move.span.At()
}

// startSnapshotSend starts the span of an outgoing snapshot.
func (t *eventTraces) startSnapshotSend(s *outgoingSnapshot, m *raftpb.Message) {
	s.span = t.cfg.Tracing.start(trace.SpanSnapshot, t.moveContext()).Set(trace.Number(trace.AttrTo, uint64(s.node)), trace.Number(trace.AttrSnapshot, s.source.id)).
		Set(t.groupSpanAttrs(raftcore.Position{Index: raftcore.Index(m.GetSnapshot().GetMetadata().GetIndex()), Term: m.GetTerm()})...)
	s.source.traceContext = s.span.At()
}

// endSpan ends the snapshot's span with the result of the transfer.
func (s *outgoingSnapshot) endSpan(m *snapshotTransferEnded) {
	if m.err != nil {
		s.failSpan(m.err)
	} else if !m.resp.GetSuccess() {
		s.failSpan(ErrSnapshotCancelled)
	}
	s.span.Set(trace.Number(trace.AttrChunks, s.source.chunksRead.Load())).End()
}

func (s *outgoingSnapshot) failSpan(why error) {
	s.span.Fail(why)
	s.span.End()
}

// startSnapshotReceive starts the span of an incoming snapshot that its sender traces.
func (t *eventTraces) startSnapshotReceive(in *incomingSnapshot, u *UnaryRPC) {
	in.span = t.cfg.Tracing.start(trace.SpanSnapshotIn, u.Trace).Set(trace.Number(trace.AttrFrom, uint64(u.From)), trace.Number(trace.AttrSnapshot, in.key.id)).Set(t.groupSpanAttrs(in.key.lastIncluded)...)
}

// failSpan ends the receive span with an error. It accepts a nil receiver.
func (in *incomingSnapshot) failSpan(why error) {
	if in != nil {
		in.span.Fail(why)
		in.span.End()
	}
}

// startSnapshotInstall ends the receive span and starts the install span.
func (t *eventTraces) startSnapshotInstall(in *incomingSnapshot) {
	if in == nil || in.span == nil {
		return
	}
	t.snapshotInstallSpan = t.cfg.Tracing.start(trace.SpanInstall, in.span.Above()).Set(t.groupSpanAttrs(in.key.lastIncluded)...)
	in.span.End()
}

// withElectionTrace appends to log arguments the trace ID of the election that this leader won, if
// it was sampled.
func (t *eventTraces) withElectionTrace(args ...any) []any {
	if t.wonElectionTraceID == "" {
		return args
	}
	return append(args, "trace_id", t.wonElectionTraceID)
}
