package admin

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strconv"

	"google.golang.org/protobuf/proto"

	"github.com/multiraftd/multiraftd/internal/async"
	"github.com/multiraftd/multiraftd/internal/topicsetting"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/broker/request"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/reason"
	"github.com/multiraftd/multiraftd/router/settings"
)

// DescribeClusterDefaults returns the cluster-wide defaults that are set. It uses the local metadata
// if the metadata leader is unreachable.
func (s *TopicAdmin) DescribeClusterDefaults(
	ctx context.Context, req *multiraftv1.DescribeClusterDefaultsRequest,
) (*multiraftv1.DescribeClusterDefaultsResponse, error) {
	ctx, endCall, err := request.BeginCall(ctx, s.deps.CallTracker)
	if err != nil {
		return nil, err
	}
	defer endCall()

	resp, ok := request.QueryMetadataLeader[multiraftv1.DescribeClusterDefaultsResponse](ctx, s.deps.Routes, req)
	if ok {
		return resp, nil
	}

	defaults := s.deps.Backend.Table().Meta.ClusterDefaults()
	return &multiraftv1.DescribeClusterDefaultsResponse{Defaults: maps.Clone(defaults)}, nil
}

// AlterClusterDefaults sets or resets cluster-wide defaults, and waits until the change is visible on
// this node.
func (s *TopicAdmin) AlterClusterDefaults(
	ctx context.Context, req *multiraftv1.AlterClusterDefaultsRequest,
) (*multiraftv1.AlterClusterDefaultsResponse, error) {
	ctx, endCall, err := request.BeginCall(ctx, s.deps.CallTracker)
	if err != nil {
		return nil, err
	}
	defer endCall()

	changes, err := s.validateDefaultChanges(toMetadataSettings(req.GetChanges()))
	if err != nil {
		return nil, err
	}

	if len(changes) == 0 {
		return &multiraftv1.AlterClusterDefaultsResponse{
			Defaults: maps.Clone(s.deps.Backend.Table().Meta.ClusterDefaults()),
		}, nil
	}

	req = &multiraftv1.AlterClusterDefaultsRequest{Changes: toAPISettings(changes)}
	_, err = request.RunAtLeader(ctx, s.deps.Routes, raftcore.MetadataGroup, request.ConnLostOutcomeUnknown, req,
		func(ctx context.Context, h *dispatch.ReplicaHandle) (*multiraftv1.AlterClusterDefaultsResponse, error) {
			c := &metav1.AlterCluster{Defaults: changes}
			if metadata.MergeClusterDefaults(nil, changes)[settings.OffsetsTopicEnable] == "true" {
				// A new cluster creates its coordinators just after it starts to serve.
				meta := awaitLocalMetadata(ctx, s.deps, func(m *metadata.State) bool { return m.Coordinators() != nil })
				c.Away = s.nodesToAvoid(uint32(meta.CoordinatorReplicationFactor()))
			}

			before := s.deps.Backend.Table().Meta
			_, err := s.deps.Proposer.ProposeCommand(ctx, h, &metav1.Command{
				Command: &metav1.Command_AlterCluster{AlterCluster: c},
			})
			if err == nil {
				err = s.reloadRaisedRetention(ctx, before, s.awaitDefaults(ctx, changes))
			}
			return new(multiraftv1.AlterClusterDefaultsResponse), err
		})
	if err != nil {
		return nil, err
	}

	meta := s.awaitDefaults(ctx, changes)
	defaults := metadata.MergeClusterDefaults(meta.ClusterDefaults(), changes)
	return &multiraftv1.AlterClusterDefaultsResponse{Defaults: defaults}, nil
}

func (s *TopicAdmin) awaitDefaults(ctx context.Context, changes []*metav1.TopicSetting) *metadata.State {
	return awaitLocalMetadata(ctx, s.deps, func(meta *metadata.State) bool {
		now := meta.ClusterDefaults()
		return maps.Equal(now, metadata.MergeClusterDefaults(now, changes))
	})
}

// concurrentReloadsMax is how many topics reload their settings at a time.
const concurrentReloadsMax = 64

// reloadRaisedRetention returns once no leader deletes records under a limit that has risen between two states.
func (s *TopicAdmin) reloadRaisedRetention(ctx context.Context, before, after *metadata.State) error {
	raised := slices.DeleteFunc(slices.Collect(after.Topics()), func(t *metav1.Topic) bool {
		old, ok := before.Topic(t.GetTopicId())
		return !ok || proto.Equal(retentionToAPI(old.GetConfig()), retentionToAPI(t.GetConfig()))
	})

	errs := make([]error, len(raised))
	async.ForEach(concurrentReloadsMax, len(raised), func(i int) {
		errs[i] = s.reloadSettingsOnLeaders(ctx, raised[i])
	})
	return cmp.Or(errs...)
}

