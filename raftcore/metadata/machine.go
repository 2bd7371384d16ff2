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

// These constants are the key spaces of the metadata in the node's database. A key space is the
// first key byte after the state machine's prefix, and identifies the type of the stored value.
// Each stored value is a format version byte followed by a metav1 message.
const (
	allocatorKeySpace = 0
	nodeKeySpace      = 1
	topicKeySpace     = 2
	// partitionKeySpace holds the metadata of each partition that has been moved or pinned. It
	// overrides the partition's original metadata, which is stored with the topic.
	partitionKeySpace      = 3
	votersKeySpace         = 4
	removedNodeKeySpace    = 5
	replicaRemovalKeySpace = 6
	versionKeySpace        = 7 // the cluster version; since Version3
	// coordinatorKeySpace holds the consumer group coordinators, since Version4.
	coordinatorKeySpace = 8
	// accessKeySpace holds the access control settings. It was added in cluster version 5, together
	// with userKeySpace and aclKeySpace.
	accessKeySpace = 9
	userKeySpace   = 10
	aclKeySpace    = 11
	// deletedTopicKeySpace and settingsKeySpace were added in cluster version 6.
	deletedTopicKeySpace = 12
	settingsKeySpace     = 13
	// autoCreateBlockKeySpace holds the topic names that must not be auto-created. It exists since
	// Version8.
	autoCreateBlockKeySpace = 14
	shareGroupKeySpace      = 15 // since Version9
	// remoteStorageKeySpace and purgedTopicKeySpace exist since Version10.
	remoteStorageKeySpace  = 16
	purgedTopicKeySpace    = 17
	clientQuotaKeySpace    = 18 // since Version11
	consoleSessionKeySpace = 19 // since Version12
	topicUseKeySpace       = 20 // since Version12

	formatVersion = 1
)

// StateMachine is the state machine of the metadata Raft group. It holds the current State and the
// indexes that only Apply needs.
//
// Invariant: topic IDs ascend in the order of topic creation, and Raft group IDs in the order of
// partition creation. Partitions that are created together get consecutive Raft group IDs, so a
// topic's IDs form a few contiguous ranges. placePartitions maintains this and Open checks it.
type StateMachine struct {
	machineState
	nodeCommandHandler
	placementCommandHandler
	topicCommandHandler
	accessCommandHandler
	stateLoader
}

// machineState is shared by all command handlers: the current State, its indexes and its key
// prefix.
type machineState struct {
	keyPrefix              []byte
	state                  *State
	nodeLoads              nodeLoads
	topicIDByCreateRequest map[string]uint64 // CreateTopic request ID to topic ID
	idByACL                map[acl.Rule]uint64
}

// newMachine returns an empty StateMachine. All its command handlers share one machineState.
func newMachine(prefix []byte) *StateMachine {
	m := &StateMachine{
		machineState: machineState{
			keyPrefix:              bytes.Clone(prefix),
			state:                  EmptyState(),
			topicIDByCreateRequest: map[string]uint64{},
			idByACL:                map[acl.Rule]uint64{},
		},
	}

	b := &m.machineState
	m.nodeCommandHandler.machineState = b
	m.placementCommandHandler.machineState = b
	m.placementCommandHandler.nodeHandler = &m.nodeCommandHandler
	m.topicCommandHandler.machineState = b
	m.topicCommandHandler.placementHandler = &m.placementCommandHandler
	m.accessCommandHandler.machineState = b
	m.topicCommandHandler.accessHandler = &m.accessCommandHandler
	m.stateLoader.machineState = b
	m.stateLoader.nodeHandler = &m.nodeCommandHandler
	return m
}

// ProducerIDRange is the result of an AllocateProducers command: the producer IDs from First
// through First+Count-1.
type ProducerIDRange struct{ First, Count int64 }

// State returns the current state.
func (m *StateMachine) State() *State { return m.state }

// Bounds always returns 0, 0. It exists to satisfy the state machine interface; the metadata Raft
// group has no log of records.
func (m *StateMachine) Bounds() (logStart, highWatermark raftcore.Offset) { return 0, 0 }

