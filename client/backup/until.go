package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sort"
	"sync"
	"time"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/internal/async"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
)

// leaderAppendTime returns the time, to the second, at which the leader stored a batch. It returns
// false if the batch lacks that time, as is the case if an older multiraftd release stored or
// backed up the batch.
func leaderAppendTime(i recordbatch.Info) (time.Time, bool) { return client.StoredAt(i.LeaderEpoch) }

// manifestAt returns a manifest that describes the cluster at time t, which is o.Until. It combines
// the last restore point before t (the earlier point) with the first one after t (the later point).
//
// The earlier point supplies the topics, topic configs, committed offsets, queues, users and ACLs. A restore
// therefore undoes any deletion or change made after that point.
//
// The later point supplies:
//
//   - the records that were stored before t
//   - the topics that were created after the earlier point, except copies that were made after t
//   - further deny ACLs
//   - with o.NoRewind, the committed offsets, capped at the end of the restored records
//
// If a restore point ended exactly at t, it is the earlier point, and the result has all its records and its
// committed offsets. It has no other records from that second, because append times are whole seconds.
//
// Compaction may have removed records that a partition still held at time t. Such a partition comes
// from the earlier point instead. If there is no earlier point, the error is ErrCompacted.
func (a *openedBackup) manifestAt(ctx context.Context, o *RestoreOptions) (view *Manifest, notes []string, err error) {
	t, names := o.Until, o.Topics
	before, after, err := a.readPointsAround(ctx, t)
	if err != nil {
		return nil, nil, err
	}

	isPointTime := before != nil && before.Ended.Equal(t)
	if after == nil && isPointTime {
		return before, nil, nil
	}
	if after == nil { // the whole backup is older than t
		return before, []string{
			fmt.Sprintf("the last backup (%s) is older than the requested time (%s), so records written after that "+
				"backup cannot be restored",
				before.Ended.Format(time.RFC3339Nano), t.UTC().Format(time.RFC3339Nano)),
		}, nil
	}

	u := &pointInTimeResolver{
		openedBackup:                a,
		restoreTime:                 t,
		appendTimeLimit:             t,
		topicsWithoutAppendTimes:    map[string]bool{},
		isTopicSelected:             topicSelector(names),
		topicsTooCompactedToRestore: map[string]bool{},
		topicsAfterMissedRange:      map[string]bool{},
	}

	if isPointTime {
		u.appendTimeLimit = t.Truncate(time.Second)
	}

	view, err = u.combineRestorePoints(ctx, before, after)
	if err != nil {
		return nil, nil, err
	}

	if err := u.findTrailingGaps(ctx, view); err != nil {
		return nil, nil, err
	}

	if compacted := formatTruncatedList(sortedKeys(u.topicsTooCompactedToRestore)); compacted != "" && before == nil {
		return nil, nil, a.restoreTimeCompactedError(ctx, t, compacted, u.isTopicSelected)
	} else if compacted != "" {
		notes = append(notes, fmt.Sprintf("compaction removed records that are needed for the requested time, "+
			"so some partitions of these topics are restored as they were at the last backup before it (%s): %s",
			before.Ended.Format(time.RFC3339Nano), compacted))
	}

	if topics := formatTruncatedList(sortedKeys(u.topicsAfterMissedRange)); topics != "" {
		notes = append(notes, fmt.Sprintf("records of these topics were deleted before a backup run copied them, and "+
			"the restore starts after that gap: %s; to get the records before the gap, restore with --until %s",
			topics, before.Ended.Format(time.RFC3339Nano)))
	}

	if (!o.NoRewind || isPointTime) && !o.NoConsumers {
		if groups := u.useEarlierOffsets(view, before); len(groups) > 0 {
			notes = append(notes, "these consumer groups resume at their offsets in the last backup before the "+
				"requested time, or else at the start: "+formatNames(groups))
		}
	}

	if !o.NoConsumers && !o.NoQueues {
		notes = append(notes, u.useEarlierQueues(view, before, after)...)
	}

	if u.lateRecordsErr != nil {
		notes = append(notes, fmt.Sprintf("cannot check whether a later backup has more records from before the "+
			"requested time: %v", u.lateRecordsErr))
	}

	if len(u.topicsWithoutAppendTimes) > 0 {
		notes = append(notes, fmt.Sprintf("the backup has no append times for these topics, "+
			"so the restore compared the requested time with the record timestamps instead: %s",
			formatTruncatedList(sortedKeys(u.topicsWithoutAppendTimes))))
	}
	return view, notes, nil
}

