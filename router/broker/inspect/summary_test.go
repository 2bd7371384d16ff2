package inspect

import (
	"slices"
	"testing"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// If two replicas both report that they lead, outOfSyncNodes must use the one with the higher term.
// Here node 2 is the current leader, node 1 is a deposed leader that lags, and node 3 runs no
// replica.
func TestOutOfSyncNodesUsesNewestLeader(t *testing.T) {
	const leader = multiraftv1.ReplicaRole_REPLICA_ROLE_LEADER
	g := metadata.RaftGroupOfPartition(&metav1.Partition{
		Replicas: []*metav1.Replica{{NodeId: 1}, {NodeId: 2}, {NodeId: 3}},
	})
	got := outOfSyncNodes(g,
		[]*multiraftv1.ReplicaStatus{
			{NodeId: 2, Role: leader, Term: 5, Lagging: []uint64{1}},
			{NodeId: 1, Role: leader, Term: 4, Lagging: []uint64{2}},
		}, nil)
	if want := []raftcore.NodeID{1, 3}; !slices.Equal(got, want) {
		t.Errorf("outOfSyncNodes() with a current and a deposed leader = %v, want %v", got, want)
	}
}
