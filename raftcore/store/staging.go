package store

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store/internal/layout"
)

// StagedSnapshot writes an incoming snapshot to the store without touching the Raft group's current
// data. The snapshot's keys contain the next generation number, which keeps the two copies apart.
// The staged data has no effect and cannot be read until Log.Append installs the snapshot. Only a
// Log's most recent StagedSnapshot is usable.
//
// A snapshot that is never installed is deleted by DropStagedSnapshot, by the next StageSnapshot,
// or by DropLeftoverData after a restart. ResumeSnapshot and TakePartialCopy keep its entries.
//
// StagedSnapshot checks that the data consists of one applied state and the log that belongs to it.
// It also checks that the data matches the position and membership that the sender announced. It
// cannot verify that the leader's data is correct.
type StagedSnapshot struct {
	log       *Log
	position  raftcore.Position
	confState *raftpb.ConfState

	appliedState State
	// nextEntryIndex is the index of the next expected log entry. It is 0 until the snapshot's
	// first record, the applied state, has arrived.
	nextEntryIndex raftcore.Index
	// Key of the previous record, without the Raft group's key prefix; keys must ascend.
	lastKeySuffix []byte
	lastTerm      uint64 // term of the previous entry
	partialRecord []byte // start of a record that continues in the next chunk
	complete      bool

	resumed *resumedStaging // nil unless the snapshot is resumable
}

// StageSnapshot starts receiving the snapshot with the given position and membership. It adds to b
// the deletion of any previously staged snapshot. The caller must commit b and the batches passed
// to AddChunk in the order in which they were built, like all batches of the Log.
func (l *Log) StageSnapshot(b *Batch, at raftcore.Position, conf *raftpb.ConfState) *StagedSnapshot {
	l.DropStagedSnapshot(b)
	l.stagedSnapshot = &StagedSnapshot{log: l, position: at, confState: conf}
	return l.stagedSnapshot
}

// DropStagedSnapshot adds to b the deletion of any staged snapshot, complete or not.
func (l *Log) DropStagedSnapshot(b *Batch) {
	lo, hi := newerGenerationsRange(l.group, l.keyGeneration)
	b.DeleteRange(lo, hi)
	l.stagedSnapshot = nil
}

// DropLeftoverData adds to b the deletion of leftover data that a crash may have left: a partly
// received snapshot, or the data of a replaced replica. It reports whether there was anything to
// delete.
func (l *Log) DropLeftoverData(b *Batch) bool {
	dropped := l.dropReplacedReplicaData(b)
	if !l.hasPartialSnapshot || l.stagedSnapshot != nil {
		return dropped
	}
	l.hasPartialSnapshot = false
	b.DeleteRange(newerGenerationsRange(l.group, l.keyGeneration))
	return true
}

// dropReplacedReplicaData deletes the data of the corrupt replica that this replica replaces. It
// does nothing until this replica is a voter. Only then is this replica sure to have every entry
// that the corrupt one acknowledged. DropReplacedDataBefore can delete the data earlier.
func (l *Log) dropReplacedReplicaData(b *Batch) bool {
	if !l.hasReplacedReplicaData || !slices.Contains(l.appliedState.ConfState.GetVoters(), uint64(l.replica)) {
		return false
	}
	l.hasReplacedReplicaData = false
	b.DeleteRange(olderGenerationsRange(l.group, l.keyGeneration))
	return true
}

// findOtherGenerations reports whether Raft group g has data in generations before gen, and whether
// it has data in generations after gen. A generation is a numbered copy of a replica's data.
func findOtherGenerations(v View, g raftcore.GroupID, gen uint64) (before, after bool, err error) {
	lo, hi := olderGenerationsRange(g, gen)
	earlier, errBefore := FindFirstOrLastKey(v, lo, hi, false)
	lo, hi = newerGenerationsRange(g, gen)
	later, errAfter := FindFirstOrLastKey(v, lo, hi, false)

	if AsCorruptionError(g, errBefore) != nil {
		// Corruption in an older generation is not an error: a snapshot has replaced that data.
		// Report only that the data exists.
		return true, later != nil, errAfter
	}
	return earlier != nil, later != nil, errors.Join(errBefore, errAfter)
}

// olderGenerationsRange returns the key range of all generations of Raft group g before gen. A
// generation is one complete copy of the replica's data; each snapshot creates a new one.
func olderGenerationsRange(g raftcore.GroupID, gen uint64) (lo, hi []byte) {
	lo, _ = layout.GroupDataRange(g)
	return lo, layout.GenerationDataKey(g, gen, 0)[:layout.DataKeyBytes-1]
}

