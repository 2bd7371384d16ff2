package copier

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/internal/async"
	"github.com/multiraftd/multiraftd/internal/copyplan"
	"github.com/multiraftd/multiraftd/internal/safety"
	"github.com/multiraftd/multiraftd/mirror/clusters"
	"github.com/multiraftd/multiraftd/mirror/convert"
	"github.com/multiraftd/multiraftd/mirror/source"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// RoundInterval is how often the copier looks for new topics, copies offsets and reports.
const RoundInterval = 5 * time.Second

// Config configures the copier.
type Config struct {
	Topics, Groups clusters.Filter
	// Existing makes a topic that already exists here follow the source, if the source continues
	// its log.
	Existing       bool
	Omissions      clusters.Omissions
	BytesPerSecond int // 0 means no limit
	Logger         *slog.Logger
}

// Run copies topics, committed offsets and queues until ctx ends, and then returns nil. It returns an
// error if a cluster cannot be used at the start, or if this cluster is replaced by another. It
// returns a *copyplan.Obstacle if it finds one before it has copied anything. A later obstacle stops
// all copying while it lasts. Run reports and retries all other errors.
func Run(ctx context.Context, pair *clusters.Pair, cfg Config) error {
	meta, _, err := pair.DescribeBoth(ctx)
	if ctx.Err() != nil {
		return nil
	}
	if err != nil {
		return err
	}
	cfg.Logger.Info("connected to the source", "cluster_id", meta.ClusterID)

	cfg.Topics = cfg.Omissions.ApplyTo(cfg.Topics)
	ctx, cancel := context.WithCancel(ctx)
	c := newCopier(ctx, pair, cfg)
	c.sourceClusterID = meta.ClusterID
	var reporting sync.WaitGroup
	reporting.Go(func() { c.reporter.run(ctx) })

	err = c.runRounds(ctx)

	cancel()
	reporting.Wait()
	c.verifier.running.Wait()
	c.pool.goroutines.Wait()
	c.pool.pipeline.wait()
	return err
}

// copier holds the state of the goroutine that runs the rounds.
type copier struct {
	*clusters.Pair
	cfg             Config
	sourceClusterID string // as of the start
	admission       admission
	discovery       discovery
	pool            copierPool
	verifier        keyVerifier
	checkpointer    checkpointer
	reporter        *reporter
	last            roundResult

	// clusters.LocalGroups is read only once per SettingsInterval, because it takes a request per group.
	localGroups       clusters.LocalGroups
	localGroupsReadAt time.Time

	// isAdmitted is true while records may be copied, and wasAdmitted once that has been the case.
	isAdmitted, wasAdmitted bool
}

// roundResult is the immutable input of the reporter.
type roundResult struct {
	topics topicSet
	// topicFailures holds the errors in altering mirrored topics, and skipped those of the other
	// selected topics. Both are keyed by name.
	topicFailures, skipped map[string]failure
	excluded               []string
	unsupportedSettings    map[string][]string // by topic name
	failedQueues           []queueResult
	deadRecords            map[string]safety.Risks // by topic name
	groups                 []*multiraftv1.MirrorGroupReport
	groupPairs             clusters.GroupPairs // nil if the consumer groups could not be read
	offsetsReadAt          time.Time           // when the offsets that were last copied were read at the source
	failure                failure
	finishedAt             time.Time
}

func newCopier(ctx context.Context, pair *clusters.Pair, cfg Config) *copier {
	return &copier{
		Pair:      pair,
		cfg:       cfg,
		admission: admission{Pair: pair, cfg: cfg},
		discovery: discovery{
			Pair:         pair,
			topics:       cfg.Topics,
			selection:    &multiraftv1.MirrorSelection{Topics: cfg.Topics.ToStored(), Groups: cfg.Groups.ToStored()},
			existing:     cfg.Existing,
			logger:       cfg.Logger,
			failures:     map[string]failure{},
			hasFollowed:  map[uint64]bool{},
			hasSelection: map[uint64]bool{},
			unsupported:  map[string][]string{},
		},
		pool:         copierPool{pipeline: newPipeline(ctx, pair, cfg)},
		verifier:     keyVerifier{Pair: pair, logger: cfg.Logger},
		checkpointer: checkpointer{local: pair.Local, appliedAt: time.Now()},
		reporter:     newReporter(pair.Local, cfg.Logger),
	}
}

