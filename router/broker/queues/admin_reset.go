package queues

import (
	"context"
	"maps"
	"slices"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/broker/request"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/reason"
)

// ResetQueue discards delivery state in one topic, and starts again at the requested position.
func (s *Admin) ResetQueue(
	ctx context.Context, req *multiraftv1.ResetQueueRequest,
) (*multiraftv1.ResetQueueResponse, error) {
	serve := func(ctx context.Context, h *dispatch.ReplicaHandle) (*multiraftv1.ResetQueueResponse, error) {
		c, err := s.newResetCommand(ctx, req)
		if err != nil {
			return nil, err
		}

		_, _, err = s.propose(ctx, h, &metav1.Command{Command: &metav1.Command_ResetShareGroup{ResetShareGroup: c}})
		return new(multiraftv1.ResetQueueResponse), err
	}

	var partition uint32              // any partition that the reset affects
	for p := range req.GetOffsets() { // the order does not affect the maximum
		partition = max(partition, p)
	}

	before, _ := s.meta().ShareGroup(req.GetGroup())
	return changeQueue(ctx, s, req, serve, func(g *metadata.ShareGroup) bool {
		t, _ := s.meta().TopicByName(req.GetTopic())
		return epochOf(g, t, partition) > max(metadata.FirstShareEpoch, epochOf(before, t, partition))
	})
}

// epochOf returns the epoch of a partition in g, or 0 if g is nil or does not read the topic.
func epochOf(g *metadata.ShareGroup, t *metav1.Topic, partition uint32) uint64 {
	if g == nil {
		return 0
	}
	subscription, _ := g.Subscription(t.GetTopicId(), partition)
	return subscription.Epoch
}

func (s *Admin) newResetCommand(
	ctx context.Context, req *multiraftv1.ResetQueueRequest,
) (*metav1.ResetShareGroup, error) {
	if req.GetTimeMs() < -1 {
		return nil, reason.InvalidField("time_ms", "the time is %d, but must be at least -1", req.GetTimeMs())
	}

	table := s.deps.Backend.Table()
	g, ok := table.Meta.ShareGroup(req.GetGroup())
	if !ok {
		return nil, request.UnknownQueue(table, req.GetGroup())
	}

	// AuthorizeReset writes an audit event even for an allowed call, and a copier calls every few seconds.
	mayAlter := s.deps.Config.Authorizer.Allows(ctx, acl.AlterConfigs, acl.Resource{Kind: acl.Group, Name: g.GetName()})
	if !mayAlter || !req.GetOnlyIfFollowing() {
		if err := s.queues.AuthorizeReset(ctx, g); err != nil {
			return nil, err
		}
	}

	now := s.nowMillis()
	subscription, err := s.newSubscription(table, req.GetTopic(), g.Config.StartMillis(now))
	if err != nil {
		return nil, err
	}

	if req.GetOnlyIfFollowing() {
		if _, err := table.Meta.FollowingTopic(subscription.GetTopicId()); err != nil {
			return nil, err
		}
	}

	subscription.ConsumersOnly = g.IsConsumersOnly(subscription.GetTopicId()) ||
		req.GetConsumersOnly() || !mayAlter && table.Meta.IsQueueName(g.GetName())
	if mayAlter && s.approvesDeadLetters(ctx, req, g) {
		subscription.DeadLettersUnapproved = false
	}

	c := &metav1.ResetShareGroup{
		Name:      req.GetGroup(),
		TopicId:   subscription.GetTopicId(),
		StartMs:   req.GetTimeMs(),
		TimeMs:    now,
		Subscribe: subscription,

		IsFromRestore: req.GetIsFromRestore(),
	}
	if req.GetTimeMs() == -1 {
		c.StartMs = now
	}

	t, _ := table.Meta.Topic(c.GetTopicId())
	for _, p := range slices.Sorted(maps.Keys(req.GetOffsets())) {
		if p >= uint32(len(t.GetPartitions())) {
			return nil, request.UnknownPartition(t, p)
		}
		c.StartOffsets = append(c.StartOffsets, &metav1.ShareStartOffset{Partition: p, Offset: req.GetOffsets()[p]})
	}
	return c, s.checkNoConsumerGroup(ctx, req.GetGroup())
}