// Apply executes the commands of a committed entry in order and adds the resulting writes to b.
func (m *StateMachine) Apply(_ raftcore.Position, e *raftcore.Entry, b *store.Batch) []raftcore.Outcome {
	before := m.state.idAllocators
	outcomes := make([]raftcore.Outcome, len(e.Payloads))
	for i, payload := range e.Payloads {
		outcomes[i] = m.applyCommand(payload, e.Version, b)
	}

	if a := m.state.idAllocators; a != before {
		putProtoMessage(b, m.storeKey(allocatorKeySpace, nil), &metav1.Allocators{
			TopicId:    a.Topic,
			GroupId:    uint64(a.Group),
			ProducerId: a.Producer,
			NodeId:     uint64(a.Node),
			TargetId:   a.Target,
		})
	}

	return outcomes
}

func (m *StateMachine) applyCommand(payload []byte, entryVersion raftcore.Version, b *store.Batch) raftcore.Outcome {
	var c metav1.Command
	if err := proto.Unmarshal(payload, &c); err != nil {
		// The outcome omits err, because protobuf error text is not deterministic and all replicas
		// must produce the same outcome.
		return raftcore.Outcome{Verdict: raftcore.Invalid}
	}

	o := m.executeCommand(&c, entryVersion, b)
	if o.Verdict == raftcore.Accepted && entryVersion.Has(raftcore.FeatureFollowingDefaults) &&
		m.state.Version().Has(raftcore.FeatureFollowingDefaults) {
		m.followCluster(&c, o, b)
	}
	return o
}

func (m *StateMachine) executeCommand(
	c *metav1.Command, entryVersion raftcore.Version, b *store.Batch,
) raftcore.Outcome {
	switch c := c.GetCommand().(type) {
	case *metav1.Command_RegisterNode:
		return m.registerNode(c.RegisterNode, b)
	case *metav1.Command_CreateTopic:
		return m.createTopic(c.CreateTopic, entryVersion, b)
	case *metav1.Command_AllocateProducers:
		return m.allocateProducerIDs(c.AllocateProducers, entryVersion)
	case *metav1.Command_JoinNode:
		return m.joinNode(c.JoinNode.GetNode(), b)
	case *metav1.Command_SetNodeState:
		return m.setNodeState(c.SetNodeState, b)
	case *metav1.Command_RemoveNode:
		return m.removeNode(c.RemoveNode, entryVersion, b)
	case *metav1.Command_SetTarget:
		return m.startReplicaMove(c.SetTarget, entryVersion, b)
	case *metav1.Command_GroupSettled:
		return m.completeReplicaMove(c.GroupSettled, b)
	case *metav1.Command_ReplicaGone:
		return m.confirmReplicaDeleted(c.ReplicaGone, b)
	case *metav1.Command_AlterTopic:
		return m.alterTopic(c.AlterTopic, entryVersion, b)
	case *metav1.Command_DeleteTopic:
		return m.deleteTopic(c.DeleteTopic, entryVersion, b)
	case *metav1.Command_RaiseVersion:
		return m.raiseClusterVersion(c.RaiseVersion, entryVersion, b)
	case *metav1.Command_CreateCoordinators:
		return m.createCoordinatorTopic(c.CreateCoordinators, entryVersion, b)
	case *metav1.Command_AddPartitions:
		return m.addPartitions(c.AddPartitions, entryVersion, b)
	case *metav1.Command_ReplaceReplica:
		return m.replaceReplica(c.ReplaceReplica, entryVersion, b)
	case *metav1.Command_ChangeAccess:
		return m.applyUserAndACLChanges(c.ChangeAccess, entryVersion, b)
	case *metav1.Command_Recover:
		return m.applyDisasterRecovery(c.Recover, entryVersion, b)
	default:
		return m.applyCommandSinceVersion6(c, entryVersion, b)
	}
}