// newerGenerationsRange returns the key range of all generations of Raft group g after gen. A
// generation is one complete copy of the replica's data; each snapshot creates a new one.
func newerGenerationsRange(g raftcore.GroupID, gen uint64) (lo, hi []byte) {
	_, hi = layout.GroupDataRange(g)
	return layout.GenerationDataKey(g, gen+1, 0)[:layout.DataKeyBytes-1], hi
}

// AddChunk consumes the next chunk of the snapshot and adds its complete records to b. last marks
// the final chunk. AddChunk does not retain data. Any error wraps ErrInvalidSnapshot, and the
// caller must then discard the StagedSnapshot.
func (s *StagedSnapshot) AddChunk(b *Batch, data []byte, last bool) error {
	if s.HasEnded() {
		return snapshotContentError("unexpected data after the end of the snapshot")
	}

	addRecord, end := s.addRecord, s.checkComplete
	if s.resumed != nil {
		addRecord, end = s.addResumableRecord, s.endResumable
	}

	rest := append(s.partialRecord, data...)
	receivedBytes := len(rest)
	for {
		suffix, value, n, err := parseSnapshotRecord(rest)
		if err != nil {
			return err
		}
		if n == 0 {
			break
		}
		if err := addRecord(b, suffix, value); err != nil {
			return err
		}
		rest = rest[n:]
	}

	// A large record spans many chunks, and must not be copied for each.
	if s.partialRecord = rest; len(rest) < receivedBytes {
		s.partialRecord = append([]byte(nil), rest...) // copy, because b references the old buffer
	}
	if !last {
		return nil
	}
	return end()
}

// parseSnapshotRecord returns the first record in data and its encoded size n, which is 0 if the
// record is incomplete.
func parseSnapshotRecord(data []byte) (suffix, value []byte, n int, err error) {
	suffix, n, err = parseLengthPrefixed(data, snapshotKeyBytesMax)
	if n == 0 || err != nil {
		return nil, nil, 0, err
	}

	value, m, err := parseLengthPrefixed(data[n:], snapshotValueBytesMax)
	if m == 0 || err != nil {
		return nil, nil, 0, err
	}
	return suffix, value, n + m, nil
}

func parseLengthPrefixed(data []byte, bytesMax uint64) (field []byte, n int, err error) {
	size, n := binary.Uvarint(data)
	if n < 0 || n > 0 && size > bytesMax {
		return nil, 0, snapshotContentError("a key or value in the snapshot has %d bytes, but the limit is %d",
			size, bytesMax)
	}
	if n == 0 || uint64(len(data)-n) < size {
		return nil, 0, nil
	}

	end := n + int(size)
	return data[n:end:end], end, nil
}

// addRecord validates one record against the previous ones and adds it to b.
func (s *StagedSnapshot) addRecord(b *Batch, suffix, value []byte) error {
	if len(suffix) == 0 || string(suffix) <= string(s.lastKeySuffix) {
		return snapshotContentError("snapshot keys are not in ascending order: key %x follows key %x",
			suffix, s.lastKeySuffix)
	}
	if (suffix[0] == layout.KeyKindAppliedState) != (s.lastKeySuffix == nil) {
		return snapshotContentError("snapshot key %x is out of place: "+
			"a snapshot must start with exactly one header record (applied index and membership)", suffix)
	}

	var err error
	switch suffix[0] {
	case layout.KeyKindAppliedState:
		err = s.validateAppliedState(suffix, value)
		b.Require(s.appliedState.ClusterVersion)
	case layout.KeyKindEntry:
		err = s.validateEntry(suffix, value)
	case layout.KeyKindStateMachine:
	default:
		err = snapshotContentError("key %x has a type that is not allowed in a snapshot", suffix)
	}

	if err != nil {
		return err
	}

	s.lastKeySuffix = bytes.Clone(suffix)
	s.putRecord(b, suffix, value)
	return nil
}

func (s *StagedSnapshot) putRecord(b *Batch, suffix, value []byte) {
	key := layout.GenerationDataKey(s.log.group, s.log.keyGeneration+1, suffix[0])
	b.Set(append(key, suffix[1:]...), value)
}

