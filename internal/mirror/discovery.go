package mirror

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"time"

	"github.com/multiraftd/multiraftd/client"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// settingsInterval is how often settings are copied, and failed topics are tried again. A new topic
// or partition does not wait for it.
const settingsInterval = 30 * time.Second

// discovery creates and alters topics so that they match the source.
type discovery struct {
	*Clusters
	topics   Filter
	existing bool
	logger   *slog.Logger

	settingsCopiedAt time.Time
	failures         map[string]failure // by topic name
	// hasFollowed holds the topics that this copier has seen following. It keeps the option
	// existing from undoing their promotion.
	hasFollowed map[uint64]bool
}

// topicPair is a source topic and its counterpart in this cluster.
type topicPair struct {
	source   *sourceTopic
	mirrored *multiraftv1.MirroredTopic // nil unless the topic is following or promoted
	local    *multiraftv1.TopicSummary  // nil if the topic does not exist
}

// update applies the source's changes, and returns the resulting mirrors. It records the errors of
// single topics in d.failures.
func (d *discovery) update(
	ctx context.Context, meta *sourceMetadata, mirrors *multiraftv1.ListMirrorsResponse,
) (*multiraftv1.ListMirrorsResponse, error) {
	maps.DeleteFunc(d.failures, func(name string, _ failure) bool { return meta.topics[name] == nil })
	includesSettings := time.Since(d.settingsCopiedAt) >= settingsInterval
	pairs := d.selectTopics(meta, mirrors, includesSettings)
	if len(pairs) == 0 {
		return mirrors, nil
	}
	if err := d.addLocalTopics(ctx, pairs); err != nil {
		return nil, err
	}

	errs := forEach(ctx, pairs, func(ctx context.Context, _ int, p *topicPair) error {
		return d.updateTopic(ctx, meta, mirrors, p)
	})
	for i, p := range pairs {
		// Comparing a topic can take longer than one request, and has its own concurrency.
		if errors.Is(errs[i], errTopicExists) && d.existing {
			errs[i] = d.followWithExisting(ctx, meta, mirrors, p)
		}
		d.failures[p.source.name] = d.failures[p.source.name].after(errs[i])
	}

	if includesSettings {
		d.settingsCopiedAt = time.Now()
	}
	return d.listMirrors(ctx)
}

// markFollowing records that t follows this source. Another copier may have created it just now.
func (d *discovery) markFollowing(t *multiraftv1.MirroredTopic) {
	d.hasFollowed[t.GetTopicId()] = true
	if err := d.failures[t.GetName()].err; errors.Is(err, errTopicExists) || errors.Is(err, client.TopicExists) {
		delete(d.failures, t.GetName())
	}
}

// selectTopics returns the topics that may need a change.
func (d *discovery) selectTopics(
	meta *sourceMetadata, mirrors *multiraftv1.ListMirrorsResponse, includesSettings bool,
) (pairs []*topicPair) {
	byName := map[string]*multiraftv1.MirroredTopic{}
	for _, t := range mirrors.GetTopics() {
		byName[t.GetName()] = t
	}

	for _, name := range slices.Sorted(maps.Keys(meta.topics)) {
		p := &topicPair{source: meta.topics[name], mirrored: byName[name]}
		isFinished := p.mirrored.GetPromoted() && p.mirrored.GetSource().GetClusterId() == meta.clusterID &&
			(!d.existing || d.hasFollowed[p.mirrored.GetTopicId()])
		hasGrown := int(p.mirrored.GetPartitions()) < len(p.source.leaders)

		switch {
		case isFinished || !d.topics.Matches(name):
			delete(d.failures, name)
		case includesSettings || hasGrown && !d.failures[name].isDue():
			pairs = append(pairs, p)
		}
	}
	return pairs
}

func (d *discovery) addLocalTopics(ctx context.Context, pairs []*topicPair) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()

	all, err := d.local.ListTopicsFromLeader(ctx)
	if err != nil {
		return err
	}

	byName := map[string]*multiraftv1.TopicSummary{}
	for _, t := range all {
		byName[t.GetName()] = t
	}
	for _, p := range pairs {
		p.local = byName[p.source.name]
	}
	return nil
}

