package actors

import (
	"errors"
	"fmt"
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/multiraftd/multiraftd/proto/trace"
	"github.com/multiraftd/multiraftd/raftcore"
)

// Rare events are traced too: elections, membership changes, moves, transfers of leadership and snapshots. Each is a trace of
// its own, but for what belongs to a move.

var (
	errNoAnswer   = errors.New("no response to the vote request before the election ended")
	errLeaderGone = errors.New("leadership changed during the replica move; the new leader continues the move")
)

// rareTraces are those that are under way; nil = none, or not sampled.
type rareTraces struct {
	*member
	writes   *writeTraces
	steering *steering

	won      string // id of the trace of the election that this replica has won last
	election *election
	change   *trace.Span // of a membership change that is proposed
	move     *move
	transfer *trace.Span
	install  *trace.Span // of a snapshot that is being put in force
}

// election is this replica's candidacy, from the first question for a pre-vote until it leads or follows.
type election struct {
	span  *trace.Span
	asked []asking
}

// asking is a vote that a member was asked for.
type asking struct {
	to      raftcore.ReplicaID
	preVote bool
	span    *trace.Span
}

// asked begins the asking of a member for its vote or pre-vote.
func (t *rareTraces) asked(m *raftpb.Message) []trace.Carried {
	e, kind := t.election, m.GetType()
	if e == nil || kind != raftpb.MsgVote && kind != raftpb.MsgPreVote {
		return nil
	}
	preVote := kind == raftpb.MsgPreVote
	s := t.cfg.Tracing.start(trace.SpanVote, e.span.At()).Set(trace.Number(trace.AttrTo, uint64(t.nodeOf(raftcore.ReplicaID(m.GetTo())))),
		trace.Text(trace.AttrPreVote, fmt.Sprint(preVote)), trace.Number(trace.AttrTerm, m.GetTerm()))
	e.asked = append(e.asked, asking{raftcore.ReplicaID(m.GetTo()), preVote, s})
	return []trace.Carried{{Context: s.At()}}
}

// elect follows this replica's role: what begins with a candidacy ends when it leads or follows.
func (t *rareTraces) elect(eff *raftcore.Effects) {
	st := t.core.Status()
	switch {
	case st.Role == raftcore.PreCandidate || st.Role == raftcore.Candidate:
		if t.election != nil {
			return
		}
		t.won = ""
		var parent trace.Context
		if i := slices.IndexFunc(t.writes.arrived, func(a arrivedTrace) bool { return a.index == 0 }); i >= 0 && st.Role == raftcore.Candidate {
			parent = t.writes.arrived[i].at // the leader that hands over asked for it
		}
		if s := t.cfg.Tracing.start(trace.SpanElection, parent); s != nil {
			t.election = &election{span: s.Set(trace.Number(trace.AttrGroup, uint64(t.cfg.Group)))}
		}
	case t.election == nil:
	case st.Role == raftcore.Leader:
		for _, e := range eff.Append.GetEntries() {
			if e.GetTerm() == st.Term && len(e.GetData()) == 0 {
				t.writes.followOne(e, t.election.span.At()) // with it committed the group has a leader that serves
			}
		}
		t.endElection("won", st.Term)
	default:
		t.endElection("lost", st.Term)
	}
}

func (t *rareTraces) endElection(result string, term uint64) {
	e := t.election
	t.election = nil
	for _, a := range e.asked {
		if result != "won" {
			a.span.Fail(errNoAnswer)
		}
		a.span.Set(trace.Text(trace.AttrResult, "not waited for")).End()
	}
	t.won = ""
	if result == "won" {
		t.won = e.span.At().ID()
	}
	e.span.Set(trace.Text(trace.AttrResult, result), trace.Number(trace.AttrTerm, term)).End()
}

// vote adds what makes a vote of this replica durable: its own as a candidate, or the answer to one.
func (t *rareTraces) vote(m *raftpb.Message, w *tracedWrite) {
	for _, resp := range m.GetResponses() {
		switch resp.GetType() {
		case raftpb.MsgVote:
			if e := t.election; e != nil && len(w.spans) == 0 {
				w.spans = append(w.spans, t.cfg.Tracing.start(trace.SpanWrite, e.span.At()).Set(trace.Number(trace.AttrTerm, m.GetTerm())))
			}
		case raftpb.MsgVoteResp, raftpb.MsgPreVoteResp:
			for _, a := range t.writes.arrived {
				if a.index == 0 && !slices.ContainsFunc(w.answers, func(other arrivedTrace) bool { return other == a }) {
					w.spans = append(w.spans, t.cfg.Tracing.start(trace.SpanWrite, a.at).Set(trace.Number(trace.AttrTerm, m.GetTerm())))
					w.answers = slices.Insert(w.answers, 0, a)
				}
			}
		}
	}
}

// move is a group's way to a target that metadata set. Its ids follow from the target, so that all who lead on the way
// work on one trace; whoever leads at the end has its root.
type move struct {
	target uint64
	span   *trace.Span
}

// moveAt is the root of a target's trace.
func (t *rareTraces) moveAt(target uint64) trace.Context {
	return trace.Derive(t.cfg.Tracing.Seed, uint64(t.cfg.Group), target)
}

