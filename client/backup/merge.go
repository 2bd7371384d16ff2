package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/multiraftd/multiraftd/internal/async"
)

// minSegmentsToMerge is how many small segment files a partition must have before they are merged.
// Each backup run adds a segment to every partition with new records. Without merging, an hourly
// backup would have about 9,000 segments per partition after a year.
const minSegmentsToMerge = 16

// countSegmentsToMerge returns how many segments at the end of the list to merge, or 0. Going
// backward from the newest segment, it includes a segment only if that segment is no larger than
// all newer ones together. Merging then at least doubles the size of the segment that holds a
// record, so each record is rewritten only a few times.
func countSegmentsToMerge(segments []Segment) int {
	var bytes int64
	n := 0
	for i, s := range slices.Backward(segments) {
		if n > 0 && (s.End != segments[i+1].Start || s.Bytes > bytes) || bytes+s.Bytes > segmentBytesMax {
			break
		}
		bytes, n = bytes+s.Bytes, n+1
	}

	if n < minSegmentsToMerge {
		return 0
	}
	return n
}

// mergeSegments merges the small segment files of every partition that has at least
// minSegmentsToMerge of them. Corrupt segments are left unchanged, with a warning in Result.Notes.
func (b *backupRun) mergeSegments(ctx context.Context, m *Manifest) error {
	if !b.hasRestorePoints {
		return nil
	}

	type job struct {
		topic *Topic
		part  *Partition
	}
	var todo []job

	for i := range m.Topics {
		t := &m.Topics[i]
		for j := range t.Partitions {
			p := &t.Partitions[j]
			if n := countSegmentsToMerge(p.Segments); n > 0 && b.lostEnd(p) <= p.Segments[len(p.Segments)-n].Start {
				todo = append(todo, job{t, p})
			}
		}
	}

	b.progress.startPhase("merging small segments", 0, len(todo))
	errs := make([]error, len(todo))
	joined := make([][]Segment, len(todo))
	err := async.Try(ctx, concurrentPartitionsMax, len(todo), func(ctx context.Context, i int) error {
		defer b.progress.markPartitionDone()
		joined[i], errs[i] = b.mergeNewestSegments(ctx, todo[i].topic, todo[i].part)
		if errors.Is(errs[i], ErrDamaged) {
			return nil
		}
		return errs[i]
	})
	if err != nil {
		return fmt.Errorf("backup: %w", err)
	}

	for i, job := range todo {
		if errs[i] != nil {
			b.addWarning("cannot merge the backup segment files of partition %s/%d: %v",
				job.topic.Name, job.part.Partition, errs[i])
			continue
		}

		kept := len(job.part.Segments) - countSegmentsToMerge(job.part.Segments)
		for _, s := range job.part.Segments[kept:] {
			m.Unused = append(m.Unused, Unused{File: s.File, Since: m.Began})
		}
		job.part.Segments = append(slices.Clone(job.part.Segments[:kept]), joined[i]...)
	}

	return nil
}

// mergeNewestSegments merges the newest segment files of a partition and returns the new
// segments. countSegmentsToMerge decides how many to merge. The result is one segment, or several
// if the data exceeds the segment size limit.
func (b *backupRun) mergeNewestSegments(ctx context.Context, t *Topic, p *Partition) ([]Segment, error) {
	last := *p
	last.Segments = p.Segments[len(p.Segments)-countSegmentsToMerge(p.Segments):]
	last.Start = last.Segments[0].Start
	last.End = last.Segments[len(last.Segments)-1].End

	src := &partitionReader{
		openSegment: (&openedBackup{backupLocation: b.destination.Place}).openSegment,
		topic:       t,
		partition:   &last,
		progress:    &Progress{},
		nextOffset:  last.Start,
	}

	w := newPartitionWriter(b.destination, t.ID, p.Partition, true)
	w.nextOffset = last.Start
	for {
		batch, info, err := src.nextBatch(ctx)
		if errors.Is(err, io.EOF) {
			err := w.finish()
			return w.finishedSegments, err
		}
		if err == nil {
			err = w.appendBatch(ctx, batch, info)
		}
		if err != nil {
			return nil, errors.Join(err, src.close(), w.removeWrittenSegments(ctx))
		}
	}
}
