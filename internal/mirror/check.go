package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/internal/mirror/convert"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/settings"
)

// CheckResult counts the selected parts of the source, and lists what would not carry over.
type CheckResult struct {
	Topics     int `json:"topics"`
	Partitions int `json:"partitions"`
	Groups     int `json:"groups"`
	Findings
}

type checker struct {
	*Clusters
	meta    *sourceMetadata
	mirrors *multiraftv1.ListMirrorsResponse
	result  CheckResult
}

// Check inspects the selected topics and consumer groups, and the ACLs. It changes neither cluster,
// and reads only the oldest batch of each partition.
func Check(ctx context.Context, clusters *Clusters, topics, groups Filter) (*CheckResult, error) {
	meta, mirrors, err := clusters.describeBoth(ctx)
	if err != nil {
		return nil, err
	}

	c := &checker{clusters, meta, mirrors, CheckResult{Findings: newFindings()}}
	if err := c.checkTopics(ctx, topics); err != nil {
		return nil, err
	}
	if err := c.checkGroups(ctx, topics, groups); err != nil {
		c.result.addError("consumer groups", err)
	}

	c.checkACLs(ctx)
	return &c.result, ctx.Err()
}

func (c *Clusters) listLocalTopics(ctx context.Context) ([]*multiraftv1.TopicSummary, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()

	return c.local.ListTopicsFromLeader(ctx)
}

