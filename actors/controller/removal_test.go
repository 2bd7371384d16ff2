package controller

import (
	"log/slog"
	"slices"
	"testing"

	"github.com/multiraftd/multiraftd/actors"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

func TestReplicaDeletionAwaitsNodeConfirmation(t *testing.T) {
	r := newTestCluster(t, 0, "", "", "", "")
	r.createTopic("t", 4, 3)
	r.tick(40)
	r.drainNode(3)
	r.tick(200)

	orders := r.metadataStateMachine.State().Removals(3)
	if len(orders) != 3 {
		t.Fatalf("pending replica removals after draining node 3 = %d, want 3", len(orders))
	}

	r.nodeReportMutators[3] = func(rep *raftv1.NodeReport) {
		rep.Deleted = []*raftv1.DeletedReplica{
			{GroupId: uint64(orders[0].Group), ReplicaId: uint64(orders[0].Replica)},
			// This replica ID does not match the requested deletion, so it must be ignored.
			{GroupId: uint64(orders[1].Group), ReplicaId: uint64(orders[1].Replica) + 7},
		}
	}

	r.tick(30)
	if left := r.metadataStateMachine.State().Removals(3); !slices.Equal(left, orders[1:]) {
		t.Fatalf("pending removals after one valid confirmation = %v, want all but the first of %v", left, orders)
	}
}

func TestReplicaDeletionBacklogDoesNotBlockMoves(t *testing.T) {
	r := newTestCluster(t, 0, "", "", "", "")
	groups := r.createTopic("t", 4, 3)
	r.tick(40)
	old := r.createTopic("old", 1000, 3)
	topic, _ := r.metadataStateMachine.State().TopicByName("old")
	r.applyMetadataCommand(&metav1.Command{
		Command: &metav1.Command_DeleteTopic{DeleteTopic: &metav1.DeleteTopic{TopicId: topic.GetTopicId()}},
	})
	for _, g := range old {
		delete(r.groups, g)
	}

	for n := range raftcore.NodeID(4) {
		r.nodeReportMutators[n+1] = func(rep *raftv1.NodeReport) {
			for _, o := range r.metadataStateMachine.State().Removals(n + 1) {
				rep.Deleted = append(rep.Deleted, &raftv1.DeletedReplica{
					GroupId:   uint64(o.Group),
					ReplicaId: uint64(o.Replica),
				})
			}
		}
	}

	r.drainNode(3)
	r.tick(50)
	for _, g := range groups {
		if on, atRest := r.replicaNodesOf(g); slices.Contains(on, 3) || !atRest {
			t.Errorf("after draining node 3, group %d is on %v (stable: %v), want it stable and off node 3",
				g, on, atRest)
		}
	}

	if left := len(r.metadataStateMachine.State().Removals(4)); left == 0 {
		t.Error("setup: node 4 has no pending removals after the drain, want a backlog")
	}

	r.tick(50)
	for n := range raftcore.NodeID(4) {
		if left := r.metadataStateMachine.State().Removals(n + 1); len(left) > 0 {
			t.Errorf("node %d has %d pending removals after confirming all deletions, want 0", n+1, len(left))
		}
	}
}

func TestControllerPrunesDeletedGroups(t *testing.T) {
	c := &controller{
		cfg: actors.ControllerConfig{
			Node:            1,
			ElectionTicks:   testElectionTicks,
			LedPerReportMax: raftGroupsPerReportMax,
			Counters:        &actors.Counters{},
			Logger:          slog.New(slog.DiscardHandler),
		},
	}

	c.onTick(nil, &ClusterTick{
		ClusterMetadata:       metadata.EmptyState(),
		MetadataReplicaStatus: &actors.Status{Role: raftcore.Leader, Term: 5, Voters: []raftcore.NodeID{1}},
	})

	// Fill the controller's maps. Node 1 and then node 2 report that they lead Raft groups 1 and 7,
	// so the controller also records a leader change.
	for n := range raftcore.NodeID(2) {
		c.onNodeReport(n+1, &raftv1.NodeReport{
			Led:    []*raftv1.LedGroup{{GroupId: 1, Term: 5}, {GroupId: 7, Term: 2}},
			Failed: []*raftv1.FailedReplica{{GroupId: 7, ReplicaId: 3, Reason: "planted"}},
		})
	}

	if len(c.leaderReports) != 2 || len(c.lastLeaderChangeTick) != 2 || len(c.failedReplicas) != 1 {
		t.Fatalf("setup: leader reports = %v, leader changes = %v, failed replicas = %v, want 2, 2 and 1 entries",
			c.leaderReports, c.lastLeaderChangeTick, c.failedReplicas)
	}

	newPlanningRound(c).runPlanners()
	// Raft group 7 is not in the cluster metadata, so its state must be gone. Only the state of the
	// metadata Raft group remains.
	if len(c.leaderReports) != 1 || len(c.lastLeaderChangeTick) != 1 || len(c.failedReplicas) != 0 {
		t.Errorf("after pruning a deleted group, leader reports = %v, leader changes = %v, failed replicas = %v, "+
			"want 1, 1 and 0 entries", c.leaderReports, c.lastLeaderChangeTick, c.failedReplicas)
	}
}
