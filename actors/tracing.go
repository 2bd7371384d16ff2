package actors

import (
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/proto/trace"
	"github.com/multiraftd/multiraftd/raftcore"
)

// Tracer begins spans. It observes and never decides: what it returns changes nothing but what is told of it.
type Tracer interface {
	// Start begins a span below parent. Without a parent a trace begins, if the tracer samples it. nil = not sampled.
	Start(name string, parent trace.Context) *trace.Span
}

// Carrier is a Sender that takes the contexts of sampled writes along beside a message.
type Carrier interface {
	Carry(to raftcore.NodeID, env *raftv1.Envelope, beside []trace.Carried)
}

// Tracing is what the actors trace with: both, or neither. Where nothing is sampled it costs one comparison per
// message, entry or write.
type Tracing struct {
	Tracer  Tracer
	Carrier Carrier
	// Seed tells this cluster's traces of moves from another's: their ids follow from it.
	Seed string
}

func (t Tracing) start(name string, parent trace.Context) *trace.Span {
	if t.Tracer == nil {
		return nil
	}
	return t.Tracer.Start(name, parent)
}

// tracedWrite is what is sampled in a Write: the spans that end when it is durable, and what its acknowledgement to
// the leader stands below, ascending by index.
type tracedWrite struct {
	spans   []*trace.Span
	answers []arrivedTrace
}

// beginFsync begins the one span of a commit, beside the first sampled write in it. Not below: Jaeger takes a span
// that links to its own parent for one without.
func (l *LogWriter) beginFsync(fsync *trace.Span, w *tracedWrite) *trace.Span {
	if fsync == nil {
		fsync = l.cfg.Tracing.start(trace.SpanFsync, w.spans[0].Above())
	}
	return fsync
}

// endFsync ends the span, and ties it and every sampled write in it together: those of other traces find it by the
// link.
func endFsync(fsync *trace.Span, ws []*Write, appends uint64) {
	for _, w := range ws {
		if w.traced == nil {
			continue
		}
		for _, s := range w.traced.spans {
			fsync.Link(s.At())
			s.Link(fsync.At())
		}
	}
	fsync.Set(trace.Number(trace.AttrSharedWrites, len(ws)), trace.Number(trace.AttrSharedAppends, appends))
	fsync.End()
	for _, w := range ws {
		if w.traced != nil {
			endAll(w.traced.spans)
		}
	}
}

// answers begins the spans of an answer to a leader or candidate: of what it is the first to acknowledge.
func (t Tracing) answers(w *tracedWrite, env *raftv1.Envelope) (beside []trace.Carried) {
	upTo := uint64(0) // a vote's
	switch env.GetType() {
	case raftv1.MessageType_MESSAGE_TYPE_APPEND_RESPONSE:
		if upTo = env.GetIndex(); env.GetReject() {
			return nil
		}
	case raftv1.MessageType_MESSAGE_TYPE_VOTE_RESPONSE, raftv1.MessageType_MESSAGE_TYPE_PRE_VOTE_RESPONSE:
	default:
		return nil
	}
	for len(w.answers) > 0 && uint64(w.answers[0].index) <= upTo {
		beside = append(beside, trace.Carried{Sending: t.start(trace.SpanAnswer, w.answers[0].at)})
		w.answers = w.answers[1:]
	}
	return beside
}

// traces are what is sampled of all that goes through a replica: writes, and what is rare.
type traces struct {
	*member
	writeTraces
	rareTraces
}

// connect gives the parts what they need.
func (t *traces) connect(m *member, s *steering) {
	t.member, t.writeTraces.member = m, m
	t.rareTraces = rareTraces{member: m, writes: &t.writeTraces, steering: s}
}

// active says whether messages must be looked at.
func (t *traces) active() bool {
	return t.entries != nil || t.election != nil || t.transfer != nil
}

