package coordinator

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	coordinatorv1 "github.com/multiraftd/multiraftd/proto/multiraft/coordinator/v1"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/raftcore/transaction"
)

// These constants are the key spaces of a coordinator in the node's database. A key space is the
// first key byte after the state machine's prefix. The numbers differ from those in package
// partition, so neither state machine can mistake the other's keys for its own. Each stored value
// is a format version byte followed by a protobuf message.
const (
	coordinatorMarkerKeySpace = 64 // marks the Raft group as a coordinator; written at creation
	groupKeySpace             = 65 // key: consumer group ID; value: the latest generation
	offsetKeySpace            = 66 // key: group ID length, group ID, topic ID, partition
	memberKeySpace            = 67 // key: group ID length, group ID, member ID

	// These key spaces require raftcore.FeatureTransactions.
	transactionKeySpace             = 68 // key: transactional ID; see package transaction
	offsetCommitTransactionKeySpace = 69 // key: producer ID; see package transaction
	pendingOffsetKeySpace           = 70 // key: group ID length, group ID, topic ID, partition

	// These key spaces require cluster version 12.
	topicStartsKeySpace  = 71 // key: consumer group ID
	uptimeKeySpace       = 72 // no key
	resetHistoryKeySpace = 73 // key: consumer group ID

	formatVersion = 1

	partitionKeyBytes = 8 + 4
)

// PutInitialState marks a new Raft group as a consumer group coordinator. b is the batch that
// creates the Raft group.
func PutInitialState(b *store.Batch, prefix []byte) {
	b.Set(coordinatorMarkerKey(prefix), []byte{formatVersion})
}

// IsCoordinator reports whether the Raft group stored under prefix is a consumer group coordinator.
// It returns false for a replica that has not received its first snapshot yet.
func IsCoordinator(v store.View, prefix []byte) (bool, error) {
	_, err := v.Get(coordinatorMarkerKey(prefix))
	if errors.Is(err, store.ErrNotFound) {
		return false, nil
	}
	return err == nil, err
}

// Open loads a coordinator's StateMachine from the keys under prefix in the node's database.
func Open(v store.View, prefix []byte) (*StateMachine, error) {
	m := &StateMachine{keyPrefix: slices.Clone(prefix), groups: map[string]*storedGroup{}}
	var errIDs, errOffsets error
	m.transactions, errIDs = transaction.LoadCoordinatorState(v, append(slices.Clone(prefix), transactionKeySpace))
	m.offsetCommitTransactions, errOffsets = transaction.LoadParticipantState(v,
		append(slices.Clone(prefix), offsetCommitTransactionKeySpace))

	err := errors.Join(errIDs, errOffsets)
	if errors.Is(err, transaction.ErrCorrupt) {
		err = fmt.Errorf("%w: %w", ErrCorrupt, err)
	}

	return m, errors.Join(err, m.loadKeySpace(v, groupKeySpace, m.loadGroup),
		m.loadKeySpace(v, memberKeySpace, m.loadServerAssignedMember),
		m.loadKeySpace(v, offsetKeySpace, m.loadCommittedOffset),
		m.loadKeySpace(v, pendingOffsetKeySpace, m.loadPendingOffsets),
		m.loadKeySpace(v, resetHistoryKeySpace, m.loadResetHistory),
		m.loadKeySpace(v, topicStartsKeySpace, m.loadTopicStarts), m.loadKeySpace(v, uptimeKeySpace, m.loadUptime))
}

// loadKeySpace calls add for each record in a key space. The key passed to add excludes the prefix
// and the key space byte.
func (m *StateMachine) loadKeySpace(v store.View, space byte, add func(key, value []byte) error) error {
	var bad error
	lo := append(slices.Clone(m.keyPrefix), space)
	hi := append(slices.Clone(m.keyPrefix), space+1)
	err := v.Scan(lo, hi, false, func(key, value []byte) bool {
		bad = add(key[len(lo):], value)
		if bad != nil {
			bad = fmt.Errorf("load the consumer group record with database key %x: %w", key, bad)
		}
		return bad == nil
	})
	return errors.Join(err, bad)
}

