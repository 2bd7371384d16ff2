package health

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

func TestHealthNotesTooFewMetadataVoters(t *testing.T) {
	entry := &raftcore.Entry{Version: raftcore.Version10}
	add := func(c *metav1.Command) {
		payload, err := proto.Marshal(c)
		testkit.Must(t, err)
		entry.Payloads = append(entry.Payloads, payload)
	}

	nodes := []raftcore.NodeID{1, 2, 3, 4, 5}
	for _, id := range nodes {
		node := &metav1.Node{NodeId: uint64(id), StoreId: fmt.Sprint(id), StartNumber: 1,
			SupportedVersion: uint32(entry.Version)}
		add(&metav1.Command{Command: &metav1.Command_RegisterNode{RegisterNode: &metav1.RegisterNode{Node: node}}})
	}
	add(&metav1.Command{Command: &metav1.Command_RaiseVersion{RaiseVersion: &metav1.RaiseVersion{
		Version: uint32(entry.Version), FirstTopicId: 1,
	}}})
	add(&metav1.Command{Command: &metav1.Command_CreateTopic{CreateTopic: &metav1.CreateTopic{
		Name: "t", Partitions: 1, Replicas: 5, RequestId: make([]byte, metadata.RequestIDBytes),
	}}})

	machine, err := metadata.Open(store.NewMem().SyncedView(), nil)
	testkit.Must(t, err)
	machine.Apply(raftcore.Position{Index: 2, Term: 1}, entry, new(store.Batch))

	for _, voters := range []int{3, 5} {
		c := ClusterView{meta: machine.State(), raftGroups: []raftGroupState{{leader: 1, voters: nodes[:voters]}}}
		notes := c.faultToleranceNotes()
		got := len(notes) == 1 && strings.Contains(notes[0].GetWhat(), "of 5 voters")
		if want := voters < 5; got != want {
			t.Errorf("faultToleranceNotes() with %d voters = %v, want a note about them: %v", voters, notes, want)
		}
	}
}
