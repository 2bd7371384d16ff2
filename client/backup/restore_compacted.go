package backup

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/internal/async"
	"github.com/multiraftd/multiraftd/internal/topicsetting"
)

// capCommittedOffsets returns a copy of the given committed offsets, with each one capped at the
// end offset.
func capCommittedOffsets(positions []Position, end int64) []Position {
	positions = slices.Clone(positions)
	for i := range positions {
		positions[i].Offset = min(positions[i].Offset, end)
	}
	return positions
}

// willEnableCompaction reports whether the restore will turn on compaction for t after appending
// its records.
func (r *restoreRun) willEnableCompaction(t *Topic) bool {
	return t.Compacting && !r.omitsSettings(t) && !r.options.NoCompaction
}

// retentionToRestore returns the retention limits with which to restore t. They are normally the
// limits in the backup.
//
// The exception is a topic with cleanup.policy=compact that is restored with NoSettings. That
// policy disabled the limits, but NoSettings drops the policy. The limits would then delete the
// latest values of keys, so the topic is restored without limits.
func (r *restoreRun) retentionToRestore(t *Topic) client.Retention {
	if r.omitsSettings(t) && t.isOnlyCompacted() {
		return client.Retention{}
	}
	return client.Retention{Age: time.Duration(t.RetentionMillis) * time.Millisecond, Bytes: t.RetentionBytes}
}

// isOnlyCompacted reports whether the topic's cleanup policy disables its retention limits.
func (t *Topic) isOnlyCompacted() bool { return t.hasPolicy("compact") && !t.hasPolicy("delete") }

func (t *Topic) hasPolicy(policy string) bool {
	return slices.Contains(strings.Split(t.Settings[topicsetting.CleanupPolicy], ","), policy)
}

// turnOnCompaction turns on compaction for the topics that were compacted when they were backed up.
// The topics were created with compaction off, so that no record disappears before the restore has
// checked it.
func (r *restoreRun) turnOnCompaction(ctx context.Context, restored []Restored) error {
	return async.Try(ctx, concurrentPartitionsMax, len(restored), func(ctx context.Context, i int) error {
		if !r.willEnableCompaction(restored[i].Topic) {
			return nil
		}

		callCtx, cancel := withTimeout(ctx, r.options.Timeout)
		defer cancel()

		if err := r.client.SetCompaction(callCtx, restored[i].As, true); err != nil {
			return fmt.Errorf("restore: cannot turn on compaction: %w", err)
		}

		r.progress.progressEventCount.Add(1)
		return nil
	})
}

// checkOffsetGapsAreEmpty checks that no other producer has written to a topic during the
// restore. It reads the topic back and compares it with the backup.
//
// The check is needed for a topic with gaps between its offsets, as after compaction. Another
// producer's record can land in a gap without shifting any restored record, so the acknowledged
// offsets do not reveal it.
func (r *restoreRun) checkOffsetGapsAreEmpty(ctx context.Context, topic *Restored) error {
	return async.Try(ctx, concurrentPartitionsMax, len(topic.Topic.Partitions),
		func(ctx context.Context, i int) error {
			part := &topic.Topic.Partitions[i]
			src := r.newPartitionReader(topic.Topic, part)
			// Use a throwaway Progress, so that this second read of the backup does not count its bytes
			// twice.
			src.progress = &Progress{}
			_, err := r.newExistingRecordChecker(topic, src).compareWithBackup(ctx)
			return closePartitionReader(src, err)
		})
}
