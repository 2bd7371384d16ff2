package backup

import (
	"cmp"
	"errors"
	"math"
	"slices"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
)

// copyGrowthFactorMax limits how much the backup of a compacted partition may grow through
// incremental backups, as a multiple of the size of its last full copy. Beyond that limit, the
// partition is copied again from its start. With a factor of 2, the new full copy is at most twice
// as large as the data added since the previous one.
const copyGrowthFactorMax = 2

// errNeedsFullCopy means that the backup cannot add to its existing copy of a partition, for
// example because a tombstone expired before it was copied.
var errNeedsFullCopy = errors.New("the partition must be copied again from its start")

// compactionWatcher tracks a partition's compaction progress while the backup reads the partition.
// It detects when the partition must be copied again from its start.
type compactionWatcher struct {
	// Whether this read copies the partition from its start, instead of extending an earlier copy.
	isFullCopy bool
	// copyIsTooLarge is set if incremental backups have grown the partition's copy to more than
	// copyGrowthFactorMax times the size of its last full copy.
	copyIsTooLarge     bool
	hasCheckedProgress bool

	// compactedEndAtCopyStart is the offset up to which the partition was already compacted when
	// the backup began to copy it from its start. It is harmless if a tombstone below that offset
	// expires before it is copied. The older values of its key were already removed, so the backup
	// does not hold them.
	compactedEndAtCopyStart int64
	// restoreEndOffsetMin is the lowest offset at which a restore may end. A restore that ends
	// earlier could miss a key, because compaction removed its old value and its new value comes
	// later. This field holds the highest CompactionProgress.Horizon that the cluster has reported.
	restoreEndOffsetMin int64
	// copiedUntilMillis is TopicSummary.copied_until_ms if the topic's policy includes compact, and otherwise 0.
	copiedUntilMillis int64
}

func newCompactionWatcher(t *Topic, p *Partition, copiedUntilMillis int64) *compactionWatcher {
	if !t.hasPolicy("compact") {
		copiedUntilMillis = 0
	}

	return &compactionWatcher{
		copiedUntilMillis: copiedUntilMillis,
		isFullCopy:        len(p.Segments) == 0,
		copyIsTooLarge:    t.Compacting && p.Bytes()/copyGrowthFactorMax > p.FullCopyBytes,
	}
}

// observeBatch raises restoreEndOffsetMin past a batch that a restore or a mirror may have copied. The cluster does
// not know the source's horizon, so any such batch may replace a value that compaction removed at the source.
func (w *compactionWatcher) observeBatch(info recordbatch.Info) {
	if at, ok := leaderAppendTime(info); ok && at.UnixMilli() <= w.copiedUntilMillis {
		w.restoreEndOffsetMin = max(w.restoreEndOffsetMin, info.EndOffset())
	}
}

// checkCompactionProgress checks the compaction progress that the cluster reported along with the
// records that start at offset. It returns errNeedsFullCopy in two cases:
//
//   - Incremental backups have made the copy too large.
//   - A tombstone expired before it was copied, so a restore would bring back the deleted key's old
//     value.
func (w *compactionWatcher) checkCompactionProgress(progress *multiraftv1.CompactionProgress, offset int64) error {
	if w.isFullCopy && !w.hasCheckedProgress {
		w.compactedEndAtCopyStart = progress.GetCleanEnd()
	}

	w.hasCheckedProgress = true
	w.restoreEndOffsetMin = max(w.restoreEndOffsetMin, progress.GetHorizon())
	if progress.GetPurgedEnd() > max(offset, w.compactedEndAtCopyStart) || w.copyIsTooLarge && progress != nil {
		return errNeedsFullCopy
	}
	return nil
}

// newFullCopyEntry returns an empty manifest entry for copying the partition again from its start.
// The existing copy, p, is kept in the new entry's EarlierGenerations.
func (p *Partition) newFullCopyEntry() Partition {
	previous := *p
	previous.EarlierGenerations = nil
	previous.Positions = nil
	return Partition{
		Partition:          p.Partition,
		Start:              startOffsetUnset,
		Segments:           []Segment{},
		Generation:         p.Generation + 1,
		EarlierGenerations: append(slices.Clone(p.EarlierGenerations), previous),
	}
}

