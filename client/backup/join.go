package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
)

// joinedMin is how many small segments are made one. Each backup adds one to each partition that has something new: without this, an hourly
// one would have some 9,000 after a year.
const joinedMin = 16

// joinable returns how many of the last segments are to be one. Each is no larger than all that follow it: so a record is copied again
// only when its segment gets twice as large, until it is full.
func joinable(segments []Segment) int {
	var bytes int64
	n := 0
	for i, s := range slices.Backward(segments) {
		if n > 0 && (s.End != segments[i+1].Start || s.Bytes > bytes) || bytes+s.Bytes > segmentBytesMax {
			break
		}
		bytes, n = bytes+s.Bytes, n+1
	}
	if n < joinedMin {
		return 0
	}
	return n
}

// joinAll makes larger segments of small ones, where there are many. What can't be joined stays as it is.
func (b *run) joinAll(ctx context.Context, m *Manifest) error {
	if !b.points {
		return nil
	}
	type one struct {
		topic *Topic
		part  *Partition
	}
	var todo []one
	for i := range m.Topics {
		t := &m.Topics[i]
		for j := range t.Partitions {
			if joinable(t.Partitions[j].Segments) > 0 {
				todo = append(todo, one{t, &t.Partitions[j]})
			}
		}
	}
	b.progress.begin("merging small segments", 0, len(todo))
	faults, joined := make([]error, len(todo)), make([][]Segment, len(todo))
	err := each(ctx, partitionsAtOnce, len(todo), func(ctx context.Context, i int) error {
		defer b.progress.partitionDone()
		joined[i], faults[i] = b.join(ctx, todo[i].topic, todo[i].part)
		if errors.Is(faults[i], ErrDamaged) {
			return nil
		}
		return faults[i]
	})
	if err != nil {
		return fmt.Errorf("backup: %w", err)
	}
	for i, one := range todo {
		if faults[i] != nil {
			b.note("cannot merge the backup segment files of partition %s/%d: %v", one.topic.Name, one.part.Partition, faults[i])
			continue
		}
		kept := len(one.part.Segments) - joinable(one.part.Segments)
		for _, s := range one.part.Segments[kept:] {
			m.Unused = append(m.Unused, Unused{File: s.File, Since: m.Began})
		}
		one.part.Segments = append(slices.Clone(one.part.Segments[:kept]), joined[i]...)
	}
	return nil
}

// join copies the last segments of a partition into one, or into a few where they were larger than they should be.
func (b *run) join(ctx context.Context, t *Topic, p *Partition) ([]Segment, error) {
	last := *p
	last.Segments = p.Segments[len(p.Segments)-joinable(p.Segments):]
	last.Start, last.End = last.Segments[0].Start, last.Segments[len(last.Segments)-1].End
	src := &source{place: b.target.Place, topic: t, partition: &last, progress: &Progress{}, next: last.Start}
	w := newPartitionWriter(b.target, t.ID, p.Partition)
	for {
		batch, info, err := src.batch(ctx)
		if errors.Is(err, io.EOF) {
			err := w.finish()
			return w.done, err
		}
		if err == nil {
			err = w.add(ctx, batch, info)
		}
		if err != nil {
			return nil, errors.Join(err, src.close(), w.erase(ctx))
		}
	}
}
