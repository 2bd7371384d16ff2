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
	"github.com/multiraftd/multiraftd/proto/recordbatch"
)

// partitionCopy holds the state of copying one partition.
type partitionCopy struct {
	run          *backupRun
	topic        *Topic
	partition    *Partition // the manifest entry before this run
	copied       Partition  // the manifest entry including the new segments
	logStart     int64      // log start offset in the cluster
	topicDeleted bool       // whether the topic was deleted during the backup
}

// copyAll copies the partitions of the chosen topics and records the result in m.
func (b *backupRun) copyAll(ctx context.Context, m *Manifest, chosen []*multiraftv1.TopicSummary) error {
	b.result.Added = map[uint64]Amount{}
	var todo []partitionCopy
	for _, c := range chosen {
		t, ok := m.topicByID(c.GetTopicId())
		if !ok {
			return fmt.Errorf("backup: internal error: topic %s is missing from the new manifest", c.GetName())
		}
		for i := range t.Partitions {
			todo = append(todo, partitionCopy{run: b, topic: t, partition: &t.Partitions[i]})
		}
	}
	b.progress.startPhase("copying", 0, len(todo))
	err := forEachParallel(ctx, partitionConcurrency, len(todo), func(ctx context.Context, i int) error {
		c := &todo[i]
		err := c.copy(ctx)
		// Skip a deleted topic, unless the caller selected topics by name.
		if errors.Is(err, client.UnknownTopic) && len(b.options.Topics) == 0 {
			if c.topicDeleted = b.isTopicDeleted(ctx, c.topic.ID); c.topicDeleted {
				err = nil
			}
		}
		if err == nil {
			b.progress.partitionDone()
		}
		return err
	})
	if err != nil {
		return err
	}
	return b.recordCopies(ctx, m, todo)
}

// isTopicDeleted checks the cluster's topic list to confirm an UnknownTopic error. The error may
// come from a node with stale metadata, and an existing topic must never be skipped.
func (b *backupRun) isTopicDeleted(ctx context.Context, id uint64) bool {
	callCtx, cancel := withTimeout(ctx, b.options.Timeout)
	defer cancel()
	topics, err := b.client.ListTopics(callCtx)
	return err == nil && !slices.ContainsFunc(topics, func(t *multiraftv1.TopicSummary) bool { return t.GetTopicId() == id })
}

// recordCopies records the copied partitions in m. A topic that was deleted during the backup keeps
// only the data from earlier backups.
func (b *backupRun) recordCopies(ctx context.Context, m *Manifest, todo []partitionCopy) error {
	deleted := map[uint64]string{}
	for _, c := range todo {
		if c.topicDeleted && deleted[c.topic.ID] == "" {
			deleted[c.topic.ID] = c.topic.Name
			if err := b.target.discardTopic(ctx, c.topic); err != nil {
				return fmt.Errorf("backup: remove the files of topic %s, which was deleted during the backup: %w", c.topic.Name, err)
			}
		}
	}
	b.carryOver(todo)
	for _, c := range todo {
		if deleted[c.topic.ID] == "" {
			b.countAdded(c.topic.ID, c.partition, &c.copied)
			c.copied.Positions = b.offsets.clampedTo(c.topic, &c.copied)
			b.addToPoint(&c)
			*c.partition = c.copied
		}
	}
	b.noteClampedOffsets()
	for i := range m.Topics { // drop the partitions of deleted topics that were never copied
		m.Topics[i].Partitions = slices.DeleteFunc(m.Topics[i].Partitions, func(p Partition) bool { return p.Start == notCopied })
	}
	m.Topics = slices.DeleteFunc(m.Topics, func(t Topic) bool { return len(t.Partitions) == 0 })
	if len(deleted) > 0 {
		b.note("these topics were deleted during the backup and were skipped: %s", formatList(slices.Sorted(maps.Values(deleted))))
	}
	return nil
}

// carryOver adds the topics that this run did not select to the new restore point, as they were in
// the previous point.
func (b *backupRun) carryOver(todo []partitionCopy) {
	if !b.hasPoints || b.old == nil || len(b.options.Topics) == 0 {
		return
	}
	for _, t := range b.old.Latest().Topics {
		if slices.ContainsFunc(todo, func(c partitionCopy) bool { return c.topic.ID == t.ID }) {
			continue
		}
		t.Partitions = slices.Clone(t.Partitions)
		for i := range t.Partitions {
			t.Partitions[i].Segments = nil
		}
		b.pointTopics = append(b.pointTopics, t)
	}
}

// addToPoint adds a copied partition to the new restore point, limited to the offsets that the
// cluster still has.
func (b *backupRun) addToPoint(c *partitionCopy) {
	if !b.hasPoints {
		return
	}
	at, ok := slices.BinarySearchFunc(b.pointTopics, c.topic.ID, func(t Topic, id uint64) int { return cmp.Compare(t.ID, id) })
	if !ok {
		t := *c.topic
		t.Partitions = nil
		b.pointTopics = slices.Insert(b.pointTopics, at, t)
	}
	start := min(max(c.logStart, c.copied.contiguousStart(c.copied.End)), c.copied.End)
	part := Partition{Partition: c.copied.Partition, Start: start, End: c.copied.End, Compressed: c.copied.Compressed, Positions: c.copied.Positions}
	for i := range part.Positions {
		part.Positions[i].Offset = max(part.Positions[i].Offset, start)
	}
	b.pointTopics[at].Partitions = append(b.pointTopics[at].Partitions, part)
	c.copied.Positions = nil
}

