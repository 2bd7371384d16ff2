package health

import (
	"slices"
	"strings"
	"testing"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

func TestHealthAdvisesRecoveryIfMajorityIsDown(t *testing.T) {
	all := []raftcore.NodeID{1, 2, 3, 4, 5}
	// The test partition is on nodes 3 to 5. Each map key is a number of running nodes, counted
	// from node 1. Its value is the index of the first problem that suggests disaster recovery, or
	// -1 if none should.
	for runningNodes, want := range map[int]int{2: 0, 3: 2, 4: -1} {
		c := ClusterView{localNode: 1, meta: metadata.EmptyState(),
			statusByNode: map[raftcore.NodeID]*multiraftv1.NodeStatusResponse{},
			raftGroups: []raftGroupState{
				{id: raftcore.MetadataGroup, leader: 1, assignedNodes: all, voters: all},
				{id: 7, assignedNodes: all[2:]},
			}}

		for i, id := range all {
			c.nodes = append(c.nodes, &metav1.Node{NodeId: uint64(id)})
			if i < runningNodes {
				c.statusByNode[id] = &multiraftv1.NodeStatusResponse{}
			}
		}

		problems := c.availabilityProblems()
		got := slices.IndexFunc(problems, func(r *multiraftv1.HealthReason) bool {
			return strings.Contains(r.GetTry(), "multiraftd recover")
		})
		if got != want {
			t.Errorf("%d running nodes: finding %d suggests a recovery, want %d: %v", runningNodes, got, want, problems)
		}
	}
}
