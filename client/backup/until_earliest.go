package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"
)

// checkCutoffNotTooEarly checks view, the result of manifestAt for cutoff. names selects the topics;
// an empty list selects all.
//
// A topic without records in view is known to have been empty only if a restore point before cutoff
// lists it. Otherwise the topic may not have existed, or retention may have deleted its records
// before the backup. If that is the case for all selected topics, the result is ErrTooEarly. If it
// is the case for only some, the result is a warning that names them.
func (a *openedBackup) checkCutoffNotTooEarly(ctx context.Context, view *Manifest, cutoff time.Time, names []string) (warnings []string, err error) {
	points := a.manifest.Points
	if len(points) == 0 {
		points = []Point{{Ended: a.manifest.Ended, Topics: a.manifest.Topics}}
	}
	// If there is an earlier restore point, view omits the topics whose state is unknown.
	hasEarlierPoint := points[0].Ended.Before(cutoff)
	selected := map[string]bool{}
	for _, name := range names {
		selected[name] = true
	}
	isSelected := func(t *Topic) bool { return len(names) == 0 || selected[t.Name] }
	hasKnownTopic, emptyTopics := hasEarlierPoint && len(names) == 0, []string(nil)
	for i := range view.Topics {
		switch t := &view.Topics[i]; {
		case !isSelected(t):
		case hasEarlierPoint || t.Records() > 0:
			hasKnownTopic = true
		default:
			if whole, ok := a.manifest.topicByID(t.ID); ok && whole.Records() > 0 {
				emptyTopics = append(emptyTopics, t.Name)
			}
		}
	}
	if !hasKnownTopic {
		earliest, ok, err := a.earliestCutoff(ctx, points, isSelected)
		if err != nil {
			return nil, err
		}
		if ok && cutoff.Before(earliest) {
			return nil, tooEarlyError(cutoff, earliest, names)
		}
	}
	if len(emptyTopics) > 0 {
		warnings = append(warnings, "these topics are restored empty, because all their records in the backup are newer than the requested time: "+formatTruncatedList(emptyTopics))
	}
	return warnings, nil
}

func tooEarlyError(cutoff, earliest time.Time, names []string) error {
	scope := ""
	if len(names) > 0 {
		scope = " for " + formatTruncatedList(dedupe(names))
	}
	return fmt.Errorf("%w (%s), so nothing was restored; the earliest usable time%s is %s", ErrTooEarly, cutoff.UTC().Format(time.RFC3339), scope, earliest.UTC().Format(time.RFC3339))
}

// earliestCutoff returns the earliest time, in whole seconds, for which a restore of the selected
// topics includes a record. ok is false if those topics have no records in any restore point.
func (a *openedBackup) earliestCutoff(ctx context.Context, points []Point, isSelected func(*Topic) bool) (earliest time.Time, ok bool, err error) {
	first := slices.IndexFunc(points, func(p Point) bool {
		return slices.ContainsFunc(p.Topics, func(t Topic) bool { return isSelected(&t) && t.Records() > 0 })
	})
	if first < 0 {
		return time.Time{}, false, nil
	}
	view := a.manifest
	if len(view.Points) > 0 {
		view = view.At(&points[first])
	}
	var readers []*partitionReader
	for i := range view.Topics {
		t := &view.Topics[i]
		for j := range t.Partitions {
			if p := &t.Partitions[j]; isSelected(t) && p.Records() > 0 {
				readers = append(readers, a.newPartitionReader(t, p))
			}
		}
	}
	times := make([]time.Time, len(readers))
	err = forEachParallel(ctx, partitionConcurrency, len(readers), func(ctx context.Context, i int) (err error) {
		times[i], err = firstRecordTime(ctx, readers[i])
		return errors.Join(err, readers[i].close())
	})
	// The end of the restore point is an upper bound, even if producer timestamps are in the future.
	oldest := slices.MinFunc(append(times, view.Ended), time.Time.Compare)
	return oldest.Truncate(time.Second).Add(time.Second), true, err
}

// firstRecordTime returns the time that a point-in-time restore uses for the first record of src.
func firstRecordTime(ctx context.Context, src *partitionReader) (time.Time, error) {
	batch, info, err := src.nextBatch(ctx)
	if err != nil {
		return time.Time{}, err
	}
	if at, ok := leaderAppendTime(info); ok {
		return at, nil
	}
	records, err := decodeBatch(batch)
	if err != nil || len(records) == 0 {
		return time.Time{}, corruptBackupError(src.topic.Name, "cannot decode the first record: %v", err)
	}
	return time.UnixMilli(records[0].TimestampMillis), nil
}
