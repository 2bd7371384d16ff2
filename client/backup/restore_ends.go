package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/internal/async"
)

// fitOffsetRangesToRecords updates each partition's manifest entry to describe the restored partition:
//
//   - The end offset includes the trailing gap, so that new records reuse no offset.
//   - Partition.Gaps is recounted from the records that verification found. The count in the manifest
//     can be too low.
//   - A committed offset after the last record becomes the end offset. The backup has lowered such an
//     offset, and its consumer group has nothing left to read.
func fitOffsetRangesToRecords(topics []*Topic, found map[*Partition]partitionRecordSummary) {
	for _, t := range topics {
		for i := range t.Partitions {
			p := &t.Partitions[i]
			p.End, p.TrailingGap = p.End+p.TrailingGap, 0
			p.Gaps = p.End - p.Start - found[p].recordCount

			p.Positions = slices.Clone(p.Positions)
			for j := range p.Positions {
				if p.Positions[j].Offset >= found[p].endOffset {
					p.Positions[j].Offset = p.End
				}
			}
		}
	}
}

// findTrailingGaps extends the selected partitions of view up to the backup's next record. A backup has no
// times for transaction markers and aborted records, so any of those may precede the restore time.
func (u *pointInTimeResolver) findTrailingGaps(ctx context.Context, view *Manifest) error {
	var todo []topicAndPartition
	for i := range view.Topics {
		t := &view.Topics[i]
		for j := 0; j < len(t.Partitions) && u.isTopicSelected(t); j++ {
			todo = append(todo, topicAndPartition{t, &t.Partitions[j]})
		}
	}

	return async.Try(ctx, concurrentPartitionsMax, len(todo), func(ctx context.Context, i int) error {
		return u.tolerateCorruption(u.findTrailingGap(ctx, todo[i].topic, todo[i].part))
	})
}

func (u *pointInTimeResolver) findTrailingGap(ctx context.Context, t *Topic, p *Partition) error {
	stored := u.storedCopy(t, p)
	i := slices.IndexFunc(stored.Segments, func(s Segment) bool { return s.Start <= p.End && p.End < s.End })
	if i < 0 || stored.Segments[i].Gaps == 0 {
		return nil
	}

	src := u.newPartitionReader(t, new(stored.withOffsetRange(p.End, stored.Segments[i].End)))
	batch, _, err := src.nextBatch(ctx)
	if errors.Is(err, io.EOF) {
		return nil
	}
	if err = errors.Join(err, src.close()); err != nil {
		return err
	}

	// Compaction may have removed the first records of the batch.
	records, err := decodeBatch(batch)
	if err != nil {
		return corruptBackupError(src.latestSegment().File, "invalid batch: %v", err)
	}
	if len(records) > 0 {
		p.TrailingGap = records[0].Offset - p.End
	}
	return nil
}

// skipTrailingGaps moves each partition's end past the offsets that follow its last record.
func (r *restoreRun) skipTrailingGaps(ctx context.Context, gaps []client.TrailingGap) error {
	return async.Try(ctx, concurrentPartitionsMax, len(gaps), func(ctx context.Context, i int) error {
		ctx, cancel := withTimeout(ctx, r.options.Timeout)
		defer cancel()

		err := r.client.Restores().Skip(ctx, gaps[i])
		if errors.Is(err, client.OffsetInUse) {
			return offsetsInUseError(gaps[i].Partition)
		}
		if err != nil {
			return fmt.Errorf("partition %d: %w", gaps[i].Partition, err)
		}

		r.progress.progressEventCount.Add(1)
		return nil
	})
}

func offsetsInUseError(partition uint32) error {
	return fmt.Errorf("partition %d: %w: the offsets of a restored batch are already in use; "+
		"stop other producers, delete the topic and restore again", partition, ErrForeign)
}

// checkEndOffsets compares the end offsets of the restored partitions with the backup. Extra records
// could come from another producer, or from a delayed append of an interrupted restore.
func (r *restoreRun) checkEndOffsets(ctx context.Context, tracker *ackTracker) error {
	callCtx, cancel := withTimeout(ctx, r.options.Timeout)
	defer cancel()

	desc, err := r.client.Describe(callCtx, tracker.restoredTopic.As, true)
	if err != nil {
		return err
	}

	for _, p := range desc.GetPartitions() {
		// A partition without a leader reports a high watermark of -1, so extra records in it go
		// unnoticed. That is acceptable: the restored records themselves are known to be correct,
		// because every batch was acknowledged at its expected offset.
		end := tracker.expectedEndOffsets[p.GetPartition()]
		if p.GetHighWatermark() >= 0 && p.GetHighWatermark() != end {
			return fmt.Errorf("partition %d: %w: the partition ends at offset %d, but the backup ends at %d; "+
				"stop other producers, delete the topic and restore again",
				p.GetPartition(), ErrForeign, p.GetHighWatermark(), end)
		}
	}

	return nil
}
