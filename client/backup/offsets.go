package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/internal/parallel"
	"github.com/multiraftd/multiraftd/internal/quote"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// consumerGroupsMinClusterVersion is the first cluster version that supports consumer groups. The
// same version also allows creating a topic whose partitions start above offset 0.
const consumerGroupsMinClusterVersion = 4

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
	for i := range m.Topics {
		for _, p := range m.Topics[i].Partitions {
			for _, at := range p.Positions {
				names = append(names, at.Group)
			}
		}
	}

	slices.Sort(names)
	return slices.Compact(names)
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
	offsetsByPartition map[topicPartition][]Position
	// offsetPastEndWarnings and offsetBeforeStartWarnings describe the committed offsets that were
	// outside the range of backed-up records.
	offsetPastEndWarnings, offsetBeforeStartWarnings []string
}

// readCommittedOffsets reads the committed offsets of all consumer groups.
func (b *backupRun) readCommittedOffsets(ctx context.Context) error {
	if b.options.NoConsumers {
		return nil
	}

	if b.clusterVersion < consumerGroupsMinClusterVersion {
		b.addWarning("committed offsets were not backed up: consumer groups require cluster version %d or later",
			consumerGroupsMinClusterVersion)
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
	responses := make([]*multiraftv1.DescribeConsumerGroupResponse, len(groups))
	err = parallel.Try(ctx, concurrentPartitionsMax, len(groups), func(ctx context.Context, i int) (err error) {
		callCtx, cancel := withTimeout(ctx, b.options.Timeout)
		defer cancel()
		responses[i], err = b.client.DescribeConsumerGroup(callCtx, groups[i].GetGroup())
		b.progress.progressEventCount.Add(1)
		if errors.Is(err, client.UnknownConsumerGroup) { // the consumer group was just deleted
			return nil
		}
		return err
	})
	if err != nil {
		return fmt.Errorf("backup: %w", err)
	}

	b.committedOffsets.offsetsByPartition = map[topicPartition][]Position{}
	for _, a := range responses {
		b.committedOffsets.add(a)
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
	slices.SortFunc(all, func(a, b Position) int { return cmp.Compare(a.Group, b.Group) })
	for i := range all {
		at := &all[i]
		was := at.Offset
		at.Offset = min(max(was, copied.Start), copied.End)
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
		quote.Printable(group), t.Name, partition, from, to)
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
