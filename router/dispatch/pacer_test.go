package dispatch

import (
	"testing"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// countLeadersAndCandidates returns how many partition replicas are leaders and how many are
// candidates.
func (r *coreFixture) countLeadersAndCandidates() (leaders, candidates int) {
	for _, g := range r.core.Table().Groups()[1:] {
		h, _ := r.core.Table().Replica(g)
		if st := h.Status.Load(); st.Role == raftcore.Leader {
			leaders++
		} else if st.Role != raftcore.Follower {
			candidates++
		}
	}
	return leaders, candidates
}

func TestStartupLimitsConcurrentElections(t *testing.T) {
	var groups []raftcore.GroupID
	for g := range raftcore.GroupID(2*startupCampaignsMax + 100) {
		groups = append(groups, g+2)
	}

	r := newCoreFixture(t, groups...)
	r.spawnCore() // restart the node, with all its replicas already in the store
	r.runUntilIdle()
	for i, want := range []int{startupCampaignsMax, 2 * startupCampaignsMax, len(groups)} {
		r.core.Tick()
		r.runUntilIdle()
		if lead, _ := r.countLeadersAndCandidates(); lead > want {
			t.Errorf("leaders %d ticks after startup = %d, want at most %d", i+1, lead, want)
		}
	}

	for range electionTimeoutTicksDefault {
		r.core.Tick()
		r.runUntilIdle()
	}

	if lead, _ := r.countLeadersAndCandidates(); lead != len(groups) {
		t.Errorf("leaders after a further election timeout = %d, want all %d", lead, len(groups))
	}
}

func TestStartupLimitsActiveReplicas(t *testing.T) {
	var groups []raftcore.GroupID
	for g := range raftcore.GroupID(3 * startupCampaignsMax) {
		groups = append(groups, g+2)
	}

	r := newCoreFixture(t, groups...)
	r.quiescenceEnabled = true
	r.spawnCore()
	most, led := 0, 0

	for range 5 * electionTimeoutTicksDefault {
		r.runUntilIdle()
		awake := 0
		led = 0
		for _, g := range r.core.Table().Groups()[1:] {
			h, _ := r.core.Table().Replica(g)
			if st := h.Status.Load(); st.Role == raftcore.Leader {
				led++
				if !st.Quiet {
					awake++
				}
			}
		}

		most = max(most, awake)
		r.core.Tick()
	}

	if led != len(groups) || most > startupCampaignsMax || most == 0 {
		t.Errorf(
			"startup elected %d of %d leaders with a peak of %d not quiesced, "+
				"want all elected and a peak of 1 to %d", led, len(groups), most, startupCampaignsMax)
	}
}

func TestStartupLetsEveryReplicaCampaign(t *testing.T) {
	r := newCoreFixture(t)
	b := new(store.Batch)

	// These Raft groups can never elect a leader, because nodes 2 and 3 do not exist.
	for g := range raftcore.GroupID(startupCampaignsMax + 100) {
		store.PutBirth(b, store.Birth{
			Group:   g + 2,
			Replica: 1,
			Members: map[raftcore.ReplicaID]raftcore.NodeID{1: 1, 2: 2, 3: 3},
		})
	}

	must(t, r.kv.Commit(b, true))
	r.spawnCore()
	r.runUntilIdle()
	for range electionTimeoutsToFindLeader * electionTimeoutTicksDefault {
		r.core.Tick()
		r.runUntilIdle()
	}

	if _, n := r.countLeadersAndCandidates(); n != startupCampaignsMax {
		t.Errorf("candidates at startup with no reachable peer = %d, want %d", n, startupCampaignsMax)
	}

	for range 5 {
		r.core.Tick()
		r.runUntilIdle()
	}

	// Only startupCampaignsMax replicas may start campaigning at a time. The first ones have now
	// used up their time, so the remaining 100 have started too. The first ones are still
	// candidates, so the count includes all replicas.
	if _, n := r.countLeadersAndCandidates(); n != startupCampaignsMax+100 {
		t.Errorf("candidates after the first campaigns timed out = %d, want %d", n, startupCampaignsMax+100)
	}
}

// Raft groups without a quorum must not block the other Raft groups at startup, when only a limited
// number of replicas may campaign at a time.
//
// In this test, two of five nodes are down. The Raft groups without a quorum outnumber the limit.
// They also have priority, because this node is first in their voter lists. The node must still
// campaign in another Raft group that has a quorum.
func TestQuorumlessGroupsDoNotBlockStartup(t *testing.T) {
	r := newCoreFixture(t)
	b := new(store.Batch)
	for g := range raftcore.GroupID(startupCampaignsMax + 1) {
		store.PutBirth(b, store.Birth{
			Group:   g + 2,
			Replica: 1,
			Members: map[raftcore.ReplicaID]raftcore.NodeID{1: 1, 2: 4, 3: 5},
		})
	}

	const second = startupCampaignsMax + 100
	store.PutBirth(b, store.Birth{
		Group:   second,
		Replica: 2,
		Members: map[raftcore.ReplicaID]raftcore.NodeID{1: 4, 2: 1, 3: 2},
	})
	must(t, r.kv.Commit(b, true))
	r.spawnCore()
	r.runUntilIdle()

	for range 3 * electionTimeoutsToFindLeader * electionTimeoutTicksDefault {
		r.core.Tick()
		r.runUntilIdle()
		if r.publishedReplicaStatus(second).Role != raftcore.Follower {
			return
		}
	}

	t.Error(
		"replica of a group with a quorum stayed a follower, want it to campaign despite the groups without a quorum")
}

func TestNodeFailureNoticesLimitedPerTick(t *testing.T) {
	w := newPeerFailureFixture(t)
	replica := w.routerActor.replicasByGroup[7].PID
	led, _ := w.core.Table().Replica(raftcore.MetadataGroup) // led by node 1
	const many = 2*replicaWakesPerTickMax + 50

	for g := range raftcore.GroupID(many) {
		w.routerActor.registerReplica(&ReplicaHandle{
			Group:  100 + g,
			PID:    actor.NewPID(replica.Address, replica.Id),
			Status: led.Status,
		})
	}

	w.sendToRouter(newFrame(2, 1))
	// Node 2 restarts. One batch of replicaWakesPerTickMax replicas is notified immediately. So is
	// the fixture's own replica, which is exempt from the limit because it has no known leader.
	if n := len(w.sendToRouter(newFrame(2, 2))); n != 1+replicaWakesPerTickMax {
		t.Fatalf("peer restart notified %d replicas immediately, want %d", n, 1+replicaWakesPerTickMax)
	}

	for i, want := range []int{replicaWakesPerTickMax, 50, 0} {
		if n := len(w.sendToRouter(&actors.ClockTick{})); n != want {
			t.Errorf("tick %d: %d replicas notified, want %d", i, n, want)
		}
	}
}

func TestNodeFailureNoticesCoalesce(t *testing.T) {
	w := newPeerFailureFixture(t)
	led, _ := w.core.Table().Replica(raftcore.MetadataGroup) // led by node 1
	const many = 5 * replicaWakesPerTickMax
	told := map[string]bool{}

	for g := range raftcore.GroupID(many) {
		pid := w.core.system.Root.Spawn(actor.PropsFromFunc(func(ctx actor.Context) {
			if _, ok := ctx.Message().(*actors.NodeSuspectedDown); ok {
				told[ctx.Self().Id] = true
			}
		}, actor.WithDispatcher(w)))
		w.routerActor.registerReplica(&ReplicaHandle{Group: 100 + g, PID: pid, Status: led.Status})
	}

	for start := range uint64(10) { // node 2 restarts faster than all replicas can be notified
		w.sendToRouter(newFrame(2, 1+start))
		w.sendToRouter(&actors.ClockTick{})
		if n := len(w.routerActor.replicaThrottler.pendingLivenessNotices); n > 1 {
			t.Fatalf("%d notices queued for one node, want at most 1", n)
		}
	}

	if len(told) != many {
		t.Errorf("repeated peer restarts sent NodeSuspectedDown to %d replicas, want all %d", len(told), many)
	}
}

// overloadedBacklog returns the Backlog of a node whose replicas never process their ticks.
func overloadedBacklog(t *testing.T, system *actor.ActorSystem) *actors.Backlog {
	t.Helper()
	backlog := new(actors.Backlog)
	synchronous := actor.WithDispatcher(actor.NewSynchronizedDispatcher(1000))
	clock := system.Root.Spawn(actors.ClockProps(backlog, synchronous))
	replica := system.Root.Spawn(actor.PropsFromFunc(func(actor.Context) {}, synchronous))
	for range 100 {
		system.Root.Send(clock, &actors.SubscribeTicks{PID: replica, Ticks: new(actors.TickCount)})
	}

	for tick, want := range []bool{false, true} {
		system.Root.Send(clock, &actors.ClockTick{})
		if backlog.Overloaded() != want {
			t.Fatalf("tick %d: overloaded is %v, want %v", tick+1, !want, want)
		}
	}

	return backlog
}

func TestOverloadedNodeWakesReplicasSlowly(t *testing.T) {
	w := newPeerFailureFixture(t)
	replica := w.routerActor.replicasByGroup[7].PID
	led, _ := w.core.Table().Replica(raftcore.MetadataGroup) // led by node 1
	for g := range raftcore.GroupID(5 * replicaWakesPerTickMax) {
		w.routerActor.registerReplica(&ReplicaHandle{
			Group:  100 + g,
			PID:    actor.NewPID(replica.Address, replica.Id),
			Status: led.Status,
		})
	}

	w.sendToRouter(newFrame(2, 1))
	w.sendToRouter(newFrame(2, 2))
	w.routerActor.cfg.Replica.Backlog = overloadedBacklog(t, w.core.system)
	notified := 0
	for range electionTimeoutTicksDefault {
		w.sendToRouter(newFrame(2, 2)) // the peer stays alive
		notified += len(w.sendToRouter(&actors.ClockTick{}))
	}

	if notified != replicaWakesPerTickMax {
		t.Errorf("%d replicas notified in one election timeout, want %d", notified, replicaWakesPerTickMax)
	}
}
