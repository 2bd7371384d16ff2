package dispatch

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"
	"testing"

	"github.com/asynkron/protoactor-go/actor"
	"google.golang.org/protobuf/proto"

	"github.com/multiraftd/multiraftd/actors"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// coreFixture runs a Core on the test's goroutine. Actors make progress only in runUntilIdle and
// runNextActor.
type coreFixture struct {
	t                   *testing.T
	scheduledActorRuns  []func()
	kv                  *commitCountingKV
	core                *Core
	counters            Counters
	sentControlMessages []*raftv1.Control
	sentReports         []*raftv1.NodeReport
	fatalErrors         []error
	panicOnClockRead    bool
	logger              *slog.Logger // nil discards the log
	quiescenceEnabled   bool
	commitBytesMax      int // bytes per commit; 0 means the default
	onControl           func(raftcore.NodeID, *raftv1.Control)
	lossyNode           uint64 // the node for which Config.TakeControlLoss returns true
	messageLosses       uint64 // the result of Config.MessageLosses

	wallMillis, monotonicMillis int64 // wall and monotonic clock readings, in milliseconds
}

func (r *coreFixture) Schedule(f func()) { r.scheduledActorRuns = append(r.scheduledActorRuns, f) }
func (r *coreFixture) Throughput() int   { return 1 << 30 }

func (r *coreFixture) runUntilIdle() {
	for len(r.scheduledActorRuns) > 0 {
		r.runNextActor()
	}
}

// runNextActor runs the actor that has waited longest.
func (r *coreFixture) runNextActor() {
	f := r.scheduledActorRuns[0]
	r.scheduledActorRuns = r.scheduledActorRuns[1:]
	f()
}

func (r *coreFixture) Send(raftcore.NodeID, *raftv1.Envelope) {}

func (r *coreFixture) SendReport(_ raftcore.NodeID, rep *raftv1.NodeReport) {
	r.sentReports = append(r.sentReports, rep)
}

func (r *coreFixture) SendControl(to raftcore.NodeID, c *raftv1.Control) {
	if r.onControl != nil {
		r.onControl(to, c)
	}
	r.sentControlMessages = append(r.sentControlMessages, c)
}

func (r *coreFixture) NowMillis() int64 {
	if r.panicOnClockRead {
		panic("planted")
	}
	return 1 + r.wallMillis
}

func (r *coreFixture) SteadyMillis() int64 { return r.monotonicMillis }

// commitCountingKV counts commits, and fails them if injectedCommitErr is set.
type commitCountingKV struct {
	store.KV
	commitCount       int
	injectedCommitErr error
	beforeCommit      func() // if not nil, runs before each commit to simulate concurrent work
}

func (k *commitCountingKV) Commit(b *store.Batch, sync bool) error {
	k.commitCount++
	if k.injectedCommitErr != nil {
		return k.injectedCommitErr
	}
	if k.beforeCommit != nil {
		k.beforeCommit()
	}
	return k.KV.Commit(b, sync)
}

// newCoreFixture starts a Core with the metadata Raft group and the given Raft groups, each with
// one member.
func newCoreFixture(t *testing.T, groups ...raftcore.GroupID) *coreFixture {
	t.Helper()
	r := &coreFixture{t: t, kv: &commitCountingKV{KV: store.NewMem()}}
	b := new(store.Batch)
	for _, g := range append(groups, raftcore.MetadataGroup) {
		store.PutBirth(b, store.Birth{Group: g, Replica: 1, Members: map[raftcore.ReplicaID]raftcore.NodeID{1: 1}})
	}

	must(t, r.kv.KV.Commit(b, true))
	r.startCoreAndElectLeaders()
	return r
}

func (r *coreFixture) startCoreAndElectLeaders() {
	r.spawnCore()
	// These ticks let every Raft group elect its only member. They end within the controller's
	// warm-up, so that tests can still register any node.
	for range 15 {
		r.runUntilIdle()
		r.core.Tick()
	}
	r.runUntilIdle()
}

func (r *coreFixture) spawnCore() {
	r.core = StartCore(Config{
		Replica: actors.ReplicaConfig{
			Node:      1,
			Start:     1,
			Log:       r.kv,
			Clock:     r,
			Counters:  &actors.Counters{},
			Core:      &raftcore.Counters{},
			GoesQuiet: r.quiescenceEnabled,
			Logger:    cmp.Or(r.logger, slog.New(slog.DiscardHandler)),
		},
		Sender: r, Tables: NewTables(), Counters: &r.counters,
		MessageLosses:   func() uint64 { return r.messageLosses },
		TakeControlLoss: func(node uint64) bool { return node == r.lossyNode },
		Writer: actors.LogWriterConfig{
			OnFailure:      func(err error) { r.fatalErrors = append(r.fatalErrors, err) },
			Counters:       &actors.Counters{},
			CommitBytesMax: r.commitBytesMax,
		},
		Props: []actor.PropsOption{actor.WithDispatcher(r)},
	})
}

