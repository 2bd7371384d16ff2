package mirrored

import (
	"fmt"
	"slices"
	"time"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
)

const checkInterval = 50 * time.Millisecond

// mirroredPartition is a partition of the source, and what the checks have seen of its copy.
type mirroredPartition struct {
	index       uint32
	group       raftcore.GroupID
	firstOffset int64
	source      *sourceLog

	// A disaster recovery resets these three fields.
	checkedEnd        int64
	copied            map[int64]*sourceRecord
	hasProducedRecord bool

	highestEnd      int64 // the highest end of the copy in any response
	hasEverDiverged bool

	cursorCount uint64 // gives each cursor its own producer ID
}

func (p *mirroredPartition) resetChecks() {
	p.checkedEnd = p.firstOffset
	p.copied = map[int64]*sourceRecord{}
	p.hasProducedRecord = false
}

func (p *mirroredPartition) isDivergedIn(faults []*metav1.MirrorFault) bool {
	return slices.ContainsFunc(faults, func(f *metav1.MirrorFault) bool {
		return f.GetPartition() == p.index && f.GetDiverged()
	})
}

func containsFault(faults []*metav1.MirrorFault, part *metav1.MirrorFault) bool {
	return slices.ContainsFunc(faults, func(f *metav1.MirrorFault) bool {
		return f.GetPartition() == part.GetPartition() && f.GetDiverged() == part.GetDiverged() &&
			f.GetFromOffset() <= part.GetFromOffset() && part.GetToOffset() <= f.GetToOffset()
	})
}

// checkRecordsLoop checks new records and gaps soon after they are stored. Later, retention or
// compaction at the source could excuse a wrong gap.
func (w *Workload) checkRecordsLoop() {
	w.After(checkInterval, w.checkRecordsLoop)
	w.topicOn(w.Leader(raftcore.MetadataGroup))

	for _, p := range w.partitions {
		n := w.Leader(p.group)
		if n == nil {
			continue
		}

		records, end := w.readRecords(n, p, p.checkedEnd)
		for i := range records {
			w.checkGapUpTo(p, records[i].Offset)
			w.checkRecord(p, &records[i])
			p.checkedEnd++
		}
		w.checkGapUpTo(p, end)
	}
}

func (w *Workload) checkRecord(p *mirroredPartition, r *recordbatch.Record) {
	if string(r.Value) == producedValue {
		w.checkProducedRecord(p, r.Offset)
		return
	}

	original := p.source.recordByValue[string(r.Value)]
	switch {
	case original == nil || original.Offset != r.Offset || original.TimestampMillis != r.TimestampMillis:
		w.Failf("a copied record differs from the source", "group %d: got %+v, want %+v", p.group, r, original)
	case !original.isCommitted():
		w.Failf("an uncommitted record is copied", "group %d, offset %d", p.group, r.Offset)
	}

	p.copied[r.Offset] = original
	w.CheckedRecords++
}

func (w *Workload) checkGapUpTo(p *mirroredPartition, end int64) {
	for ; p.checkedEnd < end; p.checkedEnd++ {
		offset := p.checkedEnd
		r := p.source.recordByOffset[offset]
		missed := &metav1.MirrorFault{Partition: p.index, FromOffset: offset, ToOffset: offset + 1}

		switch {
		case p.source.lostOffsets[offset]: // left to describeDifference
		case offset >= p.source.lastStableOffset():
			w.Failf("a gap covers an offset that is not stable", "group %d, offset %d", p.group, offset)
		case r == nil || !r.isCommitted() || r.isCompacted:
		case offset >= p.source.start:
			w.Failf("a gap covers a record of the source", "group %d, offset %d", p.group, offset)
		case !containsFault(w.ackedFaults, missed):
			w.Failf("a missed record is not reported", "group %d, offset %d", p.group, offset)
		}
	}
}

// checkDivergence checks that a copier has a reason to stop a partition.
func (w *Workload) checkDivergence(p *mirroredPartition, offset int64) {
	p.hasEverDiverged = true
	if !p.source.lostOffsets[offset] && w.cut == nil {
		w.Failf("an equal copy is reported as diverged", "group %d, offset %d", p.group, offset)
	}
}

// DescribeDifference describes an unreported difference between the source and the mirror, or
// returns "". After StopSource, every such difference must disappear, unless a promotion has begun.
func (w *Workload) DescribeDifference() string {
	t := w.topicOn(w.Leader(raftcore.MetadataGroup))
	if t == nil {
		return "no metadata leader has the topic"
	}

	faults := t.GetMirror().GetFaults()
	for _, f := range w.ackedFaults[w.faultsBeforeRecovery:] {
		if !containsFault(faults, f) {
			return fmt.Sprintf("the metadata lacks the fault %v", f)
		}
	}
	if w.isPromoting {
		return ""
	}

	for _, p := range w.partitions {
		if difference := p.describeDifference(); difference != "" && !p.isDivergedIn(faults) {
			return difference
		}
	}

	last := w.lastSourceCommit()
	isCopied := w.stayingOffset.GetMetadata() == last.name && w.stayingOffset.GetOffset() == last.offset
	if !isCopied && !w.partitions[0].isDivergedIn(faults) {
		return fmt.Sprintf("the copied commit is %v, and the source's is %s", w.stayingOffset, last.name)
	}
	return ""
}

func (p *mirroredPartition) describeDifference() string {
	if p.checkedEnd != p.source.end {
		return fmt.Sprintf("group %d ends at offset %d, and the source at %d", p.group, p.checkedEnd, p.source.end)
	}

	for offset := p.source.start; offset < p.source.end; offset++ {
		want := p.source.recordByOffset[offset]
		if want != nil && (!want.isCommitted() || want.isCompacted) {
			want = nil
		}

		if p.copied[offset] != want && (want != nil || !p.source.isCompacted) {
			return fmt.Sprintf("group %d differs from the source at offset %d without a report", p.group, offset)
		}
	}
	return ""
}