func (c *checker) checkTopics(ctx context.Context, filter Filter) error {
	local, err := c.listLocalTopics(ctx)
	if err != nil {
		return err
	}

	total := 0
	partitionsHere := map[string]int{}
	conflicts := map[string]error{}
	for _, t := range local {
		total += int(t.GetPartitions())
		partitionsHere[t.GetName()] = int(t.GetPartitions())
		conflicts[t.GetName()] = errTopicExists
	}
	for _, t := range c.mirrors.GetTopics() {
		_, conflicts[t.GetName()] = c.meta.sourceOf(t)
	}

	for _, name := range slices.Sorted(maps.Keys(c.meta.topics)) {
		if !filter.Matches(name) {
			continue
		}

		t := c.meta.topics[name]
		c.result.Topics++
		c.result.Partitions += len(t.leaders)
		total += max(0, len(t.leaders)-partitionsHere[name])
		if err := cmp.Or(t.err, conflicts[name], metadata.ValidateTopicName(name)); err != nil {
			c.result.addError("topic "+name, err)
		}
		if len(t.leaders) > metadata.PartitionsMax {
			c.result.addProblem("topic "+name,
				fmt.Sprintf("%d partitions exceed the limit of %d", len(t.leaders), metadata.PartitionsMax),
				"exclude the topic with --topic, and copy its records to a topic with fewer partitions")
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

func (c *checker) checkSettings(ctx context.Context, topic string) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()

	described, err := c.source.describeSettings(ctx, topic)
	if err != nil {
		c.result.addError("topic "+topic, err)
		return
	}
	c.result.merge(reviewSettings("topic "+topic, described, c.mirrors))
}

func reviewSettings(
	subject string, described []kmsg.DescribeConfigsResponseResourceConfig, cluster *multiraftv1.ListMirrorsResponse,
) (f Findings) {
	if _, err := settingsToCopy(described, cluster); err != nil {
		f.addProblem(subject, err.Error(), "change the setting at the source, or exclude the topic with --topic")
	}

	for _, d := range described {
		if d.Value == nil {
			continue
		}

		text := d.Name + "=" + *d.Value
		number, err := strconv.ParseInt(*d.Value, 10, 64)
		exceeds := func(limit uint32) bool { return err == nil && number > int64(limit) }
		s, isKnown := settings.FindByName(d.Name)

		switch {
		case d.Name == settings.MaxMessageBytes && exceeds(cluster.GetRecordBytesMax()+recordbatch.HeaderBytes):
			f.addNote(subject, fmt.Sprintf("%s allows records above this cluster's limit of %d bytes",
				text, cluster.GetRecordBytesMax()),
				"if the topic has such records, raise --record-bytes-max on all nodes, to at most 7MiB")
		case d.Source != kmsg.ConfigSourceDynamicTopicConfig:
		case !isKnown, s.Support == settings.Unsupported && *d.Value != s.Default(settings.TopicProperties{}):
			f.addNote(subject, text+" is not supported, and is omitted", "make sure that you do not depend on it")
		case d.Name == settings.MinInsyncReplicas && exceeds(cluster.GetDefaultReplicas()/2+1):
			f.addNote(subject, text+" is omitted, and is more than a majority of the replicas here",
				"raise the replication factor of the copy with mrctl topic alter")
		}
	}
	return f
}

// checkRecords converts the oldest batch of each partition, which is where old formats remain.
func (c *checker) checkRecords(ctx context.Context, t *sourceTopic) {
	partitions := partitionsOf(t)
	starts, err := c.source.listOffsets(ctx, logStart, partitions...)
	if err != nil {
		c.result.addError("topic "+t.name, err)
		return
	}

	hasTransaction := make([]bool, len(partitions))
	errs := forEach(ctx, partitions, func(ctx context.Context, i int, p sourcePartition) error {
		start := starts[p.topicPartition]
		r := c.source.fetch(ctx, 0, 1, fetchPosition{p, start})[0]
		if r.err != nil {
			return r.err
		}

		hasTransaction[i] = r.lastStableOffset >= 0 && r.lastStableOffset < r.HighWatermark
		cursor := convert.NewCursor(convert.Tail{From: start, End: start}, int(c.mirrors.GetBatchBytesMax()))
		_, err := c.convert(ctx, cursor, r.Fetched)
		return err
	})

	if err := cmp.Or(errs...); err != nil {
		c.result.addError("topic "+t.name, err)
	}
	if i := slices.Index(hasTransaction, true); i >= 0 {
		c.result.addNote("topic "+t.name, fmt.Sprintf("an open transaction in partition %d delays the copy", i),
			"if the transaction does not end, look for it with kafka-transactions.sh find-hanging")
	}
}

func (c *checker) checkGroups(ctx context.Context, topicFilter, groupFilter Filter) error {
	listed, err := c.source.listGroups(ctx, groupFilter.Matches)
	if err != nil {
		return err
	}

	groups, err := c.source.readConsumerGroups(ctx, listed)
	if err != nil {
		return err
	}

	c.result.Groups = len(groups)
	for _, g := range groups {
		if g.err != nil {
			c.result.addProblem("group "+g.name, g.err.Error(),
				"at the source, allow the user to Describe the group, or exclude it with --group")
		}
	}

	for _, g := range listed {
		if g.GroupType == "streams" {
			c.result.addNote("group "+g.Group, "the offsets are copied, but the streams protocol is not supported",
				"set group.protocol=classic when you move the application")
		}
	}

	c.result.merge(c.source.reviewShareGroups(ctx, listed, topicFilter.Matches))
	return nil
}

func (c *checker) checkACLs(ctx context.Context) {
	plan, err := c.planACLs(ctx)
	switch {
	case errors.Is(err, kerr.ClusterAuthorizationFailed):
		c.result.addNote("ACLs", "not checked; the source may also hide topics and groups from this user",
			"at the source, allow the user to Describe the cluster, all topics and all groups")
	case err != nil:
		c.result.addNote("ACLs", "not checked: "+err.Error(), "compare the ACLs and users by hand")
	default:
		c.result.merge(plan.Findings)
		if len(plan.MissingUsers) > 0 {
			c.result.addNote("users", "Kafka does not export the passwords of "+summarizeNames(plan.MissingUsers),
				"run the commands that mrctl mirror acls prints")
		}
	}
}