// propose proposes payload to Raft group g and returns the result, or nil if there is none yet.
func (r *coreFixture) propose(g raftcore.GroupID, payload []byte) *actors.ProposeResult {
	end := make(proposeResultChan, 1)
	r.core.Dispatch(Routed{g, &actors.Propose{Payload: payload, Reply: end}})
	r.runUntilIdle()
	select {
	case res := <-end:
		return &res
	default:
		return nil
	}
}

// proposeResultChan receives a proposal's result directly from the replica.
type proposeResultChan chan actors.ProposeResult

func (p proposeResultChan) OnProposalResult(res actors.ProposeResult) { p <- res }

func (r *coreFixture) proposeCommand(c *metav1.Command) *actors.ProposeResult {
	return r.propose(raftcore.MetadataGroup, marshalCommand(r.t, c))
}

func marshalCommand(t *testing.T, c *metav1.Command) []byte {
	t.Helper()
	payload, err := proto.Marshal(c)
	must(t, err)
	return payload
}

// newProposal returns a proposal whose result is ignored.
func newProposal(payload []byte) *actors.Propose {
	return &actors.Propose{Payload: payload, Reply: make(proposeResultChan, 1)}
}

func (r *coreFixture) createTopic(name string, partitions uint32) {
	r.t.Helper()
	res := r.proposeCommand(&metav1.Command{Command: &metav1.Command_CreateTopic{CreateTopic: &metav1.CreateTopic{
		Name: name, Partitions: partitions, Replicas: 1, RequestId: []byte(name + "0123456789abcdef")[:16]}}})
	if res == nil || res.Err != nil || res.Outcome.Verdict != raftcore.Accepted {
		r.t.Fatalf("CreateTopic(%q) proposal = %+v, want Accepted", name, res)
	}
}

func (r *coreFixture) publishedReplicaStatus(g raftcore.GroupID) *actors.Status {
	r.t.Helper()
	h, ok := r.core.Table().Replica(g)
	if !ok || h.Status.Load() == nil {
		r.t.Fatalf("group %d has no published replica status, want a hosted replica", g)
	}
	return h.Status.Load()
}

func TestUnknownGroupMessageCreatesNoReplica(t *testing.T) {
	r := newCoreFixture(t)
	table := r.core.Table()
	commits := r.kv.commitCount
	env := &raftv1.Envelope{
		GroupId:     77,
		FromReplica: 2,
		ToReplica:   1,
		Type:        raftv1.MessageType_MESSAGE_TYPE_VOTE,
		Term:        9,
	}

	r.core.Frame(2, &raftv1.Frame{
		Envelopes:  []*raftv1.Envelope{env},
		Heartbeats: []*raftv1.GroupHeartbeat{{GroupId: 78, Term: 9}},
	})
	r.runUntilIdle()

	if len(r.sentControlMessages) != 2 || r.sentControlMessages[0].GetGroupId() != 78 ||
		r.sentControlMessages[1].GetGroupId() != 77 ||
		r.sentControlMessages[0].GetKind() != raftv1.Control_KIND_GROUP_UNKNOWN {
		t.Fatalf("the sender received %v, want KIND_GROUP_UNKNOWN for groups 78 and 77", r.sentControlMessages)
	}

	if r.core.Table() != table || r.kv.commitCount != commits || r.counters.UnknownGroup.Load() != 2 {
		t.Fatalf(
			"after messages for unknown groups, table unchanged = %v, commits = %d, UnknownGroup = %d, "+
				"want true, 0, 2", r.core.Table() == table, r.kv.commitCount-commits, r.counters.UnknownGroup.Load())
	}

	if res := r.propose(77, []byte("x")); res == nil || !errors.Is(res.Err, ErrNotHosted) {
		t.Fatalf("proposal to an unknown group = %+v, want ErrNotHosted", res)
	}
}

