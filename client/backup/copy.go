package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"slices"

	"github.com/multiraftd/multiraftd/client"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// partitionCopyJob holds the state of copying one partition.
type partitionCopyJob struct {
	backupRun        *backupRun
	topic            *Topic
	oldManifestEntry *Partition // the partition's manifest entry from the previous backup
	newManifestEntry Partition  // the manifest entry including the new segments
	logStartOffset   int64      // log start offset in the cluster; rewindOffsets can lower it
	// lostEnd is the end of the last lost segment in the copy that the job extends. If the cluster has
	// records below that offset, the new restore point needs a new full copy.
	lostEnd int64
	// disasterRecoveryNumber identifies the cluster's latest disaster recovery, as of the time when
	// the records in oldManifestEntry were checked against the cluster. Recoveries are numbered in
	// ascending order.
	disasterRecoveryNumber uint64
	copiedUntilMillis      int64 // see TopicSummary.copied_until_ms
	topicDeleted           bool  // whether the topic was deleted during the backup
	isIntactAtStart        bool  // the recoveries before this run are known to have kept every backed-up offset
}

func (c *partitionCopyJob) key() topicPartition {
	return topicPartition{c.topic.ID, c.oldManifestEntry.Partition}
}

// copyAllPartitions copies the partitions of the chosen topics and records the result in m.
func (b *backupRun) copyAllPartitions(ctx context.Context, m *Manifest, chosen []*multiraftv1.TopicSummary) error {
	b.result.Added = map[uint64]Amount{}
	var todo []partitionCopyJob
	for _, c := range chosen {
		t, ok := m.topicByID(c.GetTopicId())
		if !ok {
			return fmt.Errorf("backup: internal error: topic %s is missing from the new manifest", c.GetName())
		}
		for i := range t.Partitions {
			todo = append(todo, partitionCopyJob{
				backupRun: b, topic: t, oldManifestEntry: &t.Partitions[i], copiedUntilMillis: c.GetCopiedUntilMs(),
			})
		}
	}

	b.progress.startPhase("copying", 0, len(todo))
	err := b.copySchemasLast(ctx, todo, func(ctx context.Context, c *partitionCopyJob) error {
		err := c.copyNewRecords(ctx)
		// Skip a topic that was deleted during the backup, unless the caller requested it by name.
		if errors.Is(err, client.UnknownTopic) && len(b.options.Topics) == 0 {
			c.topicDeleted = b.isTopicDeleted(ctx, c.topic.ID)
			if c.topicDeleted {
				err = nil
			}
		}

		if err == nil {
			b.progress.markPartitionDone()
		}
		return err
	})
	if err != nil {
		return err
	}

	if slices.ContainsFunc(todo, func(c partitionCopyJob) bool { return c.topicDeleted }) {
		if err := b.checkNoRecoveryDuringRun(ctx); err != nil {
			return err
		}
	}
	return b.addCopiesToManifest(ctx, m, todo)
}

// isTopicDeleted confirms an UnknownTopic error by checking the cluster's topic list. The error
// alone is not enough to skip a topic, because it may come from a node with stale metadata.
func (b *backupRun) isTopicDeleted(ctx context.Context, id uint64) bool {
	topics, mayBeStale, err := b.listTopics(ctx)
	return err == nil && !mayBeStale &&
		!slices.ContainsFunc(topics, func(t *multiraftv1.TopicSummary) bool { return t.GetTopicId() == id })
}

// addCopiesToManifest records the copied partitions in m. If a topic was deleted during the backup,
// its new segments are discarded and only the data from earlier backups remains.
func (b *backupRun) addCopiesToManifest(ctx context.Context, m *Manifest, copies []partitionCopyJob) error {
	deleted := map[uint64]string{}
	for _, c := range copies {
		if c.topicDeleted && deleted[c.topic.ID] == "" {
			deleted[c.topic.ID] = c.topic.Name
			if err := b.destination.removeUnlistedNewSegments(ctx, c.topic); err != nil {
				return fmt.Errorf("backup: remove the files of topic %s, which was deleted during the backup: %w",
					c.topic.Name, err)
			}
		}
	}

	b.holdBackOffsets(m, copies, deleted)
	b.keepUnselectedTopics(copies)
	for _, c := range copies {
		if deleted[c.topic.ID] == "" {
			b.countAddedRecords(c.topic.ID, c.oldManifestEntry, &c.newManifestEntry)
			c.newManifestEntry.Positions = b.committedOffsets.clampedOffsets(c.topic, &c.newManifestEntry)
			c.topic.Queues = b.queuesByTopic[c.topic.ID]
			b.addToRestorePoint(&c)
			*c.oldManifestEntry = c.newManifestEntry
		}
	}

	b.warnAboutClampedOffsets()
	// A topic that was deleted during the backup may have partitions that were never copied. Drop
	// their entries.
	for i := range m.Topics {
		m.Topics[i].Partitions = slices.DeleteFunc(m.Topics[i].Partitions, func(p Partition) bool {
			return p.Start == startOffsetUnset
		})
	}

	m.Topics = slices.DeleteFunc(m.Topics, func(t Topic) bool { return len(t.Partitions) == 0 })
	if len(deleted) > 0 {
		b.addWarning("these topics were deleted during the backup and were skipped: %s",
			formatTruncatedList(slices.Sorted(maps.Values(deleted))))
	}
	return nil
}

