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

// copying is one partition's turn.
type copying struct {
	run       *run
	topic     *Topic
	partition *Partition // as it was
	copied    Partition  // with what is new
	logStart  int64      // in the cluster
	gone      bool       // with its topic
}

// copyAll copies the partitions of the chosen topics, and notes in m what it has.
func (b *run) copyAll(ctx context.Context, m *Manifest, chosen []*multiraftv1.TopicSummary) error {
	b.result.Added = map[uint64]Amount{}
	var todo []copying
	for _, c := range chosen {
		t, ok := m.topicOf(c.GetTopicId())
		if !ok {
			return fmt.Errorf("backup: internal error: topic %s is missing from the new manifest", c.GetName())
		}
		for i := range t.Partitions {
			todo = append(todo, copying{run: b, topic: t, partition: &t.Partitions[i]})
		}
	}
	b.progress.begin("copying", 0, len(todo))
	err := each(ctx, partitionsAtOnce, len(todo), func(ctx context.Context, i int) error {
		c := &todo[i]
		err := c.copy(ctx)
		if errors.Is(err, client.UnknownTopic) && len(b.options.Topics) == 0 { // nobody has asked for it by name
			if c.gone = b.deleted(ctx, c.topic.ID); c.gone {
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
	return b.keep(ctx, m, todo)
}

// deleted asks whether the cluster no longer has a topic that a node does not know: one that lags behind may be wrong, and
// a topic that exists is never left out.
func (b *run) deleted(ctx context.Context, id uint64) bool {
	ask, cancel := withTimeout(ctx, b.options.Timeout)
	defer cancel()
	topics, err := b.client.ListTopics(ask)
	return err == nil && !slices.ContainsFunc(topics, func(t *multiraftv1.TopicSummary) bool { return t.GetTopicId() == id })
}

// keep notes in m what was copied. Of a topic that was deleted meanwhile only what the older backup has of it stays.
func (b *run) keep(ctx context.Context, m *Manifest, todo []copying) error {
	deleted := map[uint64]string{}
	for _, c := range todo {
		if c.gone && deleted[c.topic.ID] == "" {
			deleted[c.topic.ID] = c.topic.Name
			if err := b.target.leave(ctx, c.topic); err != nil {
				return fmt.Errorf("backup: remove the files of topic %s, which was deleted during the backup: %w", c.topic.Name, err)
			}
		}
	}
	b.carryOver(todo)
	for _, c := range todo {
		if deleted[c.topic.ID] == "" {
			b.added(c.topic.ID, c.partition, &c.copied)
			c.copied.Positions = b.positions.in(c.topic, &c.copied)
			b.cut(&c)
			*c.partition = c.copied
		}
	}
	b.notePositions()
	for i := range m.Topics { // of a deleted one only what was there before stays
		m.Topics[i].Partitions = slices.DeleteFunc(m.Topics[i].Partitions, func(p Partition) bool { return p.Start == notCopied })
	}
	m.Topics = slices.DeleteFunc(m.Topics, func(t Topic) bool { return len(t.Partitions) == 0 })
	if len(deleted) > 0 {
		b.note("these topics were deleted during the backup and were skipped: %s", some(slices.Sorted(maps.Values(deleted))))
	}
	return nil
}

// carryOver has the point that is being made begin with what the last one has of topics that were not to be copied.
func (b *run) carryOver(todo []copying) {
	if !b.points || b.old == nil || len(b.options.Topics) == 0 {
		return
	}
	for _, t := range b.old.Latest().Topics {
		if slices.ContainsFunc(todo, func(c copying) bool { return c.topic.ID == t.ID }) {
			continue
		}
		t.Partitions = slices.Clone(t.Partitions)
		for i := range t.Partitions {
			t.Partitions[i].Segments = nil
		}
		b.current = append(b.current, t)
	}
}

// cut notes in the point that is being made what the cluster has of a partition.
func (b *run) cut(c *copying) {
	if !b.points {
		return
	}
	at, ok := slices.BinarySearchFunc(b.current, c.topic.ID, func(t Topic, id uint64) int { return cmp.Compare(t.ID, id) })
	if !ok {
		t := *c.topic
		t.Partitions = nil
		b.current = slices.Insert(b.current, at, t)
	}
	start := min(max(c.logStart, c.copied.unbrokenTo(c.copied.End)), c.copied.End)
	part := Partition{Partition: c.copied.Partition, Start: start, End: c.copied.End, Compressed: c.copied.Compressed, Positions: c.copied.Positions}
	for i := range part.Positions {
		part.Positions[i].Offset = max(part.Positions[i].Offset, start)
	}
	b.current[at].Partitions = append(b.current[at].Partitions, part)
	c.copied.Positions = nil
}

// copy adds what is new in a partition, all of it the first time. Retention may take the first records of a partition
// while they are copied: then it is begun anew, at what is the first one by then.
func (c *copying) copy(ctx context.Context) (err error) {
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
		if c.run.points {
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

// attempt returns the partition as it is with what is new.
func (c *copying) attempt(ctx context.Context) (Partition, error) {
	part := *c.partition
	r, err := c.reader(ctx)
	if err != nil {
		return part, err
	}
	defer r.Close()
	if c.run.points {
		r.SkipTruncated(func(int64, int64) {}) // a gap shows in the segments
	}
	w := newPartitionWriter(c.run.target, c.topic.ID, part.Partition)
	if err := c.drain(ctx, r, w); err != nil {
		return part, errors.Join(err, w.erase(ctx))
	}
	if part.Start == notCopied || len(part.Segments) == 0 {
		part.Start = r.Offset()
		if len(w.done) > 0 {
			part.Start = w.done[0].Start
		}
	}
	c.logStart, _ = r.Bounds()
	part.End, part.Compressed, part.Recovery = r.Offset(), part.Compressed || w.compressed, r.Recovery()
	part.Segments = append(part.Segments[:len(part.Segments):len(part.Segments)], w.done...)
	return part, nil
}

// reader begins behind what is there.
func (c *copying) reader(ctx context.Context) (*client.Reader, error) {
	timeout := c.run.options.Timeout
	cfg := client.ReadConfig{Partition: c.partition.Partition, To: client.End(), RetryTimeout: timeout, Compressed: true, LogTimes: true}
	if c.partition.Start != notCopied {
		cfg.From, cfg.Recovery = client.Offset(c.partition.End), &c.partition.Recovery
	}
	ask, cancel := withTimeout(ctx, timeout)
	defer cancel()
	r, err := c.run.client.NewReader(ask, c.topic.Name, cfg)
	if err != nil {
		return nil, err
	}
	if r.TopicID() != c.topic.ID {
		return nil, errors.Join(fmt.Errorf("%w: the topic was deleted and re-created during the backup", client.UnknownTopic), r.Close())
	}
	return r, nil
}

// drain writes what r has to the end.
func (c *copying) drain(ctx context.Context, r *client.Reader, w *partitionWriter) error {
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
			if batch, info, err = between(batch, start, math.MaxInt64); err != nil {
				return err
			}
		}
		if err := w.add(ctx, batch, info); err != nil {
			return err
		}
		c.run.progress.add(int64(info.Count), int64(len(batch)))
	}
}

func (b *run) added(topic uint64, was, is *Partition) {
	a := b.result.Added[topic]
	for _, s := range is.Segments[len(was.Segments):] {
		a.Records += s.End - s.Start
		a.Bytes += s.Bytes
	}
	b.result.Added[topic] = a
}