func TestAssignedReplicaCreatedOnce(t *testing.T) {
	r := newCoreFixture(t)
	for id := uint64(1); id <= 2; id++ {
		r.proposeCommand(&metav1.Command{Command: &metav1.Command_RegisterNode{RegisterNode: &metav1.RegisterNode{
			Node: newRegisteredNode(id)}}})
	}

	r.createTopic("t", 4) // two partitions on this node, two on the other
	r.createTopic("u", 2) // one on each node
	if got := r.core.Table().Groups(); len(got) != 1+2+1 {
		t.Fatalf("hosted groups after creating two topics = %v, want 4 groups", got)
	}

	before := map[raftcore.GroupID]*ReplicaHandle{}
	for _, g := range r.core.Table().Groups() {
		before[g], _ = r.core.Table().Replica(g)
		if st := r.publishedReplicaStatus(g); st.Role != raftcore.Leader {
			t.Errorf("status of the only replica of group %d = %+v, want leader", g, st)
		}
	}

	// Applying the same metadata again changes nothing.
	root := r.core.system.Root
	meta := r.core.Table().Meta
	root.Send(r.core.routerPID, &MetadataApplied{meta})
	root.Send(r.core.routerPID, &MetadataApplied{meta})
	r.runUntilIdle()

	for g, h := range before {
		if now, _ := r.core.Table().Replica(g); now != h {
			t.Errorf("reapplying the same metadata respawned group %d, want the existing replica kept", g)
		}
	}

	// After a restart the replicas are loaded with their data, not created again.
	mine := r.core.Table().Groups()[1]
	for range 5 {
		r.propose(mine, []byte("an entry each"))
	}

	was := r.publishedReplicaStatus(mine)
	r.startCoreAndElectLeaders()
	got := r.core.Table().Groups()
	if len(got) != len(before) || r.publishedReplicaStatus(mine).Applied < was.Applied ||
		r.publishedReplicaStatus(mine).Term <= was.Term {
		t.Fatalf("after a restart, groups = %v and group %d went from %+v to %+v, want %d groups, "+
			"no lost entries and a higher term", got, mine, was, r.publishedReplicaStatus(mine), len(before))
	}
}

func TestTopicCreationBatchesRoutingUpdates(t *testing.T) {
	r := newCoreFixture(t)
	r.proposeCommand(&metav1.Command{Command: &metav1.Command_RegisterNode{RegisterNode: &metav1.RegisterNode{
		Node: newRegisteredNode(1)}}})
	before := r.core.Table()
	r.createTopic("t", 200)

	after := r.core.Table()
	if n := len(after.Groups()) - len(before.Groups()); n != 200 || !slices.IsSorted(after.Groups()) {
		t.Fatalf("creating a topic added %d groups: %v, want 200 in sorted order", n, after.Groups())
	}
	if copies := after.changeCount - before.changeCount; copies > 10 {
		t.Errorf("creating 200 partitions copied the routing table %d times, want at most 10", copies)
	}

	r.proposeCommand(&metav1.Command{
		Command: &metav1.Command_AllocateProducers{AllocateProducers: &metav1.AllocateProducers{Count: 1}},
	})
	if now := r.core.Table(); now == after || !now.SameGroups(after) {
		t.Error(
			"AllocateProducers published no new table or copied its groups, want a new table that shares the groups")
	}
}

func TestDeletedReplicaNeverRecreated(t *testing.T) {
	r := newCoreFixture(t)
	r.proposeCommand(&metav1.Command{Command: &metav1.Command_RegisterNode{RegisterNode: &metav1.RegisterNode{
		Node: newRegisteredNode(1)}}})
	r.createTopic("t", 1)

	g := r.core.Table().Groups()[1]
	b := new(store.Batch)
	store.PutTombstone(b, g, 1)
	must(t, r.kv.Commit(b, true))
	r.startCoreAndElectLeaders() // the metadata still assigns the Raft group to this node
	if got := r.core.Table().Groups(); len(got) != 1 {
		t.Fatalf("hosted groups after a restart with a tombstoned replica = %v, want only the metadata group", got)
	}

	v, err := r.kv.View()
	must(t, err)
	defer v.Close()

	if _, err := store.CurrentKeyGeneration(v, g); !errors.Is(err, store.ErrReplicaDeleted) {
		t.Fatalf("CurrentKeyGeneration(tombstoned group) = %v, want ErrReplicaDeleted", err)
	}
}

func TestMessagesDroppedDuringReplicaCreation(t *testing.T) {
	r := newCoreFixture(t)
	r.proposeCommand(&metav1.Command{Command: &metav1.Command_RegisterNode{RegisterNode: &metav1.RegisterNode{
		Node: newRegisteredNode(1)}}})
	r.createTopic("t", 1)

	birth := newRouter(r.core.cfg)
	birth.reconciler.groupsBeingCreated[9] = true
	if in := birth.inboundBatchForGroup(nil, 2, 9); in != nil || len(r.sentControlMessages) != 0 {
		t.Fatalf("inboundBatchForGroup(group being created) = %v and sent %v, want nil and no control messages",
			in, r.sentControlMessages)
	}
}

