package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/multiraftd/multiraftd/internal/copyplan"
	"github.com/multiraftd/multiraftd/internal/safety"
	"github.com/multiraftd/multiraftd/mirror/clusters"
	"github.com/multiraftd/multiraftd/mirror/internal/bounded"
	"github.com/multiraftd/multiraftd/mirror/source"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/raftcore/share"
)

// CheckResult counts the selected parts of the source, and lists what would not carry over.
type CheckResult struct {
	Topics         int      `json:"topics"`
	Partitions     int      `json:"partitions"`
	Groups         int      `json:"groups"`
	Queues         int      `json:"queues"`
	ExcludedTopics []string `json:"excluded_topics"`
	Findings
}

type checker struct {
	*clusters.Pair
	meta         *source.Metadata
	mirrors      *multiraftv1.ListMirrorsResponse
	result       CheckResult
	omissions    clusters.Omissions
	scanDeadline time.Time
}

// CheckConfig configures Check.
type CheckConfig struct {
	Topics, Groups clusters.Filter
	Omissions      clusters.Omissions
	// ScanTime limits the search for records above the size limits. 0 skips the search.
	ScanTime time.Duration
}

// Check inspects the selected topics and consumer groups, and the ACLs. It changes neither cluster.
func Check(ctx context.Context, pair *clusters.Pair, cfg CheckConfig) (*CheckResult, error) {
	meta, mirrors, err := pair.DescribeBoth(ctx)
	if err != nil {
		return nil, err
	}

	cfg.Topics = cfg.Omissions.ApplyTo(cfg.Topics)
	c := &checker{Pair: pair, meta: meta, mirrors: mirrors, omissions: cfg.Omissions}
	c.result = CheckResult{ExcludedTopics: []string{}, Findings: newFindings()}
	if cfg.ScanTime > 0 {
		c.scanDeadline = time.Now().Add(cfg.ScanTime)
	}

	topics, mirrored := c.selectTopics(cfg.Topics)
	if err := c.checkTopics(ctx, topics); err != nil {
		return nil, err
	}

	c.result.addRisks(newInspector(pair, cfg.Groups, cfg.Omissions, 0).inspect(ctx, meta, mirrors, mirrored).risks())
	if err := c.checkGroups(ctx, cfg.Topics, cfg.Groups); err != nil {
		c.result.addError("consumer groups", err)
	}

	c.checkCluster(ctx, topics)
	c.checkPlan(ctx, cfg.Topics, cfg.Groups)
	c.checkACLs(ctx)
	return &c.result, ctx.Err()
}

func listLocalTopics(ctx context.Context, c *clusters.Pair) ([]*multiraftv1.TopicSummary, error) {
	ctx, cancel := context.WithTimeout(ctx, bounded.RequestTimeout)
	defer cancel()

	return c.Local.ListTopicsFromLeader(ctx)
}

// selectTopics returns the source topics that a copier with the same filter would copy, and the
// selected mirrors.
func (c *checker) selectTopics(filter clusters.Filter) (topics []*source.Topic, mirrored []*multiraftv1.MirroredTopic) {
	isMirrored := map[string]bool{}
	for _, t := range c.mirrors.GetTopics() {
		isMirrored[t.GetName()] = true
		isRelated := t.GetSource().GetClusterId() == c.meta.ClusterID || c.meta.Topics[t.GetName()] != nil
		if isRelated && filter.Matches(t.GetName()) {
			mirrored = append(mirrored, t)
		}
	}

	for _, name := range slices.Sorted(maps.Keys(c.meta.Topics)) {
		switch {
		case filter.Selects(c.meta, name, isMirrored[name]):
			topics = append(topics, c.meta.Topics[name])
		case filter.Includes(name):
			c.result.ExcludedTopics = append(c.result.ExcludedTopics, name)
		}
	}

	if len(c.result.ExcludedTopics) > 0 {
		c.result.addNote("topics", "excluded: "+clusters.SummarizeNames(c.result.ExcludedTopics),
			"to copy a topic that is excluded by default, give its exact name with --topic. "+
				"Add --topic '.*' to keep the other topics selected")
	}
	return topics, mirrored
}

func (c *checker) checkTopics(ctx context.Context, topics []*source.Topic) error {
	local, err := listLocalTopics(ctx, c.Pair)
	if err != nil {
		return err
	}

	total := 0
	partitionsHere := map[string]int{}
	conflicts := map[string]error{}
	for _, t := range local {
		total += int(t.GetPartitions())
		partitionsHere[t.GetName()] = int(t.GetPartitions())
		conflicts[t.GetName()] = clusters.ErrTopicExists
	}
	for _, t := range c.mirrors.GetTopics() {
		delete(conflicts, t.GetName()) // the inspection covers mirrored topics
	}

	for _, t := range topics {
		name := t.Name
		c.result.Topics++
		c.result.Partitions += len(t.Leaders)
		total += max(0, len(t.Leaders)-partitionsHere[name])
		if err := cmp.Or(t.Err, conflicts[name], metadata.ValidateTopicName(name)); err != nil {
			c.result.addError("topic "+name, withoutInternalPrefix(err))
		}
		if len(t.Leaders) > metadata.PartitionsMax {
			c.result.addProblem("topic "+name,
				fmt.Sprintf("%d partitions exceed the limit of %d", len(t.Leaders), metadata.PartitionsMax),
				"leave the topic out with --exclude-topic, and copy its records to a topic with fewer partitions")
			continue
		}

		c.checkSettings(ctx, name)
		c.checkRecords(ctx, t)
	}

	if total > metadata.ClusterPartitionsMax {
		c.result.addProblem("cluster",
			fmt.Sprintf("%d partitions would exceed the limit of %d", total, metadata.ClusterPartitionsMax),
			"select fewer topics with --topic")
	}
	if c.result.Topics == 0 {
		c.result.addNote("topics", "no topic is selected",
			"check --topic, and that the user may Describe the source's topics")
	}
	return nil
}

