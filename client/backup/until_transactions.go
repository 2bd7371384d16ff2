package backup

import (
	"cmp"
	"context"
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
		end, err := u.findOffsetAtRestoreTime(ctx, t, &added)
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