func (b *backupRun) copiesAllTopics() bool { return len(b.options.Topics) == 0 && !b.isTopicListStale }

// keepUnselectedTopics handles a backup run that copies only the topics in Options.Topics, or
// in a stale list. It copies the entries of all other topics from the previous restore point to the
// new one, so that the new restore point is complete.
func (b *backupRun) keepUnselectedTopics(copies []partitionCopyJob) {
	if !b.hasRestorePoints || b.oldManifest == nil || b.copiesAllTopics() {
		return
	}

	for _, t := range b.oldManifest.Latest().Topics {
		isReplaced := func(c partitionCopyJob) bool { return c.topic.ID == t.ID || c.topic.Name == t.Name }
		if slices.ContainsFunc(copies, isReplaced) {
			continue
		}

		t.Partitions = slices.Clone(t.Partitions)
		for i := range t.Partitions {
			t.Partitions[i].Segments = nil
		}
		b.restorePointTopics = append(b.restorePointTopics, t)
	}
}

// addToRestorePoint adds a copied partition to the restore point that this backup run creates. The
// restore point covers only the offsets that the cluster still has, even if the backup holds older
// records.
func (b *backupRun) addToRestorePoint(c *partitionCopyJob) {
	if !b.hasRestorePoints {
		return
	}

	at, ok := slices.BinarySearchFunc(b.restorePointTopics, c.topic.ID, func(t Topic, id uint64) int {
		return cmp.Compare(t.ID, id)
	})
	if !ok {
		t := *c.topic
		t.Partitions = nil
		b.restorePointTopics = slices.Insert(b.restorePointTopics, at, t)
	}

	intactFrom := max(c.newManifestEntry.startOfContiguousRange(c.newManifestEntry.End), c.lostEnd)
	start := min(max(c.logStartOffset, intactFrom), c.newManifestEntry.End)
	part := c.newManifestEntry.withOffsetRange(start, c.newManifestEntry.End)
	part.Segments = nil
	part.Positions = c.newManifestEntry.Positions
	for i := range part.Positions {
		at := &part.Positions[i]
		if at.Offset < start && b.result.Holdback != nil {
			warnings := &b.committedOffsets.offsetBeforeStartWarnings
			*warnings = append(*warnings, describeMovedOffset(at.Group, c.topic, part.Partition, at.Offset, start))
		}
		at.Offset = max(at.Offset, start)
	}

	b.restorePointTopics[at].Partitions = append(b.restorePointTopics[at].Partitions, part)
	c.newManifestEntry.Positions = nil
	c.topic.Queues = nil
}

