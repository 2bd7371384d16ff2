package mirror

import (
	"cmp"
	"context"
	"time"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/internal/mirror/convert"
)

const (
	// checkpointWait is how long a round waits for its own checkpoint, before it falls back to an
	// older one.
	checkpointWait         = time.Second
	checkpointPollInterval = 50 * time.Millisecond
	// logStartDelayMax limits how long records that the source has deleted wait for a checkpoint,
	// so that one blocked partition cannot fill the disks.
	logStartDelayMax = 5 * time.Minute
)

// checkpoint adds the source's log start offsets to a convert.Checkpoint. They wait like committed
// offsets, because Kafka Streams deletes the records of a repartition topic once it has processed
// them.
type checkpoint struct {
	convert.Checkpoint
	logStarts map[convert.Partition]int64
	// isComplete is false if the offsets, or the high watermark of a running partition, could not
	// be read.
	isComplete     bool
	promotedTopics int
}

// newCheckpoint combines what one round has read.
func newCheckpoint(r *sourceReading, round *roundResult) *checkpoint {
	topics := round.topics
	c := &checkpoint{logStarts: r.logStarts, isComplete: r.groupsErr == nil}
	c.HighWatermarks = map[convert.Partition]int64{}

	// No topic has the ID 0, so an offset in a skipped topic is never stored, and its consumer
	// group does not become ready.
	topicIDs := map[string]uint64{}
	for name, f := range round.skipped {
		topicIDs[name] = 0
		c.isComplete = c.isComplete && f.needsOperator()
	}

	for id, t := range topics {
		if t.GetPromoted() {
			c.promotedTopics++
		} else if t.lacksPartitions() && !round.topicFailures[t.GetName()].needsOperator() {
			c.isComplete = false
		}
		if t.GetForced() || t.GetPromoted() && t.source == nil {
			continue
		}

		topicIDs[t.GetName()] = id
		for i := range t.GetPartitions() {
			p := convert.Partition{TopicID: id, Index: i}
			if end, ok := r.highWatermarks[topicPartition{t.GetName(), int32(i)}]; ok {
				c.HighWatermarks[p] = end
			} else if !t.GetPromoted() && !topics.progressOf(p).IsStopped {
				c.isComplete = false
			}
		}
	}

	c.Offsets = offsetsByGroup(r.groups, topicIDs)
	return c
}

// isValidAt reports whether c may still be applied. It may not if the source has lost records
// since, or if a promotion has stored newer offsets.
func (c *checkpoint) isValidAt(later *checkpoint) bool {
	if c.promotedTopics != later.promotedTopics {
		return false
	}

	for p, end := range later.HighWatermarks {
		if c.HighWatermarks[p] > end {
			return false
		}
	}
	return true
}

// checkpointer applies each checkpoint once the copy has reached it.
type checkpointer struct {
	local     *client.Client
	groups    groupTracker
	pending   *checkpoint // the oldest checkpoint that has not been reached, or nil
	appliedAt time.Time
}

// advance applies the newest checkpoint that has been reached, if any.
func (c *checkpointer) advance(ctx context.Context, latest *checkpoint, topics topicSet) error {
	reached := c.takeReached(ctx, latest, topics)
	switch {
	case reached != nil:
		c.appliedAt = time.Now()
		c.groups.stored = storeOffsets(ctx, c.local, &reached.Checkpoint, topics.progressOf)
		return c.advanceLogStarts(ctx, reached.logStarts, topics)
	case time.Since(c.appliedAt) > logStartDelayMax:
		return c.advanceLogStarts(ctx, latest.logStarts, topics)
	}
	return nil
}

func (c *checkpointer) takeReached(ctx context.Context, latest *checkpoint, topics topicSet) (reached *checkpoint) {
	for start := time.Now(); latest.isComplete && time.Since(start) < checkpointWait; {
		if latest.IsReached(topics.progressOf) {
			c.pending = nil
			return latest
		}
		if !sleep(ctx, checkpointPollInterval) {
			return nil
		}
	}

	switch {
	case c.pending == nil:
	case !c.pending.isValidAt(latest):
		c.pending = nil
	case c.pending.IsReached(topics.progressOf):
		reached = c.pending
		c.pending = nil
	}

	if c.pending == nil && latest.isComplete {
		c.pending = latest
	}
	return reached
}

// advanceLogStarts deletes the records that the source has deleted. It never deletes records of a
// partition that does not currently match its source.
func (c *checkpointer) advanceLogStarts(
	ctx context.Context, starts map[convert.Partition]int64, topics topicSet,
) error {
	type deletion struct {
		copier *partitionCopier
		before int64
	}

	var deletions []deletion
	for id, t := range topics {
		for i, copier := range t.copiers {
			status := copier.tracker.status()
			before := min(starts[convert.Partition{TopicID: id, Index: uint32(i)}], status.end)
			if t.source != nil && status.mayDeleteRecords() && before > status.logStart {
				deletions = append(deletions, deletion{copier, before})
			}
		}
	}

	return cmp.Or(forEach(ctx, deletions, func(ctx context.Context, _ int, d deletion) error {
		err := c.local.Mirrors().AdvanceLogStart(ctx, d.copier.topic.GetTopicId(), uint32(d.copier.index), d.before)
		if err == nil {
			d.copier.tracker.setLogStart(d.before)
		}
		return err
	})...)
}
