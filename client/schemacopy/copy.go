package schemacopy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/internal/copyplan"
	"github.com/multiraftd/multiraftd/internal/topicsetting"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/registry"
)

// replicationFactorDefault names a cluster-wide default.
const replicationFactorDefault = "default.replication.factor"

// Copy describes the schemas to copy. The errors of its methods are a *copyplan.Obstacle if the target
// cannot take the schemas, or the user lacks a permission.
type Copy struct {
	// Source is the registry of the copied records, or nil if it is unknown.
	Source        *registry.State
	SourceCluster string
	Selection     registry.Selection
	// OnlySkipsIDs accepts unknown IDs that have a schema in the target.
	OnlySkipsIDs bool
}

func (c *Copy) source() *registry.State { return cmp.Or(c.Source, registry.NewState()) }

// Unknown returns the IDs and GUIDs that the records carry, and the source does not have.
func (c *Copy) Unknown() registry.Selection {
	missing := c.source().Missing(c.Selection)
	slices.Sort(missing.IDs)
	slices.Sort(missing.GUIDs)
	return registry.Selection{IDs: slices.Compact(missing.IDs), GUIDs: slices.Compact(missing.GUIDs)}
}

// Check returns the error that Run would return now, except for a missing permission to write. It
// changes nothing.
func (c *Copy) Check(ctx context.Context, target *client.Client) error {
	if c.isEmpty() {
		return nil
	}

	r := &copyRun{Copy: c, client: target, state: registry.NewState()}
	_, err := r.decide(ctx)
	return asObstacle(err)
}

// Run adds the schemas that the target lacks, and keeps its registry from assigning an ID that the source
// may have used. A repeated or resumed call adds only what is missing.
func (c *Copy) Run(ctx context.Context, target *client.Client) error {
	if c.isEmpty() {
		return nil
	}

	r := &copyRun{Copy: c, client: target, state: registry.NewState()}
	for {
		records, err := r.decide(ctx)
		if err != nil || len(records) == 0 {
			return asObstacle(err)
		}

		if r.topic == nil {
			err = r.createTopic(ctx)
		} else {
			_, err = target.AppendAt(ctx, registry.Topic, 0, r.state.NextOffset, records...)
		}

		// After these errors, the next decision is based on the topic's actual content.
		if err != nil && !errors.Is(err, client.TopicExists) && !errors.Is(err, client.OffsetInUse) &&
			!errors.Is(err, client.OutcomeUnknown) {
			return asObstacle(fmt.Errorf("write to topic %s: %w", registry.Topic, err))
		}
	}
}

// isEmpty reports whether the topics have nothing to do with schemas.
func (c *Copy) isEmpty() bool { return len(c.Selection.IDs) == 0 && !c.source().HasAny(c.Selection) }

func asObstacle(err error) error {
	if errors.Is(err, client.NotAllowed) {
		return &copyplan.Obstacle{
			Kind: copyplan.Schemas, Problem: "cannot copy the schemas: " + err.Error(), Cause: err,
			Remedy: "allow the user to describe everything, and to read, write and create topic " + registry.Topic,
		}
	}
	return err
}

func obstacle(problem, remedy string) error {
	return &copyplan.Obstacle{Kind: copyplan.Schemas, Problem: problem, Remedy: remedy}
}

// copyRun holds what one call has read from the target.
type copyRun struct {
	*Copy
	client *client.Client
	state  *registry.State
	topic  *multiraftv1.TopicSummary // nil if it does not exist
}

