package actors

import (
	"errors"
	"slices"
	"strconv"
	"strings"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/multiraftd/multiraftd/proto/trace"
	"github.com/multiraftd/multiraftd/raftcore"
)

// Limits of what one replica traces at once. Above them the oldest goes on untraced.
const (
	tracedEntriesMax = 256 // proposed and not acknowledged by all members
	tracedWritesMax  = 64  // sampled writes of one entry, and of what one turn receives
	tracedTimeouts   = 2   // election timeouts after which a committed entry is not waited for any more
)

var (
	errNotAcknowledged = errors.New("the follower did not acknowledge the replicated data in time")
	errTooManyTraced   = errors.New("trace abandoned: too many sampled writes in flight")
)

// writeTraces are the sampled writes that go through a replica:
//
//	leader:   takeTraced -> proposed -> place (now the index is known) -> carried, write -> noteAck -> apply
//	follower: arrive -> write -> endTurn
//
// All of it is empty, and no method is called, while nothing is sampled.
type writeTraces struct {
	*member
	pending []pendingTrace // proposed in this turn
	entries []*tracedEntry // ascending by index; nil = none
	arrived []arrivedTrace // in this turn, from the leader
	handing []*trace.Span  // proposals whose entry this flush hands out
}

type pendingTrace struct {
	seq       uint64
	proposing *trace.Span
}

type arrivedTrace struct {
	index raftcore.Index
	at    trace.Context // what the leader traces, below which all stands that happens here
}

// tracedEntry is an entry of this leader with sampled writes in it.
type tracedEntry struct {
	at     raftcore.Position
	writes []tracedAppend
	// acked are the replicas that have it durably, in the order in which this leader heard of it.
	acked     []raftcore.ReplicaID
	committed bool
	age       int // ticks since it was committed
}

// tracedAppend is one of those writes. Everything below it stands in its own trace.
type tracedAppend struct {
	of      trace.Context
	commit  *trace.Span
	members []replicating
}

type replicating struct {
	to   raftcore.ReplicaID
	span *trace.Span
}

// takeTraced ends a proposal's time in the mailbox.
func (t *writeTraces) takeTraced(m *Propose) {
	m.Wait.End()
	m.proposing = t.cfg.Tracing.start(trace.SpanPropose, m.Wait.Above())
}

func (t *writeTraces) proposed(seq uint64, proposing *trace.Span) {
	t.pending = append(t.pending, pendingTrace{seq, proposing})
}

// followOne traces an entry that is one operation's.
func (t *writeTraces) followOne(e *raftpb.Entry, of trace.Context) {
	placed := &tracedEntry{at: raftcore.Position{Index: raftcore.Index(e.GetIndex()), Term: e.GetTerm()}}
	if t.entry(placed.at.Index) == nil {
		t.follow(placed, of)
		t.add(placed)
	}
}

// follow traces one write of an entry from here on.
func (t *writeTraces) follow(e *tracedEntry, of trace.Context) {
	if len(e.writes) < tracedWritesMax {
		commit := t.cfg.Tracing.start(trace.SpanCommit, of)
		e.writes = append(e.writes, tracedAppend{of: of, commit: commit.Set(t.groupAttrs(e.at)...)})
	}
}

func (t *writeTraces) add(e *tracedEntry) {
	if len(e.writes) == 0 {
		return
	}
	if len(t.entries) >= tracedEntriesMax {
		t.entries[0].end(errTooManyTraced)
		t.entries = slices.Delete(t.entries, 0, 1)
	}
	t.entries = append(t.entries, e)
}

// handedOut ends the proposing of what the flush has given to the peers and to the disk.
func (t *writeTraces) handedOut() {
	if t.handing == nil {
		return
	}
	for _, s := range t.handing {
		s.End()
	}
	t.handing = nil
}

func (t *writeTraces) entry(i raftcore.Index) *tracedEntry {
	for _, e := range t.entries {
		if e.at.Index == i {
			return e
		}
	}
	return nil
}

// carried returns what goes beside an append: for each sampled write in it the span under which the member's stand.
// An entry that is sent again stays in the span that it had.
func (t *writeTraces) carried(m *raftpb.Message) []trace.Carried {
	var beside []trace.Carried
	to := raftcore.ReplicaID(m.GetTo())
	for _, sent := range m.GetEntries() {
		e := t.entry(raftcore.Index(sent.GetIndex()))
		if e == nil || e.at.Term != sent.GetTerm() {
			continue
		}
		for i := range e.writes {
			w := &e.writes[i]
			s := w.member(to)
			if s == nil {
				s = t.cfg.Tracing.start(trace.SpanReplicate, w.of).Set(trace.Number(trace.AttrTo, uint64(t.nodeOf(to)))).Set(t.groupAttrs(e.at)...)
				w.members = append(w.members, replicating{to, s})
			}
			beside = append(beside, trace.Carried{Index: sent.GetIndex(), Context: s.At(), Sending: t.cfg.Tracing.start(trace.SpanSend, s.At())})
		}
	}
	return beside
}

