package copier

import (
	"context"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/multiraftd/multiraftd/internal/safety"
	"github.com/multiraftd/multiraftd/mirror/clusters"
	"github.com/multiraftd/multiraftd/mirror/convert"
	"github.com/multiraftd/multiraftd/mirror/source"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// mirroredTopic is a topic of this copier, as of one round. It does not change after that round.
type mirroredTopic struct {
	*multiraftv1.MirroredTopic
	source    *source.Topic // nil if the source no longer has the topic
	sourceErr error         // why source is nil
	// copiers has one element per partition, or none if the topic is promoted.
	copiers []*partitionCopier
	// sourceEnds holds the observations of a promoted topic's source.
	sourceEnds []safety.Partition
	// completeAt is when the copy was last complete, if an obstacle has stopped the copiers.
	completeAt time.Time
}

func (t *mirroredTopic) lastCompleteAt() time.Time {
	if len(t.copiers) == 0 {
		return t.completeAt
	}

	var lagMillis int64
	for _, c := range t.copiers {
		lagMillis = max(lagMillis, c.tracker.status().lagMillis())
	}
	return time.Now().Add(-time.Duration(lagMillis) * time.Millisecond)
}

func (t *mirroredTopic) lacksPartitions() bool {
	return t.source != nil && len(t.source.Leaders) > int(t.GetPartitions())
}

// topicSet holds mirrored topics by ID.
type topicSet map[uint64]*mirroredTopic

// sourcePartitions returns the partitions that have a leader at the source. The others report that
// themselves, and do not fail the round for all topics.
func (s topicSet) sourcePartitions() (all []source.LedPartition) {
	for _, t := range s {
		if t.source != nil {
			all = append(all, source.PartitionsOf(t.source)...)
		}
	}
	return slices.DeleteFunc(all, func(p source.LedPartition) bool { return p.Leader.Broker < 0 })
}

// following returns the topics that are not promoted, and still have their source.
func (s topicSet) following() (all []*multiraftv1.MirroredTopic) {
	for _, t := range s {
		if !t.GetPromoted() && t.source != nil {
			all = append(all, t.MirroredTopic)
		}
	}
	return all
}

// byTopicID returns the offsets of the following topics.
func (s topicSet) byTopicID(offsets map[source.TopicPartition]int64) map[convert.Partition]int64 {
	byID := map[convert.Partition]int64{}
	for id, t := range s {
		for i := range t.copiers {
			at := source.TopicPartition{Topic: t.GetName(), Partition: int32(i)}
			byID[convert.Partition{TopicID: id, Index: uint32(i)}] = offsets[at]
		}
	}
	return byID
}

// progressOf returns the state of a partition for a convert.Checkpoint.
func (s topicSet) progressOf(p convert.Partition) convert.Progress {
	t := s[p.TopicID]
	switch {
	case t != nil && int(p.Index) < len(t.copiers):
		return t.copiers[p.Index].tracker.status().progress()
	case t != nil && t.GetPromoted() && !t.GetForced():
		return convert.Progress{End: math.MaxInt64}
	}
	return convert.Progress{IsStopped: true}
}

// observeSourceBounds passes the source's offsets to the partitions, which may be unable to fetch.
func (t *mirroredTopic) observeSourceBounds(starts, ends map[source.TopicPartition]int64) {
	for i, c := range t.copiers {
		p := source.TopicPartition{Topic: t.GetName(), Partition: int32(i)}
		if start, ok := starts[p]; ok {
			c.tracker.setSourceStart(start)
		}
		if end, ok := ends[p]; ok {
			c.tracker.setSourceEnd(end)
		}
	}

	if !t.GetPromoted() || t.source == nil {
		return
	}
	for _, p := range source.PartitionsOf(t.source) {
		end, ok := ends[p.TopicPartition]
		t.sourceEnds = append(t.sourceEnds, safety.Partition{HasSourceEnd: ok, SourceEnd: end})
	}
}

// copierPool runs a partitionCopier for each partition of the following topics.
type copierPool struct {
	pipeline   *pipeline
	running    map[copierKey]runningCopier
	retentions tombstoneRetentions
	goroutines sync.WaitGroup
}

// copierKey changes whenever a partition needs a new copier. After a disaster recovery, the log may
// be shorter than the copier assumes, and an idle partition makes no append that would reveal it.
type copierKey struct {
	convert.Partition
	startMillis int64
	recovery    uint64
	limits      clusters.SizeLimits
	hasDiverged bool
	skippedTo   int64
}

type runningCopier struct {
	*partitionCopier
	stop context.CancelFunc
}

// update starts and stops copiers, and sets the field copiers of each topic.
func (p *copierPool) update(ctx context.Context, topics topicSet, cluster *multiraftv1.ListMirrorsResponse) {
	p.retentions = p.retentions.changedTo(cluster)
	previous := p.running
	p.running = map[copierKey]runningCopier{}
	for id, t := range topics {
		if t.GetPromoted() {
			continue
		}

		for i := range t.GetPartitions() {
			key := copierKey{
				Partition:   convert.Partition{TopicID: id, Index: i},
				startMillis: t.GetStartMs(),
				recovery:    cluster.GetRecovery(),
				limits:      clusters.LimitsOf(cluster),
				hasDiverged: clusters.HasDiverged(t.MirroredTopic, i),
				skippedTo:   clusters.SkippedRange(t.MirroredTopic, i).GetToOffset(),
			}

			// A divergence can be recorded and resolved between two rounds.
			c, ok := previous[key]
			if ok && c.tracker.status().hasDiverged && !key.hasDiverged {
				c.stop()
				ok = false
			}
			if !ok {
				c = p.start(ctx, t.MirroredTopic, key)
			}

			c.tracker.setTombstoneRetention(p.retentions[id])
			delete(previous, key)
			p.running[key] = c
			t.copiers = append(t.copiers, c.partitionCopier)
		}
	}

	for _, c := range previous {
		c.stop()
	}
}

func (p *copierPool) start(ctx context.Context, t *multiraftv1.MirroredTopic, key copierKey) runningCopier {
	ctx, stop := context.WithCancel(ctx)
	c := &partitionCopier{pipeline: p.pipeline, topic: t, index: int(key.Index), limits: key.limits}
	c.tracker.setTombstoneRetention(p.retentions[key.TopicID])
	if key.hasDiverged {
		c.tracker.setDiverged()
	} else {
		p.goroutines.Go(func() { c.run(ctx) })
	}
	return runningCopier{c, stop}
}
