package health

import (
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/internal/remedy"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

func TestHealthReportsOneProblemDuringBootstrap(t *testing.T) {
	members := []raftcore.NodeID{1, 2, 3}
	c := ClusterView{
		meta: metadata.EmptyState(),
		raftGroups: []raftGroupState{{
			id:                         raftcore.MetadataGroup,
			displayName:                "the metadata Raft group",
			assignedNodes:              members,
			nodesWithoutRunningReplica: members[:2],
		}},
	}

	if r := c.availabilityProblems(); len(r) != 1 || !strings.Contains(r[0].GetWhat(), "still bootstrapping") ||
		!strings.Contains(r[0].GetWhy(), "[1 2 3]") {
		t.Errorf("availabilityProblems() with no registered node = %v, want one \"still bootstrapping\" "+
			"problem naming [1 2 3]", r)
	}

	c.nodes = []*metav1.Node{{NodeId: 1, ClientAddr: "a:1"}}
	var all []string
	for _, r := range c.availabilityProblems() {
		all = append(all, r.GetWhat())
	}

	text := strings.Join(all, "; ")
	if !strings.Contains(text,
		"node 2 is not registered; node 3 is not registered; the metadata Raft group has no leader") {
		t.Errorf("availabilityProblems() with only node 1 registered = %q, want nodes 2 and 3 unregistered and "+
			"no metadata leader", text)
	}
}

// The test checks the advice for a failed replica. Normally the advice is to rebuild the replica by
// moving the partition. If the node's replica of the metadata Raft group has failed too, the node
// cannot learn of a move, so the advice must be to replace the node.
func TestHealthAdviceForFailedReplica(t *testing.T) {
	const failure = "the replica is quarantined"
	c := ClusterView{
		meta:         metadata.EmptyState(),
		statusByNode: map[raftcore.NodeID]*multiraftv1.NodeStatusResponse{1: {}, 2: {}, 3: {}},
	}
	for id := range uint64(3) {
		c.nodes = append(c.nodes, &metav1.Node{NodeId: id + 1, ClientAddr: strings.Repeat("abc"[id:id+1], 3) + ":1"})
	}

	members := []raftcore.NodeID{1, 2, 3}
	c.raftGroups = []raftGroupState{
		{
			id:             raftcore.MetadataGroup,
			displayName:    "the metadata Raft group",
			leader:         2,
			assignedNodes:  members,
			failedReplicas: []*multiraftv1.ReplicaStatus{{NodeId: 1, Failure: failure}},
		},
		{id: 7, displayName: "group 7", topic: "t", partition: 3, leader: 2, assignedNodes: members,
			failedReplicas: []*multiraftv1.ReplicaStatus{{NodeId: 1, Failure: failure}, {NodeId: 3, Failure: failure}}},
	}

	const replaceNode = "mrctl node remove 1 --force, then multiraftd start --data-dir NEW_DIR --client-addr " +
		"HOST:PORT --peer-addr HOST:PORT --http-addr HOST:PORT --join bbb:1"
	want := map[string]string{
		"the replica of the metadata Raft group on node 1 has failed": replaceNode,
		"the replica of group 7 on node 1 has failed":                 replaceNode,
		"the replica of group 7 on node 3 has failed": "mrctl partition move t 3 --to 1,2 " +
			"--fewer-copies && mrctl partition move t 3 --to 1,2,3",
	}

	for _, r := range c.availabilityProblems() {
		try, ok := want[r.GetWhat()]
		if !ok {
			t.Errorf("availabilityProblems() includes %v, want only one problem per failed replica", r)
		}
		if !strings.HasSuffix(r.GetTry(), "replace it: "+try) {
			t.Errorf("advice for %q = %q, want suffix \"replace it: %s\"", r.GetWhat(), r.GetTry(), try)
		}
		delete(want, r.GetWhat())
	}

	if len(want) > 0 {
		t.Errorf("availabilityProblems() omits %v, want every failed replica reported", want)
	}
}

// The health report must call a partition's quorum lost only if no remaining replica can become the
// leader. A false report is dangerous, because its advice includes deleting the topic.
func TestQuorumReportedLostOnlyWhenCertain(t *testing.T) {
	on := func(nodes ...raftcore.NodeID) (members []metadata.Member) {
		for _, n := range nodes {
			members = append(members, metadata.Member{ID: raftcore.ReplicaID(n), Node: n})
		}
		return members
	}

	status := func(node uint64, voters ...uint64) *multiraftv1.ReplicaStatus {
		return &multiraftv1.ReplicaStatus{NodeId: node, Voters: voters}
	}
	moving := metadata.Group{Current: on(1, 4, 5), Open: metadata.Target{Voters: on(1, 2, 3)}, Moving: true}

	for _, c := range []struct {
		name     string
		group    metadata.Group
		replicas []*multiraftv1.ReplicaStatus
		want     bool
	}{
		{"a minority was removed", metadata.Group{Current: on(1, 2, 4)},
			[]*multiraftv1.ReplicaStatus{status(1, 1, 2, 4), status(2, 1, 2, 4)}, false},
		{"a majority was removed",
			metadata.Group{Current: on(1, 4, 5)}, []*multiraftv1.ReplicaStatus{status(1, 1, 4, 5)}, true},
		{"the one that is left is away", metadata.Group{Current: on(1, 4, 5)}, nil, false},
		{"the one that is left has failed", metadata.Group{Current: on(1, 4, 5)},
			[]*multiraftv1.ReplicaStatus{{NodeId: 1, Voters: []uint64{1, 4, 5}, Failure: "x"}}, false},
		{"those in their place are empty",
			moving, []*multiraftv1.ReplicaStatus{status(1, 1, 4, 5), status(2), status(3)}, true},
		{"one in their place is away", moving, []*multiraftv1.ReplicaStatus{status(1, 1, 4, 5), status(2)}, false},
		{"one in their place knows newer voters",
			moving, []*multiraftv1.ReplicaStatus{status(1, 1, 4, 5), status(2), status(3, 1, 2, 3)}, false},
	} {
		if got := hasLostQuorum(&c.group, c.replicas, func(n raftcore.NodeID) bool { return n > 3 }); got != c.want {
			t.Errorf("%s: hasLostQuorum() = %v, want %v", c.name, got, c.want)
		}
	}
}

func TestLostQuorumExportCommandHasEndOffset(t *testing.T) {
	for _, c := range []struct {
		replicas []*multiraftv1.ReplicaStatus
		want     string
	}{
		{
			[]*multiraftv1.ReplicaStatus{
				{NodeId: 1, HighWatermark: 7},
				{NodeId: 2, HighWatermark: 9},
				{NodeId: 3, HighWatermark: 11, Failure: "x"},
			},
			"export the partition's remaining records: mrctl consume t --partition 4 --to 9. ",
		},
		{[]*multiraftv1.ReplicaStatus{{NodeId: 1, HighWatermark: 7, LogStart: 7}},
			"this partition has no records left to export. "},
		{nil, "this partition has no records left to export. "},
	} {
		g := mergeReplicaStatuses(raftGroupState{topic: "t", partition: 4}, c.replicas)
		if got := g.lostQuorumAdvice(remedy.Platform{}); !strings.Contains(got, c.want) {
			t.Errorf("lostQuorumAdvice() = %q, want it to contain %q", got, c.want)
		}
	}
}

func TestHealthAdviceQuotesTopicAndAddress(t *testing.T) {
	g := &raftGroupState{
		topic:                 "-t",
		assignedNodes:         []raftcore.NodeID{1, 2},
		replicaWithLongestLog: &multiraftv1.ReplicaStatus{HighWatermark: 9},
	}

	c := &ClusterView{
		nodes:        []*metav1.Node{{NodeId: 1, ClientAddr: "[::1]:7071"}},
		statusByNode: map[raftcore.NodeID]*multiraftv1.NodeStatusResponse{1: {}},
	}

	for _, tt := range []struct{ advice, want string }{
		{cliCommandsToReplaceReplica(g, 2),
			"mrctl partition move --to 1 --fewer-copies -- -t 0 && mrctl partition move --to 1,2 -- -t 0"},
		{g.lostQuorumAdvice(c.platform), "mrctl consume --partition 0 --to 9 -- -t. "},
		{g.lostQuorumAdvice(c.platform), "mrctl topic delete -- -t. "},
		{c.cliCommandsToReplaceNode(2), "--join '[::1]:7071'"},
	} {
		if !strings.Contains(tt.advice, tt.want) {
			t.Errorf("health advice = %q, want it to contain %q", tt.advice, tt.want)
		}
	}
}
