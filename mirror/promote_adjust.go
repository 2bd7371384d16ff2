package mirror

import (
	"context"
	"maps"
	"slices"

	"github.com/multiraftd/multiraftd/internal/safety"
	"github.com/multiraftd/multiraftd/mirror/clusters"
	"github.com/multiraftd/multiraftd/mirror/internal/bounded"
)

// adjust copies the ACLs, settings, committed offsets, queues and deletions that the copier has not
// copied yet, so that applications can start as soon as the promotion returns. It returns what it
// could not copy.
func (p *promoter) adjust(ctx context.Context, r *inspection) (failed safety.Risks) {
	if err := p.Protect(ctx, r.plan); err != nil {
		failed = append(failed, clusters.RiskOfError("the source's DENY ACLs cannot be copied", "", err))
	}

	topics := r.following()
	errs := bounded.ForEach(ctx, topics, func(ctx context.Context, _ int, t *inspectedTopic) error {
		return p.CopySettings(ctx, t.GetTopicId(), t.settingsChange)
	})
	for i, err := range errs {
		if name := topics[i].GetName(); err != nil {
			failed = append(failed,
				clusters.RiskOfError("the settings of mirrored topic "+name+" cannot be copied", name, err))
		}
	}

	// An input offset must not arrive before the output for that input, which can be in any topic.
	// The same holds for the deletion of input.
	isIncomplete := func(p safety.Partition) bool { return !p.IsCompared || p.End != p.SourceEnd }
	for _, t := range r.topics {
		if !t.GetPromoted() && (t.source == nil || slices.ContainsFunc(t.Observation.Partitions, isIncomplete)) {
			return slices.Concat(failed, p.copyQueues(ctx, r, false), keptOffsetRisks(r))
		}
	}

	copied, reset := finalOffsets(r)
	errByGroup := p.CopyOffsets(ctx, copied)
	maps.Copy(errByGroup, p.CommitOffsets(ctx, reset))
	for _, name := range slices.Sorted(maps.Keys(errByGroup)) {
		failed = append(failed, riskOfGroupError(name, errByGroup[name]))
	}
	return slices.Concat(failed, p.copyQueues(ctx, r, true), p.followDeletions(ctx, topics))
}

// keptOffsetRisks returns the differences in committed offsets, as obstacles.
func keptOffsetRisks(r *inspection) (kept safety.Risks) {
	for _, t := range r.following() {
		withoutSettings := t.Observation
		withoutSettings.ChangedSettings, withoutSettings.Queues = nil, nil
		for _, risk := range safety.Assess(t.MirroredTopic, &withoutSettings) {
			if risk.Severity == safety.Adjustable {
				risk.Severity = safety.Pending
				kept = append(kept, risk)
			}
		}
	}
	return kept
}

// finalOffsets returns the offsets to store as copied ones, and those that replace a local commit.
func finalOffsets(r *inspection) (copied, reset clusters.OffsetsByName) {
	copied, reset = clusters.OffsetsByName{}, clusters.OffsetsByName{}
	for _, t := range r.withOffsets() {
		for _, g := range r.groups[t.GetTopicId()] {
			for i, o := range g.Offsets {
				if o.Partition >= len(t.partitions()) || !g.NeedsCopy(o, t.partitions()[o.Partition].SourceEnd) {
					continue
				}

				// Kafka lets a client commit any number. A missing offset stays -1, which deletes it.
				offset, to := min(o.Source, t.partitions()[o.Partition].SourceEnd), copied
				if o.Origin == safety.Moved {
					to = reset
				}
				to.Add(g.Name, t.GetTopicId(), o.Partition, offset, g.Metadata[i].Source)
			}
		}
	}
	return copied, reset
}

func (p *promoter) followDeletions(ctx context.Context, topics []*inspectedTopic) (failed safety.Risks) {
	type deletion struct {
		topic *inspectedTopic
		index int
	}

	var all []deletion
	for _, t := range topics {
		for i, partition := range t.partitions() {
			if partition.Start < partition.SourceStart {
				all = append(all, deletion{t, i})
			}
		}
	}

	errs := bounded.ForEach(ctx, all, func(ctx context.Context, _ int, d deletion) error {
		start := d.topic.partitions()[d.index].SourceStart
		return p.Local.Mirrors().AdvanceLogStart(ctx, d.topic.GetTopicId(), uint32(d.index), start)
	})
	for i, err := range errs {
		if name := all[i].topic.GetName(); err != nil {
			failed = append(failed, clusters.RiskOfError("mirrored topic "+name+" cannot follow a deletion", name, err))
		}
	}
	return failed
}
