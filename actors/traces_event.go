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
	errNoVoteResponse          = errors.New("no response to the vote request before the election ended")
	errLeaderChangedDuringMove = errors.New(
		"leadership changed during the replica move; the new leader continues the move")
)

// eventTraces creates trace spans for infrequent events: elections, membership changes, replica
// moves, leadership transfers and snapshots. Each event gets its own trace, unless it is part of a
// replica move. A field is nil if its event is not in progress or not sampled.
type eventTraces struct {
	*sharedState
	writes            *writeTraces
	membershipChanger *membershipChanger

	wonElectionTraceID  string // trace of the election that this replica last won
	election            *electionTrace
	confChangeSpan      *trace.Span // span of the proposed membership change
	replicaMove         *replicaMoveTrace
	leaderTransferSpan  *trace.Span
	snapshotInstallSpan *trace.Span // span of the snapshot that is being installed
}

// electionTrace covers a campaign, from the first pre-vote request until the replica becomes leader
// or follower.
type electionTrace struct {
	span      *trace.Span
	voteSpans []voteSpan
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
	e := t.election
	kind := m.GetType()
	if e == nil || kind != raftpb.MsgVote && kind != raftpb.MsgPreVote {
		return nil
	}

	preVote := kind == raftpb.MsgPreVote
	s := t.cfg.Tracing.startSpan(trace.SpanVote, e.span.At()).Set(
		trace.Number(trace.AttrTo, uint64(t.nodeOf(raftcore.ReplicaID(m.GetTo())))),
		trace.Text(trace.AttrPreVote, fmt.Sprint(preVote)), trace.Number(trace.AttrTerm, m.GetTerm()))
	e.voteSpans = append(e.voteSpans, voteSpan{raftcore.ReplicaID(m.GetTo()), preVote, s})
	return []trace.Carried{{Context: s.At()}}
}

// updateElectionTrace starts the election trace when the replica campaigns, and ends it when the
// replica becomes leader or follower.
func (t *eventTraces) updateElectionTrace(effects *raftcore.Effects) {
	st := t.raftCore.Status()
	switch {
	case st.Role == raftcore.PreCandidate || st.Role == raftcore.Candidate:
		if t.election != nil {
			return
		}

		t.wonElectionTraceID = ""
		var parent trace.Context
		i := slices.IndexFunc(t.writes.incomingWrites, func(a incomingWriteTrace) bool { return a.index == 0 })
		if i >= 0 && st.Role == raftcore.Candidate {
			// A traced message, not a timeout, has started this election. That is a leadership
			// transfer, so continue the transfer's trace.
			parent = t.writes.incomingWrites[i].parent
		}

		if s := t.cfg.Tracing.startSpan(trace.SpanElection, parent); s != nil {
			t.election = &electionTrace{span: s.Set(trace.Number(trace.AttrGroup, uint64(t.cfg.Group)))}
		}
	case t.election == nil:
	case st.Role == raftcore.Leader:
		for _, e := range effects.StorageAppend.GetEntries() {
			if e.GetTerm() == st.Term && len(e.GetData()) == 0 {
				// Add the new leader's no-op entry to the election's trace. The leader cannot serve
				// requests until that entry commits.
				t.writes.traceEntry(e, t.election.span.At())
			}
		}
		t.endElectionTrace("won", st.Term)
	default:
		t.endElectionTrace("lost", st.Term)
	}
}

