package dispatch

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// clusterFixture is a coreFixture for node 1 of a four-node cluster. The other nodes exist only in
// the metadata.
type clusterFixture struct {
	*coreFixture
	memStore *store.MemKV
}

func newClusterFixture(t *testing.T) *clusterFixture {
	t.Helper()
	r := &clusterFixture{coreFixture: newCoreFixture(t)}
	r.memStore = r.kv.KV.(*store.MemKV)
	for id := uint64(1); id <= 4; id++ {
		r.mustApplyMetadataCommand(&metav1.Command{
			Command: &metav1.Command_RegisterNode{RegisterNode: &metav1.RegisterNode{
				Node: &metav1.Node{
					SupportedVersion: uint32(raftcore.OldestRunningVersion),
					NodeId:           id,
					StoreId:          fmt.Sprint("s", id),
					StartNumber:      1,
					ClientAddr:       "a",
					PeerAddr:         "b",
				}}},
		})
	}
	return r
}

func (r *clusterFixture) mustApplyMetadataCommand(c *metav1.Command) {
	r.t.Helper()
	if res := r.proposeCommand(c); res == nil || res.Err != nil || res.Outcome.Verdict != raftcore.Accepted {
		r.t.Fatalf("proposal of %v = %+v, want Accepted", c, res)
	}
}

// createPartition creates a partition with one replica and returns its Raft group. The replica is
// placed on the least loaded node, so the first call places it on this node.
func (r *clusterFixture) createPartition(name string) raftcore.GroupID {
	r.t.Helper()
	r.createTopic(name, 1)
	topic, ok := r.core.Table().Meta.TopicByName(name)
	if !ok {
		r.t.Fatalf("TopicByName(%q) found nothing, want the created topic", name)
	}
	return raftcore.GroupID(topic.GetPartitions()[0].GetGroupId())
}

func (r *clusterFixture) startMove(g raftcore.GroupID, to ...uint64) metadata.Target {
	r.t.Helper()
	r.mustApplyMetadataCommand(&metav1.Command{
		Command: &metav1.Command_SetTarget{SetTarget: &metav1.SetTarget{GroupId: uint64(g), Voters: to}},
	})

	t, ok := r.core.Table().Meta.Target(g)
	if !ok {
		r.t.Fatalf("Target(group %d) after SetTarget found nothing, want a move in progress", g)
	}
	return t
}

func (r *clusterFixture) completeMove(g raftcore.GroupID, t metadata.Target) {
	r.t.Helper()
	r.mustApplyMetadataCommand(moveCompletedCommand(g, t))
}

func moveCompletedCommand(g raftcore.GroupID, t metadata.Target) *metav1.Command {
	return &metav1.Command{
		Command: &metav1.Command_GroupSettled{GroupSettled: &metav1.GroupSettled{GroupId: uint64(g), TargetId: t.ID}},
	}
}

func (r *clusterFixture) confirmDeletion(removal metadata.Removal) {
	r.t.Helper()
	r.mustApplyMetadataCommand(&metav1.Command{Command: &metav1.Command_ReplicaGone{ReplicaGone: &metav1.ReplicaGone{
		NodeId: 1, GroupId: uint64(removal.Group), ReplicaId: uint64(removal.Replica)}}})
}

// readStoredReplica returns the stored identity of a Raft group's local replica, and whether any of
// the replica's data is still in the store.
func (r *clusterFixture) readStoredReplica(g raftcore.GroupID) (id store.StoredReplica, hasData bool) {
	r.t.Helper()
	v, err := r.kv.View()
	must(r.t, err)
	defer v.Close()

	all, err := store.LoadReplicas(v)
	must(r.t, err)
	for _, s := range all {
		if s.Group == g {
			id = s
		}
	}

	lo := store.StateMachineKeyPrefix(g, 0)
	must(r.t, v.Scan(lo[:len(lo)-9], store.StateMachineKeyPrefix(g+1, 0)[:len(lo)-9], false, func(_, _ []byte) bool {
		hasData = true
		return false
	}))
	return id, hasData
}

