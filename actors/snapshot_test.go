package actors

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// smallLogLimits retains so few entries that a follower which misses some needs a snapshot.
var smallLogLimits = LogRetention{Entries: 8, Bytes: 1 << 20}

func makePayloads(prefix string, n, paddingBytes int) []string {
	all := make([]string, n)
	for i := range all {
		all[i] = fmt.Sprintf("%s%d", prefix, i) + strings.Repeat(".", paddingBytes)
	}
	return all
}

// newGroupNeedingSnapshot returns a Raft group in which node 3 needs a snapshot. Node 3 was
// isolated until the leader had truncated the entries that it missed. Each missed payload is padded
// with paddingBytes.
func newGroupNeedingSnapshot(t *testing.T, paddingBytes int) *testRaftGroup {
	t.Helper()
	g := newTestRaftGroup(t, smallLogLimits)
	g.propose(makePayloads("before", 3, 0)...)
	g.tick(2) // a heartbeat carries the commit index
	g.isolatedNodes[3] = true
	g.propose(makePayloads("after", 30, paddingBytes)...)
	g.tick(30) // node 1 notices that node 3 is down and stops streaming entries to it
	if n := len(g.snapshotStreams); n != 0 {
		t.Fatalf("leader started %d snapshots to an isolated node, want 0", n)
	}

	g.isolatedNodes[3] = false
	return g
}

func (g *testRaftGroup) wantCaughtUp(id raftcore.NodeID) {
	g.t.Helper()
	g.propose("more")
	g.tickUntil(fmt.Sprintf("node %d is caught up", id), func() bool {
		a := g.nodes[1].status()
		b := g.nodes[id].status()
		return a.Applied == b.Applied && a.Hash == b.Hash && b.Leader == 1
	})

	if want, got := g.nodes[1].stateMachine.payloads, g.nodes[id].stateMachine.payloads; !slices.Equal(want, got) {
		g.t.Fatalf("node %d applied %d payloads, want the same %d payloads as node 1", id, len(got), len(want))
	}
	if c := &g.nodes[1].counters; c.SnapshotsAnnounced.Load() != c.SnapshotsSent.Load()+c.SnapshotsFailed.Load() {
		g.t.Fatalf("%d snapshots started, %d sent and %d failed, want started = sent + failed",
			c.SnapshotsAnnounced.Load(), c.SnapshotsSent.Load(), c.SnapshotsFailed.Load())
	}
}

// wantOnlyOneDataCopy checks that the node stores only one copy of the replica's data. The
// replica's keys contain a generation number, which each installed snapshot increments. The
// generation must equal want, and no keys of the previous or next generation may remain.
func (m *testNode) wantOnlyOneDataCopy(want uint64) {
	m.group.t.Helper()
	v, err := m.kv.View()
	if err != nil {
		m.group.t.Fatal(err)
	}

	gen, err := store.CurrentKeyGeneration(v, testGroupID)
	if err != nil || gen != want {
		m.group.t.Fatalf("CurrentKeyGeneration() = %d, %v, want %d", gen, err, want)
	}

	for _, other := range []uint64{gen - 1, gen + 1} {
		lo := store.StateMachineKeyPrefix(testGroupID, other)
		hi := store.StateMachineKeyPrefix(testGroupID, other)
		lo[len(lo)-1] = 0
		hi[len(hi)-1] = 255

		if err := v.Scan(lo, hi, false, func(key, _ []byte) bool {
			m.group.t.Errorf("key %x of generation %d is still stored, want only generation %d", key, other, gen)
			return true
		}); err != nil {
			m.group.t.Fatal(err)
		}
	}

	if err := v.Close(); err != nil {
		m.group.t.Fatal(err)
	}
}

