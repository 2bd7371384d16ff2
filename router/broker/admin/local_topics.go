package admin

import (
	"context"
	"slices"
	"uuid"

	"google.golang.org/protobuf/proto"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/router/reason"
	"github.com/multiraftd/multiraftd/router/settings"
)

// The admin operations in this file are forwarded to the metadata leader.

// TopicProperties returns the facts that are needed to validate a topic's Kafka configs, such as
// its replication factor.
func (d *Local) TopicProperties(c *metav1.TopicConfig, replicas uint32) settings.TopicProperties {
	return topicValidationProperties(d.deps, c, replicas)
}

// TopicSpec describes a topic to create.
type TopicSpec struct {
	Name                          string
	Partitions, ReplicationFactor uint32
	Retention                     *metav1.TopicConfig
	Settings                      []*metav1.TopicSetting // Kafka topic configs
	// AutoCreate is true if a client only referred to the topic, and did not explicitly ask to
	// create it. The creation then fails with reason.InvalidArgument if auto-creation is blocked
	// for the topic's name.
	AutoCreate  bool
	Assignments Assignments
}

// CreateTopicFromSpec is like CreateTopic, but also returns the topic ID. Before it fails with
// reason.TopicExists, it waits until the existing topic is visible on this node.
func (d *Local) CreateTopicFromSpec(ctx context.Context, t TopicSpec) (topicID uint64, err error) {
	requestID := uuid.New()
	resp, err := d.admin.Topics.CreateTopic(ctx, &multiraftv1.CreateTopicRequest{
		Name:        t.Name,
		Partitions:  t.Partitions,
		Replicas:    t.ReplicationFactor,
		RequestId:   requestID[:],
		Retention:   retentionToAPI(t.Retention),
		Settings:    toAPISettings(t.Settings),
		AutoCreate:  t.AutoCreate,
		Assignments: t.Assignments,

		InheritedLimits: metadata.RetentionLimits, // Settings has the topic's own
	})
	if err == nil || reason.FromError(err) == reason.TopicExists {
		awaitLocalMetadata(ctx, d.deps, func(meta *metadata.State) bool {
			_, visible := meta.TopicByName(t.Name)
			return visible
		})
	}
	if resp.GetReady() {
		d.awaitLocalLeaders(ctx, resp.GetTopicId(), 0)
	}
	return resp.GetTopicId(), err
}

// CurrentPartitionCounts asks the metadata leader for the partition count of each topic, by ID.
func (d *Local) CurrentPartitionCounts(ctx context.Context) (map[uint64]uint32, error) {
	resp, err := d.admin.Topics.ListTopics(ctx, &multiraftv1.ListTopicsRequest{RequireLeader: true})
	counts := map[uint64]uint32{}
	for _, t := range resp.GetTopics() {
		counts[t.GetTopicId()] = t.GetPartitions()
	}
	return counts, err
}

// BlockAutoCreate blocks the auto-creation of the given topic names on all nodes. It shortens each
// block's reason text to the stored limit, and replaces its unprintable characters. overflowed is
// true if the cluster's list of blocked names has overflowed, in which case auto-creation is
// blocked for every name.
//
// The caller must have checked that the client may create these topics.
func (d *Local) BlockAutoCreate(ctx context.Context, blocks []*metav1.AutoCreateBlock) (overflowed bool, err error) {
	for chunk := range slices.Chunk(blocks, metadata.AutoCreateBlocksPerCommandMax) {
		req := &multiraftv1.BlockAutoCreateRequest{}
		for _, b := range chunk {
			req.Blocks = append(req.Blocks, &multiraftv1.AutoCreateBlock{
				Name:   b.GetName(),
				Reason: truncateAndSanitize(b.GetReason(), metadata.AutoCreateBlockReasonBytesMax),
			})
		}

		resp, err := d.admin.Topics.BlockAutoCreate(access.ContextWithoutCaller(ctx), req)
		if err != nil {
			return false, err
		}
		overflowed = resp.GetOverflowed()
	}
	return overflowed, nil
}

// truncateAndSanitize returns the first bytesMax bytes of text, with a question mark in place of
// each byte that is not printable ASCII.
func truncateAndSanitize(text string, bytesMax int) string {
	prefix := []byte(text[:min(len(text), bytesMax)])
	for i, c := range prefix {
		if c < ' ' || c > '~' {
			prefix[i] = '?'
		}
	}
	return string(prefix)
}

// AlterTopic changes a topic's configs and waits until the change is visible on this node.
func (d *Local) AlterTopic(ctx context.Context, t *metav1.Topic, changes []*metav1.TopicSetting) error {
	resp, err := d.admin.Topics.AlterTopic(ctx, &multiraftv1.AlterTopicRequest{
		Topic:    &multiraftv1.AlterTopicRequest_TopicId{TopicId: t.GetTopicId()},
		Settings: toAPISettings(changes),
	})
	if err != nil {
		return err
	}

	hasResult := func(c *metav1.TopicConfig) bool {
		return proto.Equal(retentionToAPI(c), resp.GetRetention()) &&
			slices.EqualFunc(toAPISettings(c.GetSettings()), resp.GetSettings(),
				func(a, b *multiraftv1.TopicSetting) bool { return proto.Equal(a, b) })
	}

	// Wait until the change is visible on this node, so that the client's next request sees it.
	d.deps.AwaitMetadata(ctx, func(meta *metadata.State) bool {
		now, ok := meta.Topic(t.GetTopicId())
		return !ok || hasResult(now.GetConfig()) || !proto.Equal(now.GetConfig(), t.GetConfig())
	})
	return nil
}

// DeleteTopic deletes a topic and waits until the deletion is visible on this node. It fails with
// reason.UnknownTopic if another request has deleted the topic first.
func (d *Local) DeleteTopic(ctx context.Context, topicID uint64) error {
	resp, err := d.admin.Topics.DeleteTopic(ctx, &multiraftv1.DeleteTopicRequest{
		Topic: &multiraftv1.DeleteTopicRequest_TopicId{TopicId: topicID},
	})
	if err != nil {
		return err
	}

	awaitTopicDeleted(ctx, d.deps, topicID)
	if resp.GetWasDeleted() {
		return reason.Errorf(reason.UnknownTopic, "the topic has already been deleted")
	}
	return nil
}

// AddAssignedPartitions increases a topic's partition count and waits until the new partitions have
// leaders or ctx is about to expire. It fails with reason.InvalidArgument if the topic already has
// that many partitions. all, if not nil, lists the nodes of the new partitions.
func (d *Local) AddAssignedPartitions(ctx context.Context, t *metav1.Topic, partitions uint32, all Assignments) error {
	resp, err := d.admin.Topics.AddPartitions(ctx, &multiraftv1.AddPartitionsRequest{
		Topic:       &multiraftv1.AddPartitionsRequest_TopicId{TopicId: t.GetTopicId()},
		Partitions:  partitions,
		Assignments: all,
	})
	if err != nil {
		return err
	}

	// Wait until this node has applied the change, so that the client's next request sees the new
	// partitions.
	d.deps.AwaitMetadata(ctx, func(meta *metadata.State) bool {
		now, ok := meta.Topic(t.GetTopicId())
		return !ok || len(now.GetPartitions()) >= int(partitions)
	})
	if resp.GetUnchanged() {
		return reason.InvalidField("partitions", "the topic already has %d partitions", partitions)
	}
	if resp.GetReady() {
		d.awaitLocalLeaders(ctx, t.GetTopicId(), len(t.GetPartitions()))
	}
	return nil
}