func (c *copier) runRounds(ctx context.Context) error {
	for {
		start := time.Now()
		c.last.groups, c.last.groupPairs = nil, nil
		err := c.runRound(ctx)
		if errors.Is(err, client.WrongCluster) || errors.Is(err, copyplan.ErrRefused) && !c.wasAdmitted {
			return err
		}

		c.last.failure = c.last.failure.after(err)
		c.last.finishedAt = time.Now()
		c.reporter.publish(c.last)
		if !async.Sleep(ctx, RoundInterval-time.Since(start)) {
			return nil
		}
	}
}

// sourceReading holds what a round reads from the source, in the order of reading. The topics are
// discovered before the high watermarks, which must cover the output for the offsets in any topic.
type sourceReading struct {
	startedAt      time.Time
	logStarts      map[convert.Partition]int64
	groups         []source.Group
	queues         []source.Queue
	groupsErr      error
	highWatermarks map[source.TopicPartition]int64
}

func (c *copier) runRound(ctx context.Context) error {
	// If the source is down, fail before the other requests time out one after another.
	meta, err := c.Source.Metadata(ctx, 0)
	if err != nil {
		return errors.Join(err, c.dropFinishedTopics(ctx))
	}

	r := sourceReading{startedAt: time.Now()}
	localErr := c.refreshLocalGroups(ctx)
	starts, startsErr := c.Source.ListOffsets(ctx, source.LogStart, c.last.topics.sourcePartitions()...)
	r.logStarts = c.last.topics.byTopicID(starts)
	listed, listErr := c.Source.ListGroups(ctx, c.cfg.Groups.Matches)
	r.groupsErr = listErr
	if listErr == nil {
		r.groups, r.groupsErr = c.readGroups(ctx, listed)
	}

	copiesQueues := listErr == nil && !c.cfg.Omissions.NoQueues
	if copiesQueues {
		r.queues = c.Source.ReadQueues(ctx, listed)
	}

	if err := c.updateTopics(ctx); err != nil {
		return err
	}

	topics := c.last.topics
	if all := topics.sourcePartitions(); len(all) > len(starts) && startsErr == nil {
		starts, startsErr = c.Source.ListOffsets(ctx, source.LogStart, all...) // for the status of new topics
	}

	ends, endsErr := c.Source.ListOffsets(ctx, source.HighWatermark, topics.sourcePartitions()...)
	r.highWatermarks = ends
	for _, t := range topics {
		t.observeSourceBounds(starts, ends)
	}

	latest := newCheckpoint(&r, &c.last)
	reached := c.checkpointer.storeReached(ctx, latest, topics)
	var queuesErr error
	if copiesQueues {
		queuesErr = c.copyQueues(ctx, r.queues, reached)
	}

	err = c.checkpointer.followDeletions(ctx, reached, latest, topics)
	c.last.groups = c.checkpointer.groups.buildReports(r.groups, latest.Offsets, latest.waitExplainer(&c.last))
	c.last.offsetsReadAt = c.checkpointer.readAt
	if r.groupsErr == nil && localErr == nil {
		c.last.groupPairs = clusters.PairGroups(topics.following(), r.groups, c.localGroups)
		localErr = c.deleteOffsets(ctx, r.groups)
	}
	return cmp.Or(r.groupsErr, endsErr, startsErr, err, queuesErr, localErr, meta.CoordinatorErr)
}

func (c *copier) refreshLocalGroups(ctx context.Context) error {
	if time.Since(c.localGroupsReadAt) < SettingsInterval {
		return nil
	}

	groups, err := c.DescribeLocalGroups(ctx, c.cfg.Groups.Matches)
	if err == nil {
		c.localGroups, c.localGroupsReadAt = groups, time.Now()
	}
	return err
}

// deleteOffsets deletes the copied offsets that the source no longer has.
func (c *copier) deleteOffsets(ctx context.Context, read []source.Group) error {
	isRead := map[string]bool{}
	for _, g := range read {
		isRead[g.Name] = true
	}

	deleted := c.last.groupPairs.DeletedAtSource()
	maps.DeleteFunc(deleted, func(name string, _ []*multiraftv1.OffsetToCommit) bool { return !isRead[name] })
	if len(deleted) == 0 {
		return nil
	}

	c.localGroupsReadAt = time.Time{}
	c.cfg.Logger.Info("deleting offsets that the source no longer has",
		"groups", clusters.SummarizeNames(slices.Collect(maps.Keys(deleted))))
	return cmp.Or(slices.Collect(maps.Values(c.CopyOffsets(ctx, deleted)))...)
}