// firstPointAfter returns the index of the first restore point that ended after t, or
// len(m.Points) if there is none.
func (m *Manifest) firstPointAfter(t time.Time) int {
	return sort.Search(len(m.Points), func(i int) bool { return m.Points[i].Ended.After(t) })
}

// readPointsAround returns the state at the last run that ended at or before t, and at the next run.
// Either is nil if there is no such run.
func (a *openedBackup) readPointsAround(ctx context.Context, t time.Time) (before, after *Manifest, err error) {
	m := a.manifest
	switch {
	case len(m.Points) == 0 && !m.Ended.After(t):
		return m, nil, nil
	case len(m.Points) == 0:
		return nil, m, nil
	}

	next := m.firstPointAfter(t)
	if next > 0 {
		before, err = m.readAt(ctx, a.backupLocation, next-1)
	}
	if next < len(m.Points) && err == nil {
		after, err = m.readAt(ctx, a.backupLocation, next)
	}
	return before, after, err
}

// pointInTimeResolver finds the offset at which each partition ended at a given time.
type pointInTimeResolver struct {
	*openedBackup
	restoreTime     time.Time
	appendTimeLimit time.Time // the first append time that counts as too late
	isTopicSelected func(*Topic) bool

	mu sync.Mutex
	// lateRecordsErr describes a corrupt file that addLateRecords could not search.
	lateRecordsErr error
	// topicsWithoutAppendTimes holds the topics whose batches lack the time when they were stored.
	topicsWithoutAppendTimes map[string]bool
	// topicsTooCompactedToRestore holds the selected topics that cannot be restored to the
	// requested time (restoreTime). Compaction may have removed values that were still current at
	// that time.
	topicsTooCompactedToRestore map[string]bool
	// topicsAfterMissedRange holds the selected topics that are restored from after a range that no run
	// copied, and so without the records of the earlier point.
	topicsAfterMissedRange map[string]bool
}

// combineRestorePoints builds a manifest of the cluster's state at the time being restored
// (u.restoreTime). It merges the restore points on either side of that time, and keeps only the
// records that were stored earlier. If no restore point precedes that time, the first manifest
// argument is nil.
func (u *pointInTimeResolver) combineRestorePoints(ctx context.Context, before, after *Manifest) (*Manifest, error) {
	base := cmp.Or(before, after)
	view := &Manifest{
		Format:   base.Format,
		Version:  base.Version,
		ID:       base.ID,
		Cluster:  base.Cluster,
		Began:    base.Began,
		Ended:    u.restoreTime,
		Access:   base.Access.withLaterProtection(after.Access),
		Defaults: base.Defaults,
		Topics:   slices.Clone(after.Topics),
	}

	known := map[uint64]bool{}
	if before != nil {
		for _, t := range before.Topics {
			known[t.ID] = true
			i, ok := view.topicIndex(t.ID)
			if !ok {
				view.Topics = slices.Insert(view.Topics, i, t)
				continue
			}
			t.Partitions = u.combinePartitions(&t, &view.Topics[i])
			view.Topics[i] = t // keep the topic configs of the earlier restore point
		}
	}

	// A copy keeps the append times of its source, so its records do not show that it existed.
	view.Topics = slices.DeleteFunc(view.Topics, func(t Topic) bool {
		return before != nil && !known[t.ID] && t.CopyStartMillis >= u.restoreTime.UnixMilli()
	})

	if err := u.dropRecordsAfterRestoreTime(ctx, view, before); err != nil {
		return nil, err
	}

	// Drop a topic if it is missing from the earlier restore point and has no records before the
	// time being restored (u.cutoff). Such a topic was presumably created after that time.
	view.Topics = slices.DeleteFunc(view.Topics, func(t Topic) bool {
		return before != nil && !known[t.ID] && t.Records() == 0
	})
	view.Topics = dedupeTopicsByName(view.Topics)
	return view, nil
}

