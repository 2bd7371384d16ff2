package actors

import (
	"errors"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// inlineEntryReadsMax is the number of uncached entries that a replica reads in its actor, to apply
// them or to look for a membership change.
const inlineEntryReadsMax = 2

// raftStorage implements raft.Storage. etcd/raft calls it in the replica's actor, so it leaves
// longer reads of the store to catchUpSender and applyLoader.
//
// It also hides read errors for corrupt applied entries, because etcd/raft panics on every storage
// error except ErrCompacted. Raft reads applied entries only to send them to followers. raftStorage
// reports a corrupt entry as compacted. When Raft then asks for a snapshot, raftStorage reports it as
// unavailable. The follower waits until the entry is repaired, and the other members continue.
type raftStorage struct {
	*store.Log
	replicaState *sharedState
	disk         *diskWriteTracker
	catchUp      *catchUpSender
	applyLoader  *applyLoader

	isBuildingReady bool // set during Core.Effects, which reads the entries to apply
	lastReadCorrupt bool // the latest read hit a corrupt entry
}

// toRaftError converts the error from a failed read of entry i into the error to return to
// etcd/raft.
func (l *raftStorage) toRaftError(i uint64, err error) error {
	damage := store.AsCorruptionError(l.replicaState.cfg.Group, err)
	// While writes are pending, a missing entry may simply not be on disk yet, so it is not
	// corruption. Raft can ask for such an entry after a vote message has advanced the commit
	// index.
	if damage == nil || errors.Is(err, store.ErrEntryMissing) && l.disk.pendingWrites > 0 {
		return err
	}
	if l.replicaState.raftCore == nil || raftcore.Index(i) > l.replicaState.raftCore.Status().Applied {
		panic(damage)
	}

	l.replicaState.recordCorruption(damage)
	l.lastReadCorrupt = true
	return raft.ErrCompacted
}

// onCatchUpReadFailed handles a failed background read of entry i like a failed read by Raft.
func (l *raftStorage) onCatchUpReadFailed(i raftcore.Index, err error) {
	if l.toRaftError(uint64(i), err) != raft.ErrCompacted {
		panic(err)
	}
	l.lastReadCorrupt = false // Raft has not seen this read, and will not ask for a snapshot
}

// Entries implements raft.Storage. If the range contains a corrupt entry, Entries returns the
// entries that precede it, if there are any.
func (l *raftStorage) Entries(lo, hi, maxSize uint64) ([]*raftpb.Entry, error) {
	entries, err := l.availableEntries(lo, hi, maxSize)
	if err == nil || len(entries) > 0 && errors.Is(err, store.ErrDamaged) && !errors.Is(err, store.ErrEntryMissing) {
		return entries, nil
	}
	return nil, l.toRaftError(lo+uint64(len(entries)), err)
}

// availableEntries chooses the source of the entries by the purpose for which Raft reads them. For
// sending and for applying, Raft accepts an empty result and asks again later.
func (l *raftStorage) availableEntries(lo, hi, maxSize uint64) ([]*raftpb.Entry, error) {
	uncachedEnd := min(hi, uint64(l.FirstCachedIndex()))
	if lo >= uncachedEnd || raftcore.Index(lo) <= l.AppliedState().LastTruncated.Index {
		return l.Log.Entries(lo, hi, maxSize)
	}

	st := l.replicaState.raftCore.Status()
	switch {
	case st.Role == raftcore.Leader && !l.isBuildingReady:
		return l.catchUp.takeEntries(lo, hi, maxSize), nil
	case uncachedEnd-lo <= inlineEntryReadsMax:
		return l.Log.Entries(lo, hi, maxSize)
	case l.isBuildingReady && raftcore.Index(lo) <= st.Commit:
		return l.applyLoader.takeEntries(lo, hi, maxSize)
	}

	// The remaining reads only look for a membership change, and assuming one is safe. The replica then
	// applies its backlog before it campaigns, or adopts a peer's commit index without needing it.
	return []*raftpb.Entry{{Index: new(lo), Type: raftpb.EntryConfChangeV2.Enum()}}, nil
}

// Term implements raft.Storage.
func (l *raftStorage) Term(i uint64) (uint64, error) {
	term, err := l.Log.Term(i)
	if err != nil {
		return 0, l.toRaftError(i, err)
	}
	return term, nil
}

// Snapshot implements raft.Storage. While a log entry is corrupt, it reports that no snapshot is
// available. A snapshot contains the whole log, so sending it would fail at that entry.
func (l *raftStorage) Snapshot() (*raftpb.Snapshot, error) {
	if l.lastReadCorrupt || l.replicaState.repairStatus().State != NoRepair {
		l.lastReadCorrupt = false
		return nil, raft.ErrSnapshotTemporarilyUnavailable
	}
	return l.Log.Snapshot()
}
