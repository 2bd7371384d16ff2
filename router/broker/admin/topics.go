package admin

import (
	"cmp"
	"context"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/multiraftd/multiraftd/internal/topicsetting"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/broker/mirrors"
	"github.com/multiraftd/multiraftd/router/broker/request"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/reason"
	"github.com/multiraftd/multiraftd/router/settings"
)

// responseDeadlineMargin is the time reserved for sending a response. CreateTopic stops waiting for
// partition leaders this long before the client's deadline.
const responseDeadlineMargin = 250 * time.Millisecond

// TopicAdmin creates, alters, describes, lists and deletes topics.
type TopicAdmin struct{ deps *Deps }

// CreateTopic creates a topic, and waits until its partitions have leaders.
func (s *TopicAdmin) CreateTopic(
	ctx context.Context, req *multiraftv1.CreateTopicRequest,
) (*multiraftv1.CreateTopicResponse, error) {
	ctx, endCall, err := request.BeginCall(ctx, s.deps.CallTracker)
	if err != nil {
		return nil, err
	}
	defer endCall()

	if err := metadata.ValidateTopic(req.GetName(), req.GetPartitions(), req.GetReplicas()); err != nil {
		return nil, request.ClientError(s.deps.Backend, err)
	}
	if n := len(req.GetRequestId()); n != metadata.RequestIDBytes {
		return nil, reason.InvalidField("request_id", "the request ID has %d bytes, but must have exactly %d bytes",
			n, metadata.RequestIDBytes)
	}
	if err := checkAssignmentsSize(req.GetAssignments()); err != nil {
		return nil, err
	}
	if err := metadata.ValidateFirstOffsets(req.GetFirstOffsets(), req.GetPartitions()); err != nil {
		return nil, request.ClientError(s.deps.Backend, err)
	}

	// Below this version, the leader could be a node that ignores the field.
	if req.GetValidateOnly() && !s.deps.Backend.Table().Meta.Version().Has(raftcore.FeatureCompleteCopies) {
		return nil, request.NeedsUpgrade(s.deps.Backend, "validate_only", raftcore.FeatureCompleteCopies)
	}

	return request.RunAtLeader(ctx, s.deps.Routes, raftcore.MetadataGroup, request.ConnLostOutcomeUnknown, req,
		func(ctx context.Context, h *dispatch.ReplicaHandle) (*multiraftv1.CreateTopicResponse, error) {
			return s.createTopicAsLeader(ctx, h, req)
		})
}