func (w *tracedAppend) member(to raftcore.ReplicaID) *trace.Span {
	for _, m := range w.members {
		if m.to == to {
			return m.span
		}
	}
	return nil
}

// arrive ends the time in the mailbox of what the leader traces.
func (t *writeTraces) arrive(all []Arrived) {
	for _, a := range all {
		a.Wait.End()
		if len(t.arrived) < tracedWritesMax {
			t.arrived = append(t.arrived, arrivedTrace{a.Index, a.Wait.Above()})
		}
	}
}

// arriveUnary does so for the request of a canonical RPC: its entries, or with index 0 its vote.
func (t *writeTraces) arriveUnary(u *Unary) {
	if u.Append == nil {
		t.arrived = append(t.arrived, arrivedTrace{at: u.Trace})
		return
	}
	for i := range u.Append.GetEntries() {
		if len(t.arrived) < tracedWritesMax {
			t.arrived = append(t.arrived, arrivedTrace{raftcore.Index(u.Append.GetPrevLogIndex()) + 1 + raftcore.Index(i), u.Trace})
		}
	}
}

func (t *writeTraces) endTurn() {
	if t.arrived != nil {
		t.arrived = nil
	}
}

// noteAck takes note of who has which entries, in the order in which the leader hears of it.
func (t *writeTraces) noteAck(m *raftpb.Message) {
	if m.GetType() != raftpb.MsgAppResp || m.GetReject() || m.GetTerm() != t.leading {
		return
	}
	from := raftcore.ReplicaID(m.GetFrom())
	for _, e := range t.entries {
		if uint64(e.at.Index) > m.GetIndex() || slices.Contains(e.acked, from) {
			continue
		}
		e.acked = append(e.acked, from)
		for i := range e.writes {
			e.writes[i].member(from).End()
		}
	}
	t.prune(t.settled)
}

// settled says that nothing more is to come of an entry: it is committed, and all members have it.
func (t *writeTraces) settled(e *tracedEntry) bool {
	for id := range t.state.Members { // all or not all: the order does not matter
		if !slices.Contains(e.acked, id) {
			return false
		}
	}
	return e.committed
}

// apply ends the wait for the quorum, and begins the applying of an entry's sampled writes.
func (t *writeTraces) apply(at raftcore.Position) (applying []*trace.Span) {
	e := t.entry(at.Index)
	if e == nil || e.committed {
		return nil
	}
	if e.at.Term != at.Term { // another leader's came to stand there
		t.prune(func(other *tracedEntry) bool { return other == e })
		return nil
	}
	e.committed = true
	quorum := trace.Text(trace.AttrQuorum, t.quorum(e.acked))
	for i := range e.writes {
		w := &e.writes[i]
		w.commit.Set(quorum).End()
		applying = append(applying, t.cfg.Tracing.start(trace.SpanApply, w.of))
	}
	t.prune(t.settled)
	return applying
}

// quorum names the nodes of the first voters that had an entry, as many as make a majority. In a joint membership
// they are of the one to be.
func (t *writeTraces) quorum(acked []raftcore.ReplicaID) string {
	voters := t.state.ConfState.GetVoters()
	var nodes []string
	for _, id := range acked {
		if slices.Contains(voters, uint64(id)) && len(nodes) < len(voters)/2+1 {
			nodes = append(nodes, strconv.FormatUint(uint64(t.nodeOf(id)), 10))
		}
	}
	return strings.Join(nodes, ",")
}

// age gives up waiting for members that do not acknowledge what is long committed.
func (t *writeTraces) age(ticks int) {
	if t.entries == nil {
		return
	}
	for _, e := range t.entries {
		if e.committed {
			e.age += ticks
		}
	}
	t.prune(func(e *tracedEntry) bool { return e.age >= tracedTimeouts*t.cfg.ElectionTicks })
}

// rest ends what is traced when the group goes quiet: no tick comes any more, and who is away is not waited for.
func (t *writeTraces) rest() { t.prune(func(*tracedEntry) bool { return true }) }

// prune ends the entries that match.
func (t *writeTraces) prune(match func(*tracedEntry) bool) {
	t.entries = slices.DeleteFunc(t.entries, func(e *tracedEntry) bool {
		if !match(e) {
			return false
		}
		e.end(errNotAcknowledged)
		return true
	})
	if len(t.entries) == 0 {
		t.entries = nil
	}
}

// end ends what has not ended.
func (e *tracedEntry) end(why error) {
	for i := range e.writes {
		w := &e.writes[i]
		if !e.committed {
			w.commit.Fail(why)
			w.commit.End()
		}
		for _, m := range w.members {
			if !slices.Contains(e.acked, m.to) {
				m.span.Fail(why)
			}
			m.span.End()
		}
	}
}

// ids are the traces of what a message holds.
func (t *writeTraces) ids(m *raftpb.Message) (args []any) {
	first, last := m.GetIndex()+1, m.GetIndex()+uint64(len(m.GetEntries()))
	for _, a := range t.arrived {
		if i := uint64(a.index); i >= first && i <= last || i == 0 && len(m.GetEntries()) == 0 {
			args = append(args, "trace_id", a.at.ID())
		}
	}
	return args
}
