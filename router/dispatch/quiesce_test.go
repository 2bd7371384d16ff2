package dispatch

import (
	"slices"
	"testing"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/multiraftd/multiraftd/actors"
	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// peerFailureFixture is a Router on node 1 of a two-node cluster. A fake replica of Raft group 7
// records the messages that it receives.
type peerFailureFixture struct {
	*coreFixture
	routerActor           *Router
	routerPID             *actor.PID
	replicaStatus         *actors.PublishedStatus
	messagesSentToReplica []any
}

func newPeerFailureFixture(t *testing.T) *peerFailureFixture {
	t.Helper()
	w := &peerFailureFixture{coreFixture: newCoreFixture(t), replicaStatus: &actors.PublishedStatus{}}
	w.addSecondNode(t)
	opts := []actor.PropsOption{actor.WithDispatcher(w)}
	root := w.core.system.Root
	replica := root.Spawn(actor.PropsFromFunc(func(ctx actor.Context) {
		switch m := ctx.Message().(type) {
		case *actors.NodeSuspectedDown, *actors.NodeReachable, *actors.WakeReplica, *actors.LeaderQuiesced,
			*actors.NodeExited:
			w.messagesSentToReplica = append(w.messagesSentToReplica, m)
		}
	}, opts...))

	sink := root.Spawn(actor.PropsFromFunc(func(actor.Context) {}, opts...))
	w.routerActor = newRouter(w.core.cfg)
	w.routerActor.meta = w.core.Table().Meta
	w.routerActor.clockActor = sink
	w.replicaStatus.Changes = w.routerActor.replicaStatusCache.statusChanges
	w.routerActor.registerReplica(&ReplicaHandle{Group: 7, PID: replica, Status: w.replicaStatus})
	w.routerActor.cfg.Tables = NewTables()
	w.routerActor.publishRoutingTable()
	w.routerPID = root.Spawn(actor.PropsFromFunc(func(ctx actor.Context) {
		switch m := ctx.Message().(type) {
		case *InboundFrame:
			w.routerActor.handleFrame(ctx, m)
		case *actors.ClockTick:
			w.routerActor.tick(ctx, m)
		case *PeerProcessExited:
			w.routerActor.liveness.handleNodeExit(ctx, m.Node)
		}
	}, opts...))
	return w
}

// sendToRouter sends m to the Router and returns the messages that the replica received.
func (w *peerFailureFixture) sendToRouter(m any) []any {
	w.messagesSentToReplica = nil
	w.core.system.Root.Send(w.routerPID, m)
	w.runUntilIdle()
	return w.messagesSentToReplica
}

func newFrame(from raftcore.NodeID, restartCount uint64, controls ...*raftv1.Control) *InboundFrame {
	return &InboundFrame{
		From:  from,
		Frame: &raftv1.Frame{Header: &raftv1.Header{StartNumber: restartCount}, Controls: controls},
	}
}

func wantMessages(t *testing.T, what string, got []any, want ...any) {
	t.Helper()
	same := slices.EqualFunc(got, want, func(g, w any) bool {
		switch w := w.(type) {
		case *actors.NodeSuspectedDown:
			m, ok := g.(*actors.NodeSuspectedDown)
			return ok && *m == *w
		case *actors.NodeReachable:
			m, ok := g.(*actors.NodeReachable)
			return ok && *m == *w
		case *actors.NodeExited:
			m, ok := g.(*actors.NodeExited)
			return ok && *m == *w
		case *actors.LeaderQuiesced:
			m, ok := g.(*actors.LeaderQuiesced)
			return ok && *m == *w
		case *actors.WakeReplica:
			_, ok := g.(*actors.WakeReplica)
			return ok
		}
		return false
	})
	if !same {
		t.Errorf("%s: the replica received %v, want %v", what, got, want)
	}
}

func TestSilentNodeSuspectedDownOnlyOnce(t *testing.T) {
	w := newPeerFailureFixture(t)
	w.sendToRouter(newFrame(2, 1))
	var all []any
	for range 5 * electionTimeoutTicksDefault {
		all = append(all, w.sendToRouter(&actors.ClockTick{})...)
	}

	wantMessages(t, "silence", all, &actors.NodeSuspectedDown{Node: 2})
	if !w.routerActor.isPresumedDown(2) || w.routerActor.isPresumedDown(1) || w.routerActor.isPresumedDown(9) {
		t.Error("isPresumedDown() is wrong for node 1, 2 or 9 after node 2 timed out, want true only for node 2")
	}

	wantMessages(t, "heard again", w.sendToRouter(newFrame(2, 1)), &actors.NodeReachable{Node: 2})
	wantMessages(t, "another frame", w.sendToRouter(newFrame(2, 1)))
	all = nil
	for i := range 3 * electionTimeoutTicksDefault {
		if i < electionTimeoutTicksDefault-1 { // still less than an election timeout of silence
			wantMessages(t, "less than an election timeout", all)
		}
		all = append(all, w.sendToRouter(&actors.ClockTick{})...)
	}

	wantMessages(t, "silence again", all, &actors.NodeSuspectedDown{Node: 2})
}

func TestPeerRestartNotifiesReplicas(t *testing.T) {
	w := newPeerFailureFixture(t)
	wantMessages(t, "the first frame", w.sendToRouter(newFrame(2, 1)))
	wantMessages(t, "the same start", w.sendToRouter(newFrame(2, 1)))
	wantMessages(t, "another start", w.sendToRouter(newFrame(2, 2)), &actors.NodeSuspectedDown{Node: 2})
	wantMessages(t, "again the same", w.sendToRouter(newFrame(2, 2)))
	w.sendToRouter(newFrame(99, 1))
	wantMessages(t, "a stranger", w.sendToRouter(newFrame(99, 2)))

	if len(w.routerActor.liveness.lastSeenTick) > 1 || len(w.routerActor.liveness.peerRestartCounts) > 1 {
		t.Errorf(
			"after frames from an unknown peer, lastSeenTick = %v and peerRestartCounts = %v, want "+
				"only node 2 tracked", w.routerActor.liveness.lastSeenTick, w.routerActor.liveness.peerRestartCounts)
	}
}

func TestExitedNodeSuspectedDownOnNextTick(t *testing.T) {
	w := newPeerFailureFixture(t)
	w.sendToRouter(newFrame(2, 1))
	wantMessages(t, "no status yet", w.sendToRouter(&PeerProcessExited{2}))
	wantMessages(t, "the next tick", w.sendToRouter(&actors.ClockTick{}), &actors.NodeSuspectedDown{Node: 2})
	if !w.routerActor.isPresumedDown(2) {
		t.Error("isPresumedDown(2) after its process exited = false, want true")
	}
	wantMessages(t, "heard again", w.sendToRouter(newFrame(2, 1)), &actors.NodeReachable{Node: 2})
}

func TestQuiesceAndWakeMessagesReachReplica(t *testing.T) {
	w := newPeerFailureFixture(t)
	quiesce := &raftv1.Control{Kind: raftv1.Control_KIND_QUIESCE, GroupId: 7, Term: 3, Commit: 9}
	wantMessages(t, "quiesce", w.sendToRouter(newFrame(2, 1, quiesce)), &actors.LeaderQuiesced{
		From:   2,
		Term:   3,
		Commit: 9,
	})

	for _, kind := range []raftv1.Control_Kind{raftv1.Control_KIND_WAKE, raftv1.Control_KIND_REPLICA_FAILED} {
		wantMessages(t, kind.String(), w.sendToRouter(newFrame(2, 1, &raftv1.Control{Kind: kind, GroupId: 7})),
			&actors.WakeReplica{})
		wantMessages(t, kind.String()+" from an unknown peer",
			w.sendToRouter(newFrame(99, 1, &raftv1.Control{Kind: kind, GroupId: 7})))
		wantMessages(t, kind.String()+" of another group",
			w.sendToRouter(newFrame(2, 1, &raftv1.Control{Kind: kind, GroupId: 8})))
	}
}

// A replica's failure must be announced repeatedly, because the other members of a quiesced Raft
// group send no messages and would not notice it.
func TestFailedReplicaAnnouncedRepeatedly(t *testing.T) {
	w := newPeerFailureFixture(t)
	other := &coreFixture{t: t, kv: &commitCountingKV{KV: store.NewMem()}}
	b := new(store.Batch)
	store.PutBirth(b, store.Birth{Group: 7, Replica: 1, Members: map[raftcore.ReplicaID]raftcore.NodeID{1: 1, 2: 2}})
	must(t, other.kv.Commit(b, true))
	other.startCoreAndElectLeaders()

	h, _ := other.core.Table().Replica(7)
	h.Status.Changes = w.routerActor.replicaStatusCache.statusChanges
	w.routerActor.registerReplica(h)
	w.routerActor.publishRoutingTable()

	said := func() (n int) {
		w.sentControlMessages = nil
		for range 3 * electionTimeoutTicksDefault {
			w.sendToRouter(&actors.ClockTick{})
		}

		for _, c := range w.sentControlMessages {
			if c.GetKind() == raftv1.Control_KIND_REPLICA_FAILED && c.GetGroupId() == 7 && c.GetReplicaId() == 1 {
				n++
			}
		}
		return n
	}

	if n := said(); n != 0 {
		t.Fatalf("sent %d failure notices for a healthy replica, want 0", n)
	}

	h.Status.Fail(7, 1, 1, "broken")
	if n := said(); n != 3 {
		t.Errorf("sent %d failure notices in three election timeouts, want 3", n)
	}
}
