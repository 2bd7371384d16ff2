package copier

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/internal/async"
	"github.com/multiraftd/multiraftd/mirror/convert"
	"github.com/multiraftd/multiraftd/mirror/internal/bounded"
	"github.com/multiraftd/multiraftd/mirror/source"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

const (
	// checkpointWait is how long a round waits for its own checkpoint, before it falls back to an
	// older one.
	checkpointWait         = time.Second
	checkpointPollInterval = 50 * time.Millisecond
	// LogStartDelayMax limits how long records that the source has deleted wait for a checkpoint,
	// so that one blocked partition cannot fill the disks.
	LogStartDelayMax = 5 * time.Minute
)

// checkpoint adds the source's log start offsets to a convert.Checkpoint. They wait like committed
// offsets, because Kafka Streams deletes the records of a repartition topic once it has processed
// them.
type checkpoint struct {
	convert.Checkpoint
	queues     convert.Checkpoint // holds the start offsets of the queues, with the same high watermarks
	logStarts  map[convert.Partition]int64
	readAt     time.Time
	hasOffsets bool // the consumer groups could be read
	// lacks names the offsets, or the high watermark of a running partition, that could not be read.
	// It is empty if the checkpoint is complete.
	lacks          string
	promotedTopics int
}

// newCheckpoint combines what one round has read.
func newCheckpoint(r *sourceReading, round *roundResult) *checkpoint {
	topics := round.topics
	c := &checkpoint{logStarts: r.logStarts, readAt: r.startedAt, hasOffsets: r.groupsErr == nil}
	if r.groupsErr != nil {
		c.lacks = r.groupsErr.Error()
	}
	c.HighWatermarks = map[convert.Partition]int64{}

	// No topic has the ID 0, so an offset in a skipped topic is never stored, and its consumer
	// group does not become ready.
	topicIDs := map[string]uint64{}
	for name, f := range round.skipped {
		topicIDs[name] = 0
		if !f.needsOperator() && !f.isStalled() {
			c.lacks = fmt.Sprintf("source topic %s is not mirrored yet", name)
		}
	}

	for id, t := range topics {
		if f := round.topicFailures[t.GetName()]; t.GetPromoted() {
			c.promotedTopics++
		} else if t.lacksPartitions() && !f.needsOperator() && !f.isStalled() {
			c.lacks = fmt.Sprintf("topic %s lacks partitions of its source", t.GetName())
		}
		if t.GetForced() || t.GetPromoted() && t.source == nil {
			continue
		}

		topicIDs[t.GetName()] = id
		for i := range t.GetPartitions() {
			p := convert.Partition{TopicID: id, Index: i}
			if end, ok := r.highWatermarks[source.TopicPartition{Topic: t.GetName(), Partition: int32(i)}]; ok {
				c.HighWatermarks[p] = end
			} else if !t.GetPromoted() && !topics.progressOf(p).IsStopped {
				c.lacks = fmt.Sprintf("the source's end offset of %v is unknown",
					source.TopicPartition{Topic: t.GetName(), Partition: int32(i)})
			}
		}
	}

	var queues []source.Group
	for _, q := range r.queues {
		queues = append(queues, q.Group)
	}

	c.Offsets = offsetsByGroup(r.groups, topicIDs)
	c.queues = convert.Checkpoint{Offsets: offsetsByGroup(queues, topicIDs), HighWatermarks: c.HighWatermarks}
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

// dropDeletedOffsets removes the offsets that the source no longer has in a later checkpoint.
func (c *checkpoint) dropDeletedOffsets(later *checkpoint) {
	for name, offsets := range c.Offsets {
		exists := map[convert.Partition]bool{}
		for _, o := range later.Offsets[name] {
			exists[convert.Partition{TopicID: o.GetTopicId(), Index: o.GetPartition()}] = true
		}

		c.Offsets[name] = slices.DeleteFunc(slices.Clone(offsets), func(o *multiraftv1.OffsetToCommit) bool {
			return !exists[convert.Partition{TopicID: o.GetTopicId(), Index: o.GetPartition()}]
		})
	}
}

// waitExplainer returns a function that names what a consumer group's offsets are waiting for.
func (c *checkpoint) waitExplainer(round *roundResult) func(*source.Group) string {
	general := cmp.Or(c.lacks, "the next round of the copier stores its last offsets")
	stopped := map[source.TopicPartition]bool{}
	var longestLag int64
	for id, t := range round.topics {
		for i := range t.copiers {
			p := convert.Partition{TopicID: id, Index: uint32(i)}
			at := source.TopicPartition{Topic: t.GetName(), Partition: int32(i)}
			progress := round.topics.progressOf(p)
			if progress.IsStopped || progress.IsBlocked {
				stopped[at] = true
			}

			if lag := c.HighWatermarks[p] - progress.End; c.WaitsFor(p, progress) && lag > longestLag {
				longestLag = lag
				general = fmt.Sprintf("%v is not yet copied up to offset %d", at, c.HighWatermarks[p])
				if t.copiers[i].tracker.status().observe().AwaitsTransaction {
					general += ", because of an open transaction at the source"
				}
			}
		}
	}

	return func(g *source.Group) string {
		for _, o := range g.Offsets {
			if _, isSkipped := round.skipped[o.Topic]; isSkipped || stopped[o.TopicPartition] {
				return fmt.Sprintf("%v is not being copied", o.TopicPartition)
			}
		}
		return general
	}
}

// checkpointer applies each checkpoint once the copy has reached it.
type checkpointer struct {
	local     *client.Client
	groups    groupTracker
	pending   *checkpoint // the oldest checkpoint that has not been reached, or nil
	appliedAt time.Time
	readAt    time.Time // of the last checkpoint that was applied
}

// storeReached stores the committed offsets of the newest checkpoint that has been reached, and
// returns that checkpoint, or nil if there is none.
func (c *checkpointer) storeReached(ctx context.Context, latest *checkpoint, topics topicSet) *checkpoint {
	reached := c.takeReached(ctx, latest, topics)
	if reached != nil {
		c.appliedAt, c.readAt = time.Now(), reached.readAt
		c.groups.stored = storeOffsets(ctx, c.local, &reached.Checkpoint, topics.progressOf)
	}
	return reached
}

// followDeletions applies the log start offsets of the result of storeReached.
func (c *checkpointer) followDeletions(ctx context.Context, reached, latest *checkpoint, topics topicSet) error {
	switch {
	case reached != nil:
		return c.advanceLogStarts(ctx, reached.logStarts, topics)
	case time.Since(c.appliedAt) > LogStartDelayMax:
		return c.advanceLogStarts(ctx, latest.logStarts, topics)
	}
	return nil
}

func (c *checkpointer) takeReached(ctx context.Context, latest *checkpoint, topics topicSet) (reached *checkpoint) {
	for start := time.Now(); latest.lacks == "" && time.Since(start) < checkpointWait; {
		if latest.IsReached(topics.progressOf) {
			c.pending = nil
			return latest
		}
		if !async.Sleep(ctx, checkpointPollInterval) {
			return nil
		}
	}

	switch {
	case c.pending == nil:
	case !c.pending.isValidAt(latest):
		c.pending = nil
	case c.pending.IsReached(topics.progressOf):
		reached = c.pending
		if latest.hasOffsets {
			reached.dropDeletedOffsets(latest)
		}
		c.pending = nil
	}

	if c.pending == nil && latest.lacks == "" {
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

	return cmp.Or(bounded.ForEach(ctx, deletions, func(ctx context.Context, _ int, d deletion) error {
		err := c.local.Mirrors().AdvanceLogStart(ctx, d.copier.topic.GetTopicId(), uint32(d.copier.index), d.before)
		if err == nil {
			d.copier.tracker.setLogStart(d.before)
		}
		return err
	})...)
}
