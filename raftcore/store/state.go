package store

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/cespare/xxhash/v2"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store/internal/layout"
)

// State is a Raft group's applied state, excluding the state machine's own data. It is stored in
// the same batch as the state machine's writes, so the two are always consistent.
type State struct {
	AppliedIndex raftcore.Index
	AppliedTerm  uint64
	// Running hash (raftcore.AddEntryToLogHash) of the entries up to AppliedIndex.
	AppliedEntriesHash uint64
	LastTruncated      raftcore.Position // last entry removed from the log; at most AppliedIndex
	ConfState          *raftpb.ConfState
	Members            map[raftcore.ReplicaID]raftcore.NodeID
	// LastAssignmentID identifies the replica assignment that caused this Raft group's last
	// applied membership change; 0 means none. An assignment is the set of replicas that the Raft
	// group should have. The cluster metadata issues assignments, and calls them targets.
	LastAssignmentID uint64
	// ClusterVersion is the cluster version of the last applied entry. The state machine follows
	// the rules of that version from then on. 0 means a version before raftcore.Version3.
	ClusterVersion raftcore.Version
	// StateMachineHash is a running hash of the state machine's writes since ClusterVersion last
	// increased (see ExtendStateMachineHash). Replicas with equal hashes at the same applied index
	// have produced the same state from the same entries.
	StateMachineHash uint64
}

// mayKeepTruncatedEntries reports whether the store may keep entries that were truncated from the
// Raft log (see RetainedEntries). That happens only at cluster versions with Kafka log compaction.
func (s *State) mayKeepTruncatedEntries() bool {
	return s.ClusterVersion.Has(raftcore.FeatureCompaction)
}

// Clone returns a deep copy of s.
func (s *State) Clone() State {
	c := *s
	c.Members = maps.Clone(s.Members)
	if s.ConfState != nil {
		c.ConfState = proto.Clone(s.ConfState).(*raftpb.ConfState)
	}
	return c
}

// encode serializes the fields in declaration order. ConfState is written as a flag and four lists,
// and Members in ascending order.
//
// Before cluster version 3, the record ends with LastAssignmentID, which is omitted if it is
// 0. From version 3 on, LastAssignmentID, ClusterVersion and StateMachineHash are always
// written.
func (s *State) encode() []byte {
	ids := make([]raftcore.ReplicaID, 0, 8)
	for id := range s.Members { // map order does not matter: ids is sorted below
		ids = append(ids, id)
	}

	slices.Sort(ids)
	v := layout.NewBufferWithVersion(64 + 16*len(ids))
	v = binary.AppendUvarint(v, uint64(s.AppliedIndex))
	v = binary.AppendUvarint(v, s.AppliedTerm)
	v = binary.BigEndian.AppendUint64(v, s.AppliedEntriesHash)
	v = binary.AppendUvarint(v, uint64(s.LastTruncated.Index))
	v = binary.AppendUvarint(v, s.LastTruncated.Term)
	v = appendConfState(v, s.ConfState)
	v = binary.AppendUvarint(v, uint64(len(ids)))
	for _, id := range ids {
		v = binary.AppendUvarint(v, uint64(id))
		v = binary.AppendUvarint(v, uint64(s.Members[id]))
	}

	if s.LastAssignmentID != 0 || s.ClusterVersion.Has(raftcore.FeatureStoredClusterVersion) {
		v = binary.AppendUvarint(v, s.LastAssignmentID)
	}
	if s.ClusterVersion.Has(raftcore.FeatureStoredClusterVersion) {
		v = binary.BigEndian.AppendUint64(binary.AppendUvarint(v, uint64(s.ClusterVersion)), s.StateMachineHash)
	}
	return v
}

func appendConfState(v []byte, cs *raftpb.ConfState) []byte {
	autoLeave := byte(0)
	if cs.GetAutoLeave() {
		autoLeave = 1
	}

	v = append(v, autoLeave)
	for _, list := range [...][]uint64{cs.GetVoters(), cs.GetLearners(), cs.GetVotersOutgoing(), cs.GetLearnersNext()} {
		v = binary.AppendUvarint(v, uint64(len(list)))
		for _, id := range list {
			v = binary.AppendUvarint(v, id)
		}
	}

	return v
}