// copy copies the records of the partition that are not in the backup yet. If retention deletes
// records during a partition's first copy, copy starts again at the new log start offset.
func (c *partitionCopy) copy(ctx context.Context) (err error) {
	for try := 1; ; try++ {
		if c.copied, err = c.attempt(ctx); err == nil {
			return nil
		}
		where := fmt.Sprintf("%s/%d", c.topic.Name, c.partition.Partition)
		if errors.Is(err, client.ErrLogRewound) {
			return fmt.Errorf("backup of %s: %w: a disaster recovery may have removed records that this backup contains; keep this backup and start a new backup in another location (cause: %w)", where, ErrShorter, err)
		}
		if !errors.Is(err, client.OffsetOutOfRange) {
			return fmt.Errorf("backup of %s: %w", where, err)
		}
		if c.run.hasPoints {
			return fmt.Errorf("backup of %s: %w: the backup ends at offset %d, which is past the end of the partition; keep this backup and start a new backup in another location (cause: %w)", where, ErrShorter, c.partition.End, err)
		}
		if c.partition.Start != notCopied {
			return fmt.Errorf("backup of %s: %w: cannot continue the backup from offset %d, which is no longer in the partition; start a new backup in another location (cause: %w)", where, ErrRetired, c.partition.End, err)
		}
		if try == copyTriesMax {
			return fmt.Errorf("backup of %s: %w: all %d attempts failed because retention deletes records faster than the backup copies them: %w", where, ErrRetired, try, err)
		}
	}
}

// attempt makes one attempt to copy the partition and returns its updated manifest entry.
func (c *partitionCopy) attempt(ctx context.Context) (Partition, error) {
	part := *c.partition
	r, err := c.openReader(ctx)
	if err != nil {
		return part, err
	}
	defer r.Close()
	if c.run.hasPoints {
		r.SkipTruncated(func(int64, int64) {}) // the segments' offset ranges record any gap
	}
	w := newPartitionWriter(c.run.target, c.topic.ID, part.Partition)
	if err := c.drain(ctx, r, w); err != nil {
		return part, errors.Join(err, w.erase(ctx))
	}
	if part.Start == notCopied || len(part.Segments) == 0 {
		part.Start = r.Offset()
		if len(w.finished) > 0 {
			part.Start = w.finished[0].Start
		}
	}
	c.logStart, _ = r.Bounds()
	part.End, part.Compressed, part.Recovery = r.Offset(), part.Compressed || w.compressed, r.Recovery()
	part.Segments = append(part.Segments[:len(part.Segments):len(part.Segments)], w.finished...)
	return part, nil
}

// openReader returns a Reader that starts after the records that are already in the backup.
func (c *partitionCopy) openReader(ctx context.Context) (*client.Reader, error) {
	timeout := c.run.options.Timeout
	cfg := client.ReadConfig{Partition: c.partition.Partition, To: client.End(), RetryTimeout: timeout, Compressed: true, LogTimes: true}
	if c.partition.Start != notCopied {
		cfg.From, cfg.Recovery = client.Offset(c.partition.End), &c.partition.Recovery
	}
	callCtx, cancel := withTimeout(ctx, timeout)
	defer cancel()
	r, err := c.run.client.NewReader(callCtx, c.topic.Name, cfg)
	if err != nil {
		return nil, err
	}
	if r.TopicID() != c.topic.ID {
		return nil, errors.Join(fmt.Errorf("%w: the topic was deleted and re-created during the backup", client.UnknownTopic), r.Close())
	}
	return r, nil
}

// drain writes all remaining batches of r to w.
func (c *partitionCopy) drain(ctx context.Context, r *client.Reader, w *partitionWriter) error {
	for {
		batch, err := r.NextBatch(ctx)
		if errors.Is(err, io.EOF) {
			return w.finish()
		}
		if err != nil {
			return err
		}
		info, err := recordbatch.ParseHeader(batch)
		if err != nil {
			return err
		}
		if start, _ := r.Bounds(); info.BaseOffset < start {
			if batch, info, err = trimBatch(batch, start, math.MaxInt64); err != nil {
				return err
			}
		}
		if err := w.add(ctx, batch, info); err != nil {
			return err
		}
		c.run.progress.add(int64(info.Count), int64(len(batch)))
	}
}

func (b *backupRun) countAdded(topic uint64, was, is *Partition) {
	a := b.result.Added[topic]
	for _, s := range is.Segments[len(was.Segments):] {
		a.Records += s.End - s.Start
		a.Bytes += s.Bytes
	}
	b.result.Added[topic] = a
}