func (s *TopicAdmin) createTopicAsLeader(
	ctx context.Context, h *dispatch.ReplicaHandle, req *multiraftv1.CreateTopicRequest,
) (*multiraftv1.CreateTopicResponse, error) {
	var mirror *metav1.Mirror
	if req.GetMirror() != nil {
		mirror = mirrors.NewMirror(req.GetMirror(), cmp.Or(s.clusterTimeMillis(), time.Now().UnixMilli()))
	}

	awaitsNodes := false
	if !req.GetExactReplicas() && len(req.GetAssignments()) == 0 {
		req = proto.CloneOf(req)
		req.Replicas, awaitsNodes = s.deps.Backend.Table().Meta.PlanReplication(req.GetName(), req.GetReplicas())
	}

	config, err := s.newTopicConfig(req)
	if err == nil && mirror == nil && req.GetRestore() == nil {
		s.markOwnLimits(config, req.GetInheritedLimits())
	}
	if err == nil && mirror == nil { // the source of a mirror can turn on compaction at any time
		config, err = s.withTieringDefaults(req, config)
	}
	if err != nil {
		return nil, err
	}

	restore, err := s.restoreMarkOfNewTopic(req)
	if err != nil {
		return nil, err
	}

	create := &metav1.CreateTopic{
		Name:         req.GetName(),
		Partitions:   req.GetPartitions(),
		Replicas:     req.GetReplicas(),
		RequestId:    req.GetRequestId(),
		Config:       config,
		Away:         s.nodesToAvoid(req.GetReplicas()),
		FirstOffsets: req.GetFirstOffsets(),
		AutoCreate:   req.GetAutoCreate(),
		Assignments:  toMetadataAssignments(req.GetAssignments()),
		Mirror:       mirror,
		Restore:      restore,
		AwaitsNodes:  awaitsNodes,
	}
	if req.GetValidateOnly() {
		return s.validateCreateTopic(create)
	}

	// As in Kafka, an application that ensures that its topic exists needs no quota.
	added := int(req.GetPartitions())
	if _, exists := s.deps.Backend.Table().Meta.TopicByName(req.GetName()); exists {
		added = 0
	}

	o, err := s.proposeMutation(ctx, h, added,
		&metav1.Command{Command: &metav1.Command_CreateTopic{CreateTopic: create}})
	if err != nil {
		return nil, err
	}

	topic, ok := o.Value.(*metav1.Topic)
	if !ok {
		return nil, reason.Errorf(reason.ReplicaFailed,
			"internal error: the metadata state machine returned %T for CreateTopic", o.Value)
	}

	return &multiraftv1.CreateTopicResponse{
		TopicId:      topic.GetTopicId(),
		Ready:        s.AwaitLeaders(ctx, topic),
		FirstOffsets: topic.GetFirstOffsets(),
		Replicas:     topic.GetReplicas(),
	}, nil
}

// validateCreateTopic serves a request with validate_only.
func (s *TopicAdmin) validateCreateTopic(c *metav1.CreateTopic) (*multiraftv1.CreateTopicResponse, error) {
	if err := s.deps.Backend.Table().Meta.CheckCreateTopic(c); err != nil {
		return nil, request.ClientError(s.deps.Backend, err)
	}

	batchBytesMax, _ := s.deps.Config.LargestBatchBytes()
	return &multiraftv1.CreateTopicResponse{BatchBytesMax: uint32(batchBytesMax)}, nil
}

// newTopicConfig validates and returns the config of a new topic.
func (s *TopicAdmin) newTopicConfig(req *multiraftv1.CreateTopicRequest) (*metav1.TopicConfig, error) {
	config := retentionToTopicConfig(req.GetRetention())
	if defaults := settings.DefaultsOf(s.deps.Backend.Table().Meta).RetentionDefaults(); defaults != nil {
		config = cmp.Or(config, new(metav1.TopicConfig))
		config.RetentionDefaults = defaults
	}

	if len(req.GetSettings()) == 0 && !req.GetCompacting() {
		return config, nil
	}

	config, _, err := applyTopicSettingChanges(topicValidationProperties(s.deps, config, req.GetReplicas()),
		toMetadataSettings(req.GetSettings()))
	if err != nil {
		return nil, err
	}
	if err := checkValidatedTopicName(req.GetName(), config); err != nil {
		return nil, err
	}

	// Reject a limit in the request's retention field if the cleanup policy would ignore it. Skip a
	// limit that a Kafka config such as retention.ms overrides, because Kafka configs are accepted
	// with any cleanup policy.
	limitWithoutSetting := func(name string, limit int64) int64 {
		if _, set := metadata.LookupSetting(config, name); set {
			return 0
		}
		return limit
	}

	if err := checkPolicyAllowsRetention(config,
		limitWithoutSetting(topicsetting.RetentionMs, config.GetRetentionMs()),
		limitWithoutSetting(topicsetting.RetentionBytes, config.GetRetentionBytes())); err != nil {
		return nil, err
	}

	config.Compacting = metadata.CleanupPolicyOf(config).Compact
	if req.Compacting != nil {
		config.Compacting = req.GetCompacting()
	}
	return config, nil
}

