package partition

import (
	"fmt"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// LeaderEpochEndOffset returns the end offset of a leader epoch. Leader epochs are Raft terms.
//
//   - end is the first offset written in a later term, or the high watermark if there is none.
//   - last is the term of the record just before end, or 0 if there is no such record.
//
// If end lies in the compacted part of the log, last is always the requested term, even if
// compaction has removed all records of that term. A lower value would make a consumer that has
// read those records suspect a log truncation.
//
// The function does a binary search. It probes the newest Raft entry first, because most callers
// ask about a recent term.
func LeaderEpochEndOffset(
	v store.View, prefix []byte, src EntrySource, term uint64,
) (last uint64, end raftcore.Offset, err error) {
	b, err := loadPartitionState(v, prefix)
	if err != nil || b.logStart == b.highWatermark {
		return 0, b.highWatermark, err
	}

	termAt := func(o raftcore.Offset) (r offsetIndexRow, term uint64, err error) {
		r, err = indexRowAt(v, prefix, o, b.highWatermark)
		if err != nil {
			return r, 0, err
		}

		at, _, err := src(r.raftIndex)
		if err != nil {
			err = fmt.Errorf("partition: read Raft entry %d: %w", r.raftIndex, err)
		}
		return r, at.Term, err
	}

	// Binary search invariant: the records before offset lo are from the requested term or an
	// earlier one. The records from offset hi on are from a later term.
	lo := b.firstIndexedOffset()
	hi := b.highWatermark
	for probe := hi - 1; lo < hi; probe = lo + (hi-lo)/2 {
		r, t, err := termAt(probe)
		switch {
		case err != nil:
			return 0, 0, err
		case t > term:
			hi = r.firstOffset
		default:
			lo = r.endOffset()
			last = t
		}
	}

	if lo == b.firstIndexedOffset() && b.hasRemoteRange() {
		return b.remoteEpochEnd(v, prefix, leaderEpochOfTerm(term))
	}
	if lo > b.firstIndexedOffset() || !b.hasCompactedRange() {
		return last, lo, nil
	}

	end, err = b.epochEndInCompactedRange(v, prefix, src, leaderEpochOfTerm(term))
	return term, end, err
}

// epochEndInCompactedRange searches the packs (Raft entries of compacted records) for the end of a
// leader epoch. It returns the base offset of the first batch of a later epoch, or the end of the
// compacted range if there is none.
func (b *partitionState) epochEndInCompactedRange(
	v store.View, prefix []byte, src EntrySource, epoch int32,
) (raftcore.Offset, error) {
	p, found, err := FindPack(v, prefix, b.logStart, func(p *Pack) bool { return p.LastEpoch > epoch })
	if err != nil || !found {
		return b.compaction.PackedEnd, err
	}
	if p.FirstEpoch > epoch {
		return max(p.BaseOffset, b.logStart), nil
	}

	batches, err := ReadPack(src, &p)
	for i := range batches {
		if batches[i].Info.LeaderEpoch > epoch {
			return max(batches[i].BaseOffset(), b.logStart), nil
		}
	}
	return p.EndOffset, err
}
