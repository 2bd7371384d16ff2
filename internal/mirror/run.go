package mirror

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/internal/mirror/convert"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// roundInterval is how often the copier looks for new topics, copies offsets and reports.
const roundInterval = 5 * time.Second

// RunConfig configures the copier.
type RunConfig struct {
	Topics, Groups Filter
	// Existing makes a topic that already exists here follow the source, if the source continues
	// its log.
	Existing       bool
	BytesPerSecond int // 0 means no limit
	Logger         *slog.Logger
}

// Run copies topics and committed offsets until ctx ends, and then returns nil. It returns an error
// if a cluster cannot be used at the start, or if this cluster is replaced by another. It reports
// and retries all other errors.
func Run(ctx context.Context, clusters *Clusters, cfg RunConfig) error {
	meta, mirrors, err := clusters.describeBoth(ctx)
	if err != nil {
		return err
	}
	cfg.Logger.Info("connected to the source", "cluster_id", meta.clusterID)

	ctx, cancel := context.WithCancel(ctx)
	c := newCopier(ctx, clusters, cfg, int(mirrors.GetBatchBytesMax()))
	c.sourceClusterID = meta.clusterID
	var reporting sync.WaitGroup
	reporting.Go(func() { c.reporter.run(ctx) })

	err = c.runRounds(ctx)

	cancel()
	reporting.Wait()
	c.pool.goroutines.Wait()
	c.pool.pipeline.wait()
	return err
}

// copier holds the state of the goroutine that runs the rounds.
type copier struct {
	*Clusters
	cfg             RunConfig
	sourceClusterID string // as of the start
	discovery       discovery
	pool            copierPool
	checkpointer    checkpointer
	reporter        *reporter
	last            roundResult

	loggedShareGroups string
}

// roundResult is the immutable input of the reporter.
type roundResult struct {
	topics topicSet
	// topicFailures holds the errors in altering mirrored topics, and skipped those of the other
	// selected topics. Both are keyed by name.
	topicFailures, skipped map[string]failure
	groups                 []*multiraftv1.MirrorGroupReport
	failure                failure
	finishedAt             time.Time
}

func newCopier(ctx context.Context, clusters *Clusters, cfg RunConfig, batchBytesMax int) *copier {
	return &copier{
		Clusters: clusters,
		cfg:      cfg,
		discovery: discovery{
			Clusters:    clusters,
			topics:      cfg.Topics,
			existing:    cfg.Existing,
			logger:      cfg.Logger,
			failures:    map[string]failure{},
			hasFollowed: map[uint64]bool{},
		},
		pool:         copierPool{pipeline: newPipeline(ctx, clusters, cfg.BytesPerSecond, batchBytesMax)},
		checkpointer: checkpointer{local: clusters.local, appliedAt: time.Now()},
		reporter:     newReporter(clusters.local, cfg.Logger),
	}
}

func (c *copier) runRounds(ctx context.Context) error {
	for {
		start := time.Now()
		c.last.groups = nil
		err := c.runRound(ctx)
		if errors.Is(err, client.WrongCluster) {
			return err
		}

		c.last.failure = c.last.failure.after(err)
		c.last.finishedAt = time.Now()
		c.reporter.publish(c.last)
		if !sleep(ctx, roundInterval-time.Since(start)) {
			return nil
		}
	}
}

// sourceReading holds what a round reads from the source, in the order of reading. The topics are
// discovered before the high watermarks, which must cover the output for the offsets in any topic.
type sourceReading struct {
	logStarts      map[convert.Partition]int64
	groups         []sourceGroup
	groupsErr      error
	highWatermarks map[topicPartition]int64
}

func (c *copier) runRound(ctx context.Context) error {
	// If the source is down, fail before the other requests time out one after another.
	if _, err := c.source.metadata(ctx, 0); err != nil {
		return errors.Join(err, c.dropFinishedTopics(ctx))
	}

	var r sourceReading
	starts, startsErr := c.source.listOffsets(ctx, logStart, c.last.topics.sourcePartitions()...)
	r.logStarts = c.last.topics.byTopicID(starts)
	r.groups, r.groupsErr = c.readGroups(ctx)

	if err := c.updateTopics(ctx); err != nil {
		return err
	}

	topics := c.last.topics
	ends, endsErr := c.source.listOffsets(ctx, highWatermark, topics.sourcePartitions()...)
	r.highWatermarks = ends
	for _, t := range topics {
		t.observeSourceBounds(starts, ends)
	}

	latest := newCheckpoint(&r, &c.last)
	err := c.checkpointer.advance(ctx, latest, topics)
	c.last.groups = c.checkpointer.groups.buildReports(r.groups, latest.Offsets)
	return cmp.Or(r.groupsErr, endsErr, startsErr, err)
}

func (c *copier) readGroups(ctx context.Context) ([]sourceGroup, error) {
	listed, err := c.source.listGroups(ctx, c.cfg.Groups.Matches)
	if err != nil {
		return nil, err
	}

	c.logShareGroups(listed)
	return c.source.readConsumerGroups(ctx, listed)
}

// updateTopics makes this cluster's topics and the running partition copiers match the source.
func (c *copier) updateTopics(ctx context.Context) error {
	meta, mirrors, err := c.describeBoth(ctx)
	if err != nil {
		return err
	}
	if meta.clusterID != c.sourceClusterID {
		return errors.Join(errOtherCluster, c.dropFinishedTopics(ctx))
	}

	mirrors, err = c.discovery.update(ctx, meta, mirrors)
	if err != nil {
		return err
	}

	c.setTopics(ctx, meta, mirrors)
	return nil
}

// dropFinishedTopics stops copying the topics that were promoted or deleted while the source is
// lost.
func (c *copier) dropFinishedTopics(ctx context.Context) error {
	mirrors, err := c.listMirrors(ctx)
	if err == nil {
		c.setTopics(ctx, &sourceMetadata{}, mirrors)
	}
	return err
}

func (c *copier) setTopics(ctx context.Context, meta *sourceMetadata, mirrors *multiraftv1.ListMirrorsResponse) {
	c.last.topics = topicSet{}
	isMirrored := map[string]bool{}
	for _, m := range mirrors.GetTopics() {
		if m.GetSource().GetClusterId() != c.sourceClusterID || !c.cfg.Topics.Matches(m.GetName()) {
			continue
		}

		t := &mirroredTopic{MirroredTopic: m}
		t.source, t.sourceErr = meta.sourceOf(m)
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

	c.pool.update(ctx, c.last.topics, mirrors.GetRecovery())
}