func TestSnapshotCatchesUpLaggingFollower(t *testing.T) {
	g := newGroupNeedingSnapshot(t, 100<<10)
	if s := g.nodes[1].status(); g.nodes[1].counters.Discarded.Load() == 0 {
		t.Fatalf("leader truncated no log entries, want at least 1; status %+v", s)
	}

	before := g.nodes[3].status()
	c := g.awaitSnapshot()
	resp := c.sendRemainingChunks()
	if !resp.GetSuccess() || resp.GetMatchIndex() != c.baseRequest.GetLastIncludedIndex() || c.nextChunk < 2 {
		t.Fatalf("snapshot response = %v at chunk %d, want success with match index %d at chunk 2 or later",
			resp, c.nextChunk, c.baseRequest.GetLastIncludedIndex())
	}

	after := g.nodes[3].status()
	if after.Applied <= before.Applied || after.Commit < raftcore.Index(resp.GetMatchIndex()) {
		t.Fatalf("want the snapshot to advance the applied index and commit index %d:\nbefore %+v\nafter  %+v",
			resp.GetMatchIndex(), before, after)
	}

	g.wantCaughtUp(3)
	g.nodes[3].wantOnlyOneDataCopy(2)
	if n := len(g.snapshotStreams); n != 1 {
		t.Fatalf("leader started %d snapshots, want 1", n)
	}

	g.nodes[3].crash()
	g.wantCaughtUp(3)
}

func TestSnapshotInitializesEmptyReplica(t *testing.T) {
	g := newTestRaftGroup(t, smallLogLimits)
	g.propose(makePayloads("x", 5, 100<<10)...)
	b := new(store.Batch)
	store.PutJoiningReplica(b, testGroupID, 4)

	joiner := g.addNode(4, b)
	g.tick(100)
	if st := joiner.status(); st.Role != raftcore.Follower || st.Term != 0 {
		t.Fatalf("status before any message: got %+v, want a follower in term 0", st)
	}

	g.nodes[1].queueForReplica(&SetTargetMembership{
		Target: raftcore.TargetMembership{
			ID:       1,
			Voters:   map[raftcore.ReplicaID]raftcore.NodeID{1: 1, 2: 2, 3: 3},
			Learners: map[raftcore.ReplicaID]raftcore.NodeID{4: 4},
		},
	})

	resp := g.awaitSnapshot().sendRemainingChunks()
	if !resp.GetSuccess() {
		t.Fatalf("snapshot to an empty replica = %v, want success", resp)
	}

	g.wantCaughtUp(4)
	joiner.wantOnlyOneDataCopy(2)
	if st := joiner.status(); !slices.Equal(st.Learners, []raftcore.NodeID{4}) || len(st.Voters) != 3 {
		t.Fatalf("status after the snapshot = %+v, want 3 voters and learner 4", st)
	}

	joiner.crash()
	g.wantCaughtUp(4)
}

func TestSnapshotResumesAtNextOffset(t *testing.T) {
	g := newGroupNeedingSnapshot(t, 400<<10)
	c := g.awaitSnapshot()
	for range 3 {
		if a := c.sendNextChunk(); a.Err != nil || a.Snapshot != nil {
			t.Fatalf("non-final snapshot chunk = %+v, want no error and no response", a)
		}
	}

	where := c.offset
	data, _, err := c.source.Chunk(0)
	if err != nil {
		t.Fatal(err)
	}

	for name, offset := range map[string]uint64{
		"a chunk that came before": where - uint64(len(data)),
		"one too far":              where + 1,
	} {
		a := c.sendChunk(offset, data, false)
		if a.Err != nil || a.Snapshot == nil || a.Snapshot.GetSuccess() || a.Snapshot.GetNextOffset() != where {
			t.Fatalf("out-of-order snapshot chunk (%s) = %+v, want a rejection with next offset %d", name, a, where)
		}
	}

	if a := c.sendChunk(where, nil, false); a.Err != nil || a.Snapshot != nil {
		t.Fatalf("empty snapshot chunk at the expected offset = %+v, want no error and no response", a)
	}
	if resp := c.sendRemainingChunks(); !resp.GetSuccess() {
		t.Fatalf("resumed snapshot = %v, want success", resp)
	}

	g.wantCaughtUp(3)
	if n := g.nodes[3].counters.SnapshotsBegun.Load(); n != 1 {
		t.Fatalf("SnapshotsBegun after a resumed snapshot = %d, want 1", n)
	}
}

