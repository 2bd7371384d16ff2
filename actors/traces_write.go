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

// Limits on one replica's tracing state. Writes beyond them proceed untraced.
const (
	tracedEntriesMax = 256 // maximum number of traced entries that wait for an acknowledgment
	// tracedWritesMax limits the traced writes in one Raft entry. It also limits the traced writes
	// that a follower accepts in one iteration of its event loop.
	tracedWritesMax = 64
	// spanWaitElectionTimeoutsMax is how long the spans of a committed entry stay open while some
	// member has not acknowledged it, in election timeouts.
	spanWaitElectionTimeoutsMax = 2
)

var (
	errNotAcknowledged = errors.New("the follower did not acknowledge the replicated data in time")
	errTooManyTraced   = errors.New("trace abandoned: too many sampled writes in flight")
)

// writeTraces creates the trace spans of the sampled writes that pass through a replica. The
// methods are called in this order:
//
//	leader:   startProposeSpan -> addPendingProposal -> matchProposalsToEntries
//	          -> startWriteSpans, startReplicateSpans -> recordAck -> startApplySpans
//	follower: recordIncomingWriteTraces -> startWriteSpans -> clearIncomingWrites
//
// While nothing is sampled, all fields are empty and callers skip the tracing work.
type writeTraces struct {
	*sharedState
	// pendingProposals holds the traced proposals of this event loop iteration. Their log index is
	// not known yet.
	pendingProposals []pendingProposalTrace
	tracedEntries    []*tracedEntry // ascending by index; nil if empty
	// Traced writes that the leader sent in this event loop iteration.
	incomingWrites    []incomingWriteTrace
	proposeSpansToEnd []*trace.Span // spans to end once the current Raft Ready is processed
}

type pendingProposalTrace struct {
	seq         uint64
	proposeSpan *trace.Span
}

type incomingWriteTrace struct {
	index  raftcore.Index
	parent trace.Context // the leader's span; parent of this write's local spans
}

// tracedEntry is a Raft entry that this leader proposed and that contains writes sampled for
// tracing.
type tracedEntry struct {
	position      raftcore.Position
	tracedAppends []tracedAppend
	// ackedReplicas lists the replicas that have stored the entry, in acknowledgment order.
	ackedReplicas    []raftcore.ReplicaID
	committed        bool
	ticksSinceCommit int
}

// tracedAppend is one sampled write in an entry. Each has its own trace.
type tracedAppend struct {
	parent        trace.Context
	commitSpan    *trace.Span
	followerSpans []followerSpan
}

type followerSpan struct {
	to   raftcore.ReplicaID
	span *trace.Span
}

// startProposeSpan ends the span for a proposal's wait in the mailbox, and starts the span for
// proposing it to Raft.
func (t *writeTraces) startProposeSpan(m *Propose) {
	m.MailboxSpan.End()
	m.proposeSpan = t.cfg.Tracing.startSpan(trace.SpanPropose, m.MailboxSpan.Above())
}

func (t *writeTraces) addPendingProposal(seq uint64, proposeSpan *trace.Span) {
	t.pendingProposals = append(t.pendingProposals, pendingProposalTrace{seq, proposeSpan})
}

// traceEntry starts tracing a Raft entry that holds no client appends, such as a membership change.
// The entry's spans become children of parent.
func (t *writeTraces) traceEntry(e *raftpb.Entry, parent trace.Context) {
	placed := &tracedEntry{position: raftcore.Position{Index: raftcore.Index(e.GetIndex()), Term: e.GetTerm()}}
	if t.findEntry(placed.position.Index) == nil {
		t.traceAppend(placed, parent)
		t.addEntry(placed)
	}
}

// traceAppend starts tracing a sampled write as part of the entry e. It starts the span that
// measures the time until the entry commits.
func (t *writeTraces) traceAppend(e *tracedEntry, parent trace.Context) {
	if len(e.tracedAppends) < tracedWritesMax {
		commit := t.cfg.Tracing.startSpan(trace.SpanCommit, parent)
		e.tracedAppends = append(e.tracedAppends, tracedAppend{
			parent:     parent,
			commitSpan: commit.Set(t.groupSpanAttrs(e.position)...),
		})
	}
}