// markOwnLimits keeps the limits of a new topic from following their defaults, except the inherited ones.
func (s *TopicAdmin) markOwnLimits(c *metav1.TopicConfig, inherited []string) {
	for _, name := range metadata.RetentionLimits {
		if s.topicsFollowDefaults() && metadata.InheritsLimit(c, name) && !slices.Contains(inherited, name) {
			own := metadata.OwnLimitSetting(name, metadata.StoredLimit(c, name))
			c.Settings = metadata.MergeSettings(c.GetSettings(), own)
		}
	}
}

func (s *TopicAdmin) topicsFollowDefaults() bool {
	return s.deps.Backend.Table().Meta.VersionInUse(s.deps.Backend.Version()).Has(raftcore.FeatureFollowingDefaults)
}

// unavailableNodes returns the nodes that are down or shutting down. New partitions are not placed
// on these nodes, because the partitions would start under-replicated or leaderless.
func (s *TopicAdmin) unavailableNodes() (nodes []uint64) {
	live := s.deps.Backend.Liveness()
	meta := s.deps.Backend.Table().Meta
	for _, n := range meta.Nodes() {
		if id := raftcore.NodeID(n.GetNodeId()); !live.Alive(id) || live.Leaving(id) {
			nodes = append(nodes, n.GetNodeId())
		}
	}
	return nodes
}

// ListTopics lists all topics. It uses the local metadata if the metadata leader is unreachable,
// unless req requires the leader.
func (s *TopicAdmin) ListTopics(
	ctx context.Context, req *multiraftv1.ListTopicsRequest,
) (*multiraftv1.ListTopicsResponse, error) {
	ctx, endCall, err := request.BeginCall(ctx, s.deps.CallTracker)
	if err != nil {
		return nil, err
	}
	defer endCall()

	if req.GetRequireLeader() {
		return request.RunAtLeader(ctx, s.deps.Routes, raftcore.MetadataGroup, request.ConnLostSafeToRetry, req,
			func(ctx context.Context, _ *dispatch.ReplicaHandle) (*multiraftv1.ListTopicsResponse, error) {
				if err := s.deps.Proposer.AwaitCurrentMetadata(ctx); err != nil {
					return nil, err
				}

				return s.listLocalTopics(), nil
			})
	}

	if resp, ok := request.QueryMetadataLeader[multiraftv1.ListTopicsResponse](ctx, s.deps.Routes, req); ok {
		return resp, nil
	}
	return s.listLocalTopics(), nil
}

func (s *TopicAdmin) listLocalTopics() *multiraftv1.ListTopicsResponse {
	meta := s.deps.Backend.Table().Meta
	resp := &multiraftv1.ListTopicsResponse{ClusterVersion: uint32(meta.Version())}
	for t := range meta.TopicsByName() {
		copyStart, copiedUntil := copyTimesOf(t)
		resp.Topics = append(resp.Topics, &multiraftv1.TopicSummary{
			Name:       t.GetName(),
			TopicId:    t.GetTopicId(),
			Partitions: uint32(len(t.GetPartitions())),
			Replicas:   meta.ReplicationFactorOf(t),
			Retention:  retentionToAPI(t.GetConfig()),
			Settings:   toAPISettings(t.GetConfig().GetSettings()),
			Compacting: t.GetConfig().GetCompacting(),
			WasTiered:  t.GetConfig().GetWasTiered(),
			Internal:   t.GetIsOffsetsTopic(),

			RetentionDefaults: t.GetConfig().GetRetentionDefaults(),
			RestoreState:      restoreStateOf(t),
			CopyStartMs:       copyStart,
			CopiedUntilMs:     copiedUntil,
		})
	}
	return resp
}

