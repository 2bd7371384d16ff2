package partition

import (
	"encoding/binary"
	"math"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// rowsPerTimeBlockDefault is the number of offset index rows that one block of the time index
// covers. A search by timestamp first scans the blocks, and then the rows of one block. For a
// partition with a million rows, both scans have about 1,000 steps.
const rowsPerTimeBlockDefault = 1024

// timeIndexBlock is one entry of the time index. It covers a run of consecutive rows of the offset
// index, and holds the maximum record timestamp in those rows.
type timeIndexBlock struct {
	offsetIndexRowCount uint64
	maxTimestamp        int64
}

// addOffsetIndexRow extends the time index block to cover the offset index row r. It ignores a row
// without a timestamp. Once the block covers rowsMax rows, the method returns full = true and the
// block's maximum timestamp, which the caller must store. It then starts a new block.
func (o *timeIndexBlock) addOffsetIndexRow(r *offsetIndexRow, rowsMax int) (blockMaxTimestamp int64, full bool) {
	if !r.hasTimestamp {
		return 0, false
	}
	if o.offsetIndexRowCount == 0 {
		o.maxTimestamp = r.maxTimestamp
	}

	o.offsetIndexRowCount = o.offsetIndexRowCount + 1
	o.maxTimestamp = max(o.maxTimestamp, r.maxTimestamp)
	blockMaxTimestamp = o.maxTimestamp
	full = o.offsetIndexRowCount >= uint64(rowsMax)
	if full {
		*o = timeIndexBlock{}
	}
	return blockMaxTimestamp, full
}

// TimeIndexBackfill is a control command that adds one block to the time index. It covers records
// written before cluster version 4, which were not indexed by time when they were appended. Only
// the leader's node creates these commands, in offset order; clients cannot.
type TimeIndexBackfill struct {
	EndOffset    raftcore.Offset // offset after the block's last record; the next block starts here
	MaxTimestamp int64           // maximum record timestamp in the block
}

// Command returns s as a command to propose.
func (s TimeIndexBackfill) Command() Command {
	body := binary.AppendUvarint(nil, uint64(s.EndOffset))
	body = binary.AppendVarint(body, s.MaxTimestamp)
	return Command{Kind: KindTimeIndexBackfill, Body: body}
}

func decodeTimeIndexBackfill(body []byte) (TimeIndexBackfill, bool) {
	f := varintFieldDecoder{unreadBytes: body}
	s := TimeIndexBackfill{EndOffset: raftcore.Offset(f.uvarintAtMost(offsetMax)), MaxTimestamp: f.varint()}
	return s, f.fullyDecoded()
}

// applyTimeIndexBackfill stores the time index block that s describes, without changing any
// in-memory state. The block must not end after entryStart, the high watermark just before the Raft
// entry that holds the command.
func (m *StateMachine) applyTimeIndexBackfill(
	s TimeIndexBackfill, entryStart raftcore.Offset, b *store.Batch,
) raftcore.Outcome {
	switch {
	case s.EndOffset > entryStart:
		return raftcore.Outcome{Verdict: raftcore.Invalid, Offset: -1}
	case s.EndOffset <= m.state.firstIndexedOffset(): // the block's records have since been deleted or compacted
		return raftcore.Outcome{Verdict: raftcore.Duplicate, Offset: m.state.logStart}
	}
	b.Set(timeIndexBlockKey(m.keyPrefix, s.EndOffset), appendTimeIndexBlock(nil, s.MaxTimestamp))
	return raftcore.Outcome{Verdict: raftcore.Accepted, Offset: s.EndOffset}
}

// NextTimeIndexBackfill returns the TimeIndexBackfill command for the oldest records that are not
// in the time index yet. It returns false if the time index is complete. It reads at least one Raft
// entry, and stops when it has a full block or shouldStop returns true.
func NextTimeIndexBackfill(
	v store.View, prefix []byte, src EntrySource, shouldStop func() bool,
) (TimeIndexBackfill, bool, error) {
	s, err := newTimeSearch(v, prefix, src, nil)
	if err != nil {
		return TimeIndexBackfill{}, false, err
	}

	sum := TimeIndexBackfill{EndOffset: s.offsetIndexStart, MaxTimestamp: math.MinInt64}
	complete, err := s.forEachTimeIndexBlock(s.offsetIndexStart, func(_, end raftcore.Offset, _ int64) bool {
		sum.EndOffset = end
		return true
	})
	if err != nil || complete {
		return TimeIndexBackfill{}, false, err
	}

	for n := 0; n < rowsPerTimeBlockDefault && sum.EndOffset < s.firstTimeIndexedOffset &&
		(n == 0 || !shouldStop()); n++ {
		r, err := indexRowAt(v, prefix, sum.EndOffset, s.highWatermark)
		if err != nil {
			return TimeIndexBackfill{}, false, err
		}

		batches, err := s.batchesOfIndexRow(&r)
		if err != nil {
			return TimeIndexBackfill{}, false, err
		}

		for i := range batches {
			sum.MaxTimestamp = max(sum.MaxTimestamp, batches[i].Info.MaxTimestamp)
		}
		sum.EndOffset = r.endOffset()
	}

	return sum, true, nil
}