func TestSnapshotFinalResponseCanBeRepeated(t *testing.T) {
	g := newGroupNeedingSnapshot(t, 10)
	c := g.awaitSnapshot()
	a := c.sendNextChunk()
	for a.Err == nil && a.Snapshot == nil {
		a = c.sendNextChunk()
	}

	if !a.Snapshot.GetSuccess() {
		t.Fatalf("final snapshot chunk = %+v, want success", a)
	}

	end := c.baseRequest.GetLastIncludedIndex()
	if again := c.sendChunk(0, nil, false); !again.Snapshot.GetSuccess() || again.Snapshot.GetMatchIndex() < end {
		t.Fatalf("chunk repeated after the install = %+v, want success with a match index of at least %d", again, end)
	}

	c.endTransfer(a)
	g.wantCaughtUp(3)
}

func TestSnapshotChunkResentAfterBadChecksum(t *testing.T) {
	g := newGroupNeedingSnapshot(t, 400<<10)
	c := g.awaitSnapshot()
	c.sendNextChunk()
	g.modifyChunk = func(_ *snapshotStream, req *raftv1.InstallSnapshotRequest) { req.Data[len(req.Data)/2] ^= 4 }
	if a := c.sendNextChunk(); !errors.Is(a.Err, ErrSnapshotChecksum) {
		t.Fatalf("snapshot chunk with a flipped bit = %+v, want ErrSnapshotChecksum", a)
	}

	g.modifyChunk = nil
	if resp := c.sendRemainingChunks(); !resp.GetSuccess() {
		t.Fatalf("snapshot after resending the corrupt chunk = %v, want success", resp)
	}
	g.wantCaughtUp(3)
}

func TestSnapshotWithInvalidContentIsDropped(t *testing.T) {
	g := newGroupNeedingSnapshot(t, 10)
	before := *g.nodes[3].status()
	c := g.awaitSnapshot()
	g.modifyChunk = func(_ *snapshotStream, req *raftv1.InstallSnapshotRequest) {
		req.Data = req.Data[:len(req.Data)-1]
		req.Checksum = SnapshotChecksum(req.Data)
	}
	if c.sendRemainingChunks() != nil || g.nodes[3].counters.SnapshotsInstalled.Load() != 0 {
		t.Fatal("a snapshot with a truncated record was installed or got a response, want an error")
	}
	if after := g.nodes[3].status(); after.Applied != before.Applied || after.Hash != before.Hash {
		t.Fatalf("an invalid snapshot changed the applied index or hash:\ngot  %+v\nwant %+v", after, before)
	}

	g.nodes[3].wantOnlyOneDataCopy(1)
	g.modifyChunk = nil

	// Raft learns of the failure and retries.
	if resp := g.awaitSnapshot().sendRemainingChunks(); !resp.GetSuccess() {
		t.Fatalf("snapshot retry after invalid content = %v, want success", resp)
	}
	g.wantCaughtUp(3)
}

