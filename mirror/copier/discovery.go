package copier

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/mirror/clusters"
	"github.com/multiraftd/multiraftd/mirror/internal/bounded"
	"github.com/multiraftd/multiraftd/mirror/source"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// SettingsInterval is how often settings are copied, and failed topics are tried again. A new topic
// or partition does not wait for it.
const SettingsInterval = 30 * time.Second

// excludedTopicsMax limits the excluded topics that a copier reports.
const excludedTopicsMax = 1000

// discovery creates and alters topics so that they match the source.
type discovery struct {
	*clusters.Pair
	topics    clusters.Filter
	selection *multiraftv1.MirrorSelection
	existing  bool
	logger    *slog.Logger

	settingsCopiedAt time.Time
	failures         map[string]failure // by topic name
	// hasFollowed holds the topics that this copier has seen following. It keeps the option
	// existing from undoing their promotion.
	hasFollowed map[uint64]bool
	// hasSelection holds the topics with which this copier has stored its selection. It does so only
	// once, so that two copiers do not take turns.
	hasSelection map[uint64]bool
	unsupported  map[string][]string // clusters.TopicSettings.Unsupported, by topic name
	excluded     []string            // the source topics that the user may expect, but that are left out
}

// topicPair is a source topic and its counterpart in this cluster.
type topicPair struct {
	source   *source.Topic
	mirrored *multiraftv1.MirroredTopic // nil unless the topic is following or promoted
	local    *multiraftv1.TopicSummary  // nil if the topic does not exist
	// settings is nil until the settings of the source topic have been read.
	settings *clusters.TopicSettings
}

// update applies the source's changes, and returns the resulting mirrors. It records the errors of
// single topics in d.failures.
func (d *discovery) update(
	ctx context.Context, meta *source.Metadata, mirrors *multiraftv1.ListMirrorsResponse,
) (*multiraftv1.ListMirrorsResponse, error) {
	maps.DeleteFunc(d.failures, func(name string, _ failure) bool { return meta.Topics[name] == nil })
	maps.DeleteFunc(d.unsupported, func(name string, _ []string) bool { return meta.Topics[name] == nil })
	includesSettings := time.Since(d.settingsCopiedAt) >= SettingsInterval
	pairs := d.selectTopics(meta, mirrors, includesSettings)
	if len(pairs) == 0 {
		return mirrors, nil
	}
	if err := d.addLocalTopics(ctx, pairs); err != nil {
		return nil, err
	}

	pairs, err := d.followSchemasFirst(ctx, meta, mirrors, pairs)
	if err != nil {
		return nil, err
	}

	errs := bounded.ForEach(ctx, pairs, func(ctx context.Context, _ int, p *topicPair) error {
		return d.updateTopic(ctx, meta, mirrors, p)
	})
	for i, p := range pairs {
		// Comparing a topic can take longer than one request, and has its own concurrency.
		if errors.Is(errs[i], clusters.ErrTopicExists) && d.existing {
			errs[i] = d.followWithExisting(ctx, meta, mirrors, p)
		}
		if errs[i] == nil && p.mirrored != nil {
			d.hasSelection[p.mirrored.GetTopicId()] = true
		}
		if p.settings != nil {
			d.unsupported[p.source.Name] = p.settings.Unsupported
		}
		d.failures[p.source.Name] = d.failures[p.source.Name].after(errs[i])
	}

	if includesSettings {
		d.settingsCopiedAt = time.Now()
	}
	return d.ListMirrors(ctx)
}

// followSchemasFirst starts to mirror the topic of the schemas, if it is among the pairs and does not
// follow yet. It returns the remaining pairs. After an error, no other topic may be mirrored.
func (d *discovery) followSchemasFirst(
	ctx context.Context, meta *source.Metadata, mirrors *multiraftv1.ListMirrorsResponse, pairs []*topicPair,
) ([]*topicPair, error) {
	i := slices.IndexFunc(pairs, func(p *topicPair) bool {
		return p.source.Name == source.SchemasTopic && (p.mirrored == nil || p.mirrored.GetPromoted())
	})
	if i < 0 {
		return pairs, nil
	}

	updateCtx, cancel := context.WithTimeout(ctx, bounded.RequestTimeout)
	defer cancel()

	err := d.updateTopic(updateCtx, meta, mirrors, pairs[i])
	if errors.Is(err, clusters.ErrTopicExists) {
		if !d.existing {
			// The admission has found no such topic, so another copier may have created it since.
			return nil, errors.New("topic _schemas was created in this cluster during the check")
		}
		err = d.followWithExisting(ctx, meta, mirrors, pairs[i])
	}

	if err != nil && clusters.Diagnose(err).NeedsOperator {
		return nil, clusters.SchemasObstacle(err)
	}
	return slices.Delete(pairs, i, i+1), err
}

