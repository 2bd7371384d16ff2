package copier

import (
	"context"

	"github.com/multiraftd/multiraftd/internal/safety"
	"github.com/multiraftd/multiraftd/mirror/clusters"
	"github.com/multiraftd/multiraftd/mirror/source"
)

// queueResult is a queue after a round.
type queueResult struct {
	*clusters.QueuePair
	failure failure
}

// copyQueues makes the queues match the source. reached is the checkpoint of this round, or nil.
func (c *copier) copyQueues(ctx context.Context, atSource []source.Queue, reached *checkpoint) error {
	pairs, err := c.PairQueues(ctx, atSource, c.last.topics.following(), c.cfg.Groups.Matches)
	if err != nil {
		return err
	}

	starts := clusters.OffsetsByName{}
	if reached != nil {
		for _, p := range pairs {
			starts[p.Name] = reached.queues.OffsetsToStore(p.Name, c.last.topics.progressOf)
		}
	}
	c.CopyQueues(ctx, pairs, starts)

	previous := map[string]failure{}
	for _, q := range c.last.failedQueues {
		previous[q.Name] = q.failure
	}

	c.last.failedQueues, c.last.deadRecords = nil, map[string]safety.Risks{}
	for _, p := range pairs {
		for _, topic := range p.WithDeadRecords {
			c.last.deadRecords[topic] = clusters.RisksOfDeadRecords(pairs, topic)
		}
		if p.Failure != nil {
			c.last.failedQueues = append(c.last.failedQueues, queueResult{p, previous[p.Name].after(p.Failure)})
		}
	}
	return nil
}

// observeQueues returns the queues of a topic that the last round could not copy.
func observeQueues(t *mirroredTopic, result *roundResult) (queues []safety.Queue) {
	for _, failed := range result.failedQueues {
		if q, ok := failed.Observe(t.MirroredTopic); ok {
			q.NeedsOperator = failed.failure.isDue() // health shows any error that lasts
			queues = append(queues, q)
		}
	}
	return queues
}