func TestSnapshotInvalidRequestStoresNothing(t *testing.T) {
	g := newGroupNeedingSnapshot(t, 10)
	c := g.awaitSnapshot()
	for name, row := range map[string]struct {
		spoil func(*raftv1.InstallSnapshotRequest)
		want  raftcore.Reason
	}{
		"for another replica": {func(r *raftv1.InstallSnapshotRequest) { r.Header.ToReplica = 2 },
			raftcore.ReasonWrongRecipient},
		"from an unknown peer": {func(r *raftv1.InstallSnapshotRequest) {
			r.Header.FromReplica = 9
			r.LeaderId = 9
		}, raftcore.ReasonWrongSenderNode},
		"from another node's": {func(r *raftv1.InstallSnapshotRequest) {
			r.Header.FromReplica = 2
			r.LeaderId = 2
		}, raftcore.ReasonWrongSenderNode},
		"a leader by another name": {func(r *raftv1.InstallSnapshotRequest) { r.LeaderId = 2 },
			raftcore.ReasonSenderIDMismatch},
		"term 0": {func(r *raftv1.InstallSnapshotRequest) { r.Term = 0 },
			raftcore.ReasonInvalidTerm},
		"a term that kills a group": {func(r *raftv1.InstallSnapshotRequest) { r.Term = 1 << 60 },
			raftcore.ReasonInvalidTerm},
		"without a membership": {func(r *raftv1.InstallSnapshotRequest) { r.ConfState = nil },
			raftcore.ReasonInvalidConfState},
		"an entry of a later term": {func(r *raftv1.InstallSnapshotRequest) { r.LastIncludedTerm = r.Term + 1 },
			raftcore.ReasonInvalidSnapshot},
		"without a position": {func(r *raftv1.InstallSnapshotRequest) { r.LastIncludedIndex = 0 },
			raftcore.ReasonInvalidSnapshot},
		"an entry of an older term": {func(r *raftv1.InstallSnapshotRequest) { r.LastIncludedTerm = 1 },
			raftcore.ReasonConflictsWithCommitted},
		"a membership without sense": {func(r *raftv1.InstallSnapshotRequest) { r.ConfState.Learners = []uint64{1} },
			raftcore.ReasonInvalidConfState},
	} {
		c.baseRequest = nil
		g.modifyChunk = func(_ *snapshotStream, req *raftv1.InstallSnapshotRequest) { row.spoil(req) }
		open, err := c.source.Open()
		if err != nil {
			t.Fatal(err)
		}

		c.baseRequest = open
		var refusal *raftcore.RejectionError
		if a := c.sendChunk(0, []byte("x"), false); !errors.As(a.Err, &refusal) || refusal.Reason != row.want {
			t.Errorf("InstallSnapshot(%s) = %+v, want rejection %v", name, a, row.want)
		}
	}

	g.modifyChunk = nil
	if a := c.sendChunk(0, make([]byte, SnapshotChunkBytesMax+1), false); !errors.Is(a.Err, ErrSnapshotChunkTooLarge) {
		t.Fatalf("InstallSnapshot(oversized chunk) = %+v, want ErrSnapshotChunkTooLarge", a)
	}
	if n := g.nodes[3].counters.SnapshotsBegun.Load(); n != 0 {
		t.Fatalf("SnapshotsBegun after invalid requests = %d, want 0", n)
	}
}

// advanceTermOfNode3 sends node 3 an append from a later term, and returns that term.
func (g *testRaftGroup) advanceTermOfNode3() uint64 {
	term := g.nodes[3].status().Term + 3
	g.nodes[3].queueForReplica(&InboundMessages{
		From: 2,
		Envelopes: []*raftv1.Envelope{{GroupId: uint64(testGroupID), FromReplica: 2, ToReplica: 3,
			Type: raftv1.MessageType_MESSAGE_TYPE_APPEND, Term: term, Index: 1, LogTerm: 1, Commit: 1}},
	})
	return term
}

func TestSnapshotFromStaleLeaderIsRejected(t *testing.T) {
	g := newGroupNeedingSnapshot(t, 400<<10)
	c := g.awaitSnapshot()
	c.sendNextChunk()
	term := g.advanceTermOfNode3()
	g.runUntilIdle()
	if a := c.sendNextChunk(); a.Err != nil || a.Snapshot.GetSuccess() || a.Snapshot.GetTerm() != term {
		t.Fatalf("snapshot chunk from a stale leader = %+v, want a rejection with term %d", a, term)
	}
	if n := g.nodes[3].counters.SnapshotsInstalled.Load(); n != 0 {
		t.Fatalf("follower installed %d snapshots from a stale leader, want 0", n)
	}
}