// simulatePowerLoss crashes the store and restarts the Core. survivingCommits receives the number
// of unsynced commits and returns how many of them survive.
func (r *clusterFixture) simulatePowerLoss(survivingCommits func(int) int) {
	r.scheduledActorRuns = nil
	r.memStore = r.memStore.Crash(survivingCommits)
	r.kv = &commitCountingKV{KV: r.memStore}
	r.startCoreAndElectLeaders()
}

func TestMovedReplicaDeletedAndReported(t *testing.T) {
	r := newClusterFixture(t)
	g := r.createPartition("t")
	target := r.startMove(g, 2)
	for range 3 {
		r.core.Tick()
		r.runUntilIdle()
	}

	st := r.publishedReplicaStatus(g)
	if st.Role != raftcore.Leader || !slices.Equal(st.LearnerIDs, []raftcore.ReplicaID{target.Voters[0].ID}) ||
		st.Waits != raftcore.WaitForLearnerCatchUp {
		t.Fatalf("status during the move to %+v = %+v, want a leader waiting for the new learner to catch up",
			target, st)
	}

	if _, ok := r.core.Table().Replica(g); !ok || len(r.core.Table().Deleted) != 0 {
		t.Fatal("replica was deleted before the move completed, want it still hosted")
	}

	r.completeMove(g, target) // as if the other nodes had completed the move
	if _, ok := r.core.Table().Replica(g); ok {
		t.Fatal("replica is still hosted after the move completed, want it deleted")
	}
	if id, data := r.readStoredReplica(g); !id.IsTombstone || id.Replica != 1 || data {
		t.Fatalf("stored replica after the move = %+v, has data %v, want a tombstone for replica 1 and no data",
			id, data)
	}

	order := metadata.Removal{Group: g, Replica: 1}
	if got := r.core.Table().Deleted; !slices.Equal(got, []metadata.Removal{order}) {
		t.Fatalf("Table().Deleted after the move = %v, want only %v", got, order)
	}

	commits := r.kv.commitCount
	r.confirmDeletion(order)
	got := r.core.Table().Deleted
	if len(got) != 0 || r.counters.ReplicasDeleted.Load() != 1 || len(r.fatalErrors) != 0 {
		t.Fatalf(
			"after confirming the deletion, Deleted = %v, ReplicasDeleted = %d, fatal errors = %v, "+
				"want none, 1, none", got, r.counters.ReplicasDeleted.Load(), r.fatalErrors)
	}

	if r.kv.commitCount-commits > 3 { // more commits would mean that the tombstone was written again
		t.Fatalf("confirming the deletion took %d store commits, want at most 3", r.kv.commitCount-commits)
	}
}

