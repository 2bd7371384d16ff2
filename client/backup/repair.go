package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/internal/async"
)

// errRecordsGone means that the cluster no longer has the records of a segment.
var errRecordsGone = errors.New("the cluster no longer has these records")

// findLostFiles sets b.lostFiles to the files that the existing backup lacks.
func (b *backupRun) findLostFiles(ctx context.Context) (err error) {
	if b.oldManifest == nil {
		return nil
	}

	b.lostFiles, err = findMissingFiles(ctx, b.destination.Place, b.oldManifest.neededFiles(),
		b.destination.existingFiles)
	if err != nil {
		return fmt.Errorf("backup: %w", err)
	}
	return nil
}

// segmentRepair is the attempt to replace one lost segment file.
type segmentRepair struct {
	topic     *Topic
	partition *Partition // the copy of the partition that has the segment
	lost      Segment
	from      int64     // the lowest offset of the segment that the backup needs
	copied    []Segment // nil unless the repair has succeeded
}

// repairSegments copies the records of the lost segment files of m again, where the cluster has them.
func (b *backupRun) repairSegments(ctx context.Context, m *Manifest) error {
	if len(b.lostFiles) == 0 {
		return nil
	}

	repairs, err := b.planRepairs(ctx, m)
	if err != nil {
		return err
	}

	b.progress.startPhase("copying the records of missing files again", 0, len(repairs))
	err = async.Try(ctx, concurrentPartitionsMax, len(repairs), func(ctx context.Context, i int) error {
		defer b.progress.markPartitionDone()
		return b.attemptRepair(ctx, &repairs[i])
	})
	if err != nil {
		return err
	}

	var repaired []string
	for _, r := range repairs {
		if r.copied == nil {
			b.lostFiles[r.lost.File] = fmt.Errorf("%w, and the cluster no longer has all its records (%s)",
				b.lostFiles[r.lost.File], describeOffsets(r.topic, r.partition, r.from, r.lost.End))
			continue
		}

		p := r.partition
		at := slices.Index(p.Segments, r.lost)
		p.Segments = slices.Concat(p.Segments[:at], r.copied, p.Segments[at+1:])
		p.Gaps = p.countMissingOffsets(p.Start, p.End)
		m.Unused = append(m.Unused, Unused{File: r.lost.File, Since: m.Began})
		repaired = append(repaired, describeOffsets(r.topic, p, r.from, r.lost.End))
	}

	if len(repaired) > 0 {
		b.addWarning("files of the backup were missing or had the wrong size, so these records were copied again: "+
			"%s; find out what changed the files, such as a lifecycle rule", formatTruncatedList(repaired))
	}
	return nil
}

func describeOffsets(t *Topic, p *Partition, start, end int64) string {
	return fmt.Sprintf("%s/%d offsets %d to %d", t.Name, p.Partition, start, end-1)
}

func (b *backupRun) planRepairs(ctx context.Context, m *Manifest) (repairs []segmentRepair, err error) {
	// A segment can start with records that the cluster had deleted before the oldest restore point.
	var neededFrom map[partitionCopyID]int64
	if len(m.Points) > 0 {
		m.Points = slices.Clone(m.Points)
		isLoaded, err := b.loadPointIfIntact(ctx, m, 0)
		if err != nil {
			return nil, err
		}
		if isLoaded {
			neededFrom = lowestStarts(m.Points)
		}
	}

	for i := range m.Topics {
		t := &m.Topics[i]
		for j := range t.Partitions {
			// The previous manifest shares the slice.
			t.Partitions[j].EarlierGenerations = slices.Clone(t.Partitions[j].EarlierGenerations)

			for _, p := range t.Partitions[j].allCopies() {
				needed := neededFrom[partitionCopyID{topicPartition{t.ID, p.Partition}, p.Generation}]
				for _, s := range p.Segments {
					if b.lostFiles[s.File] != nil && needed < s.End {
						repairs = append(repairs, segmentRepair{t, p, s, max(s.Start, needed), nil})
					}
				}
			}
		}
	}
	return repairs, nil
}