func TestReplicaPanicIsIsolated(t *testing.T) {
	r := newCoreFixture(t, 2, 3)
	r.panicOnClockRead = true
	lost := r.propose(2, []byte("x"))
	r.panicOnClockRead = false

	st := r.publishedReplicaStatus(2)
	if st.Failure != "planted" || st.Leader != 0 || r.counters.ReplicasFailed.Load() != 1 {
		t.Fatalf("replica status after a panic = %+v, want Failure \"planted\", no leader and ReplicasFailed 1", st)
	}
	if lost != nil && lost.Err == nil {
		t.Fatal("proposal that made the replica panic succeeded, want an error or no result")
	}
	if res := r.propose(2, []byte("x")); res == nil || !errors.Is(res.Err, actors.ErrStopped) {
		t.Fatalf("proposal to the failed replica = %+v, want ErrStopped", res)
	}
	if res := r.propose(3, []byte("x")); res == nil || res.Err != nil || res.Outcome.Verdict != raftcore.Invalid {
		t.Fatalf("malformed proposal to another group after the panic = %+v, want it processed with result Invalid",
			res)
	}
	if len(r.fatalErrors) != 0 {
		t.Fatalf("fatal node errors after a replica panic = %v, want none", r.fatalErrors)
	}
}

func TestReplicaOpenFailureReported(t *testing.T) {
	r := newCoreFixture(t, 2)
	gone := &commitCountingKV{KV: store.NewMem()}
	b := new(store.Batch)
	for g, id := range map[raftcore.GroupID]raftcore.ReplicaID{raftcore.MetadataGroup: 1, 2: 5} {
		store.PutBirth(b, store.Birth{Group: g, Replica: id, Members: map[raftcore.ReplicaID]raftcore.NodeID{id: 1}})
	}

	prefix := store.StateMachineKeyPrefix(2, 1)
	// Erase the stored state of Raft group 2.
	b.DeleteRange(prefix[:len(prefix)-9], append(prefix[:len(prefix)-1:len(prefix)-1], 0xff))
	must(t, gone.Commit(b, true))
	r.kv = gone
	r.startCoreAndElectLeaders()
	if st := r.publishedReplicaStatus(2); st.Failure == "" {
		t.Fatalf("status of a replica with erased state = %+v, want a Failure", st)
	}

	core := newRouter(r.core.cfg)
	core.replicasByGroup, core.groupIDs = r.core.Table().replicasByGroup, r.core.Table().groupIDs
	failed := core.statusReporter.buildNodeReport().GetFailed()
	if len(failed) != 1 || failed[0].GetGroupId() != 2 || failed[0].GetReplicaId() != 5 {
		t.Fatalf("failed replicas in the node report = %v, want only replica 5 of group 2", failed)
	}
	if st := r.publishedReplicaStatus(raftcore.MetadataGroup); st.Role != raftcore.Leader {
		t.Fatalf("metadata replica status after another replica failed to open = %+v, want leader", st)
	}
}

func TestLogWriterFailureStopsNode(t *testing.T) {
	r := newCoreFixture(t, 2)
	r.kv.injectedCommitErr = errors.New("disk is gone")
	if res := r.propose(2, []byte("x")); res != nil {
		t.Fatalf("proposal with a failing log writer = %+v, want no result", res)
	}
	if len(r.fatalErrors) != 1 || !errors.Is(r.fatalErrors[0], r.kv.injectedCommitErr) {
		t.Fatalf("fatal errors after a failed commit = %v, want only the injected error", r.fatalErrors)
	}
}

func TestRouterPanicStopsNode(t *testing.T) {
	r := newCoreFixture(t)
	r.core.Dispatch(Routed{99, &actors.Propose{}}) // a nil Reply makes the Router panic
	r.runUntilIdle()
	if len(r.fatalErrors) != 1 {
		t.Fatalf("fatal errors after a Router panic = %v, want exactly one", r.fatalErrors)
	}

	r.core.Tick()
	r.runUntilIdle()
	if len(r.fatalErrors) != 1 {
		t.Fatalf("fatal errors one tick after a Router panic = %v, want still exactly one", r.fatalErrors)
	}
}

func TestProposalAfterStopFails(t *testing.T) {
	r := newCoreFixture(t, 2)
	r.core.system.Root.Stop(r.core.routerPID)
	r.runUntilIdle()
	if res := r.propose(2, []byte("x")); res == nil || !errors.Is(res.Err, actors.ErrStopped) {
		t.Fatalf("proposal after the Router stopped = %+v, want ErrStopped", res)
	}
	r.core.Stop() // a second Stop must return immediately
}

