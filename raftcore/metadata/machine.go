package metadata

import (
	"bytes"
	"encoding/binary"
	"fmt"

	"google.golang.org/protobuf/proto"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// The key spaces under the machine's prefix. Values are a version byte and a message of metav1.
const (
	allocatorSpace = 0
	nodeSpace      = 1
	topicSpace     = 2
	partitionSpace = 3 // of a partition that is not as it was created; takes the place of the one in its topic
	votersSpace    = 4
	removedSpace   = 5
	removalSpace   = 6
	versionSpace   = 7 // from Version3 on
	// coordinatorSpace has the coordinators; from Version4 on.
	coordinatorSpace = 8
	accessSpace      = 9 // this and the next two from Version5 on
	userSpace        = 10
	ruleSpace        = 11
	deletedSpace     = 12 // this and the next one from Version6 on
	settingsSpace    = 13

	version = 1
)

// Machine is the state of the metadata group, with what only Apply needs.
//
// Invariant: topic ids ascend in the order of creation, and group ids in the order in which partitions were made. So a topic's
// groups are in few runs. Made by extend, checked by Open.
type Machine struct {
	table
	nodeCommands
	placementCommands
	topicCommands
	accessCommands
	loader
}

// table is what all commands work on: the state, and how it is stored.
type table struct {
	prefix   []byte
	state    *State
	hosts    hosts
	requests map[string]uint64 // request id -> topic id
	ruleIDs  map[acl.Rule]uint64
}

// newMachine returns one without a cluster, and gives each part what it works with.
func newMachine(prefix []byte) *Machine {
	m := &Machine{table: table{prefix: bytes.Clone(prefix), state: Empty(), requests: map[string]uint64{}, ruleIDs: map[acl.Rule]uint64{}}}
	b := &m.table
	m.nodeCommands.table = b
	m.placementCommands.table = b
	m.placementCommands.nodeCommands = &m.nodeCommands
	m.topicCommands.table = b
	m.topicCommands.placementCommands = &m.placementCommands
	m.accessCommands.table = b
	m.topicCommands.accessCommands = &m.accessCommands
	m.loader.table = b
	m.loader.nodeCommands = &m.nodeCommands
	return m
}

// ProducerRange is the result of AllocateProducers: ids First to First+Count-1.
type ProducerRange struct{ First, Count int64 }

// State returns the present state.
func (m *Machine) State() *State { return m.state }

// Bounds returns 0, 0: there are no records.
func (m *Machine) Bounds() (logStart, highWatermark raftcore.Offset) { return 0, 0 }

// Apply executes the commands of a committed entry in order and adds to b what must be stored.
func (m *Machine) Apply(_ raftcore.Position, e *raftcore.Entry, b *store.Batch) []raftcore.Outcome {
	before := m.state.allocators
	outcomes := make([]raftcore.Outcome, len(e.Payloads))
	for i, payload := range e.Payloads {
		outcomes[i] = m.execute(payload, e.Version, b)
	}
	if a := m.state.allocators; a != before {
		set(b, m.key(allocatorSpace, nil), &metav1.Allocators{TopicId: a.Topic, GroupId: uint64(a.Group), ProducerId: a.Producer, NodeId: uint64(a.Node), TargetId: a.Target})
	}
	return outcomes
}

func (m *Machine) execute(payload []byte, by raftcore.Version, b *store.Batch) raftcore.Outcome {
	var c metav1.Command
	if err := proto.Unmarshal(payload, &c); err != nil {
		return raftcore.Outcome{Verdict: raftcore.Invalid} // not with err: its text differs from run to run
	}
	switch c := c.GetCommand().(type) {
	case *metav1.Command_RegisterNode:
		return m.registerNode(c.RegisterNode, b)
	case *metav1.Command_CreateTopic:
		return m.createTopic(c.CreateTopic, by, b)
	case *metav1.Command_AllocateProducers:
		return m.allocateProducers(c.AllocateProducers, by)
	case *metav1.Command_JoinNode:
		return m.joinNode(c.JoinNode.GetNode(), b)
	case *metav1.Command_SetNodeState:
		return m.setNodeState(c.SetNodeState, b)
	case *metav1.Command_RemoveNode:
		return m.removeNode(c.RemoveNode, b)
	case *metav1.Command_SetTarget:
		return m.setTarget(c.SetTarget, b)
	case *metav1.Command_GroupSettled:
		return m.groupSettled(c.GroupSettled, b)
	case *metav1.Command_ReplicaGone:
		return m.replicaGone(c.ReplicaGone, b)
	case *metav1.Command_AlterTopic:
		return m.alterTopic(c.AlterTopic, by, b)
	case *metav1.Command_DeleteTopic:
		return m.deleteTopic(c.DeleteTopic, by, b)
	case *metav1.Command_RaiseVersion:
		return m.raiseVersion(c.RaiseVersion, by, b)
	case *metav1.Command_CreateCoordinators:
		return m.createCoordinators(c.CreateCoordinators, by, b)
	case *metav1.Command_AddPartitions:
		return m.addPartitions(c.AddPartitions, by, b)
	case *metav1.Command_ReplaceReplica:
		return m.replaceReplica(c.ReplaceReplica, by, b)
	case *metav1.Command_ChangeAccess:
		return m.changeAccess(c.ChangeAccess, by, b)
	case *metav1.Command_Recover:
		return m.recover(c.Recover, by, b)
	default:
		return m.executeLater(c, by, b)
	}
}

// executeLater has the commands from Version6 on. An entry of an earlier version holds none of them: earlier builds would pass over it.
func (m *Machine) executeLater(command any, by raftcore.Version, b *store.Batch) raftcore.Outcome {
	if !by.Has(raftcore.FeatureUndelete) {
		return raftcore.Outcome{Verdict: raftcore.Invalid}
	}
	switch c := command.(type) {
	case *metav1.Command_UndeleteTopic:
		return m.undeleteTopic(c.UndeleteTopic, b)
	case *metav1.Command_DropDeleted:
		return m.dropDeleted(c.DropDeleted, b)
	case *metav1.Command_DateDeletion:
		return m.dateDeletion(c.DateDeletion, b)
	case *metav1.Command_AlterCluster:
		return m.alterCluster(c.AlterCluster, b)
	default:
		return raftcore.Outcome{Verdict: raftcore.Invalid}
	}
}

func refused(err error) raftcore.Outcome {
	return raftcore.Outcome{Verdict: raftcore.Refused, Value: err}
}

func (t *table) key(space byte, id []byte) []byte {
	return append(append(bytes.Clone(t.prefix), space), id...)
}

func (t *table) idKey(space byte, ids ...uint64) []byte {
	var key []byte
	for _, id := range ids {
		key = binary.BigEndian.AppendUint64(key, id)
	}
	return t.key(space, key)
}

// set stores a message of the state. Marshalling fails only for strings that are not UTF-8, and all of them
// came out of a command that was unmarshalled, which checks that.
func set(b *store.Batch, key []byte, msg proto.Message) {
	value, err := proto.MarshalOptions{Deterministic: true}.MarshalAppend([]byte{version}, msg)
	if err != nil {
		panic(fmt.Sprintf("metadata: state cannot be encoded: %v", err))
	}
	b.Set(key, value)
}