// validateDefaultChanges returns the changes in normalized form.
func (s *TopicAdmin) validateDefaultChanges(changes []*metav1.TopicSetting) ([]*metav1.TopicSetting, error) {
	changes, err := settings.NormalizeDefaultChanges(changes)
	if err != nil {
		return nil, reason.InvalidField("changes", "%v", err)
	}
	if len(changes) == 0 {
		return nil, reason.InvalidField("changes", "the request must set or reset at least one default")
	}

	nodeCount := len(s.deps.Backend.Table().Meta.Nodes())
	changed := settings.ClusterDefaults(metadata.MergeClusterDefaults(nil, changes))
	if replicas := changed.ReplicationFactor(nodeCount); int(replicas) > nodeCount {
		return nil, reason.Errorf(reason.NotEnoughNodes, "%s cannot be set to %d: the cluster's node count is %d",
			settings.DefaultReplicationFactor, replicas, nodeCount)
	}
	if err := s.checkMinReplication(changes); err != nil {
		return nil, err
	}
	if _, isSet := changed[settings.AutoDemotionEnable]; isSet &&
		!s.deps.Backend.Table().Meta.Version().Has(raftcore.FeatureOptionalDemotion) {
		return nil, request.NeedsUpgrade(s.deps.Backend, settings.AutoDemotionEnable, raftcore.FeatureOptionalDemotion)
	}
	if err := s.deps.Backend.Table().Meta.CheckRemoteStorageOfNodes(); err != nil && changed.TiersNewTopics() {
		return nil, reason.InvalidField("changes", "%s cannot be true: %v", topicsetting.RemoteStorageEnable, err)
	}
	return changes, nil
}

// checkMinReplication refuses a new minimum replication factor that the cluster would not apply.
func (s *TopicAdmin) checkMinReplication(changes []*metav1.TopicSetting) error {
	text, isSet := metadata.MergeClusterDefaults(nil, changes)[settings.MinReplicationFactor]
	if !isSet {
		return nil
	}
	if !s.topicsFollowDefaults() {
		return request.NeedsUpgrade(s.deps.Backend, settings.MinReplicationFactor, raftcore.FeatureFollowingDefaults)
	}

	merged := metadata.MergeClusterDefaults(s.deps.Backend.Table().Meta.ClusterDefaults(), changes)
	factor := settings.ClusterDefaults(merged).ReplicationFactor(metadata.ReplicasMax)
	if minimum, err := strconv.Atoi(text); err != nil || minimum > int(factor) {
		return reason.InvalidField("changes", "%s cannot be set to %s, because %s is %d; raise that too",
			settings.MinReplicationFactor, text, settings.DefaultReplicationFactor, factor)
	}
	return nil
}

// withTieringDefaults returns the config of a new topic with the cluster's defaults for tiered storage.
// They become the topic's own settings, so a later change of a default does not affect it.
func (s *TopicAdmin) withTieringDefaults(
	req *multiraftv1.CreateTopicRequest, config *metav1.TopicConfig,
) (*metav1.TopicConfig, error) {
	meta := s.deps.Backend.Table().Meta
	added := settings.DefaultsOf(meta).TieringSettings(req.GetName(), config)
	if _, exists := meta.TopicByName(req.GetName()); exists || len(added) == 0 {
		return config, nil
	}

	if err := meta.CheckRemoteStorageOfNodes(); err != nil {
		return nil, reason.InvalidField("settings", "the cluster's default %s tiers every new topic: %v. "+
			"Or create the topic with %[1]s=false", topicsetting.RemoteStorageEnable, err)
	}

	config, _, err := applyTopicSettingChanges(topicValidationProperties(s.deps, config, req.GetReplicas()), added)
	return config, err
}

// AlterClusterDefaults sets or resets cluster-wide defaults. With validateOnly, it only checks the
// changes.
func (d *Local) AlterClusterDefaults(ctx context.Context, changes []*metav1.TopicSetting, validateOnly bool) error {
	if validateOnly {
		_, err := d.admin.Topics.validateDefaultChanges(changes)
		return err
	}

	req := &multiraftv1.AlterClusterDefaultsRequest{Changes: toAPISettings(changes)}
	_, err := d.admin.Topics.AlterClusterDefaults(ctx, req)
	return err
}

// CurrentDefaults returns the cluster-wide defaults for a new topic. It asks the metadata leader,
// because this node may not yet have applied a change that another node has acknowledged.
func (d *Local) CurrentDefaults(ctx context.Context) (map[string]string, error) {
	resp, err := d.admin.Topics.DescribeClusterDefaults(ctx, new(multiraftv1.DescribeClusterDefaultsRequest))
	return resp.GetDefaults(), err
}
