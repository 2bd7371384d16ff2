package backup

import (
	"context"
	"errors"
	"io"
	"slices"

	"github.com/multiraftd/multiraftd/internal/async"
)

// addLateRecords extends partitions, whose records were all stored before the restore time, with
// the records from before that time that only later runs copied. An open transaction delays records
// in this way. It reads later restore points only while some partition has such records.
func (u *pointInTimeResolver) addLateRecords(ctx context.Context, partitions []topicAndPartition) error {
	pending, err := u.filterPartitions(ctx, partitions, u.hasLateRecord)

	m := u.manifest
	for i := m.firstPointAfter(u.restoreTime) + 1; i < len(m.Points) && len(pending) > 0 && err == nil; i++ {
		var point *Point
		point, err = m.readPoint(ctx, u.backupLocation, i)
		if err != nil {
			return u.tolerateCorruption(err)
		}

		later := &Manifest{Topics: point.Topics}
		extend := func(ctx context.Context, t *Topic, p *Partition) (bool, error) {
			return u.extendToLaterPoint(ctx, t, p, later)
		}
		pending, err = u.filterPartitions(ctx, pending, extend)
	}
	return err
}

// filterPartitions returns the partitions for which keep returns true. It drops a partition for
// which keep finds corruption.
func (u *pointInTimeResolver) filterPartitions(
	ctx context.Context, all []topicAndPartition, keep func(context.Context, *Topic, *Partition) (bool, error),
) (kept []topicAndPartition, err error) {
	err = async.Try(ctx, concurrentPartitionsMax, len(all), func(ctx context.Context, i int) error {
		ok, err := keep(ctx, all[i].topic, all[i].part)
		if ok && err == nil {
			u.mu.Lock()
			kept = append(kept, all[i])
			u.mu.Unlock()
		}
		return u.tolerateCorruption(err)
	})
	return kept, err
}

// tolerateCorruption saves an ErrDamaged for a warning, and returns any other error. Corruption in
// a later run must not prevent the restore of an earlier one.
func (u *pointInTimeResolver) tolerateCorruption(err error) error {
	if !errors.Is(err, ErrDamaged) {
		return err
	}

	u.mu.Lock()
	defer u.mu.Unlock()
	u.lateRecordsErr = err
	return nil
}

// storedCopy returns the copy of p that has the segments of all restore points.
func (u *pointInTimeResolver) storedCopy(t *Topic, p *Partition) *Partition {
	stored := u.manifest.partitionByKey(topicPartition{t.ID, p.Partition})
	return stored.partitionCopyByNumber(p.Generation)
}

// hasLateRecord reports whether the backup's next record after p was stored before the restore
// time. It requires append times, because a producer can give a new record an old timestamp.
func (u *pointInTimeResolver) hasLateRecord(ctx context.Context, t *Topic, p *Partition) (bool, error) {
	stored := u.storedCopy(t, p)
	i := slices.IndexFunc(stored.Segments, func(s Segment) bool { return s.Start <= p.End && p.End < s.End })
	if i < 0 {
		return false, nil
	}

	src := u.newPartitionReader(t, new(stored.withOffsetRange(p.End, stored.Segments[i].End)))
	_, info, err := src.nextBatch(ctx)
	if errors.Is(err, io.EOF) {
		return false, nil
	}

	err = errors.Join(err, src.close())
	if err != nil {
		return false, err
	}

	storedAt, ok := leaderAppendTime(info)
	return ok && storedAt.Before(u.appendTimeLimit), nil
}

// extendToLaterPoint adds to p the late records that a later restore point has. It reports whether
// a point after that one may have more.
func (u *pointInTimeResolver) extendToLaterPoint(
	ctx context.Context, t *Topic, p *Partition, point *Manifest,
) (hasMore bool, err error) {
	later := point.partitionByKey(topicPartition{t.ID, p.Partition})
	if later.Generation != p.Generation || later.End <= p.End {
		return later.Generation <= p.Generation, nil
	}

	stored := u.storedCopy(t, p)
	if stored.startOfContiguousRange(later.End) > p.Start {
		return false, nil
	}

	end, err := u.findOffsetAtRestoreTime(ctx, t, new(stored.withOffsetRange(p.End, later.End)))
	if err != nil || end <= p.End || end < later.Horizon {
		return false, err
	}

	*p = stored.withOffsetRange(p.Start, end)
	if end < later.End {
		return false, nil
	}
	return u.hasLateRecord(ctx, t, p)
}
