package store

import (
	"bytes"
	"encoding/binary"
	"errors"
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store/internal/layout"
)

// PartialCopy describes the entries that resumable snapshots have left in a replica's next
// generation. They were applied on their sender, so they are valid in any later snapshot of the Raft
// group. Only a disaster recovery can give an index another entry, and it calls DropPartialCopy.
//
// The store holds no separate record of the progress. After a restart, LoadMore lists the entries.
type PartialCopy struct {
	entries       entrySet
	verified      entrySet // see CopyVerifier
	lister        entryLister
	snapshotIndex raftcore.Index
}

// TakePartialCopy returns the partly received snapshot that the store held when the log was opened,
// or nil. DropLeftoverData then keeps it. The caller must call LoadMore until IsLoaded.
func (l *Log) TakePartialCopy() *PartialCopy {
	if !l.hasPartialSnapshot {
		return nil
	}

	l.hasPartialSnapshot = false
	return &PartialCopy{lister: newEntryLister(l.group, l.keyGeneration+1, IndexRange{1, layout.RaftLogIndexMax})}
}

// LoadMore lists a limited number of further entries. It may run on any goroutine.
func (c *PartialCopy) LoadMore(v View) error {
	state, err := LoadAppliedState(v, c.lister.keys.group, c.lister.keys.keyGeneration)
	if err != nil {
		return err
	}

	c.snapshotIndex = state.AppliedIndex
	return c.lister.listMore(v, &c.entries)
}

// IsLoaded reports whether all entries are listed.
func (c *PartialCopy) IsLoaded() bool { return c.lister.isDone() }

// KeptEntries returns the value of InstallSnapshotResponse.kept_entries.
func (c *PartialCopy) KeptEntries() []uint64 { return c.entries.encode() }

// IsUseful reports whether the copy may spare a replica with the given commit index any work.
func (c *PartialCopy) IsUseful(commit raftcore.Index) bool {
	return len(c.entries) > 0 && commit < c.snapshotIndex
}

// Bytes returns the approximate size of the entries.
func (c *PartialCopy) Bytes() (total uint64) {
	for _, run := range c.entries {
		total += run.bytes
	}
	return total
}

// DropPartialCopy adds to b the deletion of any partly received snapshot of Raft group g.
func DropPartialCopy(kv KV, b *Batch, g raftcore.GroupID) error {
	v, err := kv.View()
	if err != nil {
		return err
	}

	generation, err := CurrentKeyGeneration(v, g)
	if err == nil {
		b.DeleteRange(newerGenerationsRange(g, generation))
	} else if errors.Is(err, ErrNoGroup) || errors.Is(err, ErrReplicaDeleted) {
		err = nil
	}
	return errors.Join(err, v.Close())
}

// resumableRecordOrder lists the kinds of records in the order in which they must arrive.
var resumableRecordOrder = []byte{
	layout.KeyKindAppliedState, recordKindEntryRun, layout.KeyKindStateMachine, layout.KeyKindEntry, recordKindInstall,
}

// resumedStaging is the additional state of a StagedSnapshot that continues a PartialCopy.
type resumedStaging struct {
	partial *PartialCopy
	kept    entrySet // the entries that partial had before this transfer
	// wanted holds the entries of the snapshot. It is final once isTrimmed is set, and partial then
	// has no other entries.
	wanted    entrySet
	isTrimmed bool
	hasEnded  bool
}

// ResumeSnapshot is like StageSnapshot for a resumable snapshot. It keeps the entries of c, which
// must be loaded or the zero value, and updates c as chunks are added. If AddChunk fails, the caller
// must call DropStagedSnapshot and discard c.
func (l *Log) ResumeSnapshot(b *Batch, c *PartialCopy, at raftcore.Position, conf *raftpb.ConfState) *StagedSnapshot {
	lo, hi := newerGenerationsRange(l.group, l.keyGeneration)
	if len(c.entries) > 0 {
		// The earlier applied state stays until it is overwritten, because every generation has one.
		lo = StateMachineKeyPrefix(l.group, l.keyGeneration+1)
	}

	c.snapshotIndex = at.Index
	b.DeleteRange(lo, hi)
	b.Require(raftcore.FeatureResumableSnapshots.Version())

	resumed := &resumedStaging{partial: c, kept: slices.Clone(c.entries)}
	l.stagedSnapshot = &StagedSnapshot{log: l, position: at, confState: conf, resumed: resumed}
	return l.stagedSnapshot
}