// markFollowing records that t follows this source. Another copier may have created it just now.
func (d *discovery) markFollowing(t *multiraftv1.MirroredTopic) {
	d.hasFollowed[t.GetTopicId()] = true
	err := d.failures[t.GetName()].err
	if errors.Is(err, clusters.ErrTopicExists) || errors.Is(err, client.TopicExists) {
		delete(d.failures, t.GetName())
	}
}

// selectTopics returns the topics that may need a change.
func (d *discovery) selectTopics(
	meta *source.Metadata, mirrors *multiraftv1.ListMirrorsResponse, includesSettings bool,
) (pairs []*topicPair) {
	byName := map[string]*multiraftv1.MirroredTopic{}
	for _, t := range mirrors.GetTopics() {
		byName[t.GetName()] = t
	}

	d.excluded = nil
	for _, name := range slices.Sorted(maps.Keys(meta.Topics)) {
		p := &topicPair{source: meta.Topics[name], mirrored: byName[name]}
		isFinished := p.mirrored.GetPromoted() && p.mirrored.GetSource().GetClusterId() == meta.ClusterID &&
			(!d.existing || d.hasFollowed[p.mirrored.GetTopicId()])
		hasGrown := int(p.mirrored.GetPartitions()) < len(p.source.Leaders)

		isSelected := d.topics.Selects(meta, name, p.mirrored != nil)
		if !isSelected && d.topics.Includes(name) && len(d.excluded) < excludedTopicsMax {
			d.excluded = append(d.excluded, clusters.ReportText(name))
		}

		// A topic that has just begun to follow must not run with its old settings for long.
		isNew := p.mirrored != nil && !p.mirrored.GetPromoted() &&
			time.Since(time.UnixMilli(p.mirrored.GetStartMs())) < 2*RoundInterval
		switch {
		case isFinished || !isSelected:
			delete(d.failures, name)
		case includesSettings || isNew || hasGrown && !d.failures[name].isDue():
			pairs = append(pairs, p)
		}
	}
	return pairs
}

func (d *discovery) addLocalTopics(ctx context.Context, pairs []*topicPair) error {
	ctx, cancel := context.WithTimeout(ctx, bounded.RequestTimeout)
	defer cancel()

	all, err := d.Local.ListTopicsFromLeader(ctx)
	if err != nil {
		return err
	}

	byName := map[string]*multiraftv1.TopicSummary{}
	for _, t := range all {
		byName[t.GetName()] = t
	}
	for _, p := range pairs {
		p.local = byName[p.source.Name]
	}
	return nil
}

func (d *discovery) updateTopic(
	ctx context.Context, meta *source.Metadata, cluster *multiraftv1.ListMirrorsResponse, p *topicPair,
) error {
	switch {
	case p.source.Err != nil:
		return fmt.Errorf("describe the source topic: %w", p.source.Err)
	case p.local == nil:
		return d.createTopic(ctx, meta, cluster, p.source)
	case p.mirrored.GetTopicId() != p.local.GetTopicId() || p.mirrored.GetPromoted():
		return clusters.ErrTopicExists
	}

	_, err := meta.SourceOf(p.mirrored)
	if errors.Is(err, source.ErrTopicRecreated) {
		return nil // the partitions report this error
	}
	if err != nil {
		return err
	}

	stored := p.mirrored.GetSource().GetSelection()
	if !proto.Equal(stored, d.selection) && (stored == nil || !d.hasSelection[p.mirrored.GetTopicId()]) {
		req := &multiraftv1.StartMirrorRequest{
			TopicId:         p.mirrored.GetTopicId(),
			Source:          proto.CloneOf(p.mirrored.GetSource()),
			OnlyIfFollowing: true,
		}

		req.Source.Selection = d.selection
		if err := d.Local.Mirrors().StartWith(ctx, req); err != nil {
			return err
		}
	}
	return d.alterTopic(ctx, cluster, p)
}

func (d *discovery) createTopic(
	ctx context.Context, meta *source.Metadata, cluster *multiraftv1.ListMirrorsResponse, from *source.Topic,
) error {
	t, err := d.PlanTopic(ctx, cluster, from)
	if err != nil {
		return err
	}

	if err := d.Local.Mirrors().CreateTopic(ctx, t, meta.Identify(from, d.selection)); err != nil {
		return err
	}
	d.logger.Info("created mirrored topic", "topic", t.Name, "partitions", t.Partitions)
	return nil
}