func TestReplicaKeepsRunningAfterPeerErrors(t *testing.T) {
	r := newCoreFixture(t, 2)
	r.core.Lost(2, []uint64{2, 99})
	r.core.Frame(2, &raftv1.Frame{Controls: []*raftv1.Control{
		{Kind: raftv1.Control_KIND_GROUP_UNKNOWN, GroupId: 2},
		{Kind: raftv1.Control_KIND_REPLICA_FAILED, GroupId: 2},
		{Kind: 99},
	}})

	r.runUntilIdle()
	if r.counters.PeerGroupUnknown.Load() != 1 || r.counters.PeerReplicaFailed.Load() != 1 ||
		r.publishedReplicaStatus(2).Failure != "" {
		t.Fatalf(
			"after peer errors, PeerGroupUnknown = %d, PeerReplicaFailed = %d, status = %+v, "+
				"want 1, 1 and no Failure", r.counters.PeerGroupUnknown.Load(), r.counters.PeerReplicaFailed.Load(),
			r.publishedReplicaStatus(2))
	}
}

func TestFrameProcessedCallbackRunsOnce(t *testing.T) {
	r := newCoreFixture(t, 2, 3)
	r.panicOnClockRead = true
	r.propose(2, []byte("x")) // makes the replica of Raft group 2 fail
	r.panicOnClockRead = false

	done := 0
	of := func(groups ...uint64) *raftv1.Frame {
		f := &raftv1.Frame{Controls: []*raftv1.Control{{Kind: raftv1.Control_KIND_GROUP_UNKNOWN, GroupId: 2}}}
		for _, g := range groups {
			f.Heartbeats = append(f.Heartbeats, &raftv1.GroupHeartbeat{GroupId: g}, &raftv1.GroupHeartbeat{GroupId: g})
			f.Envelopes = append(f.Envelopes, &raftv1.Envelope{GroupId: g})
		}
		return f
	}
	for i, f := range []*raftv1.Frame{of(), of(77), of(3), of(2), of(1, 2, 3, 77)} {
		r.core.FrameThen(2, f, func() { done++ })
		if done != i {
			t.Fatalf("FrameThen(frame %d) ran its callback before processing the frame, want it run afterwards", i)
		}
		r.runUntilIdle()
		if done != i+1 {
			t.Fatalf("FrameThen(frame %d) ran its callback %d times, want 1", i, done-i)
		}
	}

	r.core.system.Root.Stop(r.core.routerPID)
	r.runUntilIdle()
	r.core.FrameThen(2, of(3), func() { done++ })
	r.runUntilIdle()
	if done != 6 {
		t.Errorf("FrameThen() on a stopped Core ran its callback %d times, want 1", done-5)
	}
}

// logRecorder records the messages that are logged.
type logRecorder struct {
	slog.Handler
	messages []string
}

func (l *logRecorder) Enabled(context.Context, slog.Level) bool { return true }

func (l *logRecorder) Handle(_ context.Context, r slog.Record) error {
	l.messages = append(l.messages, r.Message)
	return nil
}

func TestPeerReplicaFailureLoggedOnce(t *testing.T) {
	r := newCoreFixture(t, 2)
	log := &logRecorder{Handler: slog.DiscardHandler}
	b := new(store.Batch)
	store.PutBirth(b, store.Birth{Group: 5, Replica: 1, Members: map[raftcore.ReplicaID]raftcore.NodeID{1: 1, 2: 2}})
	must(t, r.kv.Commit(b, true))
	r.logger = slog.New(log)
	r.startCoreAndElectLeaders()
	log.messages = nil

	for _, from := range []uint64{2, 2, 9} {
		f := &raftv1.Frame{}
		for g := range uint64(100) {
			f.Controls = append(f.Controls, &raftv1.Control{Kind: raftv1.Control_KIND_REPLICA_FAILED, GroupId: g})
		}
		r.core.Frame(from, f)
		r.runUntilIdle()
	}

	if len(log.messages) != 1 || r.counters.PeerReplicaFailed.Load() != 300 {
		t.Errorf("300 peer failure notices logged %q and counted %d, want one message and 300",
			log.messages, r.counters.PeerReplicaFailed.Load())
	}
}

func newRegisteredNode(id uint64) *metav1.Node {
	n := newJoiningNode("s")
	n.NodeId, n.StartNumber, n.ClientAddr, n.PeerAddr = id, 1, "a", "b"
	return n
}

func newJoiningNode(storeID string) *metav1.Node {
	return &metav1.Node{StoreId: storeID, SupportedVersion: uint32(raftcore.OldestRunningVersion)}
}