func (t *writeTraces) addEntry(e *tracedEntry) {
	if len(e.tracedAppends) == 0 {
		return
	}
	if len(t.tracedEntries) >= tracedEntriesMax {
		t.tracedEntries[0].endSpans(errTooManyTraced)
		t.tracedEntries = slices.Delete(t.tracedEntries, 0, 1)
	}
	t.tracedEntries = append(t.tracedEntries, e)
}

// endProposeSpans ends the propose spans of the entries in the current Raft Ready. Call it after
// those entries have been sent to the LogWriter and to the peers.
func (t *writeTraces) endProposeSpans() {
	if t.proposeSpansToEnd == nil {
		return
	}
	for _, s := range t.proposeSpansToEnd {
		s.End()
	}
	t.proposeSpansToEnd = nil
}

func (t *writeTraces) findEntry(i raftcore.Index) *tracedEntry {
	for _, e := range t.tracedEntries {
		if e.position.Index == i {
			return e
		}
	}
	return nil
}

// startReplicateSpans starts a span for each sampled write in the MsgApp m, and returns the trace
// contexts to send with m. The follower's spans become children of these spans. An entry that is
// sent again keeps its original span.
func (t *writeTraces) startReplicateSpans(m *raftpb.Message) []trace.Carried {
	var contexts []trace.Carried
	to := raftcore.ReplicaID(m.GetTo())
	for _, sent := range m.GetEntries() {
		e := t.findEntry(raftcore.Index(sent.GetIndex()))
		if e == nil || e.position.Term != sent.GetTerm() {
			continue
		}

		for i := range e.tracedAppends {
			w := &e.tracedAppends[i]
			s := w.spanForFollower(to)
			if s == nil {
				s = t.cfg.Tracing.startSpan(trace.SpanReplicate, w.parent).Set(
					trace.Number(trace.AttrTo, uint64(t.nodeOf(to)))).Set(t.groupSpanAttrs(e.position)...)
				w.followerSpans = append(w.followerSpans, followerSpan{to, s})
			}

			contexts = append(contexts, trace.Carried{
				Index:   sent.GetIndex(),
				Context: s.At(),
				Sending: t.cfg.Tracing.startSpan(trace.SpanSend, s.At()),
			})
		}
	}
	return contexts
}

func (w *tracedAppend) spanForFollower(to raftcore.ReplicaID) *trace.Span {
	for _, m := range w.followerSpans {
		if m.to == to {
			return m.span
		}
	}
	return nil
}

// recordIncomingWriteTraces continues the traces of sampled writes that the leader has replicated
// to this follower. It ends the spans that measure their time in the mailbox. It keeps the leader's
// spans until the end of this event loop iteration, as parents for the follower's spans.
func (t *writeTraces) recordIncomingWriteTraces(all []IncomingTracedEntry) {
	for _, a := range all {
		a.MailboxSpan.End()
		if len(t.incomingWrites) < tracedWritesMax {
			t.incomingWrites = append(t.incomingWrites, incomingWriteTrace{a.Index, a.MailboxSpan.Above()})
		}
	}
}

// recordRaftRPCTrace remembers the trace context of an incoming RPC, as the parent for this
// replica's spans. The context is recorded under the log index of each entry in the RPC. A vote
// request has no entries, so its context is recorded under index 0.
func (t *writeTraces) recordRaftRPCTrace(u *RaftRPC) {
	if u.Append == nil {
		t.incomingWrites = append(t.incomingWrites, incomingWriteTrace{parent: u.Trace})
		return
	}

	for i := range u.Append.GetEntries() {
		if len(t.incomingWrites) < tracedWritesMax {
			t.incomingWrites = append(t.incomingWrites, incomingWriteTrace{
				raftcore.Index(u.Append.GetPrevLogIndex()) + 1 + raftcore.Index(i),
				u.Trace,
			})
		}
	}
}

func (t *writeTraces) clearIncomingWrites() {
	if t.incomingWrites != nil {
		t.incomingWrites = nil
	}
}

// recordAck records which traced entries a member has acknowledged, and ends their replicate spans.
func (t *writeTraces) recordAck(m *raftpb.Message) {
	if m.GetType() != raftpb.MsgAppResp || m.GetReject() || m.GetTerm() != t.leaderTerm {
		return
	}

	from := raftcore.ReplicaID(m.GetFrom())
	for _, e := range t.tracedEntries {
		if uint64(e.position.Index) > m.GetIndex() || slices.Contains(e.ackedReplicas, from) {
			continue
		}
		e.ackedReplicas = append(e.ackedReplicas, from)
		for i := range e.tracedAppends {
			e.tracedAppends[i].spanForFollower(from).End()
		}
	}

	t.removeEntries(t.isFullyReplicated)
}