// AddPartitions increases a topic's partition count and waits until the new partitions have
// leaders.
func (s *TopicAdmin) AddPartitions(
	ctx context.Context, req *multiraftv1.AddPartitionsRequest,
) (*multiraftv1.AddPartitionsResponse, error) {
	ctx, endCall, err := request.BeginCall(ctx, s.deps.CallTracker)
	if err != nil {
		return nil, err
	}
	defer endCall()

	if err := checkAssignmentsSize(req.GetAssignments()); err != nil {
		return nil, err
	}

	return request.RunAtLeader(ctx, s.deps.Routes, raftcore.MetadataGroup, request.ConnLostOutcomeUnknown, req,
		func(ctx context.Context, h *dispatch.ReplicaHandle) (*multiraftv1.AddPartitionsResponse, error) {
			return s.addPartitionsAsLeader(ctx, h, req)
		})
}

func (s *TopicAdmin) addPartitionsAsLeader(
	ctx context.Context, h *dispatch.ReplicaHandle, req *multiraftv1.AddPartitionsRequest,
) (*multiraftv1.AddPartitionsResponse, error) {
	id, err := topicIDOf(s.deps.Backend.Table(), req)
	if err != nil {
		return nil, err
	}

	current, _ := s.deps.Backend.Table().Meta.Topic(id) // the state machine rejects an unknown topic
	isChange := int(req.GetPartitions()) > len(current.GetPartitions())
	err = cmp.Or(s.checkRegistryPartitions(current, req.GetPartitions()),
		checkMirrorChange(current, "partitions", req.GetFromSource(), isChange))
	if err != nil {
		return nil, err
	}

	o, err := s.proposeMutation(ctx, h, int(req.GetPartitions())-len(current.GetPartitions()), &metav1.Command{
		Command: &metav1.Command_AddPartitions{AddPartitions: &metav1.AddPartitions{
			TopicId: id, Partitions: req.GetPartitions(), Away: s.nodesToAvoid(current.GetReplicas()),
			Assignments: toMetadataAssignments(req.GetAssignments())}},
	})
	if err != nil {
		return nil, err
	}

	topic, ok := o.Value.(*metav1.Topic)
	if !ok {
		return nil, reason.Errorf(reason.ReplicaFailed,
			"internal error: the metadata state machine returned %T for AddPartitions", o.Value)
	}

	return &multiraftv1.AddPartitionsResponse{
		TopicId:    id,
		Partitions: uint32(len(topic.GetPartitions())),
		Ready:      s.AwaitLeaders(ctx, topic),
		Unchanged:  o.Verdict == raftcore.Duplicate,
	}, nil
}

// localMetadataWaitMax limits how long awaitLocalMetadata waits for a committed change to appear in
// the local metadata. The change may never appear, because a concurrent request can undo it.
const localMetadataWaitMax = 3 * time.Second

// awaitLocalMetadata waits until this node's metadata shows a change that is already committed, so
// that the client's next request sees the change. It returns the latest metadata even if it gives
// up waiting.
func awaitLocalMetadata(ctx context.Context, d *Deps, showsChange func(*metadata.State) bool) *metadata.State {
	ctx, cancel := context.WithTimeout(ctx, localMetadataWaitMax)
	defer cancel()
	d.AwaitMetadata(ctx, showsChange)
	return d.Backend.Table().Meta
}

// topicNameOrID is a request that identifies a topic by name or by ID.
type topicNameOrID interface {
	GetName() string
	GetTopicId() uint64
}

// topicIDOf returns the ID of the topic that req identifies. A name is resolved from the local
// metadata. An ID is returned unchecked, because the state machine validates it.
func topicIDOf(table *dispatch.Table, req topicNameOrID) (uint64, error) {
	if id := req.GetTopicId(); id != 0 {
		return id, nil
	}
	if req.GetName() == "" {
		return 0, reason.InvalidField("topic", "the request must identify a topic: set the name or topic_id field")
	}

	t, ok := table.Meta.TopicByName(req.GetName())
	if !ok {
		return 0, request.UnknownTopic(table, "no topic named %.80q", req.GetName())
	}
	return t.GetTopicId(), nil
}
