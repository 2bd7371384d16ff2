package raftcore

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
)

const testGroup GroupID = 7

// testLog is an in-memory raft.Storage. Like the log of a new Raft group, it starts out as if it
// had been truncated through index 1, term 1 (invariant 23 in docs/internals/invariants.md).
type testLog struct {
	lastCompacted Position
	entries       []*raftpb.Entry
	hardState     *raftpb.HardState
	conf          *raftpb.ConfState
	snapshotFunc  func() (*raftpb.Snapshot, error) // nil if no snapshot is available
}

func newTestLog(voters ...uint64) *testLog {
	return &testLog{
		lastCompacted: Position{1, 1},
		hardState:     &raftpb.HardState{Term: new(uint64(1)), Vote: new(uint64(0)), Commit: new(uint64(1))},
		conf:          &raftpb.ConfState{Voters: voters, AutoLeave: new(false)},
	}
}

func (l *testLog) clone() *testLog {
	c := *l
	c.entries = slices.Clone(l.entries)
	return &c
}

func (l *testLog) InitialState() (*raftpb.HardState, *raftpb.ConfState, error) {
	return l.hardState, l.conf, nil
}

func (l *testLog) FirstIndex() (uint64, error) { return uint64(l.lastCompacted.Index) + 1, nil }

func (l *testLog) LastIndex() (uint64, error) {
	return uint64(l.lastCompacted.Index) + uint64(len(l.entries)), nil
}

func (l *testLog) Snapshot() (*raftpb.Snapshot, error) {
	if l.snapshotFunc != nil {
		return l.snapshotFunc()
	}
	return nil, raft.ErrSnapshotTemporarilyUnavailable
}

func (l *testLog) Term(i uint64) (uint64, error) {
	switch first := uint64(l.lastCompacted.Index); {
	case i < first:
		return 0, raft.ErrCompacted
	case i == first:
		return l.lastCompacted.Term, nil
	case i > first+uint64(len(l.entries)):
		return 0, raft.ErrUnavailable
	default:
		return l.entries[i-first-1].GetTerm(), nil
	}
}

func (l *testLog) Entries(lo, hi, maxSize uint64) ([]*raftpb.Entry, error) {
	first := uint64(l.lastCompacted.Index) + 1
	if lo < first {
		return nil, raft.ErrCompacted
	}
	if hi > first+uint64(len(l.entries)) {
		return nil, raft.ErrUnavailable
	}

	part := l.entries[lo-first : hi-first]
	size := uint64(0)
	for i, e := range part {
		size += uint64(proto.Size(e))
		if size > maxSize && i > 0 {
			return part[:i], nil
		}
	}

	return part, nil
}

// append applies a MsgStorageAppend to the log.
func (l *testLog) append(m *raftpb.Message) {
	if meta := m.GetSnapshot().GetMetadata(); meta != nil {
		l.lastCompacted = Position{Index(meta.GetIndex()), meta.GetTerm()}
		l.entries = nil
		l.conf = meta.GetConfState()
	}

	if m.Term != nil {
		l.hardState = &raftpb.HardState{Term: m.Term, Vote: m.Vote, Commit: m.Commit}
	}
	if len(m.Entries) > 0 {
		keep := m.Entries[0].GetIndex() - uint64(l.lastCompacted.Index) - 1
		l.entries = append(slices.Clone(l.entries[:keep]), m.Entries...)
	}
}

// testNode is a replica with a simulated disk that loses unsynced writes on a crash.
type testNode struct {
	id              ReplicaID
	core            *Core    // nil while crashed
	log             *testLog // includes all appends, synced or not
	durableLog      *testLog // includes only synced appends
	queuedLogWrites []queuedLogWrite
	unsyncedWrites  []queuedLogWrite // written to the disk but not yet synced
	appliedIndex    Index
}

// queuedLogWrite is a MsgStorageAppend that is waiting to be written to the simulated disk.
type queuedLogWrite struct {
	*raftpb.Message
	mustSync bool
}

