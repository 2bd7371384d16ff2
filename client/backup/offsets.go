package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/internal/async"
	"github.com/multiraftd/multiraftd/internal/usertext"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// Size limits of a consumer group name and of the metadata of a committed offset. The cluster
// enforces the same limits.
const (
	consumerGroupNameBytesMax = 1024
	commitMetadataBytesMax    = 4096
)

func (p *Partition) checkCommittedOffsets(t *Topic) error {
	for i := range p.Positions {
		switch at := &p.Positions[i]; {
		case at.Group == "" || len(at.Group) > consumerGroupNameBytesMax || len(at.Metadata) > commitMetadataBytesMax:
			return corruptBackupError(manifestName,
				"partition %s/%d: consumer group %.80q has an invalid name, or the metadata of its committed offset "+
					"is too large (%d bytes)", t.Name, p.Partition, at.Group, len(at.Metadata))
		case i > 0 && at.Group <= p.Positions[i-1].Group:
			return corruptBackupError(manifestName,
				"partition %s/%d: consumer groups are not sorted by name: %.80q is listed after %.80q",
				t.Name, p.Partition, at.Group, p.Positions[i-1].Group)
		case at.Offset < p.Start || at.Offset > p.End:
			return corruptBackupError(manifestName,
				"partition %s/%d: consumer group %.80q has committed offset %d, "+
					"outside the backed-up offsets %d to %d", t.Name, p.Partition, at.Group, at.Offset, p.Start, p.End)
		}
	}
	return nil
}

// ConsumerGroups returns the sorted names of the consumer groups that have committed offsets in
// m.Topics. For a backup with restore points, call it on the result of Latest or At.
func (m *Manifest) ConsumerGroups() (names []string) {
	seen := map[string]bool{}
	for i := range m.Topics {
		for _, p := range m.Topics[i].Partitions {
			for _, at := range p.Positions {
				seen[at.Group] = true
			}
		}
	}
	return slices.Sorted(maps.Keys(seen))
}

func compareGroups(a, b Position) int { return cmp.Compare(a.Group, b.Group) }

// findPosition returns a consumer group's entry in positions, which are sorted by consumer group.
func findPosition(positions []Position, group string) (Position, bool) {
	i, ok := slices.BinarySearchFunc(positions, Position{Group: group}, compareGroups)
	if !ok {
		return Position{}, false
	}
	return positions[i], true
}

// topicPartition identifies a partition by topic ID and partition number.
type topicPartition struct {
	topicID   uint64
	partition uint32
}

// committedOffsetSnapshot holds the committed offsets of all consumer groups. A backup reads these
// offsets before it copies any records. If it read them afterwards, an offset could point past the
// last copied record.
type committedOffsetSnapshot struct {
	offsetsByPartition map[topicPartition][]Position // sorted by consumer group
	// offsetPastEndWarnings and offsetBeforeStartWarnings describe the committed offsets that were
	// outside the range of backed-up records.
	offsetPastEndWarnings, offsetBeforeStartWarnings []string
}

// readCommittedOffsets reads the committed offsets of all consumer groups.
func (b *backupRun) readCommittedOffsets(ctx context.Context) error {
	if b.options.NoConsumers {
		return nil
	}

	b.progress.startPhase("reading consumer groups", 0, 0)
	callCtx, cancel := withTimeout(ctx, b.options.Timeout)
	defer cancel()

	groups, err := b.client.ListConsumerGroups(callCtx)
	if err != nil {
		return fmt.Errorf("backup: %w; use --no-consumers to back up without committed offsets", err)
	}

	b.progress.progressEventCount.Add(1)
	warnIfResponseNearLimit(b, groups, "the names of the consumer groups",
		"delete finished groups, lower offsets.retention.minutes, or use --no-consumers")

	b.committedOffsets.offsetsByPartition = map[topicPartition][]Position{}
	var mu sync.Mutex
	err = async.Try(ctx, concurrentPartitionsMax, len(groups), func(ctx context.Context, i int) error {
		callCtx, cancel := withTimeout(ctx, b.options.Timeout)
		defer cancel()

		group, err := b.client.DescribeConsumerGroup(callCtx, groups[i].GetGroup())
		b.progress.progressEventCount.Add(1)
		if errors.Is(err, client.UnknownConsumerGroup) { // the consumer group was just deleted
			return nil
		}
		if err != nil {
			return err
		}

		mu.Lock()
		defer mu.Unlock()
		b.committedOffsets.add(group)
		warnIfResponseNearLimit(b, group.GetPositions(),
			"the committed offsets of consumer group "+usertext.Printable(group.GetGroup()),
			"commit less metadata, split the group, or use --no-consumers")
		return nil
	})
	if err != nil {
		return fmt.Errorf("backup: %w", err)
	}

	for _, positions := range b.committedOffsets.offsetsByPartition {
		slices.SortFunc(positions, compareGroups)
	}
	return nil
}

func (p *committedOffsetSnapshot) add(group *multiraftv1.DescribeConsumerGroupResponse) {
	for _, at := range group.GetPositions() {
		if at.Committed != nil {
			in := topicPartition{at.GetTopicId(), at.GetPartition()}
			p.offsetsByPartition[in] = append(p.offsetsByPartition[in], Position{
				group.GetGroup(), at.GetCommitted(), at.GetCommittedTimeMs(), at.GetMetadata(),
			})
		}
	}
}

// clampedOffsets returns the committed offsets of a partition, clamped to the range of backed-up
// records. An offset past the end is lowered to the end, because the backup has no record there. An
// offset before the start is raised to the start, so that the consumer group resumes at the first
// record regardless of its auto.offset.reset.
func (p *committedOffsetSnapshot) clampedOffsets(t *Topic, copied *Partition) []Position {
	all := p.offsetsByPartition[topicPartition{t.ID, copied.Partition}]
	for i := range all {
		at := &all[i]
		was := at.Offset
		at.Offset = min(max(was, copied.Start), copied.End)
		if at.Offset == was {
			continue
		}

		text := describeMovedOffset(at.Group, t, copied.Partition, was, at.Offset)
		switch {
		case was > copied.End+copied.TrailingGap:
			p.offsetPastEndWarnings = append(p.offsetPastEndWarnings, text)
		case was < at.Offset:
			p.offsetBeforeStartWarnings = append(p.offsetBeforeStartWarnings, text)
		}
	}
	return all
}

func describeMovedOffset(group string, t *Topic, partition uint32, from, to int64) string {
	return fmt.Sprintf("consumer group %s in partition %s/%d (offset %d stored as %d)",
		usertext.Printable(group), t.Name, partition, from, to)
}

func (b *backupRun) warnAboutClampedOffsets() {
	if moved := b.committedOffsets.offsetPastEndWarnings; len(moved) > 0 {
		b.addWarning("these committed offsets were past the end of the backed-up records, "+
			"so the backup stores the end offset instead: %s", formatTruncatedList(moved))
	}
	if moved := b.committedOffsets.offsetBeforeStartWarnings; len(moved) > 0 {
		b.addWarning("these committed offsets were before the first backed-up record, so the backup stores the start "+
			"offset instead: %s", formatTruncatedList(moved))
	}
}