func (c *checker) checkGroups(ctx context.Context, topicFilter, groupFilter clusters.Filter) error {
	listed, err := c.Source.ListGroups(ctx, groupFilter.Matches)
	if err != nil {
		return err
	}

	groups, err := c.Source.ReadConsumerGroups(ctx, listed)
	if err != nil {
		return err
	}

	if err := c.meta.CoordinatorErr; err != nil {
		c.result.addError("consumer groups", err)
	}

	c.result.Groups = len(groups)
	for _, g := range groups {
		switch {
		case errors.Is(g.Err, kerr.GroupAuthorizationFailed):
			c.result.addProblem("group "+g.Name, g.Err.Error(),
				"at the source, allow the user to Describe the group, or leave it out with --exclude-group")
		case g.Err != nil:
			c.result.addProblem("group "+g.Name, c.meta.ExplainCoordinatorError(g.Err).Error(),
				safety.FixOrExcludeGroup.For(g.Name))
		}
	}

	for _, g := range listed {
		if g.Group == "" {
			c.result.addNote("consumer groups", "the offsets of the group with an empty name are not copied",
				"give its consumers a group.id")
		}
		if strings.EqualFold(g.GroupType, "streams") {
			c.result.addNote("group "+g.Group, "the offsets are copied, but the streams protocol is not supported",
				"set group.protocol=classic when you move the application")
		}
	}

	if !c.omissions.NoQueues {
		c.checkQueues(c.Source.ReadQueues(ctx, listed), topicFilter)
	}
	return nil
}

func (c *checker) checkQueues(queues []source.Queue, topics clusters.Filter) {
	for _, q := range queues {
		if q.Err == nil && !slices.ContainsFunc(slices.Collect(maps.Keys(q.Topics)), topics.Matches) {
			continue
		}

		c.result.Queues++
		config, settingsErr := share.ParseConfig(q.Settings)
		err := cmp.Or(q.Err, q.PartialErr, settingsErr)
		if name := config.DeadLetterTopic; err == nil && c.meta.Topics[name] != nil && !topics.Matches(name) {
			c.result.addNote("queue "+q.Name, "its dead-letter topic "+name+" is not selected",
				"select that topic too, or create it here")
		}
		if err != nil {
			c.result.addProblem("queue "+q.Name, err.Error(), safety.FixOrOmitQueue.For(q.Name))
		}

		for _, name := range q.WithDeadRecords {
			// The inspection covers mirrored topics.
			isMirror := func(t *multiraftv1.MirroredTopic) bool { return t.GetName() == name }
			if topics.Matches(name) && !slices.ContainsFunc(c.mirrors.GetTopics(), isMirror) {
				c.result.addRisks(clusters.RisksOfDeadRecords([]*clusters.QueuePair{{Queue: q}}, name))
			}
		}
	}
}

// checkPlan reports why the copier would refuse to start.
func (c *checker) checkPlan(ctx context.Context, topics, groups clusters.Filter) {
	plan, err := c.PlanCopy(ctx, c.meta, c.mirrors, clusters.PlanConfig{
		Omissions: c.omissions, Topics: topics.TopicsToCopy(c.meta, c.mirrors, false), Groups: groups,
		Everything: clusters.EverythingIn([]clusters.Filter{topics}, []clusters.Filter{groups}),
	})
	if err != nil {
		c.result.addError("ACLs and schemas", err)
	}

	for _, err := range plan.Obstacles {
		if o, ok := errors.AsType[*copyplan.Obstacle](err); ok {
			c.result.addProblem(string(o.Kind), o.Problem, strings.TrimPrefix(o.Error(), o.Problem+"; "))
		}
	}
}

func (c *checker) checkACLs(ctx context.Context) {
	plan, err := planACLs(ctx, c.Pair)
	switch {
	case errors.Is(err, kerr.ClusterAuthorizationFailed):
		c.result.addNote("ACLs", "not checked; the source may also hide topics and groups from this user",
			"at the source, allow the user to Describe the cluster, all topics and all groups")
	case err != nil:
		c.result.addNote("ACLs", "not checked: "+err.Error(), "compare the ACLs and users by hand")
	default:
		c.result.merge(plan.Findings)
		if len(plan.MissingUsers) > 0 {
			c.result.addNote("users",
				"Kafka does not export the passwords of "+clusters.SummarizeNames(plan.MissingUsers),
				"run the commands that mrctl mirror acls prints")
		}
	}
}
