package compaction

import (
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// Source gives compaction read access to one partition. It reads from one consistent view of the
// node's storage, and is valid while that view is open.
type Source struct {
	partition.Summary
	view         store.View
	keyPrefix    []byte
	entries      partition.EntrySource
	appliedIndex raftcore.Index
}

// OpenPartitionReader returns a Source that reads the partition with Raft group ID g. v is a read
// view of the node's storage.
func OpenPartitionReader(v store.View, g raftcore.GroupID) (*Source, error) {
	generation, err := store.CurrentKeyGeneration(v, g)
	if err != nil {
		return nil, err
	}

	applied, err := store.LoadAppliedState(v, g, generation)
	if err != nil {
		return nil, err
	}

	s := &Source{
		view:         v,
		keyPrefix:    store.StateMachineKeyPrefix(g, generation),
		entries:      partition.NewEntrySource(v, g, generation),
		appliedIndex: applied.AppliedIndex,
	}

	s.Summary, err = partition.LoadSummary(v, s.keyPrefix)
	return s, err
}

// endOfRecordsOlderThan returns the offset after the last record that is at least ageMillis old.
func (s *Source) endOfRecordsOlderThan(ageMillis, nowMillis int64) (raftcore.Offset, error) {
	if ageMillis == 0 {
		// Include every record, even one whose append time is slightly ahead of this node's clock.
		return s.HighWatermark, nil
	}
	return partition.OffsetAtAppendTime(s.view, s.keyPrefix, s.entries, nil, nowMillis-ageMillis+1)
}