// changing begins the trace of a membership change that has been proposed, below the move that it is part of.
func (t *rareTraces) changing(change *raftpb.ConfChangeV2) {
	if t.cfg.Tracing.Tracer == nil {
		return
	}
	var parent trace.Context
	if t.steering.target.ID != 0 && len(t.steering.target.Voters) > 0 {
		parent = t.moveAt(t.steering.target.ID)
		if t.move == nil || t.move.target != t.steering.target.ID {
			t.endMove(errLeaderGone)
			s := t.cfg.Tracing.start(trace.SpanMove, parent)
			s.Context, s.Parent = parent, [8]byte{}
			t.move = &move{t.steering.target.ID, s.Set(trace.Number(trace.AttrGroup, uint64(t.cfg.Group)), trace.Number(trace.AttrTarget, t.steering.target.ID))}
		}
	}
	t.change.Fail(ErrOutcomeUnknown) // one before it that was refused without a word
	t.change.End()
	t.change = t.cfg.Tracing.start(trace.SpanMembership, parent).Set(trace.Number(trace.AttrGroup, uint64(t.cfg.Group)),
		trace.Number(trace.AttrTarget, t.steering.target.ID), trace.Text(trace.AttrChange, raftpb.ConfChangesToString(change.GetChanges())))
}

// changed ends it: the change is applied here.
func (t *rareTraces) changed(cs *raftpb.ConfState) {
	if t.change == nil {
		return
	}
	t.change.Set(trace.Text(trace.AttrResult, fmt.Sprintf("voters %v learners %v outgoing %v", cs.GetVoters(), cs.GetLearners(), cs.GetVotersOutgoing()))).End()
	t.change = nil
}

// reached ends the move when the group is where it should be.
func (t *rareTraces) reached() {
	m := t.move
	if m.target == t.steering.target.ID && t.core.FollowedTarget() >= m.target && t.steering.target.Reached(t.state.ConfState) {
		m.span.End()
		t.move = nil
	} else if m.target != t.steering.target.ID {
		t.endMove(errors.New("superseded by a newer replica move"))
	}
}

// endMove gives up the root of a move; nil has none. Another leader ends it.
func (t *rareTraces) endMove(why error) {
	if t.move == nil {
		return
	}
	if !errors.Is(why, errLeaderGone) {
		t.move.span.Fail(why)
		t.move.span.End()
	}
	t.move = nil
}

// transferring begins the trace of a transfer of leadership.
func (t *rareTraces) transferring(to raftcore.ReplicaID) {
	t.transfer = t.cfg.Tracing.start(trace.SpanTransfer, t.moving()).Set(
		trace.Number(trace.AttrGroup, uint64(t.cfg.Group)), trace.Number(trace.AttrTerm, t.leading), trace.Number(trace.AttrTo, uint64(t.nodeOf(to))))
}

func (t *rareTraces) transferred(err error) {
	t.transfer.Fail(err)
	t.transfer.End()
	t.transfer = nil
}

// moving is the move that what this leader does is part of.
func (t *rareTraces) moving() trace.Context {
	if t.move == nil {
		return trace.Context{}
	}
	return t.move.span.At()
}

// sending begins the trace of a snapshot that goes to a member.
func (t *rareTraces) sending(s *sending, m *raftpb.Message) {
	s.span = t.cfg.Tracing.start(trace.SpanSnapshot, t.moving()).Set(trace.Number(trace.AttrTo, uint64(s.node)), trace.Number(trace.AttrSnapshot, s.source.id)).
		Set(t.groupAttrs(raftcore.Position{Index: raftcore.Index(m.GetSnapshot().GetMetadata().GetIndex()), Term: m.GetTerm()})...)
	s.source.traced = s.span.At()
}

// answered ends it with what the receiver said.
func (s *sending) answered(m *snapshotEnded) {
	if m.err != nil {
		s.end(m.err)
	} else if !m.resp.GetSuccess() {
		s.end(ErrSnapshotCancelled)
	}
	s.span.Set(trace.Number(trace.AttrChunks, s.source.chunks.Load())).End()
}

func (s *sending) end(why error) {
	s.span.Fail(why)
	s.span.End()
}

// receiving begins the receiving of a snapshot whose sender traces it.
func (t *rareTraces) receiving(in *incoming, u *Unary) {
	in.span = t.cfg.Tracing.start(trace.SpanSnapshotIn, u.Trace).Set(trace.Number(trace.AttrFrom, uint64(u.From)), trace.Number(trace.AttrSnapshot, in.key.id)).Set(t.groupAttrs(in.key.at)...)
}

// end ends the receiving; nil is none.
func (in *incoming) end(why error) {
	if in != nil {
		in.span.Fail(why)
		in.span.End()
	}
}

// installing ends the receiving of what has arrived, and begins the putting in force.
func (t *rareTraces) installing(in *incoming) {
	if in == nil || in.span == nil {
		return
	}
	t.install = t.cfg.Tracing.start(trace.SpanInstall, in.span.Above()).Set(t.groupAttrs(in.key.at)...)
	in.span.End()
}

// asWinner is withTrace for a leader and the election that it has won.
func (t *rareTraces) asWinner(args ...any) []any {
	if t.won == "" {
		return args
	}
	return append(args, "trace_id", t.won)
}
