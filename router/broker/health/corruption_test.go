package health

import (
	"strings"
	"testing"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

func TestHealthAdviceForCorruptReplica(t *testing.T) {
	current := []metadata.Member{{ID: 1, Node: 1}, {ID: 2, Node: 2}, {ID: 3, Node: 3}}
	filling := metadata.Group{Current: current, Moving: true, Open: metadata.Target{
		Voters: []metadata.Member{{ID: 1, Node: 1}, {ID: 2, Node: 2}, {ID: 4, Node: 3}}, Damage: "000007.seg"}}
	damaged := []*multiraftv1.ReplicaStatus{{
		NodeId:  3,
		Failure: "000007.seg is damaged: checksum",
		Damage:  "000007.seg",
	}}

	members := []raftcore.NodeID{1, 2, 3}
	for _, row := range []struct {
		group raftGroupState
		try   string
	}{
		{raftGroupState{placement: filling}, "the replica is being rebuilt"},
		{raftGroupState{placement: filling, corruptReplicas: damaged},
			"the replica is being rebuilt"},
		{raftGroupState{corruptReplicas: damaged, leader: 1, assignedNodes: members},
			"the corrupt replica is rebuilt automatically"},
		{raftGroupState{corruptReplicas: damaged, assignedNodes: members},
			"start the nodes that are not alive"},
		{raftGroupState{corruptReplicas: damaged, leader: 3, assignedNodes: members[2:]},
			"no other replica"},
		{raftGroupState{corruptReplicas: damaged, leader: 3, assignedNodes: members[1:], voters: members[2:]},
			"no other replica"},
	} {
		row.group.id = 5
		row.group.displayName = "group 5 (topic t, partition 0)"
		row.group.topic = "t"
		c := &ClusterView{
			meta:       metadata.EmptyState(),
			nodes:      []*metav1.Node{{NodeId: 1}},
			raftGroups: []raftGroupState{row.group},
		}

		reasons := c.corruptionProblems()
		if len(reasons) != 1 ||
			reasons[0].GetWhat() != "the replica of group 5 (topic t, partition 0) on node 3 is corrupt: 000007.seg" ||
			!strings.Contains(reasons[0].GetTry(), row.try) {
			t.Errorf("corruptionProblems() = %v, want one problem for 000007.seg on node 3 with advice containing %q",
				reasons, row.try)
		}
	}
}

// Waiting for a rebuild is useless on a node whose replica of the metadata has failed.
func TestHealthAdviceForCorruptReplicaWithoutMetadata(t *testing.T) {
	members := []raftcore.NodeID{1, 2, 3}
	c := &ClusterView{
		meta:  metadata.EmptyState(),
		nodes: []*metav1.Node{{NodeId: 1}, {NodeId: 2}, {NodeId: 3}},
		raftGroups: []raftGroupState{
			{id: raftcore.MetadataGroup, failedReplicas: []*multiraftv1.ReplicaStatus{{NodeId: 3, Failure: "failed"}}},
			{
				id: 5, leader: 1, assignedNodes: members, voters: members,
				corruptReplicas: []*multiraftv1.ReplicaStatus{{NodeId: 3, Damage: "000007.seg"}},
			},
		},
	}

	reasons := c.corruptionProblems()
	if len(reasons) != 1 || !strings.Contains(reasons[0].GetTry(), "mrctl node remove 3") {
		t.Errorf("corruptionProblems() = %v, want one problem with the advice to replace node 3", reasons)
	}
}

// A missing file looks like corruption, and internal Raft groups cannot be deleted.
func TestHealthAdviceForCorruptSingleNode(t *testing.T) {
	for _, g := range []raftGroupState{
		{id: raftcore.MetadataGroup}, {id: 4, isCoordinator: true}, {id: 5, topic: "t"},
	} {
		c := &ClusterView{meta: metadata.EmptyState(), nodes: []*metav1.Node{{NodeId: 1}}}
		advice := c.corruptionAdvice(&g, &multiraftv1.ReplicaStatus{NodeId: 1})

		first, _, deletes := strings.Cut(advice, "mrctl topic delete")
		if !strings.Contains(first, "put the file back") || deletes != (g.topic == "t") {
			t.Errorf("corruptionAdvice(Raft group %d) = %q, want to put the file back first, "+
				"and to delete only a user's topic", g.id, advice)
		}
		if g.topic == "" && !strings.Contains(advice, "docs/disaster-recovery.md#loss-of-all-disks") {
			t.Errorf("corruptionAdvice(Raft group %d) = %q, want the guide to a full restore", g.id, advice)
		}
	}
}
