package metadata

import (
	"fmt"
	"testing"

	"google.golang.org/protobuf/proto"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

var testKeyPrefix = store.StateMachineKeyPrefix(raftcore.MetadataGroup, 1)

// testingT is the subset of methods that testing.TB and rapid.T share.
type testingT interface {
	Helper()
	Fatalf(format string, args ...any)
}

// fixture is a StateMachine on an in-memory store.
type fixture struct {
	t                   testingT
	kv                  *store.MemKV
	machine             *StateMachine
	entryClusterVersion raftcore.Version // cluster version that fixture.applyCommands puts in each entry
}

func newFixture(t testingT) *fixture {
	w := &fixture{t: t, kv: store.NewMem()}
	w.reopenStateMachine()
	return w
}

func (w *fixture) reopenStateMachine() {
	w.t.Helper()
	m, err := w.openStateMachine()
	if err != nil {
		w.t.Fatalf("Open: %v", err)
	}
	w.machine = m
}

func (w *fixture) openStateMachine() (*StateMachine, error) {
	w.t.Helper()
	v, err := w.kv.View()
	if err != nil {
		w.t.Fatalf("View: %v", err)
	}

	m, err := Open(v, testKeyPrefix)
	if err := v.Close(); err != nil {
		w.t.Fatalf("Close: %v", err)
	}
	return m, err
}

func (w *fixture) commitBatch(b *store.Batch) {
	w.t.Helper()
	if err := w.kv.Commit(b, false); err != nil {
		w.t.Fatalf("Commit: %v", err)
	}
}

// applyCommands applies the commands as one entry and commits the resulting writes.
func (w *fixture) applyCommands(commands ...[]byte) []raftcore.Outcome {
	w.t.Helper()
	var b store.Batch
	outcomes := w.machine.Apply(raftcore.Position{Index: 2, Term: 1},
		&raftcore.Entry{Version: w.entryClusterVersion, Payloads: commands}, &b)
	w.commitBatch(&b)
	return outcomes
}

func (w *fixture) applyCommand(command []byte) raftcore.Outcome {
	w.t.Helper()
	return w.applyCommands(command)[0]
}

func (w *fixture) mustApplyCommand(command []byte) any {
	w.t.Helper()
	o := w.applyCommand(command)
	if o.Verdict != raftcore.Accepted {
		w.t.Fatalf("Apply(command) = %v, %v, want Accepted", o.Verdict, o.Value)
	}
	return o.Value
}

// newFixtureWithNodes returns a fixture with one registered node per rack argument. The node IDs
// start at 1.
func newFixtureWithNodes(t testingT, racks ...string) *fixture {
	w := newFixture(t)
	for i, rack := range racks {
		w.mustApplyCommand(registerNodeCmd(&metav1.Node{
			NodeId:      uint64(i + 1),
			StoreId:     "s",
			StartNumber: 1,
			Rack:        rack,
		}))
	}
	return w
}

func encodeCommand(c *metav1.Command) []byte {
	b, err := proto.Marshal(c)
	if err != nil {
		panic(err)
	}
	return b
}

// encodeStoredMessage encodes a message in its stored format.
func encodeStoredMessage(msg proto.Message) []byte {
	var b store.Batch
	putProtoMessage(&b, nil, msg)
	return b.Ops()[0].Value
}

func registerNodeCmd(n *metav1.Node) []byte {
	return encodeCommand(&metav1.Command{
		Command: &metav1.Command_RegisterNode{RegisterNode: &metav1.RegisterNode{Node: n}},
	})
}

func joinNodeCmd(storeID string) []byte {
	return encodeCommand(&metav1.Command{
		Command: &metav1.Command_JoinNode{JoinNode: &metav1.JoinNode{Node: &metav1.Node{StoreId: storeID}}},
	})
}

func drainNodeCmd(node uint64, draining bool) []byte {
	c := &metav1.SetNodeState{NodeId: node}
	if draining {
		c.State = metav1.NodeState_NODE_STATE_DRAINING
	}
	return encodeCommand(&metav1.Command{Command: &metav1.Command_SetNodeState{SetNodeState: c}})
}

func removeNodeCmd(node uint64, force bool) []byte {
	return encodeCommand(&metav1.Command{
		Command: &metav1.Command_RemoveNode{RemoveNode: &metav1.RemoveNode{NodeId: node, Force: force}},
	})
}

func moveReplicasCmd(group uint64, voters ...uint64) []byte {
	return startReplicaMoveCmd(group, false, voters...)
}

func startReplicaMoveCmd(group uint64, supersede bool, voters ...uint64) []byte {
	return encodeCommand(&metav1.Command{
		Command: &metav1.Command_SetTarget{
			SetTarget: &metav1.SetTarget{GroupId: group, Voters: voters, Supersede: supersede},
		},
	})
}

func operatorMoveCmd(group uint64, voters ...uint64) []byte {
	return encodeCommand(&metav1.Command{
		Command: &metav1.Command_SetTarget{SetTarget: &metav1.SetTarget{GroupId: group, Voters: voters, Ordered: true}},
	})
}

func replicaMoveCompletedCmd(group, targetID uint64) []byte {
	return encodeCommand(&metav1.Command{
		Command: &metav1.Command_GroupSettled{GroupSettled: &metav1.GroupSettled{GroupId: group, TargetId: targetID}},
	})
}

func replicaDeletedCmd(node, group, replica uint64) []byte {
	return encodeCommand(&metav1.Command{
		Command: &metav1.Command_ReplicaGone{
			ReplicaGone: &metav1.ReplicaGone{NodeId: node, GroupId: group, ReplicaId: replica},
		},
	})
}

func setReplicationFactorCmd(topic uint64, replicas uint32) []byte {
	return encodeCommand(&metav1.Command{
		Command: &metav1.Command_AlterTopic{AlterTopic: &metav1.AlterTopic{TopicId: topic, Replicas: &replicas}},
	})
}

func createCoordinatorTopicCmd(groups uint32) []byte {
	return encodeCommand(&metav1.Command{
		Command: &metav1.Command_CreateCoordinators{CreateCoordinators: &metav1.CreateCoordinators{Groups: groups}},
	})
}

func addPartitionsCmd(topic uint64, partitions uint32) []byte {
	return encodeCommand(&metav1.Command{
		Command: &metav1.Command_AddPartitions{
			AddPartitions: &metav1.AddPartitions{TopicId: topic, Partitions: partitions},
		},
	})
}

func deleteTopicCmd(id uint64) []byte {
	return encodeCommand(&metav1.Command{
		Command: &metav1.Command_DeleteTopic{DeleteTopic: &metav1.DeleteTopic{TopicId: id}},
	})
}

// createTopicCmd returns a CreateTopic command. Commands with the same request number have the same
// request ID, and so count as retries of each other.
func createTopicCmd(request int, name string, partitions, replicas uint32) []byte {
	id := fmt.Appendf(nil, "%016d", request)
	return encodeCommand(&metav1.Command{Command: &metav1.Command_CreateTopic{CreateTopic: &metav1.CreateTopic{
		Name: name, Partitions: partitions, Replicas: replicas, RequestId: id}}})
}

func allocateProducerIDsCmd(count uint32) []byte {
	return encodeCommand(&metav1.Command{
		Command: &metav1.Command_AllocateProducers{AllocateProducers: &metav1.AllocateProducers{Count: count}},
	})
}

// formatPlacement formats the node IDs of each partition of a topic.
func formatPlacement(t *metav1.Topic) (s []string) {
	for _, p := range t.GetPartitions() {
		var nodes []uint64
		for i, r := range p.GetReplicas() {
			if r.GetReplicaId() != uint64(i+1) {
				panic("replica ids are not 1..n")
			}
			nodes = append(nodes, r.GetNodeId())
		}
		s = append(s, fmt.Sprint(nodes))
	}
	return s
}

func mustBeRejected(t *testing.T, o raftcore.Outcome) error {
	t.Helper()
	err, ok := o.Value.(error)
	if o.Verdict != raftcore.Refused || !ok {
		t.Fatalf("Apply(command) = %v, %v, want Refused with an error", o.Verdict, o.Value)
	}
	return err
}
