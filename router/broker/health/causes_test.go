package health

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/internal/healthkind"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

// A cause must appear even if the list of findings by Raft group has no room for it.
func TestProblemsAreMergedByCause(t *testing.T) {
	c := newTestClusterView(5, []raftcore.NodeID{1, 2, 3}, 4, 5)
	c.localNode = 1
	c.raftGroups = c.raftGroups[:1]
	add := func(count int, leader raftcore.NodeID, nodes ...raftcore.NodeID) {
		for range count {
			id := raftcore.GroupID(len(c.raftGroups) + 1)
			c.raftGroups = append(c.raftGroups, raftGroupState{
				id: id, displayName: fmt.Sprint("group ", id), leader: leader,
				assignedNodes: nodes, nodesWithoutRunningReplica: c.unresponsiveNodes(nodes),
			})
		}
	}

	add(15, 0, 1, 4, 5)
	add(15, 0, 5, 4, 2)
	add(1, 0, 5)
	add(7, 1, 1, 2, 4)
	for _, id := range []int{33, 34} {
		c.statusByNode[1].Findings = append(c.statusByNode[1].Findings, &multiraftv1.HealthReason{
			Kind:    healthkind.ReplicaLagging,
			NodeId:  2,
			GroupId: uint64(id),
			What:    "any text",
			Try:     fmt.Sprint("describe ", id),
		})
	}

	// A controller of release 0.6.0 sends only the text.
	const withoutKind = "the replica of Raft group 35 on node 2 lags behind the leader"
	c.statusByNode[1].Findings = append(c.statusByNode[1].Findings, &multiraftv1.HealthReason{What: withoutKind})

	problems := c.ByCause().availabilityProblems()
	var got []string
	for _, p := range problems {
		got = append(got, fmt.Sprintf("%s (%d)", p.GetWhat(), p.GetRaftGroups()))
	}

	want := []string{
		"node 4 is not alive (37)",
		"node 5 is not alive (31)",
		"30 Raft groups have no leader (30)",
		"group 32 has no leader (1)",
		withoutKind + " (0)",
		"2 Raft groups have a replica on node 2 that lags behind the leader (2)",
	}
	if !slices.Equal(got, want) {
		t.Fatalf("merged problems = %q, want %q", got, want)
	}

	for i, want := range map[int]Subject{
		0: {kind: healthkind.NodeDown, node: 4},
		2: {kind: healthkind.NoLeader},
		3: {kind: healthkind.NoLeader, group: 32},
		5: {kind: healthkind.ReplicaLagging, node: 2},
	} {
		if p := problems[i]; (Subject{p.GetKind(), p.GetNodeId(), p.GetGroupId()}) != want {
			t.Errorf("problem %d = %v, want the fields %+v", i, p, want)
		}
	}

	if why := problems[2].GetWhy(); !strings.Contains(why, "group 2, group 3, group 4 and 27 more") {
		t.Errorf("evidence of a merged problem = %q, want it to name three Raft groups and count the rest", why)
	}
	if try := problems[5].GetTry(); !strings.HasPrefix(try, "describe 33. This advice is for the first") {
		t.Errorf("advice that differs by Raft group = %q, want the first, marked as such", try)
	}
}
