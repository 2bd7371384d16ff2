package backup

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/internal/async"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// offsetsPerCommitMax is the maximum number of offsets in one commit request. It keeps requests
// small, because each offset can carry a long metadata string.
const offsetsPerCommitMax = 500

// RestoredGroup is the result of restoring one consumer group or queue.
type RestoredGroup struct {
	Name string
	Left string // why the group does not have the backed-up state; empty if it was restored
}

// offsetRestorer commits the backed-up offsets of consumer groups after the records have been
// restored.
type offsetRestorer struct {
	*restoreRun
	restoredTopics []Restored
	offsetsByGroup map[string][]*multiraftv1.OffsetToCommit // by consumer group
}

// restoreCommittedOffsets restores the committed offsets of consumer groups. It skips a consumer
// group that is already in use in the target cluster: one with members, or with committed offsets
// that differ from the backup.
func (r *restoreRun) restoreCommittedOffsets(ctx context.Context, restored []Restored) error {
	if r.options.NoConsumers {
		return nil
	}

	s := &offsetRestorer{
		restoreRun:     r,
		restoredTopics: restored,
		offsetsByGroup: map[string][]*multiraftv1.OffsetToCommit{},
	}

	for i := range restored {
		s.collectOffsets(&restored[i])
	}

	groups := slices.Sorted(maps.Keys(s.offsetsByGroup))
	if len(groups) == 0 {
		return nil
	}

	left := make([]string, len(groups))
	err := async.Try(ctx, concurrentPartitionsMax, len(groups), func(ctx context.Context, i int) (err error) {
		left[i], err = s.commitGroupOffsets(ctx, groups[i])
		r.progress.progressEventCount.Add(1)
		return err
	})
	if err != nil {
		return fmt.Errorf("restore: %w", err)
	}

	for i := range restored {
		for j := range restored[i].Groups {
			g := &restored[i].Groups[j]
			at, _ := slices.BinarySearch(groups, g.Name)
			g.Left = left[at]
		}
	}

	return nil
}

// collectOffsets adds the backed-up committed offsets of one restored topic to s.offsetsByGroup. It
// also lists their consumer groups in topic.Groups.
func (s *offsetRestorer) collectOffsets(topic *Restored) {
	names := map[string]bool{}
	for i := range topic.Topic.Partitions {
		part := &topic.Topic.Partitions[i]
		for _, at := range part.Positions {
			names[at.Group] = true
			s.offsetsByGroup[at.Group] = append(s.offsetsByGroup[at.Group], &multiraftv1.OffsetToCommit{
				TopicId:   topic.ID,
				Partition: part.Partition,
				Offset:    at.Offset - s.offsetAmountToSubtract(part),
				Metadata:  at.Metadata,
			})
		}
	}

	for _, name := range slices.Sorted(maps.Keys(names)) {
		topic.Groups = append(topic.Groups, RestoredGroup{Name: name})
	}
}

// commitGroupOffsets commits the backed-up offsets of one consumer group. If it skips the consumer
// group, the returned string is the reason.
func (s *offsetRestorer) commitGroupOffsets(ctx context.Context, group string) (skipReason string, err error) {
	callCtx, cancel := withTimeout(ctx, s.options.Timeout)
	defer cancel()

	existing, err := s.client.DescribeConsumerGroup(callCtx, group)
	switch {
	case errors.Is(err, client.UnknownConsumerGroup):
	case err != nil:
		return "", err
	case len(existing.GetMembers()) > 0:
		return "the consumer group has active members", nil
	case !s.groupOffsetsMatchBackup(existing):
		return "the consumer group already has committed offsets that differ from the backup", nil
	}

	for chunk := range slices.Chunk(s.offsetsByGroup[group], offsetsPerCommitMax) {
		err := s.client.CommitOffsets(callCtx, group, chunk...)
		if errors.Is(err, client.ConsumerGroupInUse) {
			return "the consumer group has active members", nil
		}
		if err != nil {
			return "", err
		}
	}

	return "", nil
}

// groupOffsetsMatchBackup reports whether all offsets that a consumer group has committed in the
// cluster equal those in the backup. If so, an earlier restore committed them and no consumer has
// made progress since. It is then safe to restore the consumer group again, for example to add the
// offsets of more topics.
func (s *offsetRestorer) groupOffsetsMatchBackup(existing *multiraftv1.DescribeConsumerGroupResponse) bool {
	return !slices.ContainsFunc(existing.GetPositions(), func(p *multiraftv1.ConsumerPosition) bool {
		return p.Committed != nil && !s.backupHasOffset(existing.GetGroup(), p)
	})
}

func (s *offsetRestorer) backupHasOffset(group string, p *multiraftv1.ConsumerPosition) bool {
	t, ok := s.manifest.topicByName(p.GetTopic())
	if i := slices.IndexFunc(s.restoredTopics, func(r Restored) bool { return r.ID == p.GetTopicId() }); i >= 0 {
		t, ok = s.restoredTopics[i].Topic, true
	}
	if !ok || int(p.GetPartition()) >= len(t.Partitions) {
		return false
	}

	part := &t.Partitions[p.GetPartition()]
	at, ok := findPosition(part.Positions, group)
	return ok && at.Offset-s.offsetAmountToSubtract(part) == p.GetCommitted() && at.Metadata == p.GetMetadata()
}