// place finds the entries that the pending proposals were merged into: only a Ready tells their index.
func (t *traces) place(m *raftpb.Message) {
	for _, e := range m.GetEntries() {
		if e.GetType() != raftpb.EntryNormal && t.change != nil {
			t.followOne(e, t.change.At())
		}
		if len(t.pending) == 0 || e.GetType() != raftpb.EntryNormal || len(e.GetData()) == 0 {
			continue
		}
		entry, err := raftcore.DecodeEntry(e.GetData())
		if err != nil || entry.Origin != t.origin {
			continue
		}
		placed := &tracedEntry{at: raftcore.Position{Index: raftcore.Index(e.GetIndex()), Term: e.GetTerm()}}
		t.pending = slices.DeleteFunc(t.pending, func(p pendingTrace) bool {
			if p.seq < entry.FirstSeq || p.seq-entry.FirstSeq >= uint64(len(entry.Payloads)) {
				return false
			}
			p.proposing.Set(t.groupAttrs(placed.at)...).Set(trace.Number(trace.AttrMerged, len(entry.Payloads)))
			t.handing = append(t.handing, p.proposing)
			t.follow(placed, p.proposing.Above())
			return true
		})
		t.add(placed)
	}
	for _, p := range t.pending { // the log did not take them
		p.proposing.Fail(ErrOutcomeUnknown)
		p.proposing.End()
	}
	t.pending = nil
}

// beside returns what goes to a peer beside a message; nil = nothing.
func (t *traces) beside(m *raftpb.Message) []trace.Carried {
	switch m.GetType() {
	case raftpb.MsgApp:
		return t.carried(m)
	case raftpb.MsgPreVote:
		return t.asked(m)
	case raftpb.MsgTimeoutNow:
		if t.transfer != nil {
			return []trace.Carried{{Context: t.transfer.At()}}
		}
	}
	return nil
}

// write begins the writes of what is sampled in an append to the log; nil = nothing is.
func (t *traces) write(m *raftpb.Message) *tracedWrite {
	var w tracedWrite
	write := func(at trace.Context, e *raftpb.Entry) {
		pos := raftcore.Position{Index: raftcore.Index(e.GetIndex()), Term: e.GetTerm()}
		if s := t.cfg.Tracing.start(trace.SpanWrite, at); s != nil {
			w.spans = append(w.spans, s.Set(t.groupAttrs(pos)...))
		}
	}
	for _, e := range m.GetEntries() {
		if own := t.entry(raftcore.Index(e.GetIndex())); own != nil && own.at.Term == e.GetTerm() {
			for i := range own.writes {
				write(own.writes[i].of, e)
			}
		}
		for _, a := range t.arrived {
			if a.index == raftcore.Index(e.GetIndex()) {
				write(a.at, e)
				w.answers = append(w.answers, a)
			}
		}
	}
	t.vote(m, &w)
	if len(w.spans) == 0 {
		return nil
	}
	return &w
}

// noteAnswer takes note of what a peer says to what is traced.
func (t *traces) noteAnswer(m *raftpb.Message) {
	if t.entries != nil {
		t.noteAck(m)
	}
	e := t.election
	kind := m.GetType()
	if e == nil || kind != raftpb.MsgVoteResp && kind != raftpb.MsgPreVoteResp {
		return
	}
	for _, a := range e.asked {
		if uint64(a.to) == m.GetFrom() && a.preVote == (kind == raftpb.MsgPreVoteResp) {
			result := "granted"
			if m.GetReject() {
				result = "refused"
			}
			a.span.Set(trace.Text(trace.AttrResult, result)).End()
		}
	}
	e.asked = slices.DeleteFunc(e.asked, func(a asking) bool {
		return uint64(a.to) == m.GetFrom() && a.preVote == (kind == raftpb.MsgPreVoteResp)
	})
}

// lost ends all that is traced: the leader's term is over.
func (t *traces) lost(why error) {
	for _, p := range t.pending {
		p.proposing.Fail(why)
		p.proposing.End()
	}
	t.handedOut()
	for _, e := range t.entries {
		e.end(why)
	}
	t.pending, t.entries = nil, nil
	t.change.Fail(why)
	t.change.End()
	t.change = nil
	t.endMove(errLeaderGone)
}

func endAll(spans []*trace.Span) {
	for _, s := range spans {
		s.End()
	}
}

// withTrace adds the trace that a line of the log is about, if there is one.
func withTrace(s *trace.Span, args ...any) []any {
	if s == nil {
		return args
	}
	return append(args, "trace_id", s.At().ID())
}