// allCopies returns all copies of the partition, oldest first: p.EarlierGenerations, followed by
// p itself.
func (p *Partition) allCopies() (all []*Partition) {
	for i := range p.EarlierGenerations {
		all = append(all, &p.EarlierGenerations[i])
	}
	return append(all, p)
}

// partitionCopyByNumber returns the copy of the partition whose Generation equals number, or nil if
// there is none. A new generation starts each time the partition is copied again from its start.
func (p *Partition) partitionCopyByNumber(number int64) *Partition {
	if number == p.Generation {
		return p
	}

	i, ok := slices.BinarySearchFunc(p.EarlierGenerations, number, func(g Partition, number int64) int {
		return cmp.Compare(g.Generation, number)
	})
	if !ok {
		return nil
	}
	return &p.EarlierGenerations[i]
}

// dropReplacedPartitionCopies discards the copies of partitions that a newer full copy has
// replaced, and lists their segments in m.Unused. A backup without restore points needs only the
// latest copy.
func (m *Manifest) dropReplacedPartitionCopies() {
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

// hasCompactionFields reports whether t uses any manifest field that describes compaction or gaps.
func (t *Topic) hasCompactionFields() bool {
	return t.Compacting || slices.ContainsFunc(t.Partitions, func(p Partition) bool {
		return p.Gaps != 0 || p.TrailingGap != 0 || p.Horizon != 0 || p.Generation != 0 || p.FullCopyBytes != 0
	})
}

// hasOffsetGaps reports whether some offsets of the topic have no record.
func (t *Topic) hasOffsetGaps() bool {
	return slices.ContainsFunc(t.Partitions, func(p Partition) bool { return p.Gaps > 0 })
}

// countMissingOffsets returns the number of offsets in [start, end) for which p's segments have no
// record. The result can be too low if the range covers only part of a segment, because the
// manifest does not record where in a segment those offsets are.
func (p *Partition) countMissingOffsets(start, end int64) (n int64) {
	for _, s := range p.Segments {
		outside := max(0, start-s.Start) + max(0, s.End-end)
		n += max(0, s.Gaps-outside)
	}
	return n
}

// validateAllCopies validates p and its earlier copies in p.EarlierGenerations, including their
// segments.
func (p *Partition) validateAllCopies(t *Topic, hasRestorePoints bool) error {
	previous := int64(-1)
	for _, g := range p.allCopies() {
		if g.Generation <= previous ||
			g != p && (!hasRestorePoints || g.Partition != p.Partition || len(g.EarlierGenerations) > 0) {
			return corruptBackupError(manifestName,
				"partition %s/%d: generation %d is out of order or not allowed here", t.Name, p.Partition, g.Generation)
		}

		if err := cmp.Or(g.validate(t, hasRestorePoints), g.checkCompactionFields(t)); err != nil {
			return err
		}

		if inSegments := g.countMissingOffsets(g.Start, g.End); g.Gaps != inSegments {
			return corruptBackupError(manifestName,
				"partition %s/%d is listed with %d offsets without a record, but its segments have %d",
				t.Name, p.Partition, g.Gaps, inSegments)
		}
		previous = g.Generation
	}
	return nil
}

func (p *Partition) checkCompactionFields(t *Topic) error {
	if p.TrailingGap < 0 || p.TrailingGap > math.MaxInt64-p.End {
		return corruptBackupError(manifestName, "partition %s/%d: trailing_gap (%d) is invalid for the end offset %d",
			t.Name, p.Partition, p.TrailingGap, p.End)
	}

	if p.Gaps < 0 || p.Gaps > p.End-p.Start || p.Horizon < 0 || p.Horizon > p.End || p.FullCopyBytes < 0 {
		return corruptBackupError(manifestName,
			"partition %s/%d: gaps (%d), horizon (%d) or full_copy_bytes (%d) is invalid for the offsets %d to %d",
			t.Name, p.Partition, p.Gaps, p.Horizon, p.FullCopyBytes, p.Start, p.End)
	}
	return nil
}