// isFullyReplicated reports whether an entry is committed and all members have acknowledged it.
func (t *writeTraces) isFullyReplicated(e *tracedEntry) bool {
	for id := range t.appliedState.Members { // checks all members: the order does not matter
		if !slices.Contains(e.ackedReplicas, id) {
			return false
		}
	}
	return e.committed
}

// startApplySpans is called when an entry is applied. It ends the commit spans of the entry's
// sampled writes, and starts and returns their apply spans.
func (t *writeTraces) startApplySpans(at raftcore.Position) (applySpans []*trace.Span) {
	e := t.findEntry(at.Index)
	if e == nil || e.committed {
		return nil
	}
	if e.position.Term != at.Term { // another leader has overwritten the traced entry
		t.removeEntries(func(other *tracedEntry) bool { return other == e })
		return nil
	}

	e.committed = true
	quorum := trace.Text(trace.AttrQuorum, t.formatQuorumNodes(e.ackedReplicas))
	for i := range e.tracedAppends {
		w := &e.tracedAppends[i]
		w.commitSpan.Set(quorum).End()
		applySpans = append(applySpans, t.cfg.Tracing.startSpan(trace.SpanApply, w.parent))
	}

	t.removeEntries(t.isFullyReplicated)
	return applySpans
}

// formatQuorumNodes lists the nodes of the first majority of voters that acknowledged an entry. In
// a joint configuration, it considers the incoming voters.
func (t *writeTraces) formatQuorumNodes(acked []raftcore.ReplicaID) string {
	voters := t.appliedState.ConfState.GetVoters()
	var nodes []string
	for _, id := range acked {
		if slices.Contains(voters, uint64(id)) && len(nodes) < raftcore.QuorumSize(len(voters)) {
			nodes = append(nodes, strconv.FormatUint(uint64(t.nodeOf(id)), 10))
		}
	}
	return strings.Join(nodes, ",")
}

// advanceTicks ends the spans of entries that were committed long ago but that some member has
// still not acknowledged.
func (t *writeTraces) advanceTicks(ticks int) {
	if t.tracedEntries == nil {
		return
	}

	for _, e := range t.tracedEntries {
		if e.committed {
			e.ticksSinceCommit += ticks
		}
	}

	t.removeEntries(func(e *tracedEntry) bool {
		return e.ticksSinceCommit >= spanWaitElectionTimeoutsMax*t.cfg.ElectionTicks
	})
}

// endSpansOnQuiesce ends the spans of all traced entries when the Raft group quiesces. No more
// ticks will run, so the spans would never time out.
func (t *writeTraces) endSpansOnQuiesce() { t.removeEntries(func(*tracedEntry) bool { return true }) }

// removeEntries stops tracing the entries that match, and ends their spans.
func (t *writeTraces) removeEntries(match func(*tracedEntry) bool) {
	t.tracedEntries = slices.DeleteFunc(t.tracedEntries, func(e *tracedEntry) bool {
		if !match(e) {
			return false
		}
		e.endSpans(errNotAcknowledged)
		return true
	})
	if len(t.tracedEntries) == 0 {
		t.tracedEntries = nil
	}
}

// endSpans ends all open spans of the entry. A span whose operation has not finished is marked as
// failed with the error cause.
func (e *tracedEntry) endSpans(cause error) {
	for i := range e.tracedAppends {
		w := &e.tracedAppends[i]
		if !e.committed {
			w.commitSpan.Fail(cause)
			w.commitSpan.End()
		}

		for _, m := range w.followerSpans {
			if !slices.Contains(e.ackedReplicas, m.to) {
				m.span.Fail(cause)
			}
			m.span.End()
		}
	}
}

// traceIDLogArgs returns log arguments with the trace IDs of the sampled writes in m.
func (t *writeTraces) traceIDLogArgs(m *raftpb.Message) (args []any) {
	first := m.GetIndex() + 1
	last := m.GetIndex() + uint64(len(m.GetEntries()))
	for _, a := range t.incomingWrites {
		if i := uint64(a.index); i >= first && i <= last || i == 0 && len(m.GetEntries()) == 0 {
			args = append(args, "trace_id", a.parent.ID())
		}
	}
	return args
}
