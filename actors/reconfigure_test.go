package actors

import (
	"bytes"
	"errors"
	"slices"
	"strings"
	"testing"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

// tickAndCollectMessages delivers the ticks one at a time, and returns the messages that the
// replica sent. Node 2 responds to heartbeats and appends.
func (r *fixture) tickAndCollectMessages(ticks int) (all []sentMessage) {
	r.t.Helper()
	for range ticks {
		r.ticks.addTick()
		r.queueForReplica(ticksPending{})
		out := r.runUntilIdle()
		for len(out) > 0 {
			all = append(all, out...)
			var answers []any
			for _, s := range out {
				switch {
				case s.to != 2:
				case s.env.Type == raftv1.MessageType_MESSAGE_TYPE_HEARTBEAT:
					answers = append(answers, newInboundMessages(2, &raftv1.Envelope{
						Type:    raftv1.MessageType_MESSAGE_TYPE_HEARTBEAT_RESPONSE,
						Term:    s.env.Term,
						Context: s.env.Context,
					}))
				case s.env.Type == raftv1.MessageType_MESSAGE_TYPE_APPEND:
					answers = append(answers, newAppendAck(s.env))
				}
			}

			if len(answers) == 0 {
				break
			}

			r.queueForReplica(answers...)
			out = r.runUntilIdle()
		}
	}
	return all
}

// leaderTransferResult records the result of a leadership transfer. A second result fails the test.
type leaderTransferResult struct {
	t         testing.TB
	completed bool
	newLeader raftcore.NodeID
	err       error
}

func (e *leaderTransferResult) OnTransferResult(to raftcore.NodeID, err error) {
	if e.completed {
		e.t.Error("OnTransferResult was called twice, want once")
	}
	e.completed = true
	e.newLeader = to
	e.err = err
}

func (r *fixture) requestLeaderTransfer(m TransferLeadership) *leaderTransferResult {
	end := &leaderTransferResult{t: r.t}
	m.Reply = end
	r.queueForReplica(&m)
	return end
}

// makeNode2Leader makes replica 2 the leader of the next term, as if it had received TimeoutNow.
func (r *fixture) makeNode2Leader() {
	st := r.status()
	r.queueForReplica(newInboundMessages(2, &raftv1.Envelope{
		Type:    raftv1.MessageType_MESSAGE_TYPE_VOTE,
		Term:    st.Term + 1,
		Index:   uint64(st.Last),
		LogTerm: st.Term,
		Context: []byte("CampaignTransfer"),
	}))

	r.runUntilIdle()
	r.queueForReplica(newInboundMessages(2, &raftv1.Envelope{
		Type:    raftv1.MessageType_MESSAGE_TYPE_APPEND,
		Term:    st.Term + 1,
		Index:   uint64(st.Last),
		LogTerm: st.Term,
		Commit:  uint64(st.Last),
		Entries: []*raftv1.LogEntry{{Term: st.Term + 1, Index: uint64(st.Last) + 1}},
	}))
	r.runUntilIdle()
}

func TestTransferWaitsForPendingAppends(t *testing.T) {
	r := newFixture(t, nil)
	r.electAsLeader()
	ms, early := newProposals(t, "a")
	r.queueForReplica(ms...)

	app := requireOneMessage(t, r.runUntilIdle(), raftv1.MessageType_MESSAGE_TYPE_APPEND, 2)
	end := r.requestLeaderTransfer(TransferLeadership{ToNode: 2})
	ms, late := newProposals(t, "b", "c")
	r.queueForReplica(ms...)

	for _, s := range r.runUntilIdle() {
		if s.env.Type == raftv1.MessageType_MESSAGE_TYPE_TIMEOUT_NOW {
			t.Fatal("leader sent TimeoutNow with an append pending, want it to wait")
		}
	}

	if r.status().Transfer != 2 {
		t.Fatalf("status during the leader transfer = %+v, want Transfer 2", r.status())
	}

	r.queueForReplica(newAppendAck(app))
	requireOneMessage(t, r.runUntilIdle(), raftv1.MessageType_MESSAGE_TYPE_TIMEOUT_NOW, 2)
	if !early[0].completed || early[0].Err != nil {
		t.Fatalf("append proposed before the transfer = %+v, want success", early[0])
	}
	if late[0].completed || end.completed {
		t.Fatal("the transfer or a held append completed before a new leader took over")
	}

	r.makeNode2Leader()
	if !end.completed || end.err != nil || end.newLeader != 2 || r.status().Transfer != 0 {
		t.Fatalf("leader transfer = %+v, want new leader 2 and no transfer left in the status", end)
	}

	for _, res := range late {
		var not *NotLeaderError
		if !res.completed || !errors.As(res.Err, &not) || not.Leader != 2 {
			t.Fatalf("append held during the transfer = %+v, want NotLeaderError with leader 2", res)
		}
	}
}

func TestTransferTimeoutKeepsLeader(t *testing.T) {
	r := newFixture(t, nil)
	r.electAsLeader()
	end := r.requestLeaderTransfer(TransferLeadership{ToNode: 2})
	ms, held := newProposals(t, "a")
	r.queueForReplica(ms...)
	r.tickAndCollectMessages(ElectionTicksDefault - 1)
	if end.completed || held[0].completed {
		t.Fatal("the transfer or a held append completed before the transfer timeout")
	}

	r.tickAndCollectMessages(2)
	if !end.completed || !errors.Is(end.err, ErrTransferTimeout) {
		t.Fatalf("leader transfer after an election timeout = %+v, want ErrTransferTimeout", end)
	}

	r.tickAndCollectMessages(2)
	if !held[0].completed || held[0].Err != nil {
		t.Fatalf("held append after the transfer timed out = %+v, want success", held[0])
	}
}

// Raft gets one tick for any number of late ticks, so its own transfer timeout can pass much later.
func TestTransferTimeoutAfterLateTicksAcceptsAppends(t *testing.T) {
	r := newFixture(t, nil)
	r.electAsLeader()
	end := r.requestLeaderTransfer(TransferLeadership{ToNode: 2})
	r.tickAndCollectMessages(2)
	for range ElectionTicksDefault {
		r.ticks.addTick()
	}

	r.tickAndCollectMessages(1)
	if !end.completed || !errors.Is(end.err, ErrTransferTimeout) {
		t.Fatalf("leader transfer after an election timeout = %+v, want ErrTransferTimeout", end)
	}

	ms, results := newProposals(t, "a")
	r.queueForReplica(ms...)
	r.tickAndCollectMessages(2)
	if !results[0].completed || results[0].Err != nil {
		t.Fatalf("append after the transfer timed out = %+v, want success", results[0])
	}
}

func TestTransferTimeoutResumesAllAppends(t *testing.T) {
	const size = 128
	r := newFixtureWith(t, nil, func(cfg *ReplicaConfig) { cfg.EntryBytesMax = 4 * messagesPerIterationMax * size })
	r.electAsLeader()
	r.requestLeaderTransfer(TransferLeadership{ToNode: 2})

	ms, held := newProposals(t, slices.Repeat([]string{strings.Repeat("x", size)}, 5*messagesPerIterationMax)...)
	r.queueForReplica(ms...)
	r.tickAndCollectMessages(ElectionTicksDefault + 3)
	for i, res := range held {
		if !res.completed || res.Err != nil {
			t.Fatalf("held append %d after the transfer timed out = %+v, want success", i, res)
		}
	}
}

func TestTransferRejectsInvalidRequests(t *testing.T) {
	r := newFixture(t, nil)
	r.dispatcher.runUntilIdle()
	early := r.requestLeaderTransfer(TransferLeadership{ToNode: 2})
	r.runUntilIdle()
	var not *NotLeaderError
	if !errors.As(early.err, &not) {
		t.Fatalf("leader transfer on a non-leader = %v, want NotLeaderError", early.err)
	}

	r = newFixture(t, nil)
	r.electAsLeader()
	term := r.status().Term
	silent := r.requestLeaderTransfer(TransferLeadership{ToNode: 3})
	unknown := r.requestLeaderTransfer(TransferLeadership{ToNode: 9})
	old := r.requestLeaderTransfer(TransferLeadership{ToNode: 2, Term: term - 1})
	r.runUntilIdle()

	if !errors.Is(silent.err, ErrNoEligibleNewLeader) || !errors.Is(unknown.err, ErrNoEligibleNewLeader) ||
		!errors.As(old.err, &not) {
		t.Fatalf("transfer to an unresponsive node = %v, to an unknown node = %v, in an old term = %v, "+
			"want ErrNoEligibleNewLeader twice, then NotLeaderError", silent.err, unknown.err, old.err)
	}

	first := r.requestLeaderTransfer(TransferLeadership{ToNode: 2})
	same := r.requestLeaderTransfer(TransferLeadership{ToReplica: 2, Term: term})
	other := r.requestLeaderTransfer(TransferLeadership{ToNode: 3})
	best := r.requestLeaderTransfer(TransferLeadership{})
	r.runUntilIdle()

	if !errors.Is(other.err, ErrTransferInProgress) || first.completed || same.completed || best.completed {
		t.Fatalf(
			"conflicting transfer = %v, compatible transfers = %+v, %+v, %+v, "+
				"want ErrTransferInProgress and 3 pending", other.err, first, same, best)
	}

	r.system.Root.Stop(r.replicaPID)
	late := r.requestLeaderTransfer(TransferLeadership{ToNode: 2})
	r.runUntilIdle()
	for _, end := range []*leaderTransferResult{first, same, best, late} {
		if !errors.Is(end.err, ErrStopped) {
			t.Fatalf("leader transfer on a stopping replica = %v, want ErrStopped", end.err)
		}
	}
}

func TestTransferAvoidsStoppingNodeByDefault(t *testing.T) {
	r := newFixtureWith(t, nil, func(cfg *ReplicaConfig) {
		cfg.Leaving = func(n raftcore.NodeID) bool { return n == 2 }
	})
	r.electAsLeader() // only node 2 responds, and it is stopping

	best := r.requestLeaderTransfer(TransferLeadership{})
	r.runUntilIdle()
	if !errors.Is(best.err, ErrNoEligibleNewLeader) {
		t.Fatalf("leader transfer whose only candidate is stopping = %+v, want ErrNoEligibleNewLeader", best)
	}

	r.requestLeaderTransfer(TransferLeadership{ToNode: 2})
	requireOneMessage(t, r.runUntilIdle(), raftv1.MessageType_MESSAGE_TYPE_TIMEOUT_NOW, 2)
}

func TestTransferRejectsUnresponsiveNode(t *testing.T) {
	silent := false
	r := newFixtureWith(t, nil, func(cfg *ReplicaConfig) {
		cfg.Silent = func(n raftcore.NodeID) bool { return silent && n == 2 }
	})
	r.electAsLeader()
	silent = true

	ms, early := newProposals(t, "a")
	r.queueForReplica(ms...)
	app := requireOneMessage(t, r.runUntilIdle(), raftv1.MessageType_MESSAGE_TYPE_APPEND, 2)
	named := r.requestLeaderTransfer(TransferLeadership{ToNode: 2})
	best := r.requestLeaderTransfer(TransferLeadership{})
	ms, late := newProposals(t, "b")
	r.queueForReplica(ms...)

	// The rejected transfers must not block appends.
	next := requireOneMessage(t, r.runUntilIdle(), raftv1.MessageType_MESSAGE_TYPE_APPEND, 2)
	if !errors.Is(named.err, ErrNoEligibleNewLeader) || !errors.Is(best.err, ErrNoEligibleNewLeader) {
		t.Fatalf("transfer to unresponsive node 2 = %+v, to any node = %+v, want ErrNoEligibleNewLeader for both",
			named, best)
	}

	r.queueForReplica(newAppendAck(app), newAppendAck(next))
	r.runUntilIdle()
	if !early[0].completed || !late[0].completed || late[0].Err != nil {
		t.Fatalf(
			"appends before and after a rejected transfer = %+v, %+v, want both completed, "+
				"the second without an error", early[0], late[0])
	}
}

func TestTransferAbortsWhenTargetGoesDown(t *testing.T) {
	silent := false
	r := newFixtureWith(t, nil, func(cfg *ReplicaConfig) { cfg.Silent = func(raftcore.NodeID) bool { return silent } })
	r.electAsLeader()
	end := r.requestLeaderTransfer(TransferLeadership{ToNode: 2})
	requireOneMessage(t, r.runUntilIdle(), raftv1.MessageType_MESSAGE_TYPE_TIMEOUT_NOW, 2)
	silent = true

	ms, held := newProposals(t, "a")
	r.queueForReplica(ms...)
	r.queueForReplica(newAppendAck(requireOneMessage(t, r.runUntilIdle(), raftv1.MessageType_MESSAGE_TYPE_APPEND, 2)))
	r.runUntilIdle()
	if !errors.Is(end.err, ErrTransferAbandoned) || !held[0].completed || held[0].Err != nil {
		t.Fatalf("after the target went down, transfer = %+v, held append = %+v, want ErrTransferAbandoned and success",
			end, held[0])
	}
}

func TestTransferAvoidsJustRestartedNode(t *testing.T) {
	r := newFixture(t, nil)
	r.electAsLeader()
	st := r.status()
	r.queueForReplica(newInboundMessages(3, &raftv1.Envelope{
		Type:  raftv1.MessageType_MESSAGE_TYPE_APPEND_RESPONSE,
		Term:  st.Term,
		Index: uint64(st.Last),
	}))

	r.runUntilIdle()
	for returned, want := range map[raftcore.NodeID]raftcore.ReplicaID{2: 3, 3: 2} {
		r.replicaActor.cfg.Returned = func(n raftcore.NodeID) bool { return n == returned }
		if to := r.replicaActor.leaderTransfer.pickSuccessor(nil); to != want {
			t.Errorf("pickSuccessor() with node %d just restarted = replica %d, want %d", returned, to, want)
		}
	}

	r.replicaActor.cfg.Returned = func(raftcore.NodeID) bool { return true }
	if to := r.replicaActor.leaderTransfer.pickSuccessor([]raftcore.NodeID{2}); to != 3 {
		t.Errorf("pickSuccessor() with only a just restarted candidate = %d, want 3", to)
	}
}

func newMemberMap(ids ...raftcore.ReplicaID) map[raftcore.ReplicaID]raftcore.NodeID {
	all := map[raftcore.ReplicaID]raftcore.NodeID{}
	for _, id := range ids {
		all[id] = raftcore.NodeID(id)
	}
	return all
}

func TestReconfigureMakesOneChangeAtATime(t *testing.T) {
	r := newFixture(t, nil)
	r.electAsLeader()
	r.queueForReplica(&SetTargetMembership{raftcore.TargetMembership{ID: 1, Voters: newMemberMap(1, 2, 4)}})
	if out := r.runUntilIdle(); len(out) != 0 {
		t.Fatalf("SetTargetMembership sent %v before any tick, want no messages", out)
	}

	r.tickAndCollectMessages(3)
	st := r.status()
	if !slices.Equal(st.LearnerIDs, []raftcore.ReplicaID{4}) || st.Joint || st.FollowedTarget != 1 ||
		st.Waits != raftcore.WaitForLearnerCatchUp || st.WaitsFor != 4 {
		t.Fatalf("status after SetTargetMembership = %+v, want target 1 waiting for learner 4 to catch up, not joint",
			st)
	}

	r.tickAndCollectMessages(20)
	if r.counters.Changes.Load() != 1 {
		t.Fatalf("%d membership changes while the learner is unresponsive, want 1", r.counters.Changes.Load())
	}

	i := slices.IndexFunc(r.status().Progress, func(p raftcore.Progress) bool { return p.Replica == 4 })
	if i < 0 || r.status().Progress[i].Node != 4 {
		t.Fatalf("published progress = %+v, want it to include replica 4 on node 4", r.status().Progress)
	}

	r.queueForReplica(newInboundMessages(4, &raftv1.Envelope{
		Type:  raftv1.MessageType_MESSAGE_TYPE_APPEND_RESPONSE,
		Term:  st.Term,
		Index: uint64(st.Last),
	}))

	r.tickAndCollectMessages(1)
	st = r.status()
	if !st.Joint || !slices.Equal(st.VoterIDs, []raftcore.ReplicaID{1, 2, 4}) ||
		!slices.Equal(st.OutgoingIDs, []raftcore.ReplicaID{1, 2, 3}) {
		t.Fatalf("status after the learner caught up = %+v, want joint voters [1 2 4] and outgoing [1 2 3]", st)
	}

	r.tickAndCollectMessages(3)
	if r.status().Joint || r.counters.Changes.Load() != 3 || r.status().Role != raftcore.Leader {
		t.Fatalf("%d membership changes with status %+v, want 3 and a leader that has left joint consensus",
			r.counters.Changes.Load(), r.status())
	}

	r.tickAndCollectMessages(20)
	if r.counters.Changes.Load() != 3 {
		t.Fatalf("got %d membership changes, want 3: the target is already reached", r.counters.Changes.Load())
	}
}

// applyConfChange makes replica 2 the leader and has it commit a membership change.
func (r *fixture) applyConfChange(changes ...*raftpb.ConfChangeSingle) {
	r.t.Helper()
	data, err := proto.Marshal(&raftpb.ConfChangeV2{
		Transition: raftpb.ConfChangeTransitionJointExplicit.Enum(),
		Changes:    changes,
	})
	if err != nil {
		r.t.Fatal(err)
	}

	r.dispatcher.runUntilIdle()
	conf := raftv1.EntryType_ENTRY_TYPE_CONF_CHANGE_V2
	r.queueForReplica(newInboundMessages(2, &raftv1.Envelope{
		Type:    raftv1.MessageType_MESSAGE_TYPE_APPEND,
		Term:    9,
		Index:   1,
		LogTerm: 1,
		Commit:  3,
		Entries: []*raftv1.LogEntry{{Term: 9, Index: 2, Type: conf, Data: data}, {Term: 9, Index: 3, Type: conf}},
	}))

	r.runUntilIdle()
	if st := r.status(); st.Applied != 3 || st.Joint {
		r.t.Fatalf("status after the membership change = %+v, want applied index 3, not joint", st)
	}
}

// wantNoCampaign tries to start an election with a NodeExited message, election timeouts and
// TimeoutNow. It fails the test if the replica requests votes.
func (r *fixture) wantNoCampaign() {
	r.t.Helper()
	r.queueForReplica(&NodeExited{Node: 2})
	out := append(r.runUntilIdle(), r.tickAndCollectMessages(100)...)
	r.queueForReplica(newInboundMessages(2, &raftv1.Envelope{
		Type:   raftv1.MessageType_MESSAGE_TYPE_HEARTBEAT,
		Term:   9,
		Commit: 3,
	}))

	out = append(out, r.runUntilIdle()...)
	r.queueForReplica(newInboundMessages(2, &raftv1.Envelope{
		Type: raftv1.MessageType_MESSAGE_TYPE_TIMEOUT_NOW,
		Term: 9,
	}))
	out = append(out, r.runUntilIdle()...)
	out = append(out, r.tickAndCollectMessages(100)...)
	for _, s := range out {
		if s.env.Type == raftv1.MessageType_MESSAGE_TYPE_PRE_VOTE ||
			s.env.Type == raftv1.MessageType_MESSAGE_TYPE_VOTE {
			r.t.Fatalf("non-voter sent %v, want no vote requests", s.env)
		}
	}

	if st := r.status(); st.Role != raftcore.Follower || st.Term != 9 {
		r.t.Fatalf("status of the non-voter = %+v, want a follower in term 9", st)
	}
}

func TestLearnerNeverCampaigns(t *testing.T) {
	r := newFixture(t, nil)
	r.applyConfChange(&raftpb.ConfChangeSingle{Type: raftpb.ConfChangeAddLearnerNode.Enum(), NodeId: new(uint64(1))})
	if st := r.status(); !slices.Equal(st.LearnerIDs, []raftcore.ReplicaID{1}) {
		t.Fatalf("status after the demotion = %+v, want learners [1]", st)
	}
	r.wantNoCampaign()
}

func TestRemovedReplicaIdlesAndKeepsData(t *testing.T) {
	r := newFixture(t, nil)
	r.applyConfChange(&raftpb.ConfChangeSingle{Type: raftpb.ConfChangeRemoveNode.Enum(), NodeId: new(uint64(1))})
	if st := r.status(); slices.Contains(st.VoterIDs, 1) || st.membershipRole() != "no member" {
		t.Fatalf("status after the removal = %+v, want replica 1 not to be a member", st)
	}

	r.wantNoCampaign()
	if st := r.status(); st.Failure != "" || st.Applied != 3 {
		t.Fatalf("status of the removed replica = %+v, want no failure and applied index 3", st)
	}
}

func TestResponseReachesNonMemberLeader(t *testing.T) {
	r := newFixtureWith(t, nil, func(c *ReplicaConfig) {
		c.Vouch = func(id raftcore.ReplicaID, n raftcore.NodeID) bool { return id == 8 && n == 5 }
	})
	r.dispatcher.runUntilIdle()

	app := &raftv1.Envelope{
		Type:    raftv1.MessageType_MESSAGE_TYPE_APPEND,
		Term:    9,
		Index:   1,
		LogTerm: 1,
		Commit:  1,
		Entries: []*raftv1.LogEntry{{Term: 9, Index: 2}},
	}

	in := newInboundMessages(8, app)
	in.From = 5
	r.queueForReplica(in)
	resp := requireOneMessage(t, r.runUntilIdle(), raftv1.MessageType_MESSAGE_TYPE_APPEND_RESPONSE, 5)
	if resp.ToReplica != 8 || resp.Reject {
		t.Fatalf("append response to a non-member leader = %v, want an acknowledgment to replica 8", resp)
	}
	if st := r.status(); st.Leader != 5 {
		t.Fatalf("status after an append from a non-member = %+v, want leader 5", st)
	}
}

// The published Status must keep showing healthy followers as active, although Raft clears their
// RecentActive flags at every CheckQuorum.
func TestCheckQuorumKeepsFollowersActive(t *testing.T) {
	g := newTestRaftGroup(t, LogRetention{})
	g.propose("a")
	g.tickUntil("all replicas have the entry", func() bool { return !g.nodes[1].status().UnderReplicated() })
	for tick := range 40 {
		g.tick(1)
		if st := g.nodes[1].status(); st.UnderReplicated() {
			t.Fatalf("UnderReplicated() = true after %d ticks with healthy followers, want false; progress %+v",
				tick+1, st.Progress)
		}
	}

	g.isolatedNodes[3] = true
	g.tick(2 * ElectionTicksDefault)
	if !g.nodes[1].status().UnderReplicated() {
		t.Error("UnderReplicated() = false with node 3 isolated, want true")
	}
}

// The log has no room for the locks of queues when the transfer begins.
func TestTransferSendsLocksOnceLogHasRoom(t *testing.T) {
	r := newFixtureWith(t, nil, func(c *ReplicaConfig) { c.Raft.UncommittedBytesMax = 1 })
	r.electAsLeader()
	r.replicaActor.leaderTransfer.handOverLocks = func() bool {
		queue := &r.replicaActor.proposer.queuedProposals
		*queue = append(*queue, &Propose{Payload: []byte("locks"), Reply: ignoredProposalResult{}})
		return true
	}

	ms, _ := newProposals(t, "a")
	r.queueForReplica(ms...)
	pending := requireOneMessage(t, r.runUntilIdle(), raftv1.MessageType_MESSAGE_TYPE_APPEND, 2)
	r.requestLeaderTransfer(TransferLeadership{ToNode: 2})
	r.runUntilIdle()

	r.queueForReplica(newAppendAck(pending))
	var locks *raftv1.Envelope
	for _, s := range r.runUntilIdle() {
		if s.env.GetToReplica() == 2 && len(s.env.GetEntries()) > 0 {
			locks = s.env
		}
	}
	if locks == nil || !bytes.HasSuffix(locks.GetEntries()[0].GetData(), []byte("locks")) {
		t.Fatalf("append once the log has room = %v, want the locks", locks)
	}

	r.queueForReplica(newAppendAck(locks))
	requireOneMessage(t, r.runUntilIdle(), raftv1.MessageType_MESSAGE_TYPE_TIMEOUT_NOW, 2)
}
