package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/multiraftd/multiraftd/internal/async"
)

// checkBackupCoversTime checks that the backup reaches back to the time being restored (cutoff).
// view is the manifest that manifestAt returned for that time. names selects the topics; an empty
// list selects all.
//
// The backup knows a topic's state at that time if view has records of the topic, or if a restore
// point precedes that time. Otherwise the topic may not have existed yet, or retention may have
// deleted its records before the backup ran.
//
// If no selected topic has a known state, the error is ErrTooEarly. If only some lack one, a
// warning names those topics.
func (a *openedBackup) checkBackupCoversTime(
	ctx context.Context, view *Manifest, cutoff time.Time, names []string,
) (warnings []string, err error) {
	isSelected := topicSelector(names)

	// If a restore point precedes the time being restored, the state of every topic in view is
	// known. manifestAt has then already dropped the topics that may not have existed yet.
	hasEarlierPoint := !a.oldestRunEnded().After(cutoff)
	hasKnownTopic := hasEarlierPoint && len(names) == 0
	emptyTopics := []string(nil)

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
		earliest, ok, err := a.earliestRestorableTime(ctx, isSelected)
		if err != nil {
			return nil, err
		}
		if ok && cutoff.Before(earliest) {
			return nil, restoreTimeTooEarlyError(cutoff, earliest, names)
		}
	}

	if len(emptyTopics) > 0 {
		warnings = append(warnings, "these topics are restored empty, because all their records in the backup are "+
			"newer than the requested time: "+formatTruncatedList(emptyTopics))
	}
	return warnings, nil
}

// oldestRunEnded returns the end time of the oldest backup run that can be restored.
func (a *openedBackup) oldestRunEnded() time.Time {
	if len(a.manifest.Points) == 0 {
		return a.manifest.Ended
	}
	return a.manifest.Points[0].Ended
}

// oldestStateWithRecords returns the state at the oldest run in which a selected topic has records,
// or nil if there is none.
func (a *openedBackup) oldestStateWithRecords(ctx context.Context, isSelected func(*Topic) bool) (*Manifest, error) {
	m := a.manifest
	hasRecords := func(t Topic) bool { return isSelected(&t) && t.Records() > 0 }
	if len(m.Points) == 0 && slices.ContainsFunc(m.Topics, hasRecords) {
		return m, nil
	}

	for i := range m.Points {
		p, err := m.readPoint(ctx, a.backupLocation, i)
		if err != nil {
			return nil, err
		}
		if slices.ContainsFunc(p.Topics, hasRecords) {
			return m.At(p), nil
		}
	}
	return nil, nil
}

// topicSelector returns a function that reports whether a topic has one of the given names. An
// empty list selects all topics.
func topicSelector(names []string) func(*Topic) bool {
	selected := map[string]bool{}
	for _, name := range names {
		selected[name] = true
	}
	return func(t *Topic) bool { return len(names) == 0 || selected[t.Name] }
}

// restoreTimeCompactedError returns an error that wraps ErrCompacted. It reports that the given
// topics cannot be restored to the cutoff time because of compaction. The message includes the
// earliest time to which they can be restored.
func (a *openedBackup) restoreTimeCompactedError(
	ctx context.Context, cutoff time.Time, topics string, isSelected func(*Topic) bool,
) error {
	earliest, _, err := a.earliestRestorableTime(ctx, isSelected)
	if err != nil {
		return err
	}
	return fmt.Errorf("%w (%s), so nothing was restored; this affects %s. The earliest usable time is %s; "+
		"use that or a later time, or select other topics with --topic",
		ErrCompacted, cutoff.UTC().Format(time.RFC3339), topics, earliest.UTC().Format(time.RFC3339))
}

func restoreTimeTooEarlyError(cutoff, earliest time.Time, names []string) error {
	scope := ""
	if len(names) > 0 {
		scope = " for " + formatTruncatedList(dedupeNames(names))
	}
	return fmt.Errorf("%w (%s), so nothing was restored; the earliest usable time%s is %s",
		ErrTooEarly, cutoff.UTC().Format(time.RFC3339), scope, earliest.UTC().Format(time.RFC3339))
}

// earliestRestorableTime returns the earliest time, in whole seconds, to which the selected topics
// can be restored. That time meets two conditions:
//
//   - The restore includes at least one record.
//   - The restore includes every record below Partition.Horizon in each compacted partition. A
//     restore that stopped earlier could lack keys, because compaction has removed their older
//     values.
//
// ok is false if the selected topics have no records in any restore point.
func (a *openedBackup) earliestRestorableTime(
	ctx context.Context, isSelected func(*Topic) bool,
) (earliest time.Time, ok bool, err error) {
	view, err := a.oldestStateWithRecords(ctx, isSelected)
	if view == nil {
		return time.Time{}, false, err
	}

	var readers, horizonReaders []*partitionReader
	for i := range view.Topics {
		t := &view.Topics[i]
		for j := range t.Partitions {
			p := &t.Partitions[j]
			if !isSelected(t) || p.Records() == 0 {
				continue
			}

			readers = append(readers, a.newPartitionReader(t, p))
			if p.Horizon > p.Start {
				horizonReaders = append(horizonReaders,
					a.newPartitionReader(t, new(p.withOffsetRange(p.Horizon-1, p.End))))
			}
		}
	}

	partitions := len(readers)
	readers = append(readers, horizonReaders...)
	times := make([]time.Time, len(readers))
	err = async.Try(ctx, concurrentPartitionsMax, len(readers), func(ctx context.Context, i int) (err error) {
		times[i], err = firstRecordTime(ctx, readers[i])
		return errors.Join(err, readers[i].close())
	})

	oldest := slices.MinFunc(times[:partitions], time.Time.Compare)
	earliest = slices.MaxFunc(append(times[partitions:], oldest), time.Time.Compare)
	// The times above may be producer timestamps, which can lie in the future. No record was stored
	// later than the end of the backup, so cap the result at that time.
	if view.Ended.Before(earliest) {
		earliest = view.Ended
	}
	return earliest.Truncate(time.Second).Add(time.Second), true, err
}

// firstRecordTime returns when the first record of src was stored, according to the leader's clock.
// If the batch does not hold that time, it returns the record's own timestamp.
func firstRecordTime(ctx context.Context, src *partitionReader) (time.Time, error) {
	batch, info, err := src.nextBatch(ctx)
	if errors.Is(err, io.EOF) {
		err = corruptBackupError(src.topic.Name, "partition %d has no intact record", src.partition.Partition)
	}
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
