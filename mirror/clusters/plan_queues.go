package clusters

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/internal/copyplan"
	"github.com/multiraftd/multiraftd/mirror/internal/bounded"
	"github.com/multiraftd/multiraftd/mirror/source"
)

// checkQueueNames returns an obstacle if the name of a queue that reads one of the topics is in use in this
// cluster. After a failover, the queue's workers would get no jobs.
//
// It skips what it cannot read. The copier reports those errors when it copies the queues, and keeps copying
// records meanwhile.
func (c *Pair) checkQueueNames(ctx context.Context, topics []string, groups Filter) error {
	listed, _ := c.Source.ListGroups(ctx, groups.Matches) // see above
	queues := slices.DeleteFunc(c.Source.ReadQueues(ctx, listed), func(q source.Queue) bool {
		return q.Err != nil || !slices.ContainsFunc(topics, func(topic string) bool { return q.Topics[topic] })
	})

	var taken []string
	for i, err := range bounded.ForEach(ctx, queues, c.checkQueueName) {
		if errors.Is(err, errQueueExists) {
			taken = append(taken, queues[i].Name)
		}
	}
	if len(taken) == 0 {
		return nil
	}

	return &copyplan.Obstacle{
		Kind: copyplan.Queues,
		Problem: fmt.Sprintf("these queues of the source are consumer groups here, or queues of other topics: %s",
			SummarizeNames(taken)),
		Remedy: "delete them here or leave them out with --exclude-group",
	}
}

// checkQueueName returns errQueueExists if a consumer group or another application's queue has the name of q.
func (c *Pair) checkQueueName(ctx context.Context, _ int, q source.Queue) error {
	local, err := c.Local.Queues().Describe(ctx, q.Name)
	if err == nil && !readsOtherTopics(local.GetQueue(), q) {
		return nil
	}

	if errors.Is(err, client.UnknownQueue) {
		_, err = c.Local.DescribeConsumerGroup(ctx, q.Name)
	}
	if errors.Is(err, client.UnknownConsumerGroup) {
		return nil
	}
	return cmp.Or(err, errQueueExists)
}
