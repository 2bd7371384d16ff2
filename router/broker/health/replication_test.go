package health

import (
	"strings"
	"testing"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// The test checks the advice for a partition with too few replicas. The advice may suggest lowering
// the topic's replication factor, but never so far that another partition would lose a replica.
func TestHealthAdviceForTooFewReplicas(t *testing.T) {
	const more, add = "restore the missing replicas: mrctl topic alter t --replicas 3", "add a node"
	for _, c := range []struct {
		name   string
		voters [][]raftcore.NodeID
		nodes  uint64
		want   string
	}{
		{"another partition has all", [][]raftcore.NodeID{{1}, {1, 2, 3}}, 3, more},
		{"another partition has more", [][]raftcore.NodeID{{1}, {1, 2}}, 3,
			more +
				". If you want the topic to have fewer replicas, lower its replication factor instead: " +
				"mrctl topic alter t --replicas 2"},
		{"there is no node for them", [][]raftcore.NodeID{{1}, {1}}, 2, add},
	} {
		s := ClusterView{
			meta:         metadata.EmptyState(),
			statusByNode: map[raftcore.NodeID]*multiraftv1.NodeStatusResponse{},
		}

		topic := &metav1.Topic{Name: "t", Replicas: 3}
		for n := range c.nodes {
			s.nodes = append(s.nodes, &metav1.Node{NodeId: n + 1})
			s.statusByNode[raftcore.NodeID(n+1)] = &multiraftv1.NodeStatusResponse{}
		}

		for i, voters := range c.voters {
			topic.Partitions = append(topic.Partitions, &metav1.Partition{})
			g := metadata.Group{Topic: topic, Partition: uint32(i), Current: make([]metadata.Member, len(voters))}
			s.raftGroups = append(s.raftGroups, raftGroupState{
				leader:        1,
				topic:         "t",
				partition:     i,
				placement:     g,
				voters:        voters,
				assignedNodes: voters,
			})
		}

		got := s.underReplicationFindings()[0].GetTry()
		if got != c.want && !(c.want == add && strings.HasPrefix(got, add)) {
			t.Errorf("%s: advice for an under-replicated partition = %q, want %q", c.name, got, c.want)
		}
	}
}
