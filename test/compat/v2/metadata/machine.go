package metadata

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math"

	"google.golang.org/protobuf/proto"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// Key spaces under the machine's prefix. Each value is a format version byte followed by a metav1
// message.
const (
	allocatorKeySpace = 0
	nodeKeySpace      = 1
	topicKeySpace     = 2
	// Partitions that were reassigned; overrides their entries in the topic record.
	partitionKeySpace      = 3
	votersKeySpace         = 4
	removedNodeKeySpace    = 5
	replicaRemovalKeySpace = 6

	formatVersion = 1
)

// Machine is the state machine of the metadata group. It holds the current State and the indexes
// that only Apply needs.
//
// Invariant: topic IDs ascend in creation order, and each topic's group IDs are consecutive and
// greater than those of all earlier topics. createTopic maintains this and Open checks it.
type Machine struct {
	keyPrefix        []byte
	state            *State
	nodeLoads        nodeLoads
	topicByRequestID map[string]uint64 // CreateTopic request ID to topic ID
}

// ProducerIDRange is the result of AllocateProducers: the IDs First to First+Count-1.
type ProducerIDRange struct{ First, Count int64 }

// State returns the current state.
func (m *Machine) State() *State { return m.state }

// Bounds returns 0, 0, because the metadata group stores no topic records.
func (m *Machine) Bounds() (logStart, highWatermark raftcore.Offset) { return 0, 0 }

// Apply executes the commands of a committed entry in order and adds the resulting writes to b.
func (m *Machine) Apply(_ raftcore.Position, e *raftcore.Entry, b *store.Batch) []raftcore.Outcome {
	before := m.state.nextIDs
	outcomes := make([]raftcore.Outcome, len(e.Payloads))
	for i, payload := range e.Payloads {
		outcomes[i] = m.executeCommand(payload, b)
	}
	if a := m.state.nextIDs; a != before {
		putProtoInBatch(b, m.storeKey(allocatorKeySpace, nil), &metav1.Allocators{TopicId: a.Topic, GroupId: uint64(a.Group), ProducerId: a.Producer, NodeId: uint64(a.Node)})
	}
	return outcomes
}

func (m *Machine) executeCommand(payload []byte, b *store.Batch) raftcore.Outcome {
	var c metav1.Command
	if err := proto.Unmarshal(payload, &c); err != nil {
		// Omit the error from the outcome, because its text may differ between replicas.
		return raftcore.Outcome{Verdict: raftcore.Invalid}
	}
	switch c := c.GetCommand().(type) {
	case *metav1.Command_RegisterNode:
		return m.registerNode(c.RegisterNode, b)
	case *metav1.Command_CreateTopic:
		return m.createTopic(c.CreateTopic, b)
	case *metav1.Command_AllocateProducers:
		return m.allocateProducerIDs(c.AllocateProducers.GetCount())
	case *metav1.Command_JoinNode:
		return m.joinNode(c.JoinNode.GetNode(), b)
	case *metav1.Command_SetNodeState:
		return m.setNodeState(c.SetNodeState, b)
	case *metav1.Command_RemoveNode:
		return m.removeNode(c.RemoveNode, b)
	case *metav1.Command_SetTarget:
		return m.startReplicaMove(c.SetTarget, b)
	case *metav1.Command_GroupSettled:
		return m.completeMove(c.GroupSettled, b)
	case *metav1.Command_ReplicaGone:
		return m.confirmReplicaDeleted(c.ReplicaGone, b)
	case *metav1.Command_AlterTopic:
		return m.alterTopic(c.AlterTopic, b)
	case *metav1.Command_DeleteTopic:
		return m.deleteTopic(c.DeleteTopic.GetTopicId(), b)
	default:
		return raftcore.Outcome{Verdict: raftcore.Invalid}
	}
}

func refusedOutcome(err error) raftcore.Outcome {
	return raftcore.Outcome{Verdict: raftcore.Refused, Value: err}
}

func (m *Machine) allocateProducerIDs(count uint32) raftcore.Outcome {
	if count < 1 || count > ProducersMax {
		return refusedOutcome(invalidFieldError("count", "%d, must be 1 to %d", count, ProducersMax))
	}
	a := m.state.nextIDs
	if a.Producer > math.MaxInt64-int64(count) {
		return refusedOutcome(&LimitError{"producer ids", math.MaxInt64})
	}
	granted := &ProducerIDRange{a.Producer, int64(count)}
	a.Producer += int64(count)
	m.state = m.state.withNextIDs(a)
	return raftcore.Outcome{Value: granted}
}

func (m *Machine) storeKey(space byte, id []byte) []byte {
	return append(append(bytes.Clone(m.keyPrefix), space), id...)
}

func (m *Machine) storeKeyForIDs(space byte, ids ...uint64) []byte {
	var key []byte
	for _, id := range ids {
		key = binary.BigEndian.AppendUint64(key, id)
	}
	return m.storeKey(space, key)
}

// putProtoInBatch adds a write of msg to b. Marshaling fails only for strings that are not UTF-8.
// That cannot happen, because all stored strings come from commands that Unmarshal has validated.
func putProtoInBatch(b *store.Batch, key []byte, msg proto.Message) {
	value, err := proto.MarshalOptions{Deterministic: true}.MarshalAppend([]byte{formatVersion}, msg)
	if err != nil {
		panic(fmt.Sprintf("metadata: state cannot be encoded: %v", err))
	}
	b.Set(key, value)
}
