package mirror

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/multiraftd/multiraftd/internal/mirror/convert"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// promotion holds the state of Promote between its polls.
type promotion struct {
	*Clusters
	cfg      PromoteConfig
	selected []*multiraftv1.MirroredTopic

	sourceEnds map[convert.Partition]int64
	quietSince time.Time
	// cuts is set once the copy ends at sourceEnds and has been compared with the source. That
	// happens during the quiet period, so that it does not delay the producers.
	cuts       []*multiraftv1.MirrorCut
	lag        int64
	progressAt time.Time // when sourceEnds or lag last changed
}

// findCuts returns the cuts of the selected topics that still follow, or the reason to wait.
func (p *promotion) findCuts(ctx context.Context) ([]*multiraftv1.MirrorCut, error) {
	meta, mirrors, err := p.describeBoth(ctx)
	if err != nil {
		return nil, err
	}

	p.selected, err = selectMirrors(mirrors, p.cfg.Topics, meta.clusterID)
	topics := following(p.selected)
	if err != nil || len(topics) == 0 {
		return nil, err
	}

	partitions, err := pairPartitions(meta, topics)
	if err != nil {
		return nil, err
	}

	isQuiet := time.Since(p.quietSince) >= p.cfg.Quiet // must be evaluated before the source is read
	if err := p.readSourceEnds(ctx, partitions); err != nil {
		return nil, err
	}

	if p.cuts == nil {
		if err := p.verifyCopy(ctx, topics, partitions, mirrors.GetBatchBytesMax()); err != nil {
			return nil, err
		}
		isQuiet = false // the source may have grown during the comparison
	}
	if !isQuiet {
		return nil, fmt.Errorf("all records are copied, and the source must stay unchanged for %v", p.cfg.Quiet)
	}

	if err := p.copyFinalOffsets(ctx, topics, mirrors.GetGroups()); err != nil {
		return nil, err
	}
	if err := p.readSourceEnds(ctx, partitions); err != nil { // copying many offsets takes time
		return nil, err
	}

	p.warnAboutOmissions(meta, mirrors)
	return p.cuts, nil
}

// warnAboutOmissions names what the promotion leaves at the source. It cannot be an error, because
// the copier's filters may exclude it.
func (p *promotion) warnAboutOmissions(meta *sourceMetadata, mirrors *multiraftv1.ListMirrorsResponse) {
	if slices.ContainsFunc(following(p.selected), func(t *multiraftv1.MirroredTopic) bool {
		return !HasCurrentReport(t)
	}) {
		p.cfg.OnWarning("the copier has not reported recently, so new consumer groups may have no offsets here; " +
			"start mrctl mirror run before you move them")
	}

	omitted := maps.Clone(meta.topics)
	for _, t := range mirrors.GetTopics() {
		if t.GetSource().GetClusterId() == meta.clusterID {
			delete(omitted, t.GetName())
		}
	}

	if names := slices.Sorted(maps.Keys(omitted)); len(names) > 0 && len(p.cfg.Topics) == 0 {
		p.cfg.OnWarning(fmt.Sprintf("source topics that are not mirrored (%d): %s",
			len(names), reportText(strings.Join(names, ", "))))
	}
}

// pairPartitions returns the source of every partition, or an error if a topic cannot match its
// source.
func pairPartitions(meta *sourceMetadata, topics []*multiraftv1.MirroredTopic) (all []comparison, err error) {
	for _, t := range topics {
		source, err := meta.sourceOf(t)
		diverged := slices.IndexFunc(t.GetFaults(), (*multiraftv1.MirrorFault).GetDiverged)
		switch {
		case err != nil:
		case diverged >= 0:
			err = &convert.DivergedError{Offset: t.GetFaults()[diverged].GetFromOffset()}
		case int(t.GetPartitions()) > len(source.leaders):
			err = errExtraPartitions
		case int(t.GetPartitions()) < len(source.leaders):
			err = errors.New("the copier has not added the source's new partitions yet")
		}
		if err != nil {
			return nil, fmt.Errorf("topic %s: %w", t.GetName(), err)
		}

		for _, partition := range partitionsOf(source) {
			all = append(all, comparison{source: partition, topicID: t.GetTopicId()})
		}
	}
	return all, nil
}