// testNetwork simulates one Raft group and its in-flight messages. Node i hosts replica i.
type testNetwork struct {
	t                rapid.TB
	nodes            map[ReplicaID]*testNode
	queuedMessages   []*raftpb.Message
	isolatedReplicas map[ReplicaID]bool
	trace            strings.Builder
	// membershipHistory holds the applied memberships in index order. A replica that restarts or
	// installs a snapshot takes its membership from this list.
	membershipHistory []membershipAtIndex
	// adjustConfig, if set, adjusts each replica's Config before it starts.
	adjustConfig func(*Config)
}

func newTestNetwork(t rapid.TB, size int) *testNetwork {
	n := &testNetwork{t: t, nodes: map[ReplicaID]*testNode{}, isolatedReplicas: map[ReplicaID]bool{}}
	members := map[ReplicaID]NodeID{}
	for i := range size {
		id := ReplicaID(i + 1)
		members[id] = NodeID(id)
		n.nodes[id] = &testNode{id: id, durableLog: newTestLog(n.initialVoterIDs(size)...), appliedIndex: 1}
	}

	n.membershipHistory = []membershipAtIndex{{1, newTestLog(n.initialVoterIDs(size)...).conf, members, 0}}
	return n
}

// membershipAtIndex is the membership after applying the entry at index.
type membershipAtIndex struct {
	index    Index
	conf     *raftpb.ConfState
	members  map[ReplicaID]NodeID
	targetID uint64
}

// membershipAsOfIndex returns the membership after applying entry i, or the zero value if i is 0.
func (n *testNetwork) membershipAsOfIndex(i Index) (at membershipAtIndex) {
	for _, c := range n.membershipHistory {
		if c.index <= i {
			at = c
		}
	}
	return at
}

// startEmptyReplica starts an empty replica on node id. It needs a snapshot to catch up.
func (n *testNetwork) startEmptyReplica(id ReplicaID) {
	disk := newTestLog()
	disk.lastCompacted = Position{}
	disk.hardState = &raftpb.HardState{Term: new(uint64(0)), Vote: new(uint64(0)), Commit: new(uint64(0))}
	n.nodes[id] = &testNode{id: id, durableLog: disk}
	n.startReplica(id)
}

// snapshotFuncFor returns a function that creates a snapshot at the node's applied index. The
// node's testLog calls that function to implement raft.Storage.Snapshot.
func (n *testNetwork) snapshotFuncFor(node *testNode) func() (*raftpb.Snapshot, error) {
	return func() (*raftpb.Snapshot, error) {
		term, err := node.log.Term(uint64(node.appliedIndex))
		if err != nil {
			return nil, err
		}

		return &raftpb.Snapshot{Metadata: &raftpb.SnapshotMetadata{
			Index:     new(uint64(node.appliedIndex)),
			Term:      new(term),
			ConfState: n.membershipAsOfIndex(node.appliedIndex).conf,
		}}, nil
	}
}

func (n *testNetwork) initialVoterIDs(size int) (ids []uint64) {
	for i := range size {
		ids = append(ids, uint64(i+1))
	}
	return ids
}

func (n *testNetwork) replicaIDs() []ReplicaID { return slices.Sorted(maps.Keys(n.nodes)) }

func (n *testNetwork) tracef(format string, args ...any) {
	fmt.Fprintf(&n.trace, format+"\n", args...)
}

// startReplica starts or restarts a replica. It creates a new Core from the replica's simulated
// disk.
func (n *testNetwork) startReplica(id ReplicaID) {
	node := n.nodes[id]
	at := n.membershipAsOfIndex(node.appliedIndex)
	node.log = node.durableLog.clone()
	node.queuedLogWrites = nil
	node.log.snapshotFunc = n.snapshotFuncFor(node)
	if at.index > 1 {
		node.log.conf = at.conf
	}

	cfg := Config{
		Group: testGroup, SelfID: id, Storage: node.log, AppliedIndex: node.appliedIndex,
		ElectionTicks: 10, Members: at.members, MembershipTargetID: at.targetID,
	}
	if n.adjustConfig != nil {
		n.adjustConfig(&cfg)
	}

	core, err := New(cfg)
	if err != nil {
		n.t.Fatal(err)
	}
	node.core = core
}