func (t *eventTraces) endElectionTrace(result string, term uint64) {
	e := t.election
	t.election = nil
	for _, a := range e.voteSpans {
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

// addVoteWriteSpans adds spans for the write that makes a vote durable, whether the replica votes
// for itself or for a peer.
func (t *eventTraces) addVoteWriteSpans(m *raftpb.Message, w *writeRequestTrace) {
	for _, resp := range m.GetResponses() {
		switch resp.GetType() {
		case raftpb.MsgVote:
			if e := t.election; e != nil && len(w.spans) == 0 {
				w.spans = append(w.spans,
					t.cfg.Tracing.startSpan(trace.SpanWrite, e.span.At()).Set(
						trace.Number(trace.AttrTerm, m.GetTerm())))
			}
		case raftpb.MsgVoteResp, raftpb.MsgPreVoteResp:
			for _, a := range t.writes.incomingWrites {
				if a.index == 0 &&
					!slices.ContainsFunc(w.responseSpanParents, func(other incomingWriteTrace) bool {
						return other == a
					}) {
					w.spans = append(w.spans,
						t.cfg.Tracing.startSpan(trace.SpanWrite, a.parent).Set(
							trace.Number(trace.AttrTerm, m.GetTerm())))
					w.responseSpanParents = slices.Insert(w.responseSpanParents, 0, a)
				}
			}
		}
	}
}

// replicaMoveTrace traces a replica move, which changes the members of a Raft group in several
// steps. The trace and span IDs are derived from the move's ID, so successive leaders add to the
// same trace. The leader that completes the move reports the root span.
type replicaMoveTrace struct {
	targetMembershipID uint64
	span               *trace.Span
}

// replicaMoveRootContext returns the trace context of the root span of a replica move. targetID is
// the move's ID. Every node derives the same context from it.
func (t *eventTraces) replicaMoveRootContext(targetID uint64) trace.Context {
	return trace.Derive(t.cfg.Tracing.Seed, uint64(t.cfg.Group), targetID)
}

// startConfChangeSpan starts the span of a proposed membership change, as a child of the replica
// move's span.
func (t *eventTraces) startConfChangeSpan(change *raftpb.ConfChangeV2) {
	if t.cfg.Tracing.Tracer == nil {
		return
	}

	var parent trace.Context
	if t.membershipChanger.targetMembership.ID != 0 && len(t.membershipChanger.targetMembership.Voters) > 0 {
		parent = t.replicaMoveRootContext(t.membershipChanger.targetMembership.ID)
		if t.replicaMove == nil || t.replicaMove.targetMembershipID != t.membershipChanger.targetMembership.ID {
			t.endReplicaMoveSpan(errLeaderChangedDuringMove)
			s := t.cfg.Tracing.startSpan(trace.SpanMove, parent)
			s.Context = parent
			s.Parent = [8]byte{}
			t.replicaMove = &replicaMoveTrace{
				t.membershipChanger.targetMembership.ID,
				s.Set(trace.Number(trace.AttrGroup, uint64(t.cfg.Group)),
					trace.Number(trace.AttrTarget, t.membershipChanger.targetMembership.ID)),
			}
		}
	}

	// If the span of an earlier change is still open, Raft has silently dropped that change.
	t.confChangeSpan.Fail(ErrOutcomeUnknown)
	t.confChangeSpan.End()
	t.confChangeSpan = t.cfg.Tracing.startSpan(trace.SpanMembership, parent).Set(
		trace.Number(trace.AttrGroup, uint64(t.cfg.Group)),
		trace.Number(trace.AttrTarget, t.membershipChanger.targetMembership.ID),
		trace.Text(trace.AttrChange, raftpb.ConfChangesToString(change.GetChanges())))
}

// endConfChangeSpan ends the span of a membership change that has been applied.
func (t *eventTraces) endConfChangeSpan(cs *raftpb.ConfState) {
	if t.confChangeSpan == nil {
		return
	}
	t.confChangeSpan.Set(trace.Text(trace.AttrResult,
		fmt.Sprintf("voters %v learners %v outgoing %v", cs.GetVoters(), cs.GetLearners(), cs.GetVotersOutgoing()))).
		End()
	t.confChangeSpan = nil
}

// endFinishedReplicaMoveSpan ends the span of the current replica move if the Raft group has
// reached the move's target membership, or if a newer move has replaced it.
func (t *eventTraces) endFinishedReplicaMoveSpan() {
	m := t.replicaMove
	if m.targetMembershipID == t.membershipChanger.targetMembership.ID &&
		t.raftCore.MembershipTargetID() >= m.targetMembershipID &&
		t.membershipChanger.targetMembership.MatchesConfState(t.appliedState.ConfState) {
		m.span.End()
		t.replicaMove = nil
	} else if m.targetMembershipID != t.membershipChanger.targetMembership.ID {
		t.endReplicaMoveSpan(errors.New("superseded by a newer replica move"))
	}
}

// endReplicaMoveSpan stops tracing the current replica move, if any, and marks its span as failed
// with the error cause. If the error is a leadership change, the span is not exported. The next
// leader continues the move and exports the span.
func (t *eventTraces) endReplicaMoveSpan(cause error) {
	if t.replicaMove == nil {
		return
	}
	if !errors.Is(cause, errLeaderChangedDuringMove) {
		t.replicaMove.span.Fail(cause)
		t.replicaMove.span.End()
	}
	t.replicaMove = nil
}

// startLeaderTransferSpan starts the span of a leadership transfer.
func (t *eventTraces) startLeaderTransferSpan(to raftcore.ReplicaID) {
	t.leaderTransferSpan = t.cfg.Tracing.startSpan(trace.SpanTransfer, t.currentReplicaMoveContext()).Set(
		trace.Number(trace.AttrGroup, uint64(t.cfg.Group)), trace.Number(trace.AttrTerm, t.leaderTerm),
		trace.Number(trace.AttrTo, uint64(t.nodeOf(to))))
}

func (t *eventTraces) endLeaderTransferSpan(err error) {
	t.leaderTransferSpan.Fail(err)
	t.leaderTransferSpan.End()
	t.leaderTransferSpan = nil
}

// currentReplicaMoveContext returns the trace context of the replica move in progress, or the zero
// value.
func (t *eventTraces) currentReplicaMoveContext() trace.Context {
	if t.replicaMove == nil {
		return trace.Context{}
	}
	return t.replicaMove.span.At()
}

// startSnapshotSendSpan starts the span of an outgoing snapshot.
func (t *eventTraces) startSnapshotSendSpan(s *outgoingSnapshot, m *raftpb.Message) {
	s.span = t.cfg.Tracing.startSpan(trace.SpanSnapshot, t.currentReplicaMoveContext()).Set(
		trace.Number(trace.AttrTo, uint64(s.node)), trace.Number(trace.AttrSnapshot, s.source.snapshotID)).
		Set(t.groupSpanAttrs(raftcore.Position{
			Index: raftcore.Index(m.GetSnapshot().GetMetadata().GetIndex()),
			Term:  m.GetTerm(),
		})...)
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

func (s *outgoingSnapshot) failSpan(cause error) {
	s.span.Fail(cause)
	s.span.End()
}

// startSnapshotReceiveSpan starts the span for receiving a snapshot. It is called only if the
// leader traces the transfer.
func (t *eventTraces) startSnapshotReceiveSpan(in *incomingSnapshot, u *RaftRPC) {
	in.span = t.cfg.Tracing.startSpan(trace.SpanSnapshotIn, u.Trace).Set(trace.Number(trace.AttrFrom, uint64(u.From)),
		trace.Number(trace.AttrSnapshot, in.key.snapshotID)).Set(t.groupSpanAttrs(in.key.lastIncluded)...)
}

// failSpan ends the receive span with an error. It accepts a nil receiver.
func (in *incomingSnapshot) failSpan(cause error) {
	if in != nil {
		in.span.Fail(cause)
		in.span.End()
	}
}

// startSnapshotInstallSpan ends the span for receiving a snapshot, and starts the span for
// installing it.
func (t *eventTraces) startSnapshotInstallSpan(in *incomingSnapshot) {
	if in == nil || in.span == nil {
		return
	}
	t.snapshotInstallSpan = t.cfg.Tracing.startSpan(trace.SpanInstall, in.span.Above()).Set(
		t.groupSpanAttrs(in.key.lastIncluded)...)
	in.span.End()
}

// withElectionTraceID appends a trace ID to the arguments of a log call. The ID is that of the
// election that made this replica leader. Nothing is appended if that election was not traced.
func (t *eventTraces) withElectionTraceID(args ...any) []any {
	if t.wonElectionTraceID == "" {
		return args
	}
	return append(args, "trace_id", t.wonElectionTraceID)
}