func (d *discovery) alterTopic(ctx context.Context, cluster *multiraftv1.ListMirrorsResponse, p *topicPair) error {
	name, id := p.source.Name, p.local.GetTopicId()
	if count := uint32(len(p.source.Leaders)); count > p.local.GetPartitions() {
		if err := d.Local.Mirrors().AddPartitions(ctx, id, count); err != nil {
			return err
		}
		d.logger.Info("added partitions", "topic", name, "partitions", count)
	}

	wanted, err := d.WantedSettings(ctx, name, cluster)
	if err != nil {
		return err
	}

	p.settings = &wanted
	change := wanted.ChangeFrom(p.local.GetSettings(), p.local.GetCompacting())
	if err := d.CopySettings(ctx, id, change); err != nil || len(change.Names) == 0 {
		return err
	}
	d.logger.Info("copied settings", "topic", name, "settings", change.Values, "compaction", change.IsCompacting)
	return nil
}

// followWithExisting makes an existing topic follow the source, if the source continues its log.
func (d *discovery) followWithExisting(
	ctx context.Context, meta *source.Metadata, cluster *multiraftv1.ListMirrorsResponse, p *topicPair,
) error {
	if isFinal, err := d.isPromotionFinal(ctx, meta, p); isFinal || err != nil {
		return err
	}
	if int(p.local.GetPartitions()) > len(p.source.Leaders) {
		return clusters.ErrExtraPartitions
	}

	partitions := source.PartitionsOf(p.source)[:p.local.GetPartitions()]
	ends := make([]int64, len(partitions))
	compare := func(ctx context.Context, i int, s source.LedPartition) error {
		c := clusters.NewComparison(p.mirrored, s, clusters.LimitsOf(cluster))
		c.TopicID, c.NeedsMatch = p.local.GetTopicId(), true
		result, err := d.Compare(ctx, c)
		if err != nil {
			return fmt.Errorf("compare %v with the source: %w", s.TopicPartition, err)
		}

		ends[i] = result.End
		return nil
	}
	if err := cmp.Or(bounded.ForEachWithin(ctx, clusters.ComparisonTimeout, partitions, compare)...); err != nil {
		return err
	}

	ctx, cancel := context.WithTimeout(ctx, bounded.RequestTimeout)
	defer cancel()

	if err := d.startUnusedPartitions(ctx, p, ends); err != nil {
		return err
	}
	req := &multiraftv1.StartMirrorRequest{TopicId: p.local.GetTopicId(), Source: meta.Identify(p.source, d.selection)}
	if err := d.Local.Mirrors().StartWith(ctx, req); err != nil {
		return err
	}
	d.logger.Info("existing topic now follows the source", "topic", p.source.Name)

	// Until this call returns, the metadata leader may still take the topic for promoted.
	if _, err := d.ListMirrors(ctx); err != nil {
		return err
	}
	return d.alterTopic(ctx, cluster, p)
}

// isPromotionFinal reports whether the topic was promoted from this source, and the applications have
// not returned there since. They have after mrctl mirror back, or after a later promotion at the source.
func (d *discovery) isPromotionFinal(ctx context.Context, meta *source.Metadata, p *topicPair) (bool, error) {
	t := p.mirrored
	if !t.GetPromoted() || t.GetReturned() || t.GetSource().GetClusterId() != meta.ClusterID {
		return false, nil
	}

	sourceMillis, err := d.Source.PromotedMillis(ctx, p.source.Name)
	return sourceMillis <= t.GetPromotedMs(), err
}

// startUnusedPartitions lets the partitions of a pre-created topic start where the source's do, as
// those of a new topic would. The source's earlier deletions are then not missed records.
func (d *discovery) startUnusedPartitions(ctx context.Context, p *topicPair, ends []int64) error {
	if p.mirrored != nil || !slices.Contains(ends, 0) {
		return nil
	}

	partitions := source.PartitionsOf(p.source)[:len(ends)]
	starts, err := d.Source.ListOffsets(ctx, source.LogStart, partitions...)
	if err != nil {
		return err
	}

	return cmp.Or(bounded.ForEach(ctx, partitions, func(ctx context.Context, i int, at source.LedPartition) error {
		if start := starts[at.TopicPartition]; ends[i] == 0 && start > 0 {
			return d.AppendGap(ctx, p.local.GetTopicId(), uint32(i), 0, start)
		}
		return nil
	})...)
}
