package actors

import (
	"bytes"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/proto/trace"
	"github.com/multiraftd/multiraftd/raftcore"
)

// spanRecorder is a fake Tracer and Carrier that samples everything. It records all spans, and the
// trace contexts sent to each node.
type spanRecorder struct {
	spans        []*trace.Span
	endedSpans   []*trace.Span
	sentContexts map[raftcore.NodeID][]trace.Carried
	fixture      *fixture
}

func (r *spanRecorder) Start(name string, parent trace.Context) *trace.Span {
	id := trace.Context{TraceID: parent.TraceID, SpanID: [8]byte{byte(len(r.spans) + 1)}}
	if !parent.Valid() {
		id.TraceID = [16]byte{byte(len(r.spans) + 1)}
	}
	s := trace.New(name, id, parent.SpanID, time.Time{}, r)
	r.spans = append(r.spans, s)
	return s
}

func (r *spanRecorder) Ended(s *trace.Span) { r.endedSpans = append(r.endedSpans, s) }

func (r *spanRecorder) Carry(to raftcore.NodeID, env *raftv1.Envelope, contexts []trace.Carried) {
	for _, c := range contexts {
		c.Sending.End()
	}
	r.sentContexts[to] = append(r.sentContexts[to], contexts...)
	r.fixture.Send(to, env)
}

func newTracedFixture(t *testing.T) (*fixture, *spanRecorder) {
	rec := &spanRecorder{sentContexts: map[raftcore.NodeID][]trace.Carried{}}
	r := newFixtureWith(t, nil, func(c *ReplicaConfig) { c.Tracing = Tracing{Tracer: rec, Carrier: rec, Seed: "rig"} })
	rec.fixture = r
	return r, rec
}

// failuresOf returns the failure text of each ended span with the given name, or "" for a success.
func (r *spanRecorder) failuresOf(name string) (failures []string) {
	for _, s := range r.endedSpans {
		if s.Name == name {
			failures = append(failures, s.Failure)
		}
	}
	return failures
}

func (r *spanRecorder) openSpans() (names []string) {
	for _, s := range r.spans {
		if !slices.Contains(r.endedSpans, s) {
			names = append(names, s.Name)
		}
	}
	return names
}

// sampledProposal returns a traced proposal and its result.
func (r *spanRecorder) sampledProposal(t *testing.T, payload string) (*Propose, *proposalResult) {
	ms, rs := newProposals(t, payload)
	p := ms[0].(*Propose)
	p.MailboxSpan = r.Start(trace.SpanMailbox, r.Start(trace.SpanAppend, trace.Context{}).At())
	return p, rs[0]
}

func TestTraceSpansFailOnStepDown(t *testing.T) {
	r, rec := newTracedFixture(t)
	r.electAsLeader()
	p, res := rec.sampledProposal(t, "a")
	r.queueForReplica(p)

	app := requireOneMessage(t, r.runUntilIdle(), raftv1.MessageType_MESSAGE_TYPE_APPEND, 2)
	if len(rec.sentContexts[2]) < 2 || rec.sentContexts[2][len(rec.sentContexts[2])-1].Index != app.Entries[0].Index {
		t.Fatalf("trace contexts sent to node 2 = %v, want at least 2, the last for the appended entry",
			rec.sentContexts[2])
	}

	r.queueForReplica(newInboundMessages(2, &raftv1.Envelope{
		Type: raftv1.MessageType_MESSAGE_TYPE_HEARTBEAT,
		Term: app.Term + 1,
	}))
	r.runUntilIdle()
	if !res.completed || res.Err != ErrOutcomeUnknown {
		t.Fatalf("proposal after a step-down = %+v, want ErrOutcomeUnknown", res.ProposeResult)
	}

	for _, name := range []string{trace.SpanReplicate, trace.SpanCommit} {
		if f := rec.failuresOf(name); !slices.Contains(f, ErrOutcomeUnknown.Error()) {
			t.Errorf("errors of %s spans after a step-down = %q, want one with ErrOutcomeUnknown", name, f)
		}
	}

	for _, name := range rec.openSpans() {
		if name != trace.SpanAppend { // the caller owns the append span
			t.Errorf("span %s is still open after a step-down, want it ended", name)
		}
	}
}

func TestTraceEndsIfFollowerNeverAcks(t *testing.T) {
	r, rec := newTracedFixture(t)
	r.electAsLeader()
	p, _ := rec.sampledProposal(t, "a")
	r.queueForReplica(p)
	r.queueForReplica(newAppendAck(requireOneMessage(t, r.runUntilIdle(), raftv1.MessageType_MESSAGE_TYPE_APPEND, 2)))
	r.runUntilIdle()

	// There are two commit spans, because the no-op entry that starts the term is traced too.
	if f := rec.failuresOf(trace.SpanCommit); !slices.Equal(f, []string{"", ""}) {
		t.Fatalf("errors of commit spans = %q, want 2 spans without errors", f)
	}

	for range spanWaitElectionTimeoutsMax*ElectionTicksDefault + 1 {
		r.ticks.addTick()
		r.queueForReplica(ticksPending{}, newInboundMessages(2, &raftv1.Envelope{
			Type: raftv1.MessageType_MESSAGE_TYPE_HEARTBEAT_RESPONSE,
			Term: r.status().Term,
		}))
		r.runUntilIdle()
	}

	f := rec.failuresOf(trace.SpanReplicate)
	if !slices.Contains(f, errNotAcknowledged.Error()) || !slices.Contains(f, "") {
		t.Errorf("errors of replicate spans = %q, want both a success and errNotAcknowledged", f)
	}
	if r.replicaActor.traces.tracedEntries != nil {
		t.Error("entries are still traced after the span timeout, want none")
	}
}

