package backup

import (
	"cmp"
	"errors"
	"math"
	"slices"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// generationGrowthMax is the factor by which incremental copies may grow a generation of a
// compacted partition. A full copy is then due, and costs at most twice the bytes that were added.
const generationGrowthMax = 2

// errNeedsFullCopy means that the records copied so far must not be extended.
var errNeedsFullCopy = errors.New("the partition must be copied again from its start")

// compactionWatcher follows the compaction of a partition during one read.
type compactionWatcher struct {
	isFullCopy bool // the generation has no records from an earlier run
	isOutgrown bool // the generation exceeds generationGrowthMax
	hasStarted bool

	// initialCleanEnd is the clean end at which a full copy began. The copy holds no older value of
	// a key whose tombstone is before that offset.
	initialCleanEnd int64
	horizon         int64 // the highest horizon so far
}

func newCompactionWatcher(t *Topic, p *Partition) *compactionWatcher {
	return &compactionWatcher{isFullCopy: len(p.Segments) == 0, isOutgrown: t.Compacting && p.Bytes()/generationGrowthMax > p.FullCopyBytes}
}

// observe takes the progress that the cluster reported with the records from the given offset on.
// It returns errNeedsFullCopy if the generation is too large, or if a tombstone expired before it
// was copied. A restore would then bring back the deleted key's old value.
func (w *compactionWatcher) observe(progress *multiraftv1.CompactionProgress, offset int64) error {
	if w.isFullCopy && !w.hasStarted {
		w.initialCleanEnd = progress.GetCleanEnd()
	}
	w.hasStarted, w.horizon = true, max(w.horizon, progress.GetHorizon())
	if progress.GetPurgedEnd() > max(offset, w.initialCleanEnd) || w.isOutgrown && progress != nil {
		return errNeedsFullCopy
	}
	return nil
}

// nextGeneration returns the entry for a new full copy of p. It keeps p as an earlier generation.
func (p *Partition) nextGeneration() Partition {
	previous := *p
	previous.EarlierGenerations, previous.Positions = nil, nil
	return Partition{Partition: p.Partition, Start: startOffsetNotCopied, Segments: []Segment{}, Generation: p.Generation + 1,
		EarlierGenerations: append(slices.Clone(p.EarlierGenerations), previous)}
}

// generations returns all generations of p, oldest first. The last one is p itself.
func (p *Partition) generations() (all []*Partition) {
	for i := range p.EarlierGenerations {
		all = append(all, &p.EarlierGenerations[i])
	}
	return append(all, p)
}

// generation returns the generation of p with the given number, or nil if there is none.
func (p *Partition) generation(number int64) *Partition {
	if number == p.Generation {
		return p
	}
	i, ok := slices.BinarySearchFunc(p.EarlierGenerations, number, func(g Partition, number int64) int { return cmp.Compare(g.Generation, number) })
	if !ok {
		return nil
	}
	return &p.EarlierGenerations[i]
}

// dropEarlierGenerations moves the segments of replaced generations to m.Unused. A backup without
// restore points needs only the latest generation.
func (m *Manifest) dropEarlierGenerations() {
	for i := range m.Topics {
		for j := range m.Topics[i].Partitions {
			p := &m.Topics[i].Partitions[j]
			for _, g := range p.EarlierGenerations {
				m.markSegmentsUnused(g.Segments)
			}
			p.EarlierGenerations = nil
		}
	}
}

// hasRecopiedPartition reports whether any partition is past its first generation.
func (m *Manifest) hasRecopiedPartition() bool {
	return slices.ContainsFunc(m.Topics, func(t Topic) bool {
		return slices.ContainsFunc(t.Partitions, func(p Partition) bool { return p.Generation > 0 })
	})
}

// hasCompactionFields reports whether t uses any manifest field that describes compaction or gaps.
func (t *Topic) hasCompactionFields() bool {
	return t.Compacting || slices.ContainsFunc(t.Partitions, func(p Partition) bool {
		return p.Gaps != 0 || p.TrailingGap != 0 || p.Horizon != 0 || p.Generation != 0 || p.FullCopyBytes != 0
	})
}

// hasGaps reports whether some offsets of the topic have no record.
func (t *Topic) hasGaps() bool {
	return slices.ContainsFunc(t.Partitions, func(p Partition) bool { return p.Gaps > 0 })
}

// countGaps returns the number of offsets in [start, end) for which p's segments have no record. If
// the range cuts through a segment with gaps, the result is a lower bound.
func (p *Partition) countGaps(start, end int64) (n int64) {
	for _, s := range p.Segments {
		outside := max(0, start-s.Start) + max(0, s.End-end)
		n += max(0, s.Gaps-outside)
	}
	return n
}

// validateGenerations checks the segments of every generation of p.
func (p *Partition) validateGenerations(t *Topic, hasRestorePoints bool) error {
	previous := int64(-1)
	for _, g := range p.generations() {
		if g.Generation <= previous || g != p && (!hasRestorePoints || g.Partition != p.Partition || len(g.EarlierGenerations) > 0) {
			return corruptBackupError(manifestName, "partition %s/%d: generation %d is out of order or not allowed here", t.Name, p.Partition, g.Generation)
		}
		if err := cmp.Or(g.validate(t, hasRestorePoints), g.checkCompactionFields(t)); err != nil {
			return err
		}
		if inSegments := g.countGaps(g.Start, g.End); g.Gaps != inSegments {
			return corruptBackupError(manifestName, "partition %s/%d is listed with %d offsets without a record, but its segments have %d", t.Name, p.Partition, g.Gaps, inSegments)
		}
		previous = g.Generation
	}
	return nil
}

func (p *Partition) checkCompactionFields(t *Topic) error {
	if p.TrailingGap < 0 || p.TrailingGap > math.MaxInt64-p.End {
		return corruptBackupError(manifestName, "partition %s/%d: trailing_gap (%d) is invalid for the end offset %d", t.Name, p.Partition, p.TrailingGap, p.End)
	}
	if p.Gaps < 0 || p.Gaps > p.End-p.Start || p.Horizon < 0 || p.Horizon > p.End || p.FullCopyBytes < 0 {
		return corruptBackupError(manifestName, "partition %s/%d: gaps (%d), horizon (%d) or full_copy_bytes (%d) is invalid for the offsets %d to %d", t.Name, p.Partition, p.Gaps, p.Horizon, p.FullCopyBytes, p.Start, p.End)
	}
	return nil
}