func (d *discovery) updateTopic(
	ctx context.Context, meta *sourceMetadata, cluster *multiraftv1.ListMirrorsResponse, p *topicPair,
) error {
	switch {
	case p.source.err != nil:
		return fmt.Errorf("describe the source topic: %w", p.source.err)
	case p.local == nil:
		return d.createTopic(ctx, meta, cluster, p.source)
	case p.mirrored.GetTopicId() != p.local.GetTopicId() || p.mirrored.GetPromoted():
		return errTopicExists
	}

	_, err := meta.sourceOf(p.mirrored)
	if errors.Is(err, errSourceTopicRecreated) {
		return nil // the partitions report this error
	}
	if err != nil {
		return err
	}
	return d.alterTopic(ctx, cluster, p)
}

func (d *discovery) wantedSettings(
	ctx context.Context, cluster *multiraftv1.ListMirrorsResponse, topic string,
) (map[string]string, error) {
	described, err := d.source.describeSettings(ctx, topic)
	if err != nil {
		return nil, err
	}
	return settingsToCopy(described, cluster)
}

func (d *discovery) createTopic(
	ctx context.Context, meta *sourceMetadata, cluster *multiraftv1.ListMirrorsResponse, source *sourceTopic,
) error {
	settings, err := d.wantedSettings(ctx, cluster, source.name)
	if err != nil {
		return err
	}

	partitions := partitionsOf(source)
	starts, err := d.source.listOffsets(ctx, logStart, partitions...)
	if err != nil {
		return err
	}

	t := client.NewTopic{
		Name:       source.name,
		Partitions: uint32(len(partitions)),
		Replicas:   cluster.GetDefaultReplicas(),
		Settings:   settings,
	}
	for _, p := range partitions {
		t.FirstOffsets = append(t.FirstOffsets, starts[p.topicPartition])
	}

	if err := d.local.Mirrors().CreateTopic(ctx, t, meta.identify(source)); err != nil {
		return err
	}
	d.logger.Info("created mirrored topic", "topic", t.Name, "partitions", t.Partitions)
	return nil
}

func (d *discovery) alterTopic(ctx context.Context, cluster *multiraftv1.ListMirrorsResponse, p *topicPair) error {
	name := p.source.name
	if count := uint32(len(p.source.leaders)); count > p.local.GetPartitions() {
		if _, _, err := d.local.AddPartitions(ctx, name, count); err != nil {
			return err
		}
		d.logger.Info("added partitions", "topic", name, "partitions", count)
	}

	wanted, err := d.wantedSettings(ctx, cluster, name)
	if err != nil {
		return err
	}

	changed := changedSettings(wanted, p.local.GetSettings())
	if len(changed) == 0 {
		return nil
	}
	if _, err := d.local.AlterTopicWith(ctx, name, client.TopicChange{Settings: changed}); err != nil {
		return err
	}
	d.logger.Info("copied settings", "topic", name, "settings", changed)
	return nil
}

// followWithExisting makes an existing topic follow the source, if the source continues its log.
func (d *discovery) followWithExisting(
	ctx context.Context, meta *sourceMetadata, cluster *multiraftv1.ListMirrorsResponse, p *topicPair,
) error {
	if int(p.local.GetPartitions()) > len(p.source.leaders) {
		return errExtraPartitions
	}

	var all []comparison
	for i := range int(p.local.GetPartitions()) {
		all = append(all, comparison{source: p.source.partition(i), topicID: p.local.GetTopicId(), needsMatch: true})
	}
	if err := d.compareAll(ctx, all, cluster.GetBatchBytesMax()); err != nil {
		return err
	}

	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()

	if err := d.local.Mirrors().Start(ctx, p.local.GetTopicId(), meta.identify(p.source)); err != nil {
		return err
	}
	d.logger.Info("existing topic now follows the source", "topic", p.source.name)
	return d.alterTopic(ctx, cluster, p)
}
