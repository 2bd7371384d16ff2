package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/multiraftd/multiraftd/internal/safety"
	"github.com/multiraftd/multiraftd/mirror/clusters"
	"github.com/multiraftd/multiraftd/mirror/convert"
	"github.com/multiraftd/multiraftd/mirror/internal/bounded"
	"github.com/multiraftd/multiraftd/mirror/source"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// inspector reads fresh facts for safety.Assess from both clusters. It changes neither. Between its
// inspections, it remembers which partitions were written and which have been compared.
type inspector struct {
	*clusters.Pair
	groups      clusters.Filter // applies in addition to the copier's filter, or replaces it if it has Include
	filters     storedFilters
	resetGroups []string
	omissions   clusters.Omissions
	// writtenFor is how long a topic counts as being written after an end offset has moved.
	writtenFor time.Duration

	history   map[convert.Partition]*partitionHistory
	writtenAt time.Time // when an end offset last moved in any topic
}

type partitionHistory struct {
	end, sourceEnd int64 // as of the previous inspection
	writtenAt      time.Time

	// The latest successful comparison is valid for one leader epoch at the source.
	compared       *clusters.ComparisonResult
	comparedLeader source.Leader
}

// inspection holds the facts of one moment.
type inspection struct {
	meta    *source.Metadata
	mirrors *multiraftv1.ListMirrorsResponse
	topics  []*inspectedTopic
	groups  clusters.GroupPairs
	queues  []*clusters.QueuePair
	plan    clusters.Plan // set only for a promotion
	notes   safety.Risks  // about consumer groups that are not copied
}

type inspectedTopic struct {
	*multiraftv1.MirroredTopic
	safety.Observation
	source         *source.Topic // nil if the topic has no source
	local          *multiraftv1.DescribeResponse
	settingsChange clusters.SettingsChange
}

func newInspector(c *clusters.Pair, groups clusters.Filter, o clusters.Omissions, writtenFor time.Duration) *inspector {
	return &inspector{
		Pair:       c,
		groups:     groups,
		omissions:  o,
		filters:    storedFilters{},
		writtenFor: writtenFor,
		history:    map[convert.Partition]*partitionHistory{},
	}
}

// inspect observes the given mirrors. It reads this cluster before the source, so that progress of
// the copier in between cannot look like records or deletions that the source lacks.
func (in *inspector) inspect(
	ctx context.Context, meta *source.Metadata, mirrors *multiraftv1.ListMirrorsResponse,
	selected []*multiraftv1.MirroredTopic,
) *inspection {
	result := &inspection{meta: meta, mirrors: mirrors}
	for _, m := range selected {
		result.topics = append(result.topics, newInspectedTopic(meta, m))
	}

	in.inspectGroups(ctx, result)
	in.inspectQueues(ctx, result)
	bounded.ForEach(ctx, result.withOffsets(), func(ctx context.Context, _ int, t *inspectedTopic) error {
		t.addError("cannot be described", in.readLocalTopic(ctx, t, mirrors))
		t.addError("has settings that cannot be copied", in.readSettings(ctx, t, mirrors))
		return nil
	})

	in.readSourceBounds(ctx, result, source.LogStart)
	in.readSourceBounds(ctx, result, source.HighWatermark)
	in.compareLogs(ctx, result)
	return result
}

func newInspectedTopic(meta *source.Metadata, m *multiraftv1.MirroredTopic) *inspectedTopic {
	t := &inspectedTopic{MirroredTopic: m}
	t.ChecksPromoted = true
	from, err := meta.SourceOf(m)
	switch {
	case m.GetPromoted():
		t.Errors = clusters.RisksOfPromotedSource(m, err)
	case err == nil && int(m.GetPartitions()) > len(from.Leaders):
		t.addError("cannot match its source", clusters.ErrExtraPartitions)
	default:
		t.addError("cannot match its source", err)
	}

	if from != nil {
		t.source = from
		t.Observation.Partitions = make([]safety.Partition, len(from.Leaders))
	}
	return t
}