// HasEnded reports whether the last chunk was added. A resumable snapshot can end incomplete.
func (s *StagedSnapshot) HasEnded() bool { return s.complete || s.resumed != nil && s.resumed.hasEnded }

// addResumableRecord is like addRecord for a resumable snapshot.
func (s *StagedSnapshot) addResumableRecord(b *Batch, suffix, value []byte) error {
	if s.lastKeySuffix == nil || len(suffix) == 0 {
		return s.addRecord(b, suffix, value) // accepts only the applied state
	}

	kind, lastKind := suffix[0], s.lastKeySuffix[0]
	order := slices.Index(resumableRecordOrder, kind)
	if order < max(1, slices.Index(resumableRecordOrder, lastKind)) ||
		kind == lastKind && bytes.Compare(suffix, s.lastKeySuffix) <= 0 {
		return snapshotContentError("snapshot key %x must not follow key %x", suffix, s.lastKeySuffix)
	}

	s.lastKeySuffix = bytes.Clone(suffix)
	if kind == recordKindEntryRun {
		return s.addEntryRun(suffix[1:], value)
	}

	s.trimPartialCopy(b)
	switch kind {
	case layout.KeyKindStateMachine:
		s.putRecord(b, suffix, value)
	case layout.KeyKindEntry:
		return s.addMissingEntry(b, suffix, value)
	}
	return nil
}

func (s *StagedSnapshot) addEntryRun(encodedFirst, encodedEnd []byte) error {
	wanted := &s.resumed.wanted
	if len(encodedFirst) != 8 || len(encodedEnd) != 8 || !s.appliedState.mayKeepTruncatedEntries() {
		return snapshotContentError("the snapshot has an invalid run of entries at key %x", encodedFirst)
	}
	if len(*wanted) >= entrySetRunsMax {
		return snapshotContentError("the snapshot has more than %d runs of entries", entrySetRunsMax)
	}

	first := raftcore.Index(binary.BigEndian.Uint64(encodedFirst))
	end := raftcore.Index(binary.BigEndian.Uint64(encodedEnd))
	if first < max(1, wanted.end()) || end <= first || end > s.appliedState.LastTruncated.Index+1 {
		return snapshotContentError("the snapshot's entries [%d, %d) are empty or overlap other entries", first, end)
	}

	wanted.add(first, end, 0)
	return nil
}

// trimPartialCopy deletes the kept entries that this snapshot does not have, such as expired ones.
func (s *StagedSnapshot) trimPartialCopy(b *Batch) {
	r := s.resumed
	if r.isTrimmed {
		return
	}

	r.isTrimmed = true
	r.wanted.add(s.appliedState.LastTruncated.Index+1, s.position.Index+1, 0)
	obsolete := r.partial.entries.without(r.wanted)
	r.partial.entries = r.partial.entries.without(obsolete)

	prefix := layout.GenerationDataKey(s.log.group, s.log.keyGeneration+1, layout.KeyKindEntry)
	for _, run := range obsolete {
		b.DeleteRange(layout.AppendEntryKey(nil, prefix, run.First), layout.AppendEntryKey(nil, prefix, run.End))
	}
}

func (s *StagedSnapshot) addMissingEntry(b *Batch, suffix, value []byte) error {
	i, err := parseEntrySuffix(suffix)
	if err != nil {
		return err
	}

	entries := &s.resumed.partial.entries
	if !s.resumed.wanted.contains(i) || len(*entries) > entrySetRunsMax {
		return snapshotContentError("the snapshot contains Raft entry %d, which it did not announce", i)
	}

	s.nextEntryIndex = max(s.nextEntryIndex, i) // entries may be left out
	if err := s.validateEntry(suffix, value); err != nil {
		return err
	}

	if !entries.contains(i) {
		entries.add(i, i+1, uint64(len(value))+layout.EntryKeyBytes)
		s.putRecord(b, suffix, value)
	}
	return nil
}

// endResumable handles the end of a resumable snapshot's data.
func (s *StagedSnapshot) endResumable() error {
	r := s.resumed
	if len(s.partialRecord) > 0 || s.lastKeySuffix == nil {
		return s.checkComplete() // returns the reason
	}

	r.hasEnded = true
	lacksEntries := len(r.wanted.without(r.partial.entries)) > 0
	if lacksEntries || s.lastKeySuffix[0] != recordKindInstall {
		return nil
	}

	if s.nextEntryIndex <= s.position.Index { // the last entry came with an earlier transfer
		s.nextEntryIndex, s.lastTerm = s.position.Index+1, s.position.Term
	}
	return s.checkComplete()
}
