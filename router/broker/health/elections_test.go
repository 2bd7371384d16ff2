package health

import (
	"slices"
	"testing"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

func TestRecheckFindsLeaderAfterTransfer(t *testing.T) {
	nodes := []raftcore.NodeID{1, 2, 3}
	responses := func(
		leader raftcore.NodeID, responding ...raftcore.NodeID,
	) map[raftcore.NodeID]*multiraftv1.NodeStatusResponse {
		all := map[raftcore.NodeID]*multiraftv1.NodeStatusResponse{}
		for _, n := range responding {
			r := &multiraftv1.ReplicaStatus{
				GroupId: 1,
				NodeId:  uint64(n),
				Role:    multiraftv1.ReplicaRole_REPLICA_ROLE_FOLLOWER,
				Voters:  []uint64{1, 2, 3},
			}

			if n == leader {
				r.Role = multiraftv1.ReplicaRole_REPLICA_ROLE_LEADER
			}
			all[n] = &multiraftv1.NodeStatusResponse{Replicas: []*multiraftv1.ReplicaStatus{r}}
		}
		return all
	}

	in := ClusterViewInput{
		Meta:         metadata.EmptyState(),
		Nodes:        nodes,
		ReplicaNodes: func(raftcore.GroupID) []raftcore.NodeID { return nodes },
	}

	in.StatusByNode = responses(0, 1)
	if got := NewClusterView(in).LeaderlessGroupsToRecheck(); got != nil {
		t.Errorf("without a majority, groups to recheck = %v, want none", got)
	}

	in.StatusByNode = responses(0, 1, 2, 3)
	groups := NewClusterView(in).LeaderlessGroupsToRecheck()
	if !slices.Equal(groups, []uint64{1}) {
		t.Fatalf("during a transfer, groups to recheck = %v, want [1]", groups)
	}

	in.UpdateReplicaStatuses(groups, responses(2, 1, 2)) // node 3 does not respond to the second query
	view := NewClusterView(in)
	g := view.raftGroups[0]
	if g.leader != 2 || len(g.nodesWithoutRunningReplica) > 0 || view.LeaderlessGroupsToRecheck() != nil {
		t.Errorf("after the recheck, leader = %d and missing replicas = %v, want 2 and none",
			g.leader, g.nodesWithoutRunningReplica)
	}
}