func (m *StateMachine) loadGroup(key, value []byte) error {
	g := new(coordinatorv1.Generation)
	if err := decodeStoredMessage(value, g); err != nil {
		return err
	}

	if g.GetGroup() != string(key) || !isValidGroupID(g.GetGroup()) {
		return fmt.Errorf(
			"%w: the stored record of consumer group %q has an invalid group ID or is stored under the wrong key",
			ErrCorrupt, g.GetGroup())
	}

	m.getOrCreateGroup(g.GetGroup()).generation = g
	return nil
}

func (m *StateMachine) loadCommittedOffset(key, value []byte) error {
	o := new(coordinatorv1.Committed)
	if err := decodeStoredMessage(value, o); err != nil {
		return err
	}
	if len(key) < 2+1+partitionKeyBytes {
		return fmt.Errorf("%w: the database key of a committed offset is too short to contain a consumer group ID",
			ErrCorrupt)
	}

	group := string(key[2 : len(key)-partitionKeyBytes])
	if !isValidGroupID(group) || !slices.Equal(offsetKey(nil, group, partitionOf(o))[1:], key) {
		return fmt.Errorf("%w: committed offset %v is stored under an invalid key", ErrCorrupt, o)
	}

	m.setOffsetInMemory(group, o)
	return nil
}

func (m *StateMachine) loadServerAssignedMember(key, value []byte) error {
	c := new(coordinatorv1.Consumer)
	if err := decodeStoredMessage(value, c); err != nil {
		return err
	}
	if len(key) < 2 || len(key)-2 < len(c.GetId()) {
		return fmt.Errorf("%w: the database key of a consumer group member is too short to contain a consumer group ID",
			ErrCorrupt)
	}

	group := string(key[2 : len(key)-len(c.GetId())])
	g := m.groups[group]
	if g == nil || !g.generation.GetBalanced() || c.GetId() == "" ||
		!slices.Equal(consumerKey(nil, group, c.GetId())[1:], key) {
		return fmt.Errorf("%w: cannot load consumer %q: its database key is invalid, "+
			"or its consumer group is missing or does not use the KIP-848 protocol", ErrCorrupt, c.GetId())
	}

	m.groups[group].consumers[c.GetId()] = c
	return nil
}

func decodeStoredMessage(value []byte, msg proto.Message) error {
	if len(value) == 0 || value[0] != formatVersion {
		return fmt.Errorf("%w: a consumer group record on disk has an unknown format version", ErrCorrupt)
	}
	if err := proto.Unmarshal(value[1:], msg); err != nil {
		return fmt.Errorf("%w: %v", ErrCorrupt, err)
	}
	return nil
}

// putProtoMessage adds a write of msg to b. Marshalling cannot fail, because msg comes from a
// decoded command.
func putProtoMessage(b *store.Batch, key []byte, msg proto.Message) {
	value, err := proto.MarshalOptions{Deterministic: true}.MarshalAppend([]byte{formatVersion}, msg)
	if err != nil {
		panic(fmt.Sprintf("coordinator: state cannot be encoded: %v", err))
	}
	b.Set(key, value)
}

func coordinatorMarkerKey(prefix []byte) []byte {
	return append(slices.Clone(prefix), coordinatorMarkerKeySpace)
}

func (m *StateMachine) groupKey(id string) []byte {
	return append(append(slices.Clone(m.keyPrefix), groupKeySpace), id...)
}

func (m *StateMachine) offsetKey(group string, p Partition) []byte {
	return offsetKey(m.keyPrefix, group, p)
}

func offsetKey(prefix []byte, group string, p Partition) []byte {
	key := append(slices.Clone(prefix), offsetKeySpace)
	key = append(binary.BigEndian.AppendUint16(key, uint16(len(group))), group...)
	return binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint64(key, p.TopicID), p.PartitionIndex)
}

func (m *StateMachine) consumerKey(group, member string) []byte {
	return consumerKey(m.keyPrefix, group, member)
}

func consumerKey(prefix []byte, group, member string) []byte {
	key := append(slices.Clone(prefix), memberKeySpace)
	return append(append(binary.BigEndian.AppendUint16(key, uint16(len(group))), group...), member...)
}

// offsetKeyRange returns the key range that contains all committed offsets of a consumer group.
func (m *StateMachine) offsetKeyRange(group string) (lo, hi []byte) {
	lo = m.offsetKey(group, Partition{})
	hi = append(slices.Clone(lo[:len(lo)-partitionKeyBytes]), slices.Repeat([]byte{0xff}, partitionKeyBytes+1)...)
	return lo[:len(lo)-partitionKeyBytes], hi
}