// A fully received snapshot must be dropped if Raft ignores it. Raft ignores it here because the
// receiver moves to a higher term while the last chunk is being written.
func TestSnapshotIgnoredByRaftIsDropped(t *testing.T) {
	g := newGroupNeedingSnapshot(t, 10)
	c := g.awaitSnapshot()
	term := uint64(0)
	g.onChunkStaged = func() { term = g.advanceTermOfNode3() }

	a := c.sendNextChunk()
	g.onChunkStaged = nil
	if a.Err != nil || a.Snapshot.GetSuccess() || a.Snapshot.GetTerm() != term || !c.sentLastChunk {
		t.Fatalf("snapshot chunk during a term change = %+v (final: %t), want the final chunk rejected with term %d",
			a, c.sentLastChunk, term)
	}

	m := g.nodes[3]
	if m.counters.SnapshotsDropped.Load() != 1 || m.counters.SnapshotsInstalled.Load() != 0 || m.status().Applied > 6 {
		t.Fatalf("%d snapshots dropped, %d installed, status %+v, want 1, 0 and applied index at most 6",
			m.counters.SnapshotsDropped.Load(), m.counters.SnapshotsInstalled.Load(), m.status())
	}

	m.wantOnlyOneDataCopy(1)
	c.endTransfer(a)
	if s := g.nodes[1].status(); s.Role == raftcore.Leader {
		t.Fatalf("leader did not step down after seeing term %d: %+v", term, s)
	}
}

func TestPartialSnapshotDeletedOnRestart(t *testing.T) {
	g := newGroupNeedingSnapshot(t, 400<<10)
	c := g.awaitSnapshot()
	c.sendNextChunk()
	c.sendNextChunk()
	g.nodes[3].crash()
	g.nodes[3].wantOnlyOneDataCopy(1)

	a := c.sendNextChunk()
	if a.Err != nil || a.Snapshot == nil || a.Snapshot.GetNextOffset() != 0 || a.Snapshot.GetSuccess() {
		t.Fatalf("snapshot chunk after the follower restarted = %+v, want a rejection with next offset 0", a)
	}

	c.nextChunk = 0
	c.offset = 0
	if resp := c.sendRemainingChunks(); !resp.GetSuccess() {
		t.Fatalf("snapshot resent from offset 0 = %v, want success", resp)
	}

	g.wantCaughtUp(3)
	g.nodes[3].wantOnlyOneDataCopy(2)
}

func TestSnapshotTimesOutOnSenderAndReceiver(t *testing.T) {
	g := newGroupNeedingSnapshot(t, 400<<10)
	c := g.awaitSnapshot()
	c.sendNextChunk()
	g.tick(snapshotIdleElectionTimeouts*ElectionTicksDefault + 5)
	if n := g.nodes[1].counters.SnapshotsFailed.Load(); n != 1 {
		t.Fatalf("leader's SnapshotsFailed after the idle timeout = %d, want 1", n)
	}
	if n := g.nodes[3].counters.SnapshotsDropped.Load(); n != 1 {
		t.Fatalf("follower's SnapshotsDropped after the idle timeout = %d, want 1", n)
	}

	g.nodes[3].wantOnlyOneDataCopy(1)
	a := c.sendNextChunk()
	if !errors.Is(a.Err, ErrSnapshotCancelled) {
		t.Fatalf("snapshot chunk after the idle timeout = %+v, want ErrSnapshotCancelled", a)
	}

	c.endTransfer(a) // report a late result for the transfer that timed out
	if resp := g.awaitSnapshot().sendRemainingChunks(); !resp.GetSuccess() {
		t.Fatalf("snapshot retry after a timeout = %v, want success", resp)
	}
	g.wantCaughtUp(3)
}

func TestSnapshotResultIsReportedOnce(t *testing.T) {
	g := newGroupNeedingSnapshot(t, 10)
	c := g.awaitSnapshot()
	c.endTransfer(RaftRPCResponse{Err: errors.New("planted")})
	c.source.Ended(nil, errors.New("planted again"))
	g.tick(snapshotRetryTicks)

	d := g.awaitSnapshot()
	c.source.Ended(&raftv1.InstallSnapshotResponse{Success: true, Term: 1, MatchIndex: 1}, nil)
	g.runUntilIdle()
	if n := g.nodes[1].counters.SnapshotsFailed.Load(); n != 1 {
		t.Fatalf("SnapshotsFailed after 3 results for one transfer = %d, want 1", n)
	}
	if resp := d.sendRemainingChunks(); !resp.GetSuccess() {
		t.Fatalf("snapshot retry after a failure = %v, want success", resp)
	}
	g.wantCaughtUp(3)
}

