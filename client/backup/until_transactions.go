package backup

import (
	"cmp"
	"context"
	"errors"
	"io"
	"slices"
)

// addLateRecords extends p, whose records were all stored before the restore time, with the records
// from before that time that only later runs copied. An open transaction delays records in this
// way.
func (u *pointInTimeResolver) addLateRecords(ctx context.Context, t *Topic, p *Partition) error {
	key := topicPartition{t.ID, p.Partition}
	stored := u.manifest.partitionByKey(key)
	generation := stored.partitionCopyByNumber(p.Generation)

	for _, point := range u.manifest.Points {
		later := (&Manifest{Topics: point.Topics}).partitionByKey(key)
		if later.Generation != p.Generation || later.End <= p.End {
			continue
		}
		if generation.startOfContiguousRange(later.End) > p.Start {
			return nil
		}

		added := generation.withOffsetRange(p.End, later.End)
		end, err := u.findEndOfLateRecords(ctx, t, &added)
		if errors.Is(err, ErrDamaged) {
			// Corruption in a later run must not prevent the restore of an earlier one.
			u.mu.Lock()
			u.lateRecordsErr = err
			u.mu.Unlock()

			return nil
		}

		if err != nil || end <= p.End || end < later.Horizon {
			return err
		}

		*p = generation.withOffsetRange(p.Start, end)
		if end < later.End {
			return nil
		}
	}

	return nil
}

// findEndOfLateRecords returns the offset after the last record of added that was stored before the
// restore time. It requires append times, because a producer can give a new record an old timestamp.
func (u *pointInTimeResolver) findEndOfLateRecords(ctx context.Context, t *Topic, added *Partition) (int64, error) {
	src := u.newPartitionReader(t, added)
	_, info, err := src.nextBatch(ctx)
	if errors.Is(err, io.EOF) {
		return added.Start, nil
	}

	err = errors.Join(err, src.close())
	if err != nil {
		return 0, err
	}

	storedAt, ok := leaderAppendTime(info)
	if !ok || !storedAt.Before(u.restoreTime) {
		return added.Start, nil
	}

	return u.findOffsetAtRestoreTime(ctx, t, added)
}

// dropsTransactionalRecords reports whether view lacks records of the later restore point in a
// selected topic that transactions have written to. A backup has no transactional flags, but
// markers leave gaps. Compaction also leaves gaps, except after the last record.
func (u *pointInTimeResolver) dropsTransactionalRecords(view, after *Manifest) bool {
	for _, t := range after.Topics {
		if !u.isTopicSelected(&t) {
			continue
		}

		for _, p := range t.Partitions {
			key := topicPartition{t.ID, p.Partition}
			stored := u.manifest.partitionByKey(key)
			hasMarkers := stored.TrailingGap > 0 || stored.Gaps > 0 && !t.Compacting
			if hasMarkers && view.partitionByKey(key).End < p.End {
				return true
			}
		}
	}

	return false
}

// useEarlierOffsets gives the selected topics of view the committed offsets of the restore point
// before, which may be nil. It returns the consumer groups whose offsets it lowered.
func (u *pointInTimeResolver) useEarlierOffsets(view, before *Manifest) (groups []string) {
	before = cmp.Or(before, &Manifest{})

	for _, t := range view.Topics {
		if !u.isTopicSelected(&t) {
			continue
		}

		for _, p := range t.Partitions {
			earlier := before.partitionByKey(topicPartition{t.ID, p.Partition}).Positions
			for i, current := range p.Positions {
				rewound, _ := earlierPosition(current, earlier, p.Start)
				rewound.Offset = max(rewound.Offset, p.Start)
				if rewound.Offset < current.Offset {
					p.Positions[i] = rewound
					groups = append(groups, current.Group)
				}
			}
		}
	}

	slices.Sort(groups)
	return slices.Compact(groups)
}
