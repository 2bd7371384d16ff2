package health

import (
	"strings"
	"testing"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

func TestCanStopCountsOnlyInSyncVoters(t *testing.T) {
	type status = multiraftv1.ReplicaStatus
	for _, tt := range []struct {
		name                   string
		leader, third          *status
		disk                   multiraftv1.DiskSpace
		canStop, needsSnapshot bool
	}{
		{"low disk", &status{}, &status{}, multiraftv1.DiskSpace_DISK_SPACE_LOW, true, false},
		{"critical disk", &status{}, &status{}, multiraftv1.DiskSpace_DISK_SPACE_SHORT, false, false},
		{"stalled disk", &status{}, &status{Stalled: true}, 0, false, false},
		{"snapshot", &status{FirstIndex: 9, Lagging: []uint64{3}}, &status{}, 0, false, true},
		{"follower queried before the leader", &status{FirstIndex: 9}, &status{}, 0, true, false},
	} {
		c := newTestClusterView(3, nodeIDs{1, 2, 3})
		c.statusByNode[3].DiskSpace = tt.disk
		tt.leader.NodeId, tt.leader.LastIndex, tt.third.NodeId = 1, 10, 3
		c.findOutOfSyncReplicas(&c.raftGroups[1], []*status{tt.leader, tt.third})

		if got := c.ReasonsNotToStopNode(2); (len(got) == 0) != tt.canStop {
			t.Errorf("%s: ReasonsNotToStopNode(2) = %v, want none: %v", tt.name, got, tt.canStop)
		}

		problems := joinFindingSummaries(c.availabilityProblems())
		if strings.Contains(problems, "node 3 needs a snapshot") != tt.needsSnapshot {
			t.Errorf("%s: problems = %q, want one about a snapshot: %v", tt.name, problems, tt.needsSnapshot)
		}
	}
}

func TestCanStopCoversFutureAndOutgoingVoters(t *testing.T) {
	c := newTestClusterView(4, nodeIDs{1, 2, 3})
	c.raftGroups[1].desiredVoters = nodeIDs{1, 2}
	if len(c.ReasonsNotToStopNode(2)) == 0 {
		t.Error("ReasonsNotToStopNode(one of two future voters) is empty, want a reason")
	}

	c.raftGroups[0].inJointConsensus = true
	if len(c.ReasonsNotToStopNode(4)) == 0 {
		t.Error("ReasonsNotToStopNode(outgoing metadata voter) is empty, want a reason")
	}
}

// Two nodes with full disks can be restarted with larger ones, one after the other.
func TestCanStopWithTwoFullDisks(t *testing.T) {
	c := newTestClusterView(3, nodeIDs{1, 2, 3})
	c.raftGroups[1].laggingNodes = nodeIDs{2, 3}
	c.statusByNode[2].DiskSpace = multiraftv1.DiskSpace_DISK_SPACE_SHORT
	c.statusByNode[3].DiskSpace = multiraftv1.DiskSpace_DISK_SPACE_SHORT

	if got := c.ReasonsNotToStopNode(2); len(got) > 0 {
		t.Errorf("ReasonsNotToStopNode(full node) = %v, want none", got)
	}
	if len(c.ReasonsNotToStopNode(1)) == 0 {
		t.Error("ReasonsNotToStopNode(only node with space) is empty, want a reason")
	}

	delete(c.statusByNode, 2)
	if len(c.ReasonsNotToStopNode(3)) == 0 {
		t.Error("ReasonsNotToStopNode(full node) is empty while the other is down, want a reason")
	}
}