// attemptRepair sets r.copied, unless the cluster cannot supply the records.
func (b *backupRun) attemptRepair(ctx context.Context, r *segmentRepair) error {
	w := newPartitionWriter(b.destination, r.topic.ID, r.partition.Partition, true)
	w.nextOffset = r.from

	err := b.copyLostRecords(ctx, r, w)
	if err == nil {
		r.copied = w.finishedSegments
		return nil
	}

	removeErr := w.removeWrittenSegments(ctx)
	if slices.ContainsFunc([]error{
		errRecordsGone, client.OffsetOutOfRange, client.UnknownTopic, client.UnknownPartition, client.NotAllowed,
		client.ErrLogRewound,
	}, func(gone error) bool { return errors.Is(err, gone) }) {
		return removeErr
	}
	return fmt.Errorf("backup: copy %s again: %w", describeOffsets(r.topic, r.partition, r.from, r.lost.End),
		errors.Join(err, removeErr))
}

// copyLostRecords returns errRecordsGone if the cluster's records may differ from the lost ones.
func (b *backupRun) copyLostRecords(ctx context.Context, r *segmentRepair, w *partitionWriter) error {
	callCtx, cancel := withTimeout(ctx, b.options.Timeout)
	defer cancel()

	reader, err := b.client.NewReader(callCtx, r.topic.Name, client.ReadConfig{
		Partition: r.partition.Partition, From: client.Offset(r.from), To: client.End(),
		RetryTimeout: b.options.Timeout, Compressed: true, LogTimes: true,
	})
	if err != nil {
		return err
	}
	defer reader.Close()

	if reader.TopicID() != r.topic.ID {
		return errRecordsGone
	}

	var records int64
	for w.nextOffset < r.lost.End {
		batch, err := reader.NextBatch(ctx)
		if err != nil {
			return replaceEOF(err, errRecordsGone)
		}

		batch, info, err := trimBatch(batch, w.nextOffset, r.lost.End)
		switch {
		case err != nil:
			return err
		case batch == nil && reader.Offset() >= r.lost.End:
			return errRecordsGone // a segment ends with a record
		case batch == nil:
			continue
		}

		if err := w.appendBatch(ctx, batch, info); err != nil {
			return err
		}
		records += int64(info.Count)
		b.progress.addRecordsAndBytes(int64(info.Count), int64(len(batch)))
	}

	if err := w.finish(); err != nil {
		return err
	}

	// Compaction can have removed records, and a disaster recovery can have replaced them.
	isComplete := reader.Compaction() == nil || records == r.lost.End-r.from-r.lost.Gaps && r.from == r.lost.Start ||
		records == r.lost.End-r.from
	isIdentical := w.finishedSegments[0].SHA256 == r.lost.SHA256
	isRecovered := b.recoveryAtStart != r.partition.Recovery || reader.Recovery() != r.partition.Recovery
	if !isIdentical && (!isComplete || isRecovered) {
		return errRecordsGone
	}
	return nil
}

func replaceEOF(err, replacement error) error {
	if errors.Is(err, io.EOF) {
		return replacement
	}
	return err
}

// lostEnd returns the end offset of the last segment of p that is lost, or 0.
func (b *backupRun) lostEnd(p *Partition) (end int64) {
	for _, s := range p.Segments {
		if b.lostFiles[s.File] != nil {
			end = s.End
		}
	}
	return end
}

// checkNoFileLost returns an error that matches ErrDamaged if the stored manifest m needs a lost file.
// The run has stored its records by now, because old damage must not leave new records without a backup.
func (b *backupRun) checkNoFileLost(m *Manifest) error {
	problems := b.lostFiles.affecting(m)
	if len(problems) == 0 {
		return nil
	}

	var texts []string
	for _, problem := range problems {
		texts = append(texts, strings.TrimPrefix(problem.Error(), ErrDamaged.Error()+": "))
	}

	advice := "This run has stored the new records, and mrctl restore --skip-damaged restores all but the lost " +
		"ones. Put the files back, or start a new backup in another location"
	if b.hasRestorePoints && len(b.lostFiles.affecting(m.Latest())) == 0 {
		advice = "This run has stored a complete restore point. Runs fail until --keep has dropped the restore " +
			"points that need these files; to end that sooner, put the files back, or lower --keep"
	}
	return fmt.Errorf("backup: %s: %w: %s. %s", b.destination.displayName, ErrDamaged,
		formatTruncatedList(texts), advice)
}