func (t *inspectedTopic) addError(predicate string, err error) {
	if err != nil {
		t.Errors = append(t.Errors, clusters.RiskOfError("mirrored topic "+t.GetName()+" "+predicate, t.GetName(), err))
	}
}

// partitions returns the observations of the partitions that exist in both clusters.
func (t *inspectedTopic) partitions() []safety.Partition {
	return t.Observation.Partitions[:min(len(t.Observation.Partitions), int(t.GetPartitions()))]
}

func (t *inspectedTopic) partitionID(index int) convert.Partition {
	return convert.Partition{TopicID: t.GetTopicId(), Index: uint32(index)}
}

// following returns the topics that are not promoted, and still have their source.
func (r *inspection) following() []*inspectedTopic {
	return slices.DeleteFunc(slices.Clone(r.topics), func(t *inspectedTopic) bool {
		return t.GetPromoted() || t.source == nil
	})
}

// withOffsets returns the topics whose committed offsets can still be copied from the source.
func (r *inspection) withOffsets() []*inspectedTopic {
	return slices.DeleteFunc(slices.Clone(r.topics), func(t *inspectedTopic) bool {
		return t.GetForced() || t.GetReturned() || t.source == nil
	})
}

func (in *inspector) readLocalTopic(
	ctx context.Context, t *inspectedTopic, cluster *multiraftv1.ListMirrorsResponse,
) error {
	desc, err := in.Local.Describe(ctx, t.GetName(), true)
	if err != nil {
		return err
	}
	if desc.GetTopicId() != t.GetTopicId() || len(desc.GetPartitions()) != int(t.GetPartitions()) {
		return clusters.ErrLocalTopicReplaced
	}

	t.local = desc
	for i := range t.partitions() {
		p, info := &t.partitions()[i], desc.GetPartitions()[i]
		p.HasLog, p.Start, p.End = true, info.GetLogStart(), info.GetHighWatermark()
	}
	return nil
}

func (in *inspector) readSettings(
	ctx context.Context, t *inspectedTopic, cluster *multiraftv1.ListMirrorsResponse,
) error {
	wanted, err := in.WantedSettings(ctx, t.GetName(), cluster)
	if err != nil || t.local == nil {
		return err
	}

	t.settingsChange = wanted.ChangeFrom(t.local.GetSettings(), t.local.GetCompacting())
	t.HasSettings, t.ChangedSettings = true, t.settingsChange.Names
	if !in.omissions.NoSettings {
		t.UnsupportedSettings = wanted.Unsupported
	}
	return nil
}

// readSourceBounds reads one bound of all source partitions.
func (in *inspector) readSourceBounds(ctx context.Context, r *inspection, bound source.LogBound) {
	var all []source.LedPartition
	for _, t := range r.topics {
		if t.source != nil {
			all = append(all, source.PartitionsOf(t.source)...)
		}
	}

	offsets, err := in.Source.ListOffsets(ctx, bound, all...)
	for _, t := range r.topics {
		isComplete := true
		for i := range t.Observation.Partitions {
			p := &t.Observation.Partitions[i]
			offset, ok := offsets[source.TopicPartition{Topic: t.GetName(), Partition: int32(i)}]
			isComplete = isComplete && ok

			if bound == source.LogStart {
				p.SourceStart, p.HasSourceStart = offset, ok
			} else if p.SourceEnd, p.HasSourceEnd = offset, ok; ok {
				in.trackWrites(t, i)
			}
		}

		if !isComplete && bound == source.HighWatermark {
			t.addError("has an unknown lag", cmp.Or(t.source.LeaderlessError(), err))
		}
	}
}

func (in *inspector) trackWrites(t *inspectedTopic, index int) {
	end := t.Observation.Partitions[index].SourceEnd
	h := in.history[t.partitionID(index)]
	if h == nil {
		h = &partitionHistory{end: -1, sourceEnd: end}
		in.history[t.partitionID(index)] = h
		in.writtenAt = time.Now() // the partition has not been observed yet
	}

	if end != h.sourceEnd {
		h.sourceEnd, h.writtenAt = end, time.Now()
		in.writtenAt = h.writtenAt
	}
	t.IsSourceWritten = t.IsSourceWritten || !h.writtenAt.IsZero() && time.Since(h.writtenAt) <= in.writtenFor
}

