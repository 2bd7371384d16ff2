package backup

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/multiraftd/multiraftd/client"
)

// compactionMinClusterVersion is the first cluster version that supports compaction and gaps
// between offsets.
const compactionMinClusterVersion = 8

// A new cluster reports bootstrapClusterVersion until it has elected a metadata leader and recorded
// its real version. A restore polls for the real version, for at most bootstrapWaitMax.
const (
	bootstrapClusterVersion = 2
	bootstrapWaitMax        = 15 * time.Second
	bootstrapPollInterval   = 100 * time.Millisecond
)

const cleanupPolicyConfig = "cleanup.policy"

// fitToRecords updates the partitions of topics with what verification has found in their segments.
// The manifest's number of gaps can be too low. A restored partition also cannot end in a gap, so
// its end and its committed offsets move down to its last record.
func fitToRecords(topics []*Topic, found map[*Partition]partitionContents) {
	for _, t := range topics {
		for i := range t.Partitions {
			p := &t.Partitions[i]
			p.End = found[p].endOffset
			p.Gaps, p.Positions = p.End-p.Start-found[p].records, positionsUpTo(p.Positions, p.End)
		}
	}
}

// positionsUpTo returns a copy of positions in which no offset exceeds end.
func positionsUpTo(positions []Position, end int64) []Position {
	positions = slices.Clone(positions)
	for i := range positions {
		positions[i].Offset = min(positions[i].Offset, end)
	}
	return positions
}

// restoresCompaction reports whether the restore ends by turning on compaction for t.
func (r *restoreRun) restoresCompaction(t *Topic) bool {
	return t.Compacting && !r.options.NoSettings && !r.options.NoCompaction
}

// checkCompactionSupported fails if a topic has gaps or is to be compacted, and the cluster version
// does not support that.
func (r *restoreRun) checkCompactionSupported(ctx context.Context, topics []*Topic) error {
	var withGaps, compacted []string
	for _, t := range topics {
		if t.hasGaps() {
			withGaps = append(withGaps, t.Name)
		} else if r.restoresCompaction(t) {
			compacted = append(compacted, t.Name)
		}
	}
	if len(withGaps)+len(compacted) == 0 {
		return nil
	}
	switch version, err := r.settledClusterVersion(ctx); {
	case err != nil || version >= compactionMinClusterVersion:
		return err
	case len(withGaps) > 0:
		return fmt.Errorf("restore: %w: some topics have gaps between offsets (%s), which requires cluster version %d or later. Upgrade all nodes and run mrctl cluster finalize, or select other topics with --topic",
			ErrOffsets, formatTruncatedList(withGaps), compactionMinClusterVersion)
	}
	return fmt.Errorf("restore: %w: some topics are compacted (%s), which requires cluster version %d or later. Upgrade all nodes and run mrctl cluster finalize, or use --no-compaction",
		client.UpgradeIncomplete, formatTruncatedList(compacted), compactionMinClusterVersion)
}

// settledClusterVersion returns the cluster version. It waits if the cluster may have just been
// bootstrapped, as it is for a test restore.
func (r *restoreRun) settledClusterVersion(ctx context.Context) (uint32, error) {
	for deadline := time.Now().Add(bootstrapWaitMax); ; {
		version, err := r.clusterVersion(ctx)
		if err != nil || version != bootstrapClusterVersion || time.Now().After(deadline) {
			return version, err
		}
		select {
		case <-time.After(bootstrapPollInterval):
		case <-ctx.Done():
			return 0, context.Cause(ctx)
		}
	}
}

// retention returns the retention with which to restore t. The cleanup policy compact suspends a
// topic's retention limits. Without the topic configs, those limits would delete live keys.
func (r *restoreRun) retention(t *Topic) client.Retention {
	if policy := strings.Split(t.Settings[cleanupPolicyConfig], ","); r.options.NoSettings && slices.Contains(policy, "compact") && !slices.Contains(policy, "delete") {
		return client.Retention{}
	}
	return client.Retention{Age: time.Duration(t.RetentionMillis) * time.Millisecond, Bytes: t.RetentionBytes}
}

// turnOnCompaction turns on compaction for the topics that were compacted when they were backed up.
// Until then the topics keep all records, so that the restore can check them.
func (r *restoreRun) turnOnCompaction(ctx context.Context, restored []Restored) error {
	return forEachParallel(ctx, partitionConcurrency, len(restored), func(ctx context.Context, i int) error {
		if !r.restoresCompaction(restored[i].Topic) {
			return nil
		}
		callCtx, cancel := withTimeout(ctx, r.options.Timeout)
		defer cancel()
		if err := r.client.SetCompaction(callCtx, restored[i].As, true); err != nil {
			return fmt.Errorf("restore: cannot turn on compaction: %w", err)
		}
		r.progress.watchdogActivityCount.Add(1)
		return nil
	})
}

// checkGapsAreEmpty compares a restored topic with the backup. Another producer's record can land
// in a gap without changing the offset of any restored record, so only reading the topic finds it.
func (r *restoreRun) checkGapsAreEmpty(ctx context.Context, topic *Restored) error {
	return forEachParallel(ctx, partitionConcurrency, len(topic.Topic.Partitions), func(ctx context.Context, i int) error {
		part := &topic.Topic.Partitions[i]
		src := r.newPartitionReader(topic.Topic, part)
		src.progress = &Progress{} // these bytes were counted when they were appended
		_, err := r.newExistingRecordChecker(topic, src).compareWithBackup(ctx)
		return closePartitionReader(src, err)
	})
}
