package backup

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/internal/async"
	"github.com/multiraftd/multiraftd/internal/copyplan"
	"github.com/multiraftd/multiraftd/internal/usertext"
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

// savedOffset is a committed offset in the backup.
type savedOffset struct {
	topic     *Topic
	partition *Partition
	Position
}

// savedOffsets returns the committed offsets to restore, by consumer group.
func (r *restoreRun) savedOffsets(topics []*Topic) map[string][]savedOffset {
	if r.options.NoConsumers {
		return nil
	}

	byGroup := map[string][]savedOffset{}
	for _, t := range topics {
		for i := range t.Partitions {
			for _, at := range t.Partitions[i].Positions {
				byGroup[at.Group] = append(byGroup[at.Group], savedOffset{t, &t.Partitions[i], at})
			}
		}
	}
	return byGroup
}

// targetGroup is a consumer group of the target cluster. The zero value stands for a missing one.
type targetGroup struct {
	exists, hasMembers bool
	committed          map[topicPartition]int64
}

func (r *restoreRun) describeTargetGroup(ctx context.Context, name string) (targetGroup, error) {
	ctx, cancel := withTimeout(ctx, r.options.Timeout)
	defer cancel()
	defer r.progress.progressEventCount.Add(1)

	described, err := r.client.DescribeConsumerGroup(ctx, name)
	if errors.Is(err, client.UnknownConsumerGroup) {
		return targetGroup{}, nil
	}
	if err != nil {
		return targetGroup{}, err
	}

	g := targetGroup{exists: true, hasMembers: len(described.GetMembers()) > 0, committed: map[topicPartition]int64{}}
	for _, p := range described.GetPositions() {
		if p.Committed != nil {
			g.committed[topicPartition{p.GetTopicId(), p.GetPartition()}] = p.GetCommitted()
		}
	}
	return g, nil
}

// planCommittedOffsets refuses a restore that could not commit the offsets of a consumer group. Its consumers
// would start at the end of the restored topic, and skip the records that they had not read.
func (r *restoreRun) planCommittedOffsets(ctx context.Context, p *restorePlan) error {
	if r.remote != nil && r.remote.offsetsObstacle != nil {
		return r.remote.offsetsObstacle
	}

	saved := r.savedOffsets(p.topics)
	groups := slices.Sorted(maps.Keys(saved))
	isInUse := make([]bool, len(groups))

	err := async.Try(ctx, concurrentPartitionsMax, len(groups), func(ctx context.Context, i int) error {
		g, err := r.describeTargetGroup(ctx, groups[i])
		isInUse[i] = g.hasMembers && slices.ContainsFunc(saved[groups[i]], func(o savedOffset) bool {
			name := r.restoredTopicName(o.topic)
			_, hasOffset := g.committed[topicPartition{p.targetTopics[name].GetTopicId(), o.partition.Partition}]
			return p.isUnfinished(name) || !hasOffset
		})
		return err
	})
	if errors.Is(err, client.NotAllowed) {
		return &copyplan.Obstacle{Kind: copyplan.Consumers, Problem: err.Error(), Cause: err}
	}
	if err != nil {
		return err
	}

	var inUse, queues []string
	for i, name := range groups {
		if isInUse[i] {
			inUse = append(inUse, name)
		}
		if len(p.targetQueues[name].GetTopics()) > 0 {
			queues = append(queues, name)
		}
	}

	return errors.Join(
		obstacleFor(copyplan.Consumers, inUse,
			"the offsets of these consumer groups cannot be set while they have members",
			"stop their consumers if they are to read the restored topics"),
		obstacleFor(copyplan.Consumers, queues, "these consumer groups of the backup are queues in this cluster",
			"delete those queues"))
}

// obstacleFor returns nil if names is empty.
func obstacleFor(kind copyplan.Kind, names []string, problem, remedy string) error {
	if len(names) == 0 {
		return nil
	}
	return &copyplan.Obstacle{Kind: kind, Problem: problem + ": " + formatNames(names), Remedy: remedy}
}

// restoreCommittedOffsets commits the offsets in the restored topics, and leaves the groups' other offsets alone.
func (r *restoreRun) restoreCommittedOffsets(ctx context.Context, p *restorePlan, restored []Restored) error {
	byTopic := map[*Topic]*Restored{}
	for i := range restored {
		byTopic[restored[i].Topic] = &restored[i]
	}

	saved := r.savedOffsets(p.topics)
	groups := slices.Sorted(maps.Keys(saved))
	movedIn := make([]map[*Topic]bool, len(groups))
	err := async.Try(ctx, concurrentPartitionsMax, len(groups), func(ctx context.Context, i int) (err error) {
		movedIn[i], err = r.commitGroupOffsets(ctx, p, byTopic, saved[groups[i]])
		if errors.Is(err, client.ConsumerGroupInUse) {
			return fmt.Errorf("consumer group %s got members during the restore, which may have skipped records; "+
				"stop them, and repeat the restore: %w", usertext.Printable(groups[i]), err)
		}
		return err
	})
	if err != nil {
		return fmt.Errorf("restore: %w", err)
	}

	for i, name := range groups {
		for t, hasMoved := range movedIn[i] { // the order does not matter: each topic has its own list
			result := RestoredGroup{Name: name}
			if hasMoved {
				result.Left = "the consumer group has committed other offsets since the topic was restored"
			}
			byTopic[t].Groups = append(byTopic[t].Groups, result)
		}
	}
	return nil
}

// commitGroupOffsets commits the offsets of one consumer group. A repeated restore keeps the group's progress
// since the first one. The result says for each of the group's topics whether there was any.
func (r *restoreRun) commitGroupOffsets(
	ctx context.Context, p *restorePlan, restored map[*Topic]*Restored, saved []savedOffset,
) (hasMoved map[*Topic]bool, err error) {
	name := saved[0].Group
	g, err := r.describeTargetGroup(ctx, name)
	if err != nil {
		return nil, err
	}

	hasMoved = map[*Topic]bool{}
	var offsets []*multiraftv1.OffsetToCommit
	for _, o := range saved {
		topic := restored[o.topic]
		want := o.Offset - r.offsetAmountToSubtract(o.partition)
		got, hasOffset := g.committed[topicPartition{topic.ID, o.partition.Partition}]
		keeps := hasOffset && p.wasFinishedBefore(topic)

		hasMoved[o.topic] = hasMoved[o.topic] || keeps && got != want
		if !keeps {
			offsets = append(offsets, &multiraftv1.OffsetToCommit{
				TopicId: topic.ID, Partition: o.partition.Partition, Offset: want, Metadata: o.Metadata,
			})
		}
	}

	ctx, cancel := withTimeout(ctx, r.options.Timeout)
	defer cancel()

	for chunk := range slices.Chunk(offsets, offsetsPerCommitMax) {
		if err := r.client.CommitOffsets(ctx, name, chunk...); err != nil {
			return nil, err
		}
	}
	return hasMoved, nil
}