func TestReplicaDeletionResumesAfterPowerLoss(t *testing.T) {
	points, unfinished := 0, 0
	for steps := 0; ; steps++ {
		r := newClusterFixture(t)
		g := r.createPartition("t")
		target := r.startMove(g, 2)
		payload := marshalCommand(t, moveCompletedCommand(g, target))
		r.core.Dispatch(Routed{raftcore.MetadataGroup, newProposal(payload)})

		done := 0
		for ; done < steps && len(r.scheduledActorRuns) > 0; done++ {
			f := r.scheduledActorRuns[0]
			r.scheduledActorRuns = r.scheduledActorRuns[1:]
			f()
		}

		// If the actors ran out of work before the step limit, every crash point has now been
		// tested.
		all := done < steps
		if id, _ := r.readStoredReplica(g); !id.IsTombstone {
			unfinished++
		}

		reported := len(r.core.Table().Deleted) > 0
		keep := func(n int) int { return n / 2 }
		if reported {
			// If the node had reported the replica as deleted, the deletion must survive the loss
			// of all unsynced writes.
			keep = nil
		}

		r.scheduledActorRuns = nil
		r.memStore = r.memStore.Crash(keep)
		r.kv = &commitCountingKV{KV: r.memStore}
		if id, _ := r.readStoredReplica(g); reported && !id.IsTombstone {
			t.Fatalf("power loss at step %d: replica reported as deleted is stored as %+v, want a tombstone", steps, id)
		}

		r.startCoreAndElectLeaders()
		if _, open := r.core.Table().Meta.Target(g); open {
			// The crash lost the command that completed the move, so repeat it.
			r.completeMove(g, target)
		}

		id, data := r.readStoredReplica(g)
		_, hosted := r.core.Table().Replica(g)
		if !id.IsTombstone || data || hosted ||
			!slices.Equal(r.core.Table().Deleted, []metadata.Removal{{Group: g, Replica: 1}}) {
			t.Fatalf("power loss at step %d: stored %+v, has data %v, hosted %v, reported deleted %v, "+
				"want only a tombstone and replica 1 reported", steps, id, data, hosted, r.core.Table().Deleted)
		}

		points++
		if all {
			break
		}
	}

	t.Logf("%d points, at %d of them the tombstone was not there yet", points, unfinished)
	if unfinished < 3 || points-unfinished < 2 {
		t.Errorf("tested %d crash points, %d before the tombstone, want at least 3 before and 2 after",
			points, unfinished)
	}
}

func TestReassignedReplicaStartsEmpty(t *testing.T) {
	for _, restart := range []bool{false, true} {
		r := newClusterFixture(t)
		g := r.createPartition("t")
		r.completeMove(g, r.startMove(g, 2))
		again := &metav1.Command{
			Command: &metav1.Command_SetTarget{SetTarget: &metav1.SetTarget{GroupId: uint64(g), Voters: []uint64{1}}},
		}
		if res := r.proposeCommand(again); res == nil || res.Outcome.Verdict != raftcore.Refused {
			t.Fatalf("moving the replica back before its deletion is confirmed = %+v, want Refused", res)
		}

		r.confirmDeletion(metadata.Removal{Group: g, Replica: 1})
		if restart {
			r.simulatePowerLoss(func(n int) int { return n })
		}

		target := r.startMove(g, 1)
		me := target.Voters[0]
		if id, _ := r.readStoredReplica(g); id.IsTombstone || id.Replica != me.ID || me.ID < 3 {
			t.Fatalf("stored replica after moving back = %+v, want the assigned replica %+v, "+
				"live and with an ID of at least 3", id, me)
		}
		if st := r.publishedReplicaStatus(g); st.Replica != me.ID || st.Applied != 0 || len(st.VoterIDs) != 0 ||
			st.Role != raftcore.Follower {
			t.Fatalf("status of the reassigned replica = %+v, want an empty follower with replica ID %d", st, me.ID)
		}

		for range 100 { // an empty replica has no membership and must not campaign
			r.core.Tick()
			r.runUntilIdle()
		}

		if st := r.publishedReplicaStatus(g); st.Role != raftcore.Follower || st.Term != 0 {
			t.Fatalf("status of the empty replica after 100 ticks = %+v, want a follower in term 0", st)
		}

		// Deliver the metadata again. A repeated request to delete the old replica must not delete
		// the new one.
		r.core.system.Root.Send(r.core.routerPID, &MetadataApplied{r.core.Table().Meta})
		r.runUntilIdle()
		if _, ok := r.core.Table().Replica(g); !ok {
			t.Fatal("redelivering the metadata deleted the new replica, want it still hosted")
		}
	}
}

