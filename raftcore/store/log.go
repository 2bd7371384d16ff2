package store

import (
	"errors"
	"fmt"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store/internal/layout"
)

// Log is the Raft log and state of one Raft group. It implements raft.Storage for reads, and writes
// by adding operations to a Batch. It belongs to the replica's actor and is not safe for concurrent
// use. Only the batches pass to other goroutines.
//
// Append and PutAppliedState take effect in the Log immediately, but become durable only when the
// batch is committed. This is safe for two reasons:
//   - etcd/raft reads an entry from storage only after it knows that the entry is stable.
//   - A Log's batches are committed in the order they were built, so a crash preserves a prefix.
//
// The caller must commit every batch. If a commit fails, it must discard the Log and the
// raftcore.Core that uses it. A violated invariant causes a panic, which stops this replica but not
// those of other Raft groups.
//
// Invariant: appliedState.LastTruncated.Index <= appliedState.AppliedIndex <= lastIndex.
//
// Invariant: the entries (appliedState.LastTruncated.Index, lastIndex] are contiguous, and each is
// either stored or being written. Earlier entries are stored only while the state machine needs
// them (see RetainedEntries).
type Log struct {
	kv            KV
	group         raftcore.GroupID
	replica       raftcore.ReplicaID
	keyGeneration uint64
	hardState     *raftpb.HardState
	appliedState  State
	lastIndex     raftcore.Index
	cache         entryCache
	// isHardStateUnwritten is set while hardState has a commit index that is in no batch yet.
	isHardStateUnwritten bool
	terms                knownTerms
	stagedSnapshot       *StagedSnapshot // the snapshot being received, or nil
	// hasPartialSnapshot is true if the store held a partly received snapshot when the log was
	// opened.
	hasPartialSnapshot bool
	// hasReplacedReplicaData is true if this replica replaces a corrupt one whose data is still in
	// the store.
	hasReplacedReplicaData bool
	pendingDeletions       pendingDeletions

	hardStateKey, appliedStateKey, entryKeyPrefix, stateMachineKeyPrefix []byte
}

var _ raft.Storage = (*Log)(nil)

// OpenLog opens the log of g. cacheBytes limits its entry cache; 0 means no cache. It returns
// ErrNoGroup, ErrReplicaDeleted or ErrDamaged if the replica must not run.
func OpenLog(kv KV, g raftcore.GroupID, cacheBytes int) (*Log, error) {
	v, err := kv.View()
	if err != nil {
		return nil, err
	}

	l := &Log{kv: kv, group: g, cache: entryCache{bytesMax: max(cacheBytes, 0)}}
	if err := errors.Join(l.loadFromView(v), v.Close()); err != nil {
		return nil, fmt.Errorf("open the log of Raft group %d: %w", g, err)
	}
	return l, nil
}

func (l *Log) loadFromView(v View) error {
	id, err := loadReplicaIdentity(v, l.group)
	if err != nil {
		return err
	}

	l.replica = id.Replica
	l.hardStateKey = layout.RaftGroupKey(l.group, layout.KeyKindHardState)
	l.setKeyGeneration(id.KeyGeneration)
	l.appliedState, err = LoadAppliedState(v, l.group, l.keyGeneration)
	if err != nil {
		return err
	}
	if err := l.loadHardState(v); err != nil {
		return err
	}
	if err := l.loadFirstAndLastIndex(v); err != nil {
		return err
	}

	l.hasReplacedReplicaData, l.hasPartialSnapshot, err = findOtherGenerations(v, l.group, l.keyGeneration)
	if err != nil {
		return err
	}
	if commit := raftcore.Index(l.hardState.GetCommit()); commit > l.lastIndex {
		return fmt.Errorf("%w: the commit index is %d, but the Raft log ends at index %d",
			ErrDamaged, commit, l.lastIndex)
	}
	return nil
}

func (l *Log) setKeyGeneration(gen uint64) {
	l.pendingDeletions = pendingDeletions{}
	l.terms = nil
	l.keyGeneration = gen
	l.appliedStateKey = layout.GenerationDataKey(l.group, gen, layout.KeyKindAppliedState)
	l.entryKeyPrefix = layout.GenerationDataKey(l.group, gen, layout.KeyKindEntry)
	l.stateMachineKeyPrefix = StateMachineKeyPrefix(l.group, gen)
}

// loadHardState loads the hard state. After a crash, the stored commit index may be below the
// applied index. Applied entries are always committed, so loadHardState then raises the commit
// index to the applied index.
func (l *Log) loadHardState(v View) error {
	value, err := v.Get(l.hardStateKey)
	if errors.Is(err, ErrNotFound) {
		return fmt.Errorf("%w: the replica's Raft hard state (term, vote and commit index) is missing", ErrDamaged)
	}
	if err != nil {
		return err
	}

	l.hardState, err = decodeHardState(value)
	if err != nil {
		return err
	}

	l.hardState.Commit = new(max(l.hardState.GetCommit(), uint64(l.appliedState.AppliedIndex)))
	return nil
}