// compareLogs compares the last records of each partition. While a copy is advancing, that happens
// only once, because the result would be outdated by the next inspection.
func (in *inspector) compareLogs(ctx context.Context, r *inspection) {
	type task struct {
		topic *inspectedTopic
		index int
	}

	var tasks []task
	for _, t := range r.following() {
		for i, p := range t.partitions() {
			h := in.history[t.partitionID(i)]
			if !p.HasLog || !p.HasSourceEnd || clusters.HasDiverged(t.MirroredTopic, uint32(i)) {
				continue
			}

			isCurrent := h.compared != nil && h.compared.End == p.End && h.comparedLeader == t.source.Leaders[i]
			if h.compared == nil || p.End >= p.SourceEnd && !isCurrent || p.End < p.SourceEnd && p.End == h.end {
				tasks = append(tasks, task{t, i})
			}
			h.end = p.End
		}
	}

	errs := bounded.ForEachWithin(ctx, clusters.ComparisonTimeout, tasks, func(
		ctx context.Context, _ int, task task,
	) error {
		from, h := task.topic.source.Partition(task.index), in.history[task.topic.partitionID(task.index)]
		comparison := clusters.NewComparison(task.topic.MirroredTopic, from, clusters.LimitsOf(r.mirrors))
		result, err := in.Compare(ctx, comparison)
		h.compared, h.comparedLeader = nil, from.Leader
		if err == nil {
			h.compared = &result
		}
		return err
	})

	// Each topic gets one error per remedy.
	type topicAndRemedy struct {
		topic  *inspectedTopic
		remedy safety.Remedy
	}
	isListed := map[topicAndRemedy]bool{}
	for i, err := range errs {
		key := topicAndRemedy{tasks[i].topic, clusters.Diagnose(err).Advice}
		if err != nil && !isListed[key] {
			isListed[key] = true
			key.topic.addError(comparisonPredicate(err), fmt.Errorf("partition %d: %w", tasks[i].index, err))
		}
	}

	for _, t := range r.following() {
		for i := range t.partitions() {
			p, h := &t.partitions()[i], in.history[t.partitionID(i)]
			if h != nil && h.compared != nil && h.compared.End == p.End && h.comparedLeader == t.source.Leaders[i] {
				p.IsCompared, p.AwaitsTransaction = true, h.compared.AwaitsTransaction
			}
		}
	}
}

func comparisonPredicate(err error) string {
	switch {
	case source.NeedsSkip(err):
		return "has stopped at records that cannot be copied"
	case clusters.IsDiverged(err), errors.Is(err, convert.ErrSourceBehind):
		return "differs from its source"
	}
	return "cannot be compared with its source"
}

// risks returns the result of safety.Assess for all topics.
func (r *inspection) risks() safety.Risks {
	all := slices.Clone(r.notes)
	for _, t := range r.topics {
		all = append(all, safety.Assess(t.MirroredTopic, &t.Observation)...)

		// Only the copier knows why it is behind.
		if t.lag() == 0 || t.GetPromoted() || t.Errors.Worst() >= safety.Blocker {
			continue
		}

		// The report may be from before a repair, so it does not end the wait.
		for _, reported := range safety.Assess(t.MirroredTopic, nil) {
			isCause := reported.Severity == safety.Failure || !safety.HasCurrentReport(t.MirroredTopic)
			if reported.Fault == nil && isCause {
				reported.Severity = safety.Pending
				all = append(all, reported)
			}
		}
	}
	return all
}

func (t *inspectedTopic) lag() (lag int64) {
	for _, p := range t.partitions() {
		if p.HasLog {
			lag += max(0, p.SourceEnd-p.End)
		}
	}
	return lag
}