// copyNewRecords copies the records of the partition that are not in the backup yet. The copy
// starts again at the log start offset in two cases: retention deletes records during the
// partition's first copy, or a tombstone expires before it has been copied.
func (c *partitionCopyJob) copyNewRecords(ctx context.Context) (err error) {
	for try := 1; ; try++ {
		c.newManifestEntry, err = c.attemptCopy(ctx)
		if err == nil {
			return nil
		}

		where := fmt.Sprintf("%s/%d", c.topic.Name, c.oldManifestEntry.Partition)
		if errors.Is(err, errNeedsFullCopy) && try < copyTriesMax {
			continue
		}

		if errors.Is(err, errNeedsFullCopy) {
			return fmt.Errorf("backup of %s: %w: all %d attempts failed because tombstones or old records expire "+
				"faster than the backup copies them; raise the topic's delete.retention.ms or its retention",
				where, ErrRetired, try)
		}

		if errors.Is(err, client.OffsetOutOfRange) && c.hasUncheckedRecovery() {
			err = c.checkRecoveryBelowLogStart(ctx, err)
			if err == nil {
				continue
			}
		}

		if errors.Is(err, client.ErrLogRewound) {
			return fmt.Errorf("backup of %s: %w: a disaster recovery may have removed records that this backup "+
				"contains; keep this backup and start a new backup in another location (cause: %w)",
				where, ErrShorter, err)
		}

		if errors.Is(err, ErrDamaged) {
			return fmt.Errorf("backup of %s: cannot check whether a disaster recovery has removed backed-up records: "+
				"%w; put that file back, or start a new backup in another location", where, err)
		}

		if !errors.Is(err, client.OffsetOutOfRange) {
			return fmt.Errorf("backup of %s: %w", where, err)
		}

		if c.backupRun.hasRestorePoints {
			return fmt.Errorf("backup of %s: %w: the backup ends at offset %d, which is past the end of the "+
				"partition; keep this backup and start a new backup in another location (cause: %w)",
				where, ErrShorter, c.oldManifestEntry.End, err)
		}

		if c.oldManifestEntry.Start != startOffsetUnset {
			return fmt.Errorf("backup of %s: %w: cannot continue the backup from offset %d, "+
				"which is no longer in the partition; start a new backup in another location (cause: %w)",
				where, ErrRetired, c.oldManifestEntry.End, err)
		}

		if try == copyTriesMax {
			return fmt.Errorf("backup of %s: %w: all %d attempts failed because retention deletes records faster "+
				"than the backup copies them: %w", where, ErrRetired, try, err)
		}
	}
}

// attemptCopy makes one attempt to copy the partition, and returns its updated manifest entry. It
// always tries first to add to the existing copy, even if the partition must be copied again from
// its start. Reading from the end of the existing copy reveals whether the cluster has lost
// backed-up records.
func (c *partitionCopyJob) attemptCopy(ctx context.Context) (Partition, error) {
	part, err := c.extendPartitionCopy(ctx, *c.oldManifestEntry)
	if !errors.Is(err, errNeedsFullCopy) || len(c.oldManifestEntry.Segments) == 0 {
		return part, err
	}

	part, err = c.extendPartitionCopy(ctx, c.oldManifestEntry.newFullCopyEntry())
	if errors.Is(err, client.OffsetOutOfRange) {
		// Retention deleted records before the new full copy could read them, so start again.
		err = errNeedsFullCopy
	}
	return part, err
}

// extendPartitionCopy adds new records to the backup of a partition. part is the partition's
// manifest entry, which describes the records copied so far. extendPartitionCopy returns that entry
// with the new segment files added.
func (c *partitionCopyJob) extendPartitionCopy(ctx context.Context, part Partition) (Partition, error) {
	r, err := c.openReader(ctx, &part)
	if err != nil {
		return part, err
	}
	defer r.Close()

	destination := c.backupRun.destination
	hasUniqueNames := c.backupRun.hasRestorePoints || !destination.isLocked() || part.Generation > 0
	w := newPartitionWriter(destination, c.topic.ID, part.Partition, hasUniqueNames)

	if c.backupRun.hasRestorePoints {
		// Retention may have deleted records since the previous restore point. Skip them instead of
		// failing.
		r.SkipTruncated(func(_, next int64) { w.nextOffset = next })
	}

	isResumed := part.Start != startOffsetUnset
	if isResumed {
		// Start the next segment file at the offset where the previous one ended, even if that
		// offset has no record. The segments' offset ranges then stay contiguous.
		w.nextOffset = part.End
	}

	// Without restore points, a new full copy discards the records that only the backup still has.
	c.lostEnd = 0
	if c.backupRun.hasRestorePoints || c.topic.Compacting {
		c.lostEnd = c.backupRun.lostEnd(&part)
	}

	watcher := newCompactionWatcher(c.topic, &part, c.copiedUntilMillis)
	err = c.copyBatches(ctx, r, w, watcher, isResumed)
	if part.Generation == c.oldManifestEntry.Generation {
		c.disasterRecoveryNumber = r.Recovery()
		if err == nil || errors.Is(err, errNeedsFullCopy) {
			c.logStartOffset, _ = r.Bounds()
			err = cmp.Or(c.checkLastRecordKept(ctx, &part, r.Recovery()), err)
		}
	} else if err == nil && r.Recovery() != c.disasterRecoveryNumber {
		// A disaster recovery has happened since the existing backup was checked against the
		// cluster, so the cluster may have lost backed-up records. Start over to repeat that check.
		err = errNeedsFullCopy
	}

	if err != nil {
		removeErr := w.removeWrittenSegments(ctx)
		if removeErr != nil && errors.Is(err, errNeedsFullCopy) {
			return part, removeErr
		}
		return part, errors.Join(err, removeErr)
	}

	c.logStartOffset, _ = r.Bounds()
	part.Recovery = r.Recovery()
	part.addSegments(w, watcher.restoreEndOffsetMin)
	part.TrailingGap = max(0, r.Offset()-part.End)
	if watcher.isFullCopy && c.topic.Compacting {
		part.FullCopyBytes = part.Bytes()
	}
	return part, nil
}