// crashReplica stops a node and discards its unsynced writes. Its applied index falls back to the
// commit index on disk, if that is lower.
func (n *testNetwork) crashReplica(id ReplicaID) {
	node := n.nodes[id]
	node.core = nil
	node.queuedLogWrites = nil
	node.unsyncedWrites = nil
	node.appliedIndex = min(node.appliedIndex, Index(node.durableLog.hardState.GetCommit()))
}

// processCoreEffects calls Core.Effects once on a replica and handles the result. It queues the
// outgoing messages and the log write, and applies the committed entries. It reports whether there
// was any work.
func (n *testNetwork) processCoreEffects(id ReplicaID) bool {
	node := n.nodes[id]
	if node.core == nil {
		return false
	}

	e, ok := node.core.Effects()
	if !ok {
		return false
	}
	if st := node.core.Status(); e.LeaderChanged {
		n.tracef("%d: %s, term %d, leader %d", id, st.Role, st.Term, st.Leader)
	}

	n.queuedMessages = append(n.queuedMessages, e.Messages...)
	if e.StorageAppend != nil {
		n.installSnapshot(node, e.StorageAppend.GetSnapshot())
		node.log.append(e.StorageAppend)
		node.queuedLogWrites = append(node.queuedLogWrites, queuedLogWrite{e.StorageAppend, e.MustSync})
	}

	for _, r := range e.ReadStates {
		n.tracef("%d: read %d confirmed at %d", id, r.RequestContext, r.Index)
	}

	n.applyEntries(node, e.StorageApply)
	return true
}

// installSnapshot replaces the node's applied state with that of s, unless s is nil.
func (n *testNetwork) installSnapshot(node *testNode, s *raftpb.Snapshot) {
	if s == nil {
		return
	}
	node.appliedIndex = Index(s.GetMetadata().GetIndex())
	at := n.membershipAsOfIndex(node.appliedIndex)
	node.core.SetMembers(at.members)
	node.core.SetMembershipTargetID(at.targetID)
	n.tracef("%d: has the snapshot at %d", node.id, node.appliedIndex)
}

// applyConfChange applies a membership change and checks that all replicas get the same result.
func (n *testNetwork) applyConfChange(node *testNode, e *raftpb.Entry) {
	conf, members, err := node.core.ApplyConfChange(e)
	if err != nil {
		n.tracef("%d: %v", node.id, err)
		return
	}

	at := membershipAtIndex{Index(e.GetIndex()), conf, members, node.core.MembershipTargetID()}
	if at.index > n.membershipHistory[len(n.membershipHistory)-1].index {
		n.membershipHistory = append(n.membershipHistory, at)
	} else if seen := n.membershipAsOfIndex(at.index); seen.index != at.index || conf.Equivalent(seen.conf) != nil ||
		!maps.Equal(members, seen.members) {
		n.t.Fatalf("replica %d applied membership %v at index %d, want %v at index %d as on another replica",
			node.id, conf, at.index, seen.conf, seen.index)
	}
}

func (n *testNetwork) applyEntries(node *testNode, m *raftpb.Message) {
	for _, e := range m.GetEntries() {
		if e.GetType() != raftpb.EntryNormal {
			n.applyConfChange(node, e)
		}
		node.appliedIndex = Index(e.GetIndex())
		n.tracef("%d: applies %s", node.id, describeEntry(e))
	}

	for _, r := range m.GetResponses() {
		n.stepLocal(node, r)
	}
}

// writeToDisk writes the given appends to the node's simulated disk. If any of them requires an
// fsync, all writes so far become durable.
func (node *testNode) writeToDisk(writes []queuedLogWrite) (synced bool) {
	node.unsyncedWrites = append(node.unsyncedWrites, writes...)
	if !slices.ContainsFunc(writes, func(w queuedLogWrite) bool { return w.mustSync }) {
		return false
	}

	for _, w := range node.unsyncedWrites {
		node.durableLog.append(w.Message)
	}

	node.unsyncedWrites = nil
	return true
}

// completeLogWrites completes the node's pending writes and then delivers their responses.
func (n *testNetwork) completeLogWrites(id ReplicaID) bool {
	node := n.nodes[id]
	work, done := node.queuedLogWrites, ""
	node.queuedLogWrites = nil
	if !node.writeToDisk(work) {
		done = ", not synced"
	}

	for _, w := range work {
		n.tracef("%d: disk %s%s", id, describeStorageAppend(w.Message), done)
	}

	for _, m := range work {
		for _, r := range m.GetResponses() {
			if ReplicaID(r.GetTo()) == id {
				n.stepLocal(node, r)
			} else {
				n.queuedMessages = append(n.queuedMessages, r)
			}
		}
	}

	return len(work) > 0
}

