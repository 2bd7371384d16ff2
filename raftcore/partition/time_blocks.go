package partition

import (
	"encoding/binary"
	"math"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// timeBlockRowsDefault is the number of rows per time index block. A search by timestamp scans the
// blocks and then the rows of one block, so with a million rows both scans take equally long.
const timeBlockRowsDefault = 1024

// timeBlock summarizes consecutive index rows: their number and their maximum record timestamp.
type timeBlock struct {
	rowCount     uint64
	maxTimestamp int64
}

// add includes r in the block, unless r has no timestamp. If that fills the block, add resets it
// and returns the maximum timestamp for the caller to store.
func (o *timeBlock) add(r *indexRow, rowsMax int) (latest int64, full bool) {
	if !r.hasTimestamp {
		return 0, false
	}
	if o.rowCount == 0 {
		o.maxTimestamp = r.maxTimestamp
	}
	o.rowCount, o.maxTimestamp = o.rowCount+1, max(o.maxTimestamp, r.maxTimestamp)
	if latest, full = o.maxTimestamp, o.rowCount >= uint64(rowsMax); full {
		*o = timeBlock{}
	}
	return latest, full
}

// summaryMagic is the prefix of an encoded TimeSummary command. A client's batch cannot imitate the
// command, because the command is shorter than a batch header.
const (
	summaryMagic    = "mrsum\x01" // the last byte is the version
	summaryBytesMax = len(summaryMagic) + 2*binary.MaxVarintLen64
)

// TimeSummary is a control command that adds one time index block for rows written before Version4,
// which have no timestamps. Only the leader's node creates summaries, in offset order from the
// first row; clients cannot.
type TimeSummary struct {
	EndOffset    raftcore.Offset // offset after the block's last record; the next block starts here
	MaxTimestamp int64           // maximum record timestamp in the block
}

// AppendTo appends the encoding of s to dst.
func (s TimeSummary) AppendTo(dst []byte) []byte {
	dst = append(dst, summaryMagic...)
	dst = binary.AppendUvarint(dst, uint64(s.EndOffset))
	return binary.AppendVarint(dst, s.MaxTimestamp)
}

// decodeSummary decodes payload, and returns false unless it is a TimeSummary of a known version.
func decodeSummary(payload []byte) (TimeSummary, bool) {
	if len(payload) < len(summaryMagic) || len(payload) > summaryBytesMax || string(payload[:len(summaryMagic)]) != summaryMagic {
		return TimeSummary{}, false
	}
	f := fieldDecoder{rest: payload[len(summaryMagic):]}
	s := TimeSummary{EndOffset: raftcore.Offset(f.uvarintAtMost(offsetMax)), MaxTimestamp: f.varint()}
	return s, f.fullyDecoded()
}

// applySummary stores a time index block; the in-memory state is unchanged. first is the high
// watermark before the entry.
func (m *Machine) applySummary(s TimeSummary, first raftcore.Offset, b *store.Batch) raftcore.Outcome {
	switch {
	case s.EndOffset > first:
		return raftcore.Outcome{Verdict: raftcore.Invalid, Offset: -1}
	case s.EndOffset <= m.state.logStart: // the block's records have since been deleted
		return raftcore.Outcome{Verdict: raftcore.Duplicate, Offset: m.state.logStart}
	}
	b.Set(timeBlockKey(m.prefix, s.EndOffset), appendTimeBlock(nil, s.MaxTimestamp))
	return raftcore.Outcome{Verdict: raftcore.Accepted, Offset: s.EndOffset}
}

// NextTimeSummary returns the next TimeSummary that the partition needs, or false if its time index
// is complete. It reads at least one entry, and stops when it has a full block or enough returns
// true.
func NextTimeSummary(v store.View, prefix []byte, src EntrySource, enough func() bool) (TimeSummary, bool, error) {
	s, err := newTimeSearch(v, prefix, src)
	if err != nil {
		return TimeSummary{}, false, err
	}
	sum := TimeSummary{EndOffset: s.firstRowOffset, MaxTimestamp: math.MinInt64}
	complete, err := s.forEachBlock(s.firstRowOffset, func(_, end raftcore.Offset, _ int64) bool {
		sum.EndOffset = end
		return true
	})
	if err != nil || complete {
		return TimeSummary{}, false, err
	}
	for n := 0; n < timeBlockRowsDefault && sum.EndOffset < s.firstTimestampedOffset && (n == 0 || !enough()); n++ {
		r, err := rowAt(v, prefix, sum.EndOffset, s.highWatermark)
		if err != nil {
			return TimeSummary{}, false, err
		}
		if err := s.forEachBatch(&r, func(b *parsedBatch) error {
			sum.MaxTimestamp = max(sum.MaxTimestamp, b.info.MaxTimestamp)
			return nil
		}); err != nil {
			return TimeSummary{}, false, err
		}
		sum.EndOffset = r.endOffset()
	}
	return sum, true, nil
}