func TestDeletedReplicaIgnoresStaleAssignment(t *testing.T) {
	r := newClusterFixture(t)
	g := r.createPartition("t")
	moved := r.startMove(g, 2)
	r.completeMove(g, moved)
	r.confirmDeletion(metadata.Removal{Group: g, Replica: 1})

	// This move assigns node 1 a new replica. The following move removes that replica again.
	target := r.startMove(g, 3, 1)
	placed := r.core.Table().Meta
	r.mustApplyMetadataCommand(&metav1.Command{
		Command: &metav1.Command_SetTarget{
			SetTarget: &metav1.SetTarget{GroupId: uint64(g), Voters: []uint64{3}, Supersede: true},
		},
	})

	latest, _ := r.core.Table().Meta.Target(g)
	r.completeMove(g, latest)
	ordered := r.core.Table().Meta
	r2 := newCoreFixture(t) // simulates node 1 after it missed all the changes above
	r2.core.system.Root.Send(r2.core.routerPID, &MetadataApplied{ordered})
	r2.runUntilIdle()

	id := target.Voters[1].ID
	if got := r2.core.Table().Deleted; !slices.Equal(got, []metadata.Removal{{Group: g, Replica: id}}) {
		t.Fatalf("Table().Deleted on a node that missed the moves = %v, want only replica %d of group %d", got, id, g)
	}

	// Deliver older metadata, which still assigns the deleted replica to this node.
	r2.core.system.Root.Send(r2.core.routerPID, &MetadataApplied{placed})
	r2.runUntilIdle()
	if _, ok := r2.core.Table().Replica(g); ok {
		t.Fatal("stale metadata recreated a deleted replica, want it to stay deleted")
	}
}

func TestReplicaKeptWhenAbsentFromMetadata(t *testing.T) {
	r := newClusterFixture(t)
	g := r.createPartition("t")
	r.core.system.Root.Send(r.core.routerPID, &MetadataApplied{metadata.EmptyState()})
	r.runUntilIdle()
	if _, ok := r.core.Table().Replica(g); !ok {
		t.Fatal("applying empty metadata removed the replica, want it still hosted")
	}
	if id, data := r.readStoredReplica(g); id.IsTombstone || !data {
		t.Fatalf("stored replica after applying empty metadata = %+v, has data %v, want a live replica with data",
			id, data)
	}
}

func TestDeletedReplicaRejectsMessages(t *testing.T) {
	r := newClusterFixture(t)
	g := r.createPartition("t")
	r.completeMove(g, r.startMove(g, 2))
	r.core.Frame(2, &raftv1.Frame{
		Envelopes: []*raftv1.Envelope{{
			GroupId:     uint64(g),
			FromReplica: 2,
			ToReplica:   1,
			Type:        raftv1.MessageType_MESSAGE_TYPE_APPEND,
			Term:        9,
		}},
	})

	r.runUntilIdle()
	if len(r.sentControlMessages) == 0 ||
		r.sentControlMessages[len(r.sentControlMessages)-1].GetKind() != raftv1.Control_KIND_GROUP_UNKNOWN {
		t.Fatalf("control messages after an append to a deleted replica = %v, want KIND_GROUP_UNKNOWN last",
			r.sentControlMessages)
	}

	if res := r.propose(g, []byte("x")); res == nil || !errors.Is(res.Err, ErrNotHosted) {
		t.Fatalf("proposal to a deleted replica = %+v, want ErrNotHosted", res)
	}
	if id, data := r.readStoredReplica(g); !id.IsTombstone || data {
		t.Fatalf("deleted replica after receiving messages = %+v, has data %v, want a tombstone and no data", id, data)
	}
}

func TestFailedReplicaCanBeDeleted(t *testing.T) {
	r := newClusterFixture(t)
	g := r.createPartition("t")
	target := r.startMove(g, 2)
	r.panicOnClockRead = true
	r.propose(g, []byte("x"))
	r.panicOnClockRead = false
	if r.publishedReplicaStatus(g).Failure == "" {
		t.Fatal("replica status has no Failure after an injected panic, want a failure")
	}

	r.completeMove(g, target)
	if id, data := r.readStoredReplica(g); !id.IsTombstone || data || len(r.core.Table().Deleted) != 1 {
		t.Fatalf("failed replica after the move: stored %+v, has data %v, reported deleted %v, want a tombstone, "+
			"no data and one deletion", id, data, r.core.Table().Deleted)
	}
}
