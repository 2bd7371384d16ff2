package partition

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// CompactionState is the replicated progress of log compaction. It is zero in a partition that was
// never compacted. No offset in it ever decreases.
type CompactionState struct {
	Revision uint64 // number of compaction steps (Replacement commands) applied
	// Earlier offsets are read from packs (Raft entries of compacted records).
	PackedEnd raftcore.Offset
	PackBytes int64 // total size of the compacted batches, which are stored in packs
	// CleanEnd is the offset up to which compaction is complete: no key occurs twice before it.
	CleanEnd raftcore.Offset
	// Horizon is an upper bound on the offsets of the records that caused compaction to remove
	// older ones. A reader that stops before Horizon may miss a key: the key's old value is gone,
	// and its new value lies beyond the point where the reader stopped.
	Horizon raftcore.Offset
	// PurgedEnd is the offset after the last tombstone that has expired and was removed. A reader
	// that resumes before PurgedEnd may have missed a deletion.
	PurgedEnd raftcore.Offset
}

func (c *CompactionState) appendTo(dst []byte) []byte {
	for _, n := range [...]uint64{c.Revision, uint64(c.PackedEnd), uint64(c.PackBytes), uint64(c.CleanEnd), uint64(c.Horizon), uint64(c.PurgedEnd)} {
		dst = binary.AppendUvarint(dst, n)
	}
	return dst
}

func (f *varintFieldDecoder) readCompactionState(highWatermark raftcore.Offset) CompactionState {
	c := CompactionState{Revision: f.uvarint(), PackedEnd: f.offset(), PackBytes: int64(f.uvarintAtMost(math.MaxInt64)), CleanEnd: f.offset(), Horizon: f.offset(), PurgedEnd: f.offset()}
	isAbsent := c == CompactionState{} && f.formatVersion >= stateFormat6
	f.malformed = f.malformed || c.Revision == 0 && !isAbsent || max(c.PackedEnd, c.CleanEnd, c.Horizon, c.PurgedEnd) > highWatermark
	return c
}

// Summary holds the main offsets and sizes of a partition.
type Summary struct {
	CompactionState
	LogStart, HighWatermark raftcore.Offset
	RowBytes                int64 // total size of the batches that compaction has not rewritten
	// LastStable is the first offset of the oldest open transaction, or the high watermark.
	LastStable raftcore.Offset
}

// DirtyStart returns the first offset that compaction has not processed yet. Records from there on
// have not yet caused the removal of older records with the same key.
func (s *Summary) DirtyStart() raftcore.Offset { return max(s.LogStart, s.CleanEnd) }

// RowsStart returns the first offset that is read through the offset index. Earlier offsets are
// deleted, or are read from packs (Raft entries of compacted records).
func (s *Summary) RowsStart() raftcore.Offset { return max(s.LogStart, s.PackedEnd) }

func (b *partitionState) summary() Summary {
	return Summary{b.compaction, b.logStart, b.highWatermark, b.uncompactedBytes(), b.lastStableOffset()}
}

// Summary returns the partition's current Summary.
func (m *StateMachine) Summary() Summary { return m.state.summary() }

// HasTombstonesToExpire reports whether the compacted part of the log (before CleanEnd) may still
// hold tombstones.
func (m *StateMachine) HasTombstonesToExpire() bool { return len(m.compactionHistory) > 0 }

// LoadSummary returns the Summary stored in v.
func LoadSummary(v store.View, prefix []byte) (Summary, error) {
	b, err := loadPartitionState(v, prefix)
	return b.summary(), err
}

// CompactionPassRecord records that a compaction pass finished the log up to the offset CleanEnd,
// and when.
type CompactionPassRecord struct {
	CleanEnd          raftcore.Offset
	CompletedAtMillis int64 // when the pass completed, by the leaders' timestamps in the log
}

// CompactionHistory lists completed compaction passes, oldest first. It determines when tombstones
// expire. A tombstone's retention starts when the first pass that covers its offset completes,
// because only then are all older values of its key gone. A pass is omitted if no tombstone lies
// before its CleanEnd.
type CompactionHistory []CompactionPassRecord

const (
	compactionHistoryFormat = 1
	// compactionHistoryLenMax limits the length of a CompactionHistory, and must be the same on all
	// replicas. If this many compaction passes are spread over delete.retention.ms, a tombstone is
	// kept about 1/16 of that time longer than necessary.
	compactionHistoryLenMax = 32
)

// withPass returns h with compaction pass p appended. If the list is then too long, it drops one
// pass: the one with the shortest time between its predecessor and its successor. The tombstones of
// the dropped pass expire with its successor instead, so they never expire early.
func (h CompactionHistory) withPass(p CompactionPassRecord) CompactionHistory {
	if h = append(h, p); len(h) <= compactionHistoryLenMax {
		return h
	}
	drop := 1
	for i := 2; i < len(h)-1; i++ {
		if h[i+1].CompletedAtMillis-h[i-1].CompletedAtMillis < h[drop+1].CompletedAtMillis-h[drop-1].CompletedAtMillis {
			drop = i
		}
	}
	return slices.Delete(h, drop, drop+1)
}

// recordCompletedPass records that a compaction pass has finished the log up to cleanEnd. It
// advances CleanEnd and updates the pass history, which determines when tombstones expire.
func (m *StateMachine) recordCompletedPass(cleanEnd raftcore.Offset, writes *store.Batch) {
	firstTombstone := m.packs.firstTombstone()
	h := slices.DeleteFunc(m.compactionHistory, func(p CompactionPassRecord) bool { return p.CleanEnd <= firstTombstone })
	if cleanEnd > m.state.compaction.CleanEnd && cleanEnd > firstTombstone {
		h = h.withPass(CompactionPassRecord{cleanEnd, m.state.logAppendTimeMillis})
	}
	m.compactionHistory, m.state.compaction.CleanEnd = h, max(m.state.compaction.CleanEnd, cleanEnd)
	writes.Set(compactionHistoryKey(m.keyPrefix), encodeCompactionHistory(h))
}

func encodeCompactionHistory(h CompactionHistory) []byte {
	value := []byte{compactionHistoryFormat}
	for _, p := range h {
		value = binary.AppendVarint(binary.AppendUvarint(value, uint64(p.CleanEnd)), p.CompletedAtMillis)
	}
	return value
}

func compactionHistoryKey(prefix []byte) []byte {
	return append(slices.Clone(prefix), compactionHistoryKeySpace)
}

// LoadCompactionHistory returns the history of compaction passes that is stored in v.
func LoadCompactionHistory(v store.View, prefix []byte) (h CompactionHistory, err error) {
	value, err := v.Get(compactionHistoryKey(prefix))
	if errors.Is(err, store.ErrNotFound) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("partition: read the history of compaction passes: %w", err)
	}
	f := newVarintFieldDecoder(value, compactionHistoryFormat, compactionHistoryFormat)
	for len(f.unreadBytes) > 0 && len(h) < compactionHistoryLenMax {
		h = append(h, CompactionPassRecord{f.offset(), f.varint()})
	}
	if !f.fullyDecoded() {
		return nil, corruptErrorf("cannot decode the history of compaction passes %x", value)
	}
	return h, nil
}