// addSegments adds the segment files that w has finished to p. horizon is the highest compaction
// horizon that the cluster reported during the copy. It is the lowest offset at which a restore may
// end without missing a key (see Partition.Horizon).
func (p *Partition) addSegments(w *partitionWriter, horizon int64) {
	if len(p.Segments) == 0 {
		p.Start = w.nextOffset
		if len(w.finishedSegments) > 0 {
			p.Start = w.finishedSegments[0].Start
		}
	}

	p.End = w.nextOffset
	p.Compressed = p.Compressed || w.hasCompressedBatch
	p.LogAppendTime = p.LogAppendTime || w.hasLogAppendTime
	p.Segments = append(slices.Clip(p.Segments), w.finishedSegments...)
	if gaps := p.countMissingOffsets(p.Start, p.End); gaps > p.Gaps {
		p.Gaps = gaps
		p.Horizon = max(p.Horizon, min(horizon, p.End))
	}
}

// openReader returns a Reader for the records of a partition that are not backed up yet. part is
// the partition's manifest entry, which gives the offset at which the existing backup ends.
func (c *partitionCopyJob) openReader(ctx context.Context, part *Partition) (*client.Reader, error) {
	timeout := c.backupRun.options.Timeout
	cfg := client.ReadConfig{
		Partition:    part.Partition,
		To:           client.End(),
		RetryTimeout: timeout,
		Compressed:   true,
		LogTimes:     true,
	}

	if part.Start != startOffsetUnset {
		cfg.From = client.Offset(part.End + part.TrailingGap)
		cfg.Recovery = new(part.Recovery)
		if c.isIntactAtStart {
			cfg.Recovery = new(c.backupRun.recoveryAtStart)
		}
	}

	callCtx, cancel := withTimeout(ctx, timeout)
	defer cancel()

	r, err := c.backupRun.client.NewReader(callCtx, c.topic.Name, cfg)
	if err != nil {
		return nil, err
	}
	if r.TopicID() != c.topic.ID {
		return nil, errors.Join(fmt.Errorf("%w: the topic was deleted and re-created during the backup",
			client.UnknownTopic), r.Close())
	}
	return r, nil
}

// copyBatches writes all remaining batches of r to w.
//
// If isResumed is true, the offset range of the new segments continues that of the earlier backup.
// Otherwise it starts at r's start offset. The range ends after the last record, even if r has read
// past further offsets that have no records.
func (c *partitionCopyJob) copyBatches(
	ctx context.Context, r *client.Reader, w *partitionWriter, watcher *compactionWatcher, isResumed bool,
) error {
	for {
		batch, err := r.NextBatch(ctx)
		isAtEnd := errors.Is(err, io.EOF)
		if err != nil && !isAtEnd {
			return err
		}

		copiedEnd := max(w.nextOffset, r.StartOffset())
		if !isResumed {
			w.nextOffset = copiedEnd
		}
		if err := watcher.checkCompactionProgress(r.Compaction(), copiedEnd); err != nil {
			return err
		}
		if logStart, _ := r.Bounds(); logStart < c.lostEnd {
			return errNeedsFullCopy
		}
		if isAtEnd {
			return w.finish()
		}

		batch, info, err := trimBatch(batch, w.nextOffset, math.MaxInt64)
		if err == nil && batch != nil {
			watcher.observeBatch(info)
			err = w.appendBatch(ctx, batch, info)
		}
		if err != nil {
			return err
		}
		c.backupRun.progress.addRecordsAndBytes(int64(info.Count), int64(len(batch)))
	}
}

func (b *backupRun) countAddedRecords(topic uint64, before, after *Partition) {
	a := b.result.Added[topic]
	added := after.Segments
	if after.Generation == before.Generation {
		added = added[len(before.Segments):]
	}

	for _, s := range added {
		a.Records += s.End - s.Start - s.Gaps
		a.Bytes += s.Bytes
	}
	b.result.Added[topic] = a
}