func (c comparison) localPartition() convert.Partition {
	return convert.Partition{TopicID: c.topicID, Index: uint32(c.source.partition)}
}

// readSourceEnds starts a new quiet period if a high watermark has changed.
func (p *promotion) readSourceEnds(ctx context.Context, partitions []comparison) error {
	sources := make([]sourcePartition, len(partitions))
	for i, c := range partitions {
		sources[i] = c.source
	}

	listed, err := p.source.listOffsets(ctx, highWatermark, sources...)
	if err != nil {
		return err
	}

	ends := map[convert.Partition]int64{}
	for _, c := range partitions {
		end := listed[c.source.topicPartition]
		ends[c.localPartition()] = end
		if previous, ok := p.sourceEnds[c.localPartition()]; ok && end != previous && err == nil {
			err = fmt.Errorf("topic %s is still being written at the source; stop its producers", c.source.topic)
		}
	}

	if !maps.Equal(ends, p.sourceEnds) {
		p.sourceEnds = ends
		p.cuts = nil
		p.quietSince = time.Now()
		p.progressAt = p.quietSince
	}
	return err
}

// verifyCopy sets p.cuts if the copy is complete.
func (p *promotion) verifyCopy(
	ctx context.Context, topics []*multiraftv1.MirroredTopic, partitions []comparison, batchBytesMax uint32,
) error {
	cuts, err := readLocalEnds(ctx, p.local, topics)
	if err != nil {
		return err
	}

	var lag int64
	for i, cut := range cuts {
		for index, end := range cut.GetOffsets() {
			sourceEnd := p.sourceEnds[convert.Partition{TopicID: cut.GetTopicId(), Index: uint32(index)}]
			lag += sourceEnd - end
			if end != sourceEnd && err == nil {
				err = fmt.Errorf("%v ends at offset %d here and at %d at the source; "+
					"the copier must be running, and open transactions at the source must end",
					topicPartition{topics[i].GetName(), int32(index)}, end, sourceEnd)
			}
		}
	}

	if lag != p.lag {
		p.lag = lag
		p.progressAt = time.Now()
	}
	if err != nil {
		return err
	}

	if err := p.compareAll(ctx, partitions, batchBytesMax); err != nil {
		return err
	}
	p.cuts = cuts
	p.progressAt = time.Now()
	return nil
}

// copyFinalOffsets lets an application start here as soon as Promote returns. It copies the
// consumer groups that a copier has reported. Without current reports, the --group filter of a
// topic's copier is unknown, so that topic also gets the offsets of all groups that exist here.
func (p *promotion) copyFinalOffsets(
	ctx context.Context, topics []*multiraftv1.MirroredTopic, reported []*multiraftv1.MirrorGroupReport,
) error {
	listCtx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()

	existing, err := p.local.ListConsumerGroups(listCtx)
	if err != nil {
		return err
	}

	topicIDs := map[string]uint64{}
	lacksReport := map[string]bool{}
	for _, t := range topics {
		topicIDs[t.GetName()] = t.GetTopicId()
		if !HasCurrentReport(t) || len(reported) == 0 {
			lacksReport[t.GetName()] = true
		}
	}

	isFallback := map[string]bool{}
	for _, g := range existing {
		isFallback[g.GetGroup()] = len(lacksReport) > 0
	}

	isReported := map[string]bool{}
	for _, g := range reported {
		isReported[g.GetGroup()] = true
	}

	groups, err := p.source.consumerGroups(ctx, func(name string) bool { return isReported[name] || isFallback[name] })
	if err != nil {
		return err
	}

	for i, g := range groups {
		if !isReported[g.name] {
			groups[i].offsets = slices.DeleteFunc(g.offsets, func(o committedOffset) bool {
				return !lacksReport[o.topic]
			})
		}
	}

	final := &convert.Checkpoint{Offsets: offsetsByGroup(groups, topicIDs), HighWatermarks: p.sourceEnds}
	stored := storeOffsets(ctx, p.local, final, func(at convert.Partition) convert.Progress {
		return convert.Progress{End: p.sourceEnds[at]}
	})
	for _, g := range groups {
		if err := errors.Join(g.err, stored[g.name].err); err != nil {
			return fmt.Errorf("copy the offsets of consumer group %q: %w", g.name, err)
		}
	}
	return nil
}
