package node

import (
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/multiraftd/multiraftd/actors"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/router/dispatch"
)

// assignedRaftGroups must include a replica that the cluster metadata assigns to the node, even if
// the node has not started that replica yet. This happens if the topic was created while the node
// was down.
func TestAssignedGroupsIncludesReplicasNotYetStarted(t *testing.T) {
	table := &dispatch.Table{Meta: metadataWithTopicOnNode(t, 1)}
	own := assignedRaftGroups(table, 1)
	other := assignedRaftGroups(table, 2)
	if !slices.Equal(own, []raftcore.GroupID{2, 3}) || len(other) > 0 {
		t.Errorf("node 1 has Raft groups %v and node 2 has %v, want [2 3] and none", own, other)
	}
}

func TestOutgoingVotersAreNodeIDs(t *testing.T) {
	meta := metadataWithTopicOnNode(t, 7)
	g, _ := meta.Group(2)

	for _, st := range []*actors.Status{
		{Group: 2, Voters: []raftcore.NodeID{7}},
		{Group: 2, Joint: true, OutgoingIDs: []raftcore.ReplicaID{g.Current[0].ID}},
		{Group: raftcore.MetadataGroup, Joint: true, OutgoingIDs: []raftcore.ReplicaID{7}},
	} {
		if got := outgoingVoters(meta, st); !slices.Equal(got, []raftcore.NodeID{7}) {
			t.Errorf("outgoingVoters(%+v) = %v, want [7]", st, got)
		}
	}
}

func metadataWithTopicOnNode(t *testing.T, n uint64) *metadata.State {
	view, err := store.NewMem().View()
	must(t, err)
	machine, err := metadata.Open(view, store.StateMachineKeyPrefix(raftcore.MetadataGroup, 1))
	must(t, err)

	for _, c := range []*metav1.Command{
		{
			Command: &metav1.Command_RegisterNode{
				RegisterNode: &metav1.RegisterNode{Node: &metav1.Node{NodeId: n, StoreId: "s", StartNumber: 1}},
			},
		},
		{
			Command: &metav1.Command_CreateTopic{
				CreateTopic: &metav1.CreateTopic{
					Name:       "t",
					Partitions: 2,
					Replicas:   1,
					RequestId:  []byte("0123456789abcdef"),
				},
			},
		},
	} {
		payload, err := proto.Marshal(c)
		must(t, err)
		machine.Apply(raftcore.Position{Index: 2, Term: 1}, &raftcore.Entry{Payloads: [][]byte{payload}},
			new(store.Batch))
	}

	return machine.State()
}
