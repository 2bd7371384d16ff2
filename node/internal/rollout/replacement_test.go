package rollout

import (
	"fmt"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// metadataFixture applies commands to an empty metadata state machine.
type metadataFixture struct {
	t       *testing.T
	machine *metadata.StateMachine
}

func newMetadataFixture(t *testing.T) *metadataFixture {
	view, err := store.NewMem().View()
	testkit.Must(t, err)
	machine, err := metadata.Open(view, store.StateMachineKeyPrefix(raftcore.MetadataGroup, 1))
	testkit.Must(t, err)
	return &metadataFixture{t: t, machine: machine}
}

func (f *metadataFixture) apply(c *metav1.Command) any {
	f.t.Helper()
	payload, err := proto.Marshal(c)
	testkit.Must(f.t, err)

	entry := &raftcore.Entry{Version: raftcore.Version8, Payloads: [][]byte{payload}}
	out := f.machine.Apply(raftcore.Position{Index: 2, Term: 1}, entry, new(store.Batch))[0]
	if out.Verdict != raftcore.Accepted {
		f.t.Fatalf("Apply(%v) = %v, want Accepted", c, out)
	}
	return out.Value
}

func (f *metadataFixture) register(id uint64, peerAddr string, supports raftcore.Version) {
	f.t.Helper()
	f.apply(&metav1.Command{Command: &metav1.Command_RegisterNode{RegisterNode: &metav1.RegisterNode{
		Node: &metav1.Node{
			NodeId: id, StoreId: fmt.Sprint("s", id), StartNumber: 1,
			ClientAddr: fmt.Sprintf("node%d:1", id), PeerAddr: peerAddr, SupportedVersion: uint32(supports),
		},
	}}})
}

func (f *metadataFixture) createTopic(replicas uint32) *metav1.Topic {
	f.t.Helper()
	return f.apply(&metav1.Command{Command: &metav1.Command_CreateTopic{CreateTopic: &metav1.CreateTopic{
		Name: "t", Partitions: 1, Replicas: replicas, RequestId: make([]byte, 16),
	}}}).(*metav1.Topic)
}

// check runs the check on a node that has just joined, while the node down is down.
func (f *metadataFixture) check(self, down raftcore.NodeID) error {
	return new(ReplacementTracker).Check(func() *PlacementView {
		return &PlacementView{
			SelfID:         self,
			Joined:         true,
			Meta:           f.machine.State(),
			IsUp:           func(n raftcore.NodeID) bool { return n != down },
			MetadataVoters: []raftcore.NodeID{1, 2, 3},
		}
	})
}

// A disaster recovery leaves partitions in the same state as a raised replication factor.
func TestNewNodeWaitsForPartitionsToGrow(t *testing.T) {
	f := newMetadataFixture(t)
	for id := uint64(1); id <= 3; id++ {
		f.register(id, fmt.Sprintf("node%d:2", id), raftcore.Version9)
	}

	topic := f.createTopic(1)
	if err := f.check(3, 0); err != nil {
		t.Fatalf("Check() with a complete partition = %v, want nil", err)
	}

	f.apply(&metav1.Command{Command: &metav1.Command_AlterTopic{AlterTopic: &metav1.AlterTopic{
		TopicId: topic.GetTopicId(), Replicas: new(uint32(3)),
	}}})
	if err := f.check(3, 0); err == nil || !strings.Contains(err.Error(), "1 Raft groups have yet to gain a voter") {
		t.Errorf("Check() with 1 of 3 replicas = %v, want an error that counts the partition", err)
	}
}