// combinePartitions merges one topic's partitions from an earlier and a later restore point. Each
// partition gets its end offset from the later point. It gets its start offset from the earlier
// point if the backup has all records between those two offsets, and from the later point
// otherwise.
func (u *pointInTimeResolver) combinePartitions(before, after *Topic) []Partition {
	all := slices.Clone(after.Partitions)
	of, ok := u.manifest.topicByID(before.ID)
	for i := range min(len(before.Partitions), len(all)) {
		was := &before.Partitions[i]
		is := &all[i]
		if !ok || was.Start >= is.Start {
			continue
		}

		if g := of.Partitions[i].partitionCopyByNumber(is.Generation); g.startOfContiguousRange(is.End) <= was.Start {
			positions := is.Positions
			horizon := is.Horizon
			*is = g.withOffsetRange(was.Start, is.End)
			is.Positions = positions
			is.Horizon = horizon
		}
	}
	return all
}

// dedupeTopicsByName keeps one topic per name. If a topic was deleted and re-created, it keeps the
// newest topic of that name that has records.
func dedupeTopicsByName(topics []Topic) []Topic {
	last := map[string]uint64{}
	for i := range topics {
		if t := &topics[i]; last[t.Name] == 0 || t.Records() > 0 {
			last[t.Name] = t.ID
		}
	}
	return slices.DeleteFunc(topics, func(t Topic) bool { return last[t.Name] != t.ID })
}

type topicAndPartition struct {
	topic *Topic
	part  *Partition
}

func (u *pointInTimeResolver) dropRecordsAfterRestoreTime(ctx context.Context, view, before *Manifest) error {
	var todo []topicAndPartition
	for i := range view.Topics {
		t := &view.Topics[i]
		t.Partitions = slices.Clone(t.Partitions)
		for j := range t.Partitions {
			todo = append(todo, topicAndPartition{t, &t.Partitions[j]})
		}
	}

	u.progress.startPhase("finding the offset to restore each partition up to", 0, len(todo))
	positions := make([][]Position, len(todo))
	var uncut []topicAndPartition
	err := async.Try(ctx, concurrentPartitionsMax, len(todo), func(ctx context.Context, i int) error {
		defer u.progress.markPartitionDone()
		p := todo[i].part
		end, err := u.findOffsetAtRestoreTime(ctx, todo[i].topic, p)
		if errors.Is(err, ErrDamaged) && !u.isTopicSelected(todo[i].topic) {
			return nil
		}
		if err != nil {
			return err
		}

		positions[i] = p.Positions
		was, existed := before.findPartition(todo[i].topic.ID, p.Partition)
		lacksEarlierRecords := existed && p.Start > was.Start
		if existed && before.Ended.Equal(u.restoreTime) && (end < was.End || lacksEarlierRecords) {
			*p = was // the committed offsets of that point need all its records
			return nil
		}
		if end < p.Horizon {
			*p = u.partitionAtEarlierPoint(todo[i].topic, p, before)
			return nil
		}
		if lacksEarlierRecords && end <= p.Start {
			*p = was // the later point starts after a range that no run copied, and has only later records
			return nil
		}

		if u.isTopicSelected(todo[i].topic) {
			u.mu.Lock()
			if end == p.End {
				uncut = append(uncut, todo[i])
			}
			if existed && p.Start > was.End && was.End > was.Start {
				u.topicsAfterMissedRange[todo[i].topic.Name] = true
			}
			u.mu.Unlock()
		}
		*p = p.withOffsetRange(p.Start, end)
		return nil
	})
	if err != nil {
		return err
	}
	if err := u.addLateRecords(ctx, uncut); err != nil {
		return err
	}

	for i, job := range todo {
		job.part.Positions = capCommittedOffsets(positions[i], job.part.End)
	}
	return nil
}

// findPartition returns a partition of the topic with the given ID. It returns false if m is nil or lacks it.
func (m *Manifest) findPartition(topicID uint64, partition uint32) (Partition, bool) {
	if m == nil {
		return Partition{}, false
	}

	t, ok := m.topicByID(topicID)
	if !ok || int(partition) >= len(t.Partitions) {
		return Partition{}, false
	}
	return t.Partitions[partition], true
}