func TestTraceStateIsBounded(t *testing.T) {
	r, rec := newTracedFixture(t)
	r.electAsLeader()
	for range tracedEntriesMax + 10 { // no follower acknowledges
		p, _ := rec.sampledProposal(t, "a")
		r.queueForReplica(p)
		r.runUntilIdle()
	}

	if n := len(r.replicaActor.traces.tracedEntries); n > tracedEntriesMax {
		t.Errorf("%d unacknowledged entries are traced, want at most %d", n, tracedEntriesMax)
	}

	var arrived []IncomingTracedEntry
	for i := range 3 * tracedWritesMax {
		arrived = append(arrived, IncomingTracedEntry{
			Index:       raftcore.Index(i),
			MailboxSpan: rec.Start(trace.SpanMailbox, trace.Context{}),
		})
	}

	r.replicaActor.traces.recordIncomingWriteTraces(arrived)
	if n := len(r.replicaActor.traces.incomingWrites); n != tracedWritesMax {
		t.Errorf("%d incoming writes are traced in one loop iteration, want %d", n, tracedWritesMax)
	}
}

func TestTraceEndsForRejectedProposal(t *testing.T) {
	r, rec := newTracedFixture(t)
	p, res := rec.sampledProposal(t, "a")
	r.queueForReplica(p)
	r.runUntilIdle()
	if !res.completed || res.Err == nil {
		t.Fatalf("proposal without a leader = %+v, want an error", res.ProposeResult)
	}
	if f := rec.failuresOf(trace.SpanPropose); len(f) != 1 || f[0] == "" {
		t.Errorf("errors of propose spans = %q, want 1 span with an error", f)
	}
}

func TestTraceNestsConfChangeInReplicaMove(t *testing.T) {
	r, rec := newTracedFixture(t)
	r.electAsLeader()
	members := map[raftcore.ReplicaID]raftcore.NodeID{1: 1, 2: 2, 3: 3, 4: 4}
	r.queueForReplica(&SetTargetMembership{raftcore.TargetMembership{ID: 9, Voters: members}})
	r.ticks.addTick()
	r.queueForReplica(ticksPending{})
	r.queueForReplica(newAppendAck(requireOneMessage(t, r.runUntilIdle(), raftv1.MessageType_MESSAGE_TYPE_APPEND, 2)))
	r.runUntilIdle()

	at := trace.Derive("rig", uint64(testGroupID), 9)
	i := slices.IndexFunc(rec.endedSpans, func(s *trace.Span) bool { return s.Name == trace.SpanMembership })
	if i < 0 || rec.endedSpans[i].Above() != at || rec.endedSpans[i].Failure != "" {
		t.Fatalf("ended spans = %v, want a successful membership span as a child of the replica move", rec.endedSpans)
	}
	if m := r.replicaActor.traces.replicaMove; m == nil || m.span.At() != at || m.span.Parent != [8]byte{} {
		t.Errorf("replica move trace = %+v, want root span %v", m, at)
	}

	commit := slices.IndexFunc(rec.endedSpans, func(s *trace.Span) bool {
		return s.Name == trace.SpanCommit && s.Above() == rec.endedSpans[i].At()
	})
	if commit < 0 {
		t.Error("the membership span has no child commit span")
	}
}

func TestDebugLogShowsRPCsWithTraceIDs(t *testing.T) {
	var out bytes.Buffer
	rec := &spanRecorder{sentContexts: map[raftcore.NodeID][]trace.Carried{}}
	r := newFixtureWith(t, nil, func(c *ReplicaConfig) {
		c.Tracing = Tracing{Tracer: rec, Carrier: rec}
		c.Logger = slog.New(slog.NewTextHandler(&out, &slog.HandlerOptions{Level: slog.LevelDebug}))
	})
	rec.fixture = r
	r.electAsLeader()

	term := r.status().Term
	in := newInboundMessages(2, &raftv1.Envelope{
		Type:    raftv1.MessageType_MESSAGE_TYPE_APPEND,
		Term:    term + 1,
		Index:   uint64(r.status().Last),
		LogTerm: term,
		Entries: []*raftv1.LogEntry{{Term: term + 1, Index: uint64(r.status().Last) + 1}},
	})

	at := trace.Context{TraceID: [16]byte{0xab}, SpanID: [8]byte{1}}
	in.TracedEntries = []IncomingTracedEntry{{
		Index:       r.status().Last + 1,
		MailboxSpan: rec.Start(trace.SpanMailbox, at),
	}}
	r.queueForReplica(in)
	r.runUntilIdle()

	for _, want := range []string{
		"msg=RequestVoteResponse", "pre_vote=true", "msg=AppendEntriesResponse", "success=true", "msg=AppendEntries ",
		"entries=1", "trace_id=" + at.ID(),
	} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("debug log lacks %q:\n%s", want, &out)
		}
	}
}

func TestTraceDisabledDoesNotAllocate(t *testing.T) {
	r := newFixture(t, nil)
	r.runUntilIdle()
	app := &raftpb.Message{Type: raftpb.MsgApp.Enum()}
	if per := testing.AllocsPerRun(100, func() {
		if r.replicaActor.traces.hasOpenTraces() && r.replicaActor.traces.traceContextsFor(app) != nil ||
			r.replicaActor.traces.pendingProposals != nil || r.replicaActor.traces.incomingWrites != nil {
			t.Error("replica has trace state with tracing disabled, want none")
		}
		r.replicaActor.traces.advanceTicks(1)
		r.replicaActor.traces.endProposeSpans()
		r.replicaActor.traces.clearIncomingWrites()
	}); per != 0 {
		t.Errorf("disabled tracing made %v allocations, want 0", per)
	}
}