func decodeState(value []byte) (State, error) {
	d := layout.NewDecoder("applied state", value)
	s := State{
		AppliedIndex:       raftcore.Index(d.ReadUvarintUpTo(layout.RaftLogIndexMax)),
		AppliedTerm:        d.ReadUvarint(),
		AppliedEntriesHash: d.ReadUint64(),
	}

	s.LastTruncated = raftcore.Position{Index: raftcore.Index(d.ReadUvarint()), Term: d.ReadUvarint()}
	s.ConfState = readConfState(d)
	s.Members = readMembers(d)
	if !d.Invalid && len(d.Remaining) > 0 {
		s.LastAssignmentID = d.ReadUvarint()
		// Trailing fields are optional: encode omits a zero LastAssignmentID if no field
		// follows it. A zero at the end of the value therefore indicates corruption.
		d.Invalid = d.Invalid || s.LastAssignmentID == 0 && len(d.Remaining) == 0
	}

	if !d.Invalid && len(d.Remaining) > 0 {
		s.ClusterVersion = raftcore.Version(d.ReadUvarintUpTo(math.MaxUint32))
		if s.ClusterVersion > raftcore.LatestSupportedVersion {
			return State{}, &raftcore.NewerVersionError{
				Operation:       "reading this Raft group's stored state",
				RequiredVersion: s.ClusterVersion,
			}
		}

		s.StateMachineHash = d.ReadUint64()
		// encode omits ClusterVersion for versions that predate FeatureStoredClusterVersion.
		// Finding such a version here therefore indicates corruption.
		d.Invalid = d.Invalid || !s.ClusterVersion.Has(raftcore.FeatureStoredClusterVersion)
	}

	if err := d.Err(); err != nil {
		return State{}, err
	}

	if s.LastTruncated.Index > s.AppliedIndex {
		return State{}, fmt.Errorf(
			"%w: the Raft log was truncated through index %d, which is past the applied index %d",
			ErrDamaged, s.LastTruncated.Index, s.AppliedIndex)
	}
	return s, nil
}

// readMembers reads pairs of replica ID and node ID. The replica IDs must be strictly ascending.
func readMembers(d *layout.Decoder) map[raftcore.ReplicaID]raftcore.NodeID {
	n := d.ReadElementCount()
	members := make(map[raftcore.ReplicaID]raftcore.NodeID, n)
	last := raftcore.ReplicaID(0)
	for i := range n {
		id := raftcore.ReplicaID(d.ReadUvarint())
		d.Invalid = d.Invalid || i > 0 && id <= last
		members[id] = raftcore.NodeID(d.ReadUvarint())
		last = id
	}
	return members
}

func readConfState(d *layout.Decoder) *raftpb.ConfState {
	cs := &raftpb.ConfState{AutoLeave: new(d.ReadBool())}
	cs.Voters = readReplicaIDs(d)
	cs.Learners = readReplicaIDs(d)
	cs.VotersOutgoing = readReplicaIDs(d)
	cs.LearnersNext = readReplicaIDs(d)
	return cs
}

func readReplicaIDs(d *layout.Decoder) []uint64 {
	n := d.ReadElementCount()
	if n == 0 {
		return nil
	}

	list := make([]uint64, n)
	for i := range list {
		list[i] = d.ReadUvarint()
	}
	return list
}

// LoadAppliedState reads the applied state of Raft group g. gen selects the generation (the
// numbered copy of the replica's data).
func LoadAppliedState(v View, g raftcore.GroupID, gen uint64) (State, error) {
	value, err := v.Get(layout.GenerationDataKey(g, gen, layout.KeyKindAppliedState))
	if errors.Is(err, ErrNotFound) {
		return State{}, fmt.Errorf("%w: the record that holds the applied index of Raft group %d is missing",
			ErrDamaged, g)
	}
	if err != nil {
		return State{}, err
	}
	return decodeState(value)
}

// ExtendStateMachineHash extends a running hash with the writes that a state machine produced for
// one entry. Replicas must get equal hashes, so it first removes prefix from each key. That prefix
// can differ between replicas, because it changes whenever a replica installs a snapshot.
func ExtendStateMachineHash(hash uint64, ops []Op, prefix []byte) uint64 {
	if len(ops) == 0 {
		return hash
	}

	var d xxhash.Digest
	d.Reset()
	var head [8]byte
	binary.BigEndian.PutUint64(head[:], hash)
	d.Write(head[:])

	for i := range ops {
		op := &ops[i]
		value := op.Value
		if op.Kind == DeleteRange {
			value = bytes.TrimPrefix(value, prefix)
		}

		key := bytes.TrimPrefix(op.Key, prefix)
		var sizes [9]byte // hash the lengths too, so that field boundaries are unambiguous
		sizes[0] = byte(op.Kind)
		binary.BigEndian.PutUint32(sizes[1:], uint32(len(key)))
		binary.BigEndian.PutUint32(sizes[5:], uint32(len(op.Head)+len(value)))
		d.Write(sizes[:])
		d.Write(key)
		d.Write(op.Head)
		d.Write(value)
	}

	return d.Sum64()
}
