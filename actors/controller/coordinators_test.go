package controller

import (
	"slices"
	"testing"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// newCoordinatorCluster returns a cluster with one coordinator, and a topic with five replicas that
// the controller has not seen yet.
func newCoordinatorCluster(t *testing.T, racks ...string) (*testCluster, raftcore.GroupID) {
	r := newTestCluster(t, 0, racks...)
	r.clusterVersion = raftcore.LatestSupportedVersion
	r.applyMetadataCommand(metadata.NewRaiseVersionCommand(r.clusterVersion, "c"))
	r.applyMetadataCommand(&metav1.Command{
		Command: &metav1.Command_CreateCoordinators{CreateCoordinators: &metav1.CreateCoordinators{Groups: 1}},
	})

	g := metadata.RaftGroupOfPartition(r.metadataStateMachine.State().Coordinators().GetPartitions()[0])
	r.groups[g.ID] = &testRaftGroup{leader: g.Current[0].Node, term: 2, members: g.Current}
	r.tick(5 * testElectionTicks)
	r.createTopic("t", 1, 5)
	return r, g.ID
}

func (r *testCluster) wantRackTolerantReplicas(g raftcore.GroupID, want int) {
	r.t.Helper()
	r.tick(5 * testElectionTicks)

	nodes, stable := r.replicaNodesOf(g)
	_, dependsOnRack := metadata.NewRackLayout(r.metadataStateMachine.State().Nodes()).RackWithMostVoters(nodes)
	if len(nodes) != want || !stable || dependsOnRack {
		r.t.Fatalf("the coordinator is on nodes %v (stable: %v), want %d nodes that survive the loss of a rack",
			nodes, stable, want)
	}
}

func TestCoordinatorGrowsAndShrinks(t *testing.T) {
	r, g := newCoordinatorCluster(t, "a", "a", "a", "b", "b", "c")
	r.wantRackTolerantReplicas(g, 5)
	if len(r.metadataVoters) != 5 {
		t.Errorf("metadata voters = %v, want five", r.metadataVoters)
	}

	r.setReplicationFactor(slices.Collect(r.metadataStateMachine.State().Topics())[0].GetTopicId(), 3)
	r.wantRackTolerantReplicas(g, 3)
}

func TestCoordinatorLeavesDrainingNode(t *testing.T) {
	r, g := newCoordinatorCluster(t, "a", "b", "c", "d", "e")
	r.wantRackTolerantReplicas(g, 5)

	r.drainNode(2)
	r.wantRackTolerantReplicas(g, 3)
	if left := r.metadataStateMachine.State().UseOfNode(2).Coordinators; left != 0 {
		t.Errorf("the draining node has %d coordinators, want 0", left)
	}
}

// The new replica of a lost node never catches up, and no other node can take its place.
func TestCoordinatorGrowthSurvivesLostNode(t *testing.T) {
	r, g := newCoordinatorCluster(t, "a", "b", "c", "d", "e")
	r.blockReplicaMoves = true
	r.tick(2 * testElectionTicks)

	group, _ := r.metadataStateMachine.State().Group(g)
	if len(group.Open.Voters) != 5 {
		t.Fatalf("the coordinator's target is %v, want five voters", group.Open)
	}

	lost := group.Open.Voters[4].Node
	r.applyMetadataCommand(&metav1.Command{
		Command: &metav1.Command_RemoveNode{RemoveNode: &metav1.RemoveNode{NodeId: uint64(lost), Force: true}},
	})
	r.tick(2 * testElectionTicks)
	if group, _ = r.metadataStateMachine.State().Group(g); len(group.Open.Voters) != 4 {
		t.Fatalf("the target after the removal of node %d is %v, want the other four nodes", lost, group.Open)
	}

	r.blockReplicaMoves = false
	r.wantRackTolerantReplicas(g, 3)
}
