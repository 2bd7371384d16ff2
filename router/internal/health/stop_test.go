package health

import (
	"strings"
	"testing"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// censusOf is a cluster of some nodes, of which all answer but those that are away, and in which group 2 is on nodes 1 to 3.
func censusOf(nodes uint64, votes []raftcore.NodeID, away ...raftcore.NodeID) *ClusterView {
	c := &ClusterView{meta: metadata.Empty(), answers: map[raftcore.NodeID]*multiraftv1.NodeStatusResponse{}}
	for n := uint64(1); n <= nodes; n++ {
		c.nodes = append(c.nodes, &metav1.Node{NodeId: n, ClientAddr: "a:1"})
		c.answers[raftcore.NodeID(n)] = &multiraftv1.NodeStatusResponse{}
	}
	for _, n := range away {
		delete(c.answers, n)
	}
	three := []raftcore.NodeID{1, 2, 3}
	c.groups = []groupState{
		{id: raftcore.MetadataGroup, what: "the metadata Raft group", leader: 1, voters: votes, members: votes},
		{id: 2, what: "group 2", leader: 1, voters: three, members: three, missing: away},
	}
	return c
}

func TestADrainIsAdvisedOnlyWhereItHasSomewhereToGo(t *testing.T) {
	three, behind := []raftcore.NodeID{1, 2, 3}, censusOf(4, []raftcore.NodeID{1, 2, 3})
	behind.groups[1].lagging = []raftcore.NodeID{3}
	roomy := censusOf(4, three)
	roomy.groups[1].voters = []raftcore.NodeID{1, 2} // one of two is no majority
	roomy.groups[1].members = roomy.groups[1].voters
	crowded := censusOf(2, []raftcore.NodeID{1, 2})
	crowded.groups[1].voters = []raftcore.NodeID{1, 2}
	crowded.groups[1].members = crowded.groups[1].voters
	for _, want := range []struct {
		name string
		c    *ClusterView
		try  string
	}{
		{"another one is down", censusOf(3, three, 3), "bring nodes [3] back up first"},
		{"another one is behind", behind, "wait for nodes [3] to catch up"},
		{"there is room", roomy, "move the node's replicas to other nodes: mrctl node drain 2"},
		{"there is none", crowded, "add a node, because no existing node can take over"},
	} {
		needs := want.c.Needs(2)
		if len(needs) == 0 || !strings.HasPrefix(needs[len(needs)-1].GetTry(), want.try) {
			t.Errorf("%s: %v, want %q", want.name, needs, want.try)
		}
	}
	if needs := censusOf(3, three).Needs(2); len(needs) != 0 {
		t.Errorf("all are well, and it may not stop: %v", needs)
	}
}

func TestHealthSaysWhenTheMetadataHangOnOneNode(t *testing.T) {
	for _, c := range []struct {
		nodes          uint64
		votes          []raftcore.NodeID
		reasons, notes int
	}{
		{1, []raftcore.NodeID{1}, 0, 0},
		{2, []raftcore.NodeID{1}, 0, 1},
		{3, []raftcore.NodeID{1}, 1, 0},
		{3, []raftcore.NodeID{1, 2}, 0, 1},
		{3, []raftcore.NodeID{1, 2, 3}, 0, 0},
	} {
		if reasons, notes := censusOf(c.nodes, c.votes).fewVotes(); len(reasons) != c.reasons || len(notes) != c.notes {
			t.Errorf("%d nodes, votes on %v: %v, and notes %v", c.nodes, c.votes, reasons, notes)
		}
	}
	drained := censusOf(3, []raftcore.NodeID{1})
	drained.nodes[2].State = metav1.NodeState_NODE_STATE_DRAINING
	if reasons, _ := drained.fewVotes(); !strings.HasPrefix(reasons[0].GetTry(), "cancel the drain: mrctl node drain 3 --cancel") {
		t.Errorf("%v", reasons)
	}
}