func TestSnapshotCanceledOnStepDown(t *testing.T) {
	g := newGroupNeedingSnapshot(t, 400<<10)
	c := g.awaitSnapshot()
	c.sendNextChunk()
	g.isolatedNodes[1] = true
	g.tickUntil("node 1 has lost its leadership", func() bool { return g.nodes[1].status().Role != raftcore.Leader })
	if a := c.sendNextChunk(); !errors.Is(a.Err, ErrSnapshotCancelled) {
		t.Fatalf("snapshot chunk after a step-down = %+v, want ErrSnapshotCancelled", a)
	}
}

// A follower must reject a MsgSnap sent as an ordinary Raft message, without the snapshot's data.
func TestSnapshotMessageWithoutDataIsRejected(t *testing.T) {
	g := newGroupNeedingSnapshot(t, 10)
	c := g.awaitSnapshot()
	open, err := c.source.Open()
	if err != nil {
		t.Fatal(err)
	}

	env := raftcore.ToEnvelope(testGroupID, &raftpb.Message{
		Type: raftpb.MsgSnap.Enum(),
		From: new(uint64(1)),
		To:   new(uint64(3)),
		Term: new(open.GetTerm()),
		Snapshot: &raftpb.Snapshot{
			Metadata: &raftpb.SnapshotMetadata{
				Index:     new(open.GetLastIncludedIndex()),
				Term:      new(open.GetLastIncludedTerm()),
				ConfState: &raftpb.ConfState{Voters: []uint64{1, 2, 3}},
			},
		},
	})

	g.nodes[3].queueForReplica(&InboundMessages{From: 1, Envelopes: []*raftv1.Envelope{env}})
	g.runUntilIdle()
	if n := g.nodes[3].raftCounters.Refused(raftcore.ReasonSnapshotNotReceived); n != 1 {
		t.Fatalf("MsgSnap without data caused %d ReasonSnapshotNotReceived rejections, want 1", n)
	}
}

func TestSnapshotInstallIsAtomicForReaders(t *testing.T) {
	g := newGroupNeedingSnapshot(t, 100<<10)
	m := g.nodes[3]
	before := len(m.stateMachine.payloads)
	seen := map[int]bool{}
	read := func() {
		v, err := m.kv.View()
		if err != nil {
			t.Fatal(err)
		}

		gen, err := store.CurrentKeyGeneration(v, testGroupID)
		if err != nil {
			t.Fatal(err)
		}

		state, err := store.LoadAppliedState(v, testGroupID, gen)
		if err != nil {
			t.Fatal(err)
		}

		opened, err := openPersistentMachine(v, store.StateMachineKeyPrefix(testGroupID, gen))
		if err != nil {
			t.Fatal(err)
		}

		read := opened.(*persistentMachine)
		if read.lastAppliedIndex > state.AppliedIndex ||
			len(read.payloads) != before && len(read.payloads) != len(g.nodes[1].stateMachine.payloads) {
			t.Fatalf("generation %d, applied index %d: read %d payloads up to entry %d, want the complete state from "+
				"before or after the snapshot", gen, state.AppliedIndex, len(read.payloads), read.lastAppliedIndex)
		}

		if _, _, err := store.ReadEntryData(v, testGroupID, gen, state.AppliedIndex); err != nil {
			t.Fatalf("generation %d: reading the last applied entry failed: %v", gen, err)
		}
		if err := v.Close(); err != nil {
			t.Fatal(err)
		}
		seen[len(read.payloads)] = true
	}

	c := g.awaitSnapshot()
	g.onChunkStaged = func() {
		for len(g.dispatcher.queue) > 0 {
			read()
			g.dispatcher.runOne()
		}
		read()
	}

	c.sendRemainingChunks()
	if len(seen) != 2 {
		t.Fatalf("readers saw the payload counts %v, want 2 counts: before and after the snapshot", seen)
	}
}