func (n *testNetwork) stepLocal(node *testNode, m *raftpb.Message) {
	if err := node.core.StepLocal(m); err != nil {
		n.t.Fatalf("replica %d: StepLocal() = %v, want nil", node.id, err)
	}
}

// deliverMatchingMessages delivers each queued message for which want returns true. It converts
// each message to its wire form and back on the way.
func (n *testNetwork) deliverMatchingMessages(want func(*raftpb.Message) bool) bool {
	queue := n.queuedMessages
	n.queuedMessages = nil
	delivered := false
	for _, m := range queue {
		if !want(m) {
			n.queuedMessages = append(n.queuedMessages, m)
			continue
		}

		delivered = true
		lost := n.isolatedReplicas[ReplicaID(m.GetFrom())] || n.isolatedReplicas[ReplicaID(m.GetTo())]
		to := n.nodes[ReplicaID(m.GetTo())]
		if lost || to == nil || to.core == nil {
			n.tracef("%s  (lost)", describeMessage(m))
			n.reportSnapshot(m, false)
			continue
		}

		n.tracef("%s", describeMessage(m))
		err := to.core.Step(NodeID(m.GetFrom()), n.roundTripEnvelope(m))
		if err != nil {
			n.tracef("  %d refuses: %v", to.id, err)
		}
		n.reportSnapshot(m, err == nil)
	}
	return delivered
}

// reportSnapshot notifies the sender of the snapshot message m whether the transfer succeeded. It
// ignores other message types.
func (n *testNetwork) reportSnapshot(m *raftpb.Message, succeeded bool) {
	if from := n.nodes[ReplicaID(m.GetFrom())]; m.GetType() == raftpb.MsgSnap && from != nil && from.core != nil {
		from.core.ReportSnapshot(ReplicaID(m.GetTo()), succeeded)
	}
}

func (n *testNetwork) roundTripEnvelope(m *raftpb.Message) *raftpb.Message {
	data, err := proto.Marshal(ToEnvelope(testGroup, m))
	if err != nil {
		n.t.Fatal(err)
	}

	var e raftv1.Envelope
	if err := proto.Unmarshal(data, &e); err != nil {
		n.t.Fatal(err)
	}

	got, err := FromEnvelope(&e)
	if err != nil {
		n.t.Fatal(err)
	}
	return got
}

// runUntilIdle processes effects, writes and messages until the Raft group is idle.
func (n *testNetwork) runUntilIdle() {
	const roundsMax = 200
	for rounds, busy := 0, true; busy; rounds++ {
		busy = false
		if rounds > roundsMax {
			n.t.Fatalf("Raft group is still busy after %d rounds, want it idle:\n%s",
				roundsMax, n.trace.String()[:2000])
		}

		for _, id := range n.replicaIDs() {
			busy = n.processCoreEffects(id) || busy
		}

		for _, id := range n.replicaIDs() {
			busy = n.completeLogWrites(id) || busy
		}
		busy = n.deliverMatchingMessages(func(*raftpb.Message) bool { return true }) || busy
	}
}

func (n *testNetwork) core(id ReplicaID) *Core { return n.nodes[id].core }

// startAndElectLeader starts all replicas and makes the given one the leader.
func (n *testNetwork) startAndElectLeader(leader ReplicaID) {
	for _, id := range n.replicaIDs() {
		n.startReplica(id)
	}

	if err := n.core(leader).Campaign(); err != nil {
		n.t.Fatal(err)
	}

	n.runUntilIdle()
	if n.core(leader).Status().Role != Leader {
		n.t.Fatalf("replica %d did not become leader after Campaign():\n%s", leader, n.trace.String())
	}
}

func newNetworkWithLeader(t rapid.TB, size int, leader ReplicaID) *testNetwork {
	n := newTestNetwork(t, size)
	n.startAndElectLeader(leader)
	return n
}
