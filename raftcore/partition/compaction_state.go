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
	Revision  uint64          // number of Replacements applied
	PackedEnd raftcore.Offset // earlier offsets are read from packs
	PackBytes int64           // total size of the batches in packs
	// CleanEnd is the offset up to which compaction is complete: no key occurs twice before it.
	CleanEnd raftcore.Offset
	// Horizon bounds the records that have superseded others. A reader that stops before Horizon
	// may miss a key, because the key's old value is gone and its new value comes later.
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
	RowBytes                int64 // total size of the batches that are not in packs
	// LastStable is the first offset of the oldest open transaction, or the high watermark.
	LastStable raftcore.Offset
}

// DirtyStart returns the first offset whose key has not been used to remove earlier records.
func (s *Summary) DirtyStart() raftcore.Offset { return max(s.LogStart, s.CleanEnd) }

// RowsStart returns the first offset that is not read from packs.
func (s *Summary) RowsStart() raftcore.Offset { return max(s.LogStart, s.PackedEnd) }

func (b *partitionState) summary() Summary {
	return Summary{b.compaction, b.logStart, b.highWatermark, b.rowBytes(), b.lastStable()}
}

// Summary returns the partition's current Summary.
func (m *StateMachine) Summary() Summary { return m.state.summary() }

// HasTombstonesToExpire reports whether there may be tombstones before CleanEnd.
func (m *StateMachine) HasTombstonesToExpire() bool { return len(m.passHistory) > 0 }

// LoadSummary returns the Summary stored in v.
func LoadSummary(v store.View, prefix []byte) (Summary, error) {
	b, err := loadPartitionState(v, prefix)
	return b.summary(), err
}

// CompletedPass records when a compaction pass moved CleanEnd to an offset.
type CompletedPass struct {
	CleanEnd raftcore.Offset
	Millis   int64 // log time
}

// PassHistory lists completed passes, oldest first. A tombstone's retention starts when the first
// pass beyond it completes, because only then are all older values of its key gone. Passes that
// precede every tombstone are omitted.
type PassHistory []CompletedPass

const (
	passHistoryFormat = 1
	// passHistoryLenMax is part of the replicated state machine. With this many passes spread over
	// delete.retention.ms, a tombstone stays about 1/16 of that time longer than it must.
	passHistoryLenMax = 32
)

// withPass returns h with another pass. If the list is too long, it drops the pass whose neighbors
// are closest in time. The tombstones of that pass then expire with the next one, which is later.
func (h PassHistory) withPass(p CompletedPass) PassHistory {
	if h = append(h, p); len(h) <= passHistoryLenMax {
		return h
	}
	drop := 1
	for i := 2; i < len(h)-1; i++ {
		if h[i+1].Millis-h[i-1].Millis < h[drop+1].Millis-h[drop-1].Millis {
			drop = i
		}
	}
	return slices.Delete(h, drop, drop+1)
}

// recordCompletedPass advances CleanEnd and updates the pass history.
func (m *StateMachine) recordCompletedPass(cleanEnd raftcore.Offset, writes *store.Batch) {
	firstTombstone := m.packs.firstTombstone()
	h := slices.DeleteFunc(m.passHistory, func(p CompletedPass) bool { return p.CleanEnd <= firstTombstone })
	if cleanEnd > m.state.compaction.CleanEnd && cleanEnd > firstTombstone {
		h = h.withPass(CompletedPass{cleanEnd, m.state.logAppendTimeMillis})
	}
	m.passHistory, m.state.compaction.CleanEnd = h, max(m.state.compaction.CleanEnd, cleanEnd)
	writes.Set(passHistoryKey(m.keyPrefix), encodePassHistory(h))
}

func encodePassHistory(h PassHistory) []byte {
	value := []byte{passHistoryFormat}
	for _, p := range h {
		value = binary.AppendVarint(binary.AppendUvarint(value, uint64(p.CleanEnd)), p.Millis)
	}
	return value
}

func passHistoryKey(prefix []byte) []byte { return append(slices.Clone(prefix), passHistoryKeySpace) }

// LoadPassHistory returns the PassHistory stored in v.
func LoadPassHistory(v store.View, prefix []byte) (h PassHistory, err error) {
	value, err := v.Get(passHistoryKey(prefix))
	if errors.Is(err, store.ErrNotFound) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("partition: read the history of compaction passes: %w", err)
	}
	f := newVarintFieldDecoder(value, passHistoryFormat, passHistoryFormat)
	for len(f.unreadBytes) > 0 && len(h) < passHistoryLenMax {
		h = append(h, CompletedPass{f.offset(), f.varint()})
	}
	if !f.fullyDecoded() {
		return nil, corruptErrorf("cannot decode the history of compaction passes %x", value)
	}
	return h, nil
}