// applyCommandSinceVersion6 executes the commands introduced in cluster version 6 or later. In a
// Raft entry of an older cluster version, it rejects them as invalid. Older builds may apply that
// entry too and do not know these commands, so rejecting them keeps all replicas in the same state.
func (m *StateMachine) applyCommandSinceVersion6(
	command any, entryVersion raftcore.Version, b *store.Batch,
) raftcore.Outcome {
	if !entryVersion.Has(raftcore.FeatureUndeleteTopic) {
		return raftcore.Outcome{Verdict: raftcore.Invalid}
	}

	switch c := command.(type) {
	case *metav1.Command_UndeleteTopic:
		return m.undeleteTopic(c.UndeleteTopic, entryVersion, b)
	case *metav1.Command_DropDeleted:
		return m.applyPurgeCommand(c.DropDeleted, b)
	case *metav1.Command_DateDeletion:
		return m.setDeletionTime(c.DateDeletion, b)
	case *metav1.Command_AlterCluster:
		return m.alterClusterSettings(c.AlterCluster, entryVersion, b)
	default:
		return m.applyCommandSinceVersion8(c, entryVersion, b)
	}
}

// applyCommandSinceVersion8 executes the commands introduced in cluster version 8. In a Raft entry
// of an older cluster version, it rejects them as invalid, as older builds do.
func (m *StateMachine) applyCommandSinceVersion8(
	command any, entryVersion raftcore.Version, b *store.Batch,
) raftcore.Outcome {
	if !entryVersion.Has(raftcore.FeatureAutoCreateBlocklist) {
		return raftcore.Outcome{Verdict: raftcore.Invalid}
	}

	switch c := command.(type) {
	case *metav1.Command_BlockAutoCreate:
		return m.blockAutoCreate(c.BlockAutoCreate, b)
	case *metav1.Command_UnblockAutoCreate:
		return m.unblockAutoCreate(c.UnblockAutoCreate, b)
	case *metav1.Command_SetRebalancing:
		return m.setRebalancing(c.SetRebalancing, entryVersion, b)
	case *metav1.Command_UnpinPartitions:
		return m.unpinPartitions(c.UnpinPartitions, b)
	case *metav1.Command_AlterShareGroup, *metav1.Command_ResetShareGroup, *metav1.Command_DeleteShareGroup:
		return m.applyShareCommand(c, entryVersion, b)
	case *metav1.Command_SetDemotion:
		return m.setDemotion(c.SetDemotion, entryVersion, b)
	case *metav1.Command_ExpireIdleState:
		return m.expireIdleState(c.ExpireIdleState, entryVersion, b)
	case *metav1.Command_SetSessionKey:
		return m.setSessionKey(c.SetSessionKey, entryVersion, b)
	case *metav1.Command_RecordTopicUse:
		return m.recordTopicUse(c.RecordTopicUse, entryVersion, b)
	case *metav1.Command_SignOut:
		return m.signOut(c.SignOut, entryVersion, b)
	case *metav1.Command_SetRemoteStorage, *metav1.Command_DatePurgedTopic, *metav1.Command_ForgetPurgedTopic:
		return m.applyRemoteStorageCommand(c, entryVersion, b)
	default:
		return m.applyMirrorCommand(c, entryVersion, b)
	}
}

func refusedOutcome(err error) raftcore.Outcome {
	return raftcore.Outcome{Verdict: raftcore.Refused, Value: err}
}

func (t *machineState) storeKey(space byte, id []byte) []byte {
	return append(append(bytes.Clone(t.keyPrefix), space), id...)
}

func (t *machineState) storeKeyForIDs(space byte, ids ...uint64) []byte {
	var key []byte
	for _, id := range ids {
		key = binary.BigEndian.AppendUint64(key, id)
	}
	return t.storeKey(space, key)
}

// putProtoMessage adds a write of msg to b. Marshalling fails only for strings that are not UTF-8,
// and every string here comes from a command, which Unmarshal has already checked.
func putProtoMessage(b *store.Batch, key []byte, msg proto.Message) {
	value, err := proto.MarshalOptions{Deterministic: true}.MarshalAppend([]byte{formatVersion}, msg)
	if err != nil {
		panic(fmt.Sprintf("metadata: state cannot be encoded: %v", err))
	}
	b.Set(key, value)
}