// partitionAtEarlierPoint returns partition p as it was at the last restore point before the time
// being restored (u.cutoff). It is the fallback when compaction has removed records that p still
// held at that time. The result has no records if there is no such restore point, or if that
// restore point lacks the partition.
func (u *pointInTimeResolver) partitionAtEarlierPoint(t *Topic, p *Partition, before *Manifest) Partition {
	if u.isTopicSelected(t) {
		u.mu.Lock()
		u.topicsTooCompactedToRestore[t.Name] = true
		u.mu.Unlock()
	}

	if was, ok := before.findPartition(t.ID, p.Partition); ok {
		return was
	}
	return p.withOffsetRange(p.Start, p.Start)
}

// findOffsetAtRestoreTime returns the offset after the last record that was stored before u.cutoff.
// Batches are in time order, so it finds the segment by a binary search on each segment's first
// batch, and then scans that segment.
func (u *pointInTimeResolver) findOffsetAtRestoreTime(ctx context.Context, t *Topic, p *Partition) (int64, error) {
	var failed error
	first := func(i int) (time.Time, bool) {
		s := *p
		s.Segments = p.Segments[i:] // a damaged segment may have no batch left
		src := u.newPartitionReader(t, &s)
		_, info, err := src.nextBatch(ctx)
		if errors.Is(err, io.EOF) {
			return u.restoreTime, true
		}

		failed = errors.Join(failed, err, src.close())
		return leaderAppendTime(info)
	}

	n := len(p.Segments)
	timed := sort.Search(n, func(i int) bool {
		_, ok := first(i)
		return ok
	})
	late := timed + sort.Search(n-timed, func(i int) bool {
		at, _ := first(timed + i)
		return !at.Before(u.appendTimeLimit)
	})
	if failed != nil {
		return 0, failed
	}

	// Scan only the segments that may hold the first record stored at or after u.cutoff. look is a
	// copy of p with just those segments.
	look := *p
	if late > timed {
		look.Segments = p.Segments[late-1 : late]
	} else {
		look.Segments = p.Segments[:late]
	}

	end, found, err := u.scanToRestoreTime(ctx, t, &look)
	switch {
	case err != nil || found:
		return end, err
	case late < n:
		return max(p.Segments[late].Start, p.Start), nil
	}

	return p.End, nil
}

// scanToRestoreTime reads a partition from the start to find its first record that was stored at or
// after the time u.cutoff. It returns the offset at which the partition ended just before that
// record. found is false if there is no such record.
func (u *pointInTimeResolver) scanToRestoreTime(
	ctx context.Context, t *Topic, p *Partition,
) (end int64, found bool, err error) {
	src := u.newPartitionReader(t, p)
	for {
		previousEnd := src.nextOffset
		b, info, err := src.nextBatch(ctx)
		if errors.Is(err, io.EOF) {
			return 0, false, nil
		}
		if err != nil {
			return 0, false, errors.Join(err, src.close())
		}

		if at, ok := leaderAppendTime(info); ok {
			found = !at.Before(u.appendTimeLimit)
			end = previousEnd
		} else if end, found, err = u.findOffsetByRecordTimestamp(t, b); err != nil {
			return 0, false, errors.Join(err, src.close())
		}

		if found {
			return end, true, src.close()
		}
	}
}

// findOffsetByRecordTimestamp returns the offset of the first record in batch whose timestamp is
// at or after the time being restored (u.cutoff). It is the fallback for a batch that lacks the
// time at which the leader stored it.
func (u *pointInTimeResolver) findOffsetByRecordTimestamp(t *Topic, batch []byte) (end int64, found bool, err error) {
	u.mu.Lock()
	u.topicsWithoutAppendTimes[t.Name] = true
	u.mu.Unlock()

	records, err := decodeBatch(batch)
	if err != nil {
		return 0, false, corruptBackupError(t.Name, "%v", err)
	}

	i := slices.IndexFunc(records, func(r recordbatch.Record) bool {
		return r.TimestampMillis >= u.restoreTime.UnixMilli()
	})
	if i < 0 {
		return 0, false, nil
	}
	return records[i].Offset, true, nil
}