func (c *copier) readGroups(ctx context.Context, listed []kadm.ListedGroup) ([]source.Group, error) {
	expected := c.localGroups.WithCopiedOffsets(c.last.topics.following())

	var topics []*source.Topic
	for _, t := range c.last.topics {
		if t.source != nil && !t.GetPromoted() {
			topics = append(topics, t.source)
		}
	}
	if !source.IsCheapToLookUp(len(listed), topics) {
		topics = nil // a promotion still looks
	}

	groups, err := c.Source.ReadGroupsIn(ctx, topics, listed, expected)
	for i, g := range groups {
		// A consumer group is not ready to move until all its offsets are final.
		if topics := slices.Sorted(maps.Keys(g.UnstableTopics)); len(topics) > 0 {
			groups[i].Offsets, groups[i].Err = nil, source.UnstableOffsetError(topics[0])
		}
	}
	return groups, err
}

// updateTopics makes this cluster's topics and the running partition copiers match the source.
func (c *copier) updateTopics(ctx context.Context) error {
	meta, mirrors, err := c.DescribeBoth(ctx)
	if err != nil {
		return err
	}
	if meta.ClusterID != c.sourceClusterID {
		return errors.Join(source.ErrOtherCluster, c.dropFinishedTopics(ctx))
	}

	c.pool.retentions = c.pool.retentions.changedTo(mirrors) // the update may replace them
	var updated *multiraftv1.ListMirrorsResponse
	err = c.admission.admit(ctx, meta, mirrors)
	if err == nil {
		updated, err = c.discovery.update(ctx, meta, mirrors)
	}
	if err != nil {
		c.admission.admitted = nil // the next round checks again
	}

	switch {
	case err == nil:
		c.isAdmitted, c.wasAdmitted = true, true
		c.setTopics(ctx, meta, updated)
	case errors.Is(err, copyplan.ErrRefused), !c.isAdmitted:
		c.isAdmitted = false
		c.setTopics(ctx, meta, mirrors)
	}
	return err
}

// dropFinishedTopics stops copying the topics that were promoted or deleted while the source is
// lost.
func (c *copier) dropFinishedTopics(ctx context.Context) error {
	mirrors, err := c.ListMirrors(ctx)
	if err == nil {
		c.setTopics(ctx, &source.Metadata{}, mirrors)
	}
	return err
}

func (c *copier) setTopics(ctx context.Context, meta *source.Metadata, mirrors *multiraftv1.ListMirrorsResponse) {
	previous := c.last.topics
	c.last.topics = topicSet{}
	isMirrored := map[string]bool{}
	for _, m := range mirrors.GetTopics() {
		if m.GetSource().GetClusterId() != c.sourceClusterID || !c.cfg.Topics.Matches(m.GetName()) {
			continue
		}

		t := &mirroredTopic{MirroredTopic: m}
		if before := previous[m.GetTopicId()]; before != nil && !c.isAdmitted && !m.GetPromoted() {
			t.completeAt = before.lastCompleteAt()
		}
		t.source, t.sourceErr = meta.SourceOf(m)
		c.last.topics[m.GetTopicId()] = t
		isMirrored[m.GetName()] = true
		if !m.GetPromoted() {
			c.discovery.markFollowing(m)
		}
	}

	c.last.topicFailures = map[string]failure{}
	c.last.skipped = map[string]failure{}
	for name, f := range c.discovery.failures {
		if isMirrored[name] {
			c.last.topicFailures[name] = f
		} else if f.err != nil {
			c.last.skipped[name] = f
		}
	}

	c.last.excluded = c.discovery.excluded
	if !c.cfg.Omissions.NoSettings {
		c.last.unsupportedSettings = maps.Clone(c.discovery.unsupported)
	}
	if !c.isAdmitted {
		c.pool.update(ctx, nil, mirrors)
		return
	}

	c.pool.update(ctx, c.last.topics, mirrors)
	c.verifier.startNext(ctx, c.last.topics, clusters.LimitsOf(mirrors))
}