// decide reads the target, and returns the records to append next.
func (r *copyRun) decide(ctx context.Context) (_ []recordbatch.Record, err error) {
	r.state, r.topic, err = readTopic(ctx, r.client, r.state)
	if err != nil {
		return nil, err
	}

	unknown, err := r.foreignUnknownIDs(ctx)
	if err != nil {
		return nil, err
	}

	if err := r.state.CheckUnknownIDs(unknown); err != nil && !r.OnlySkipsIDs {
		return nil, obstacle("cannot copy the schemas: "+err.Error(), "use a cluster without other schemas")
	}

	change, err := r.state.Merge(r.source(), r.Selection)
	if err != nil && r.Selection.All {
		return nil, obstacle("cannot copy all schemas: "+err.Error(), "select topics with --topic")
	}
	if err != nil {
		return nil, obstacle("cannot copy the schemas: "+err.Error(), "")
	}

	if contexts := r.source().IgnoredContexts; r.Selection.All && !slices.Equal(contexts, r.state.IgnoredContexts) &&
		len(contexts) > 0 {
		return nil, obstacle("cannot add subjects of schema contexts to the existing topic "+registry.Topic,
			"delete that topic if it has no schemas")
	}
	if change.IsEmpty() && len(unknown) == 0 && !r.source().HasAny(r.Selection) {
		return nil, nil
	}

	records := r.state.RecordsWithSkip(change, registry.ForeignIDs{
		Source: r.source(), ClusterID: r.SourceCluster, Unknown: unknown, NowMillis: time.Now().UnixMilli(),
	})
	if len(records) == 0 || r.topic == nil {
		return records, nil
	}

	err = r.checkWritable(ctx)
	if errors.Is(err, copyplan.ErrRefused) && change.IsEmpty() && len(unknown) == 0 {
		return nil, nil // the built-in registry skips ahead when it takes over the topic
	}
	return records, err
}

// foreignUnknownIDs omits the IDs that the target's own registry has assigned.
func (r *copyRun) foreignUnknownIDs(ctx context.Context) ([]int, error) {
	unknown := r.Unknown().IDs
	if len(unknown) == 0 || r.topic == nil {
		return unknown, nil
	}

	status, err := r.client.ClusterStatus(ctx)
	if err == nil && status.GetClusterId() == r.SourceCluster {
		return slices.DeleteFunc(unknown, r.state.HasPassed), nil
	}
	return unknown, err
}

// checkWritable rejects the topics to which the built-in registry does not write either.
func (r *copyRun) checkWritable(ctx context.Context) error {
	const problem = "cannot copy the schemas: topic " + registry.Topic
	isCompacted := slices.ContainsFunc(r.topic.GetSettings(), func(s *multiraftv1.TopicSetting) bool {
		return s.GetName() == topicsetting.CleanupPolicy && !strings.Contains(s.GetValue(), "delete")
	})
	if !isCompacted || r.topic.GetPartitions() > 1 {
		return obstacle(problem+" must have one partition and cleanup.policy=compact", "follow mrctl cluster health")
	}

	mirrors, err := r.client.Mirrors().List(ctx)
	if err != nil {
		return err
	}
	for _, m := range mirrors.GetTopics() {
		if m.GetName() == registry.Topic && !m.GetPromoted() {
			return obstacle(problem+" is a read-only mirror", "promote it")
		}
	}

	group, err := r.client.DescribeConsumerGroup(ctx, registry.ExternalGroup)
	if len(group.GetMembers()) > 0 {
		return obstacle(problem+" belongs to an external registry", "stop that registry during the copy")
	}
	if errors.Is(err, client.UnknownConsumerGroup) {
		return nil
	}
	return err
}

// createTopic gives the topic the replication factor that the registry would.
func (r *copyRun) createTopic(ctx context.Context) error {
	status, err := r.client.ClusterStatus(ctx)
	if err != nil {
		return err
	}

	defaults, err := r.client.ClusterDefaults(ctx)
	if err != nil {
		return err
	}

	replicas := topicsetting.DefaultReplicationFactor
	if n, err := strconv.Atoi(defaults[replicationFactorDefault]); err == nil {
		replicas = max(replicas, n)
	}

	_, _, err = r.client.CreateTopicOf(ctx, client.NewRequestID(), client.NewTopic{
		Name:       registry.Topic,
		Partitions: 1,
		Replicas:   uint32(min(replicas, len(status.GetNodes()))),
		Settings:   map[string]string{topicsetting.CleanupPolicy: "compact"},
	})
	return err
}