func (s *StagedSnapshot) validateAppliedState(suffix, value []byte) error {
	state, err := decodeState(value)
	if err != nil {
		return snapshotContentError("%v", err)
	}
	if len(suffix) != 1 {
		return snapshotContentError("the snapshot's header record has the invalid key %x", suffix)
	}
	if at := (raftcore.Position{Index: state.AppliedIndex, Term: state.AppliedTerm}); at != s.position {
		return snapshotContentError("the snapshot's last applied Raft entry is %+v, but the leader announced %+v",
			at, s.position)
	}
	if err := s.confState.Equivalent(state.ConfState); err != nil {
		return snapshotContentError(
			"the Raft group membership in the snapshot differs from the membership that the leader announced: %v", err)
	}

	for _, ids := range [...][]uint64{
		state.ConfState.GetVoters(), state.ConfState.GetLearners(), state.ConfState.GetVotersOutgoing(),
	} {
		for _, id := range ids {
			if state.Members[raftcore.ReplicaID(id)] == 0 {
				return snapshotContentError("the snapshot does not name the node that hosts replica %d", id)
			}
		}
	}

	s.appliedState = state
	s.nextEntryIndex = state.LastTruncated.Index + 1
	s.lastTerm = state.LastTruncated.Term
	return nil
}

func parseEntrySuffix(suffix []byte) (raftcore.Index, error) {
	if len(suffix) != layout.EntryKeyBytes-layout.DataKeyBytes+1 {
		return 0, snapshotContentError("a Raft log entry in the snapshot has the invalid key %x", suffix)
	}
	return raftcore.Index(binary.BigEndian.Uint64(suffix[1:])), nil
}

func (s *StagedSnapshot) validateEntry(suffix, value []byte) error {
	i, err := parseEntrySuffix(suffix)
	if err != nil {
		return err
	}

	isHeld := i <= s.appliedState.LastTruncated.Index && s.appliedState.mayKeepTruncatedEntries()
	if !isHeld && (i != s.nextEntryIndex || i > s.position.Index) {
		return snapshotContentError(
			"the snapshot contains Raft entry %d, but the next expected index is %d and the last "+
				"allowed index is %d", i, s.nextEntryIndex, s.position.Index)
	}

	_, term, _, err := parseStoredEntry(value)
	if err != nil {
		return snapshotContentError("cannot decode Raft entry %d in the snapshot: %v", i, err)
	}
	if isHeld {
		return nil
	}
	if term < s.lastTerm || term > s.position.Term {
		return snapshotContentError("Raft entry %d in the snapshot has term %d, outside the expected range %d to %d",
			i, term, s.lastTerm, s.position.Term)
	}

	s.nextEntryIndex = i + 1
	s.lastTerm = term
	return nil
}

// checkComplete returns an error unless the whole snapshot has been received. On success it sets
// s.complete.
func (s *StagedSnapshot) checkComplete() error {
	switch {
	case len(s.partialRecord) > 0:
		return snapshotContentError("the snapshot ends in the middle of a record")
	case s.nextEntryIndex == 0:
		return snapshotContentError("the snapshot is missing its header record (applied index and membership)")
	case s.nextEntryIndex != s.position.Index+1:
		return snapshotContentError("the snapshot is incomplete: Raft entries %d to %d are missing",
			s.nextEntryIndex, s.position.Index)
	case s.lastTerm != s.position.Term:
		return snapshotContentError("the last Raft entry in the snapshot has term %d, but the leader announced term %d",
			s.lastTerm, s.position.Term)
	}

	s.complete = true
	return nil
}

// IsComplete reports whether the whole snapshot was added without error.
func (s *StagedSnapshot) IsComplete() bool { return s.complete }

// Position returns the snapshot position that was passed to StageSnapshot.
func (s *StagedSnapshot) Position() raftcore.Position { return s.position }

// activateSnapshot replaces the log and state with the snapshot that was received and staged on
// disk. Earlier batches have already written the snapshot's data, so b only has to switch to that
// data, which makes the replacement atomic.
func (l *Log) activateSnapshot(b *Batch, at raftcore.Position) {
	s := l.stagedSnapshot
	if s == nil || !s.complete || s.position != at || at.Index <= l.appliedState.AppliedIndex {
		panic(fmt.Sprintf("Raft group %d: cannot install the snapshot at log position %+v: "+
			"it is already applied or was not fully received (received: %+v)", l.group, at, s))
	}

	old := layout.GenerationDataKey(l.group, l.keyGeneration, 0)[:layout.DataKeyBytes-1]
	identity := StoredReplica{Group: l.group, Replica: l.replica, KeyGeneration: l.keyGeneration + 1}
	b.Set(layout.RaftGroupKey(l.group, layout.KeyKindReplicaIdentity), identity.encode())
	b.DeleteRange(old, layout.PrefixUpperBound(old))
	l.setKeyGeneration(l.keyGeneration + 1)
	l.appliedState = s.appliedState
	l.lastIndex = at.Index
	l.stagedSnapshot = nil
	l.cache.dropAll()
	l.dropReplacedReplicaData(b)
}

func snapshotContentError(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrInvalidSnapshot, fmt.Sprintf(format, args...))
}