// loadFirstAndLastIndex finds and validates the first and last index of the log, without reading
// the entries between them.
func (l *Log) loadFirstAndLastIndex(v View) error {
	lo := l.entryKeyAt(0)
	hi := layout.EntryKeysUpperBound(l.entryKeyPrefix)
	if l.appliedState.mayKeepTruncatedEntries() {
		lo = l.entryKeyAt(l.appliedState.LastTruncated.Index + 1)
	}

	firstKey, errFirst := FindFirstOrLastKey(v, lo, hi, false)
	lastKey, errLast := FindFirstOrLastKey(v, lo, hi, true)
	if err := errors.Join(errFirst, errLast); err != nil {
		return err
	}

	l.lastIndex = l.appliedState.LastTruncated.Index
	if firstKey == nil {
		return nil
	}

	first, errFirst := l.parseEntryIndex(firstKey)
	last, errLast := l.parseEntryIndex(lastKey)
	if err := errors.Join(errFirst, errLast); err != nil {
		return err
	}
	if first != l.lastIndex+1 {
		return fmt.Errorf("%w: the Raft log was truncated through index %d, but its first stored entry has index %d",
			ErrDamaged, l.lastIndex, first)
	}

	l.lastIndex = last
	return nil
}

// FirstOrLastKeyFinder is a View that can find the first or last key of a range without reading its
// value. This speeds up startup: a node looks up the last entry of every Raft log, and an entry may
// be megabytes long.
type FirstOrLastKeyFinder interface {
	FirstOrLastKey(lo, hi []byte, reverse bool) ([]byte, error)
}

// FindFirstOrLastKey returns the first key in [lo, hi), or the last one if reverse is set. It
// returns nil if the range is empty.
func FindFirstOrLastKey(v View, lo, hi []byte, reverse bool) ([]byte, error) {
	if e, ok := v.(FirstOrLastKeyFinder); ok {
		return e.FirstOrLastKey(lo, hi, reverse)
	}

	var found []byte
	err := v.Scan(lo, hi, reverse, func(key, _ []byte) bool {
		found = append(found, key...)
		return false
	})
	if damage := (*CorruptionError)(nil); errors.As(err, &damage) && damage.Key != nil {
		return damage.Key, nil // only the value is corrupt, and the caller does not need it
	}
	return found, err
}

func (l *Log) entryKeyAt(i raftcore.Index) []byte {
	return layout.AppendEntryKey(make([]byte, 0, layout.EntryKeyBytes), l.entryKeyPrefix, i)
}

// Replica returns the ID of this replica.
func (l *Log) Replica() raftcore.ReplicaID { return l.replica }

// KeyGeneration returns the number of the current copy of the Raft group's data. That number is
// part of the data's keys. Installing a snapshot increments it.
func (l *Log) KeyGeneration() uint64 { return l.keyGeneration }

// StateMachineKeyPrefix returns the prefix of the state machine's keys in the current generation.
// The caller must not modify it.
func (l *Log) StateMachineKeyPrefix() []byte { return l.stateMachineKeyPrefix }

// AppliedState returns the most recently loaded or stored state. It belongs to the Log, so Clone it
// before changing it.
func (l *Log) AppliedState() *State { return &l.appliedState }

// DropCache frees all cached entries, for example when the Raft group is quiesced.
func (l *Log) DropCache() { l.cache.dropAll() }

// InitialState implements raft.Storage. The commit index is at least the applied index.
func (l *Log) InitialState() (*raftpb.HardState, *raftpb.ConfState, error) {
	return proto.Clone(l.hardState).(*raftpb.HardState),
		proto.Clone(raftpb.EnsureConfState(l.appliedState.ConfState)).(*raftpb.ConfState), nil
}

// FirstIndex implements raft.Storage.
func (l *Log) FirstIndex() (uint64, error) {
	return uint64(l.appliedState.LastTruncated.Index) + 1, nil
}

// LastIndex implements raft.Storage.
func (l *Log) LastIndex() (uint64, error) { return uint64(l.lastIndex), nil }

// Entries implements raft.Storage. Recent entries come from the cache without copying. Older
// entries are read from the store and are not added to the cache. A lagging follower therefore
// cannot evict the entries that other followers need.
func (l *Log) Entries(lo, hi, maxSize uint64) ([]*raftpb.Entry, error) {
	from := raftcore.Index(lo)
	to := raftcore.Index(hi)
	next := l.lastIndex + 1
	switch {
	case from <= l.appliedState.LastTruncated.Index:
		return nil, raft.ErrCompacted
	case to > next:
		return nil, raft.ErrUnavailable
	case from >= to:
		return nil, nil
	}

	cached := l.cache.firstIndex(next)
	if from >= cached {
		ents, _ := limitEntriesToBytes(l.cache.entriesInRange(from, to, next), maxSize)
		return ents, nil
	}

	ents, size, err := l.readStoredEntries(from, min(to, cached), maxSize)
	if err != nil || to <= cached || from+raftcore.Index(len(ents)) < cached {
		return ents, err
	}

	for _, e := range l.cache.entriesInRange(cached, to, next) {
		size += entryProtoSize(e)
		if size > maxSize {
			break
		}
		ents = append(ents, e)
	}

	return ents, nil
}

// readStoredEntries reads the entries [lo, hi) from the store, up to maxBytes but at least one
// entry, and returns them with their total size.
func (l *Log) readStoredEntries(lo, hi raftcore.Index, maxBytes uint64) (ents []*raftpb.Entry, size uint64, err error) {
	err = l.withView(func(v View) (err error) {
		ents, err = l.EntryRange(lo, hi).Load(v, maxBytes)
		return err
	})

	ents, size = limitEntriesToBytes(ents, maxBytes)
	return ents, size, err
}

func (l *Log) withView(f func(View) error) error {
	v, err := l.kv.View()
	if err != nil {
		return err
	}
	return errors.Join(f(v), v.Close())
}
