package queues

import (
	"context"
	"slices"

	"github.com/multiraftd/multiraftd/internal/topicsetting"
	"github.com/multiraftd/multiraftd/internal/usertext"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/raftcore/share"
	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/router/reason"
)

// validateAlteration checks the fields of a request, and returns the config that the queue would
// have.
func validateAlteration(meta *metadata.State, a alteration) (none share.Config, err error) {
	if n := max(len(a.GetAddTopics()), len(a.GetRemoveTopics())); n > metadata.ShareGroupTopicsMax {
		return none, reason.InvalidField("topics", "the request lists %d topics, but a queue can read at most %d",
			n, metadata.ShareGroupTopicsMax)
	}
	if n := max(len(a.GetSettings()), len(a.GetRemoveSettings())); n > metadata.SettingsMax {
		return none, reason.InvalidField("settings", "the request lists %d settings, but the limit is %d",
			n, metadata.SettingsMax)
	}

	for _, name := range a.GetRemoveTopics() {
		if metadata.ValidateTopicName(name) != nil {
			return none, reason.InvalidField("remove_topics", "%.80q is not a valid topic name", name)
		}
		if slices.Contains(a.GetAddTopics(), name) {
			return none, reason.InvalidField("remove_topics", "the request both adds and removes topic %s", name)
		}
	}
	for _, name := range a.GetRemoveSettings() {
		if err := share.CheckConfigName(name); err != nil {
			return none, reason.InvalidField("remove_settings", "%v", err)
		}
		if _, isSet := a.GetSettings()[name]; isSet {
			return none, reason.InvalidField("remove_settings", "the request both sets and resets %s", name)
		}
	}

	g, _ := meta.ShareGroup(a.GetGroup())
	config, err := share.ParseConfig(a.applyToSettings(g))
	if err != nil {
		return none, reason.InvalidField("settings", "%v", err)
	}
	return config, nil
}

// checkDeadLetterChange checks a request that configures dead letters for the named topic. The
// nodes copy records there with their own permissions, so the caller must be allowed to do the
// same. The check is not in the RPC table, because Kafka requests need it too.
func (s *Admin) checkDeadLetterChange(ctx context.Context, meta *metadata.State, a alteration, topic string) error {
	if !a.configuresDeadLetters(topic) {
		return nil
	}

	gate := s.deps.Config.Authorizer
	if err := gate.May(ctx, acl.Write, acl.Resource{Kind: acl.Topic, Name: topic}); err != nil {
		return err
	}

	if g, ok := meta.ShareGroup(a.GetGroup()); ok {
		for _, subscription := range g.GetSubscriptions() {
			t, _ := meta.Known(subscription.GetTopicId())
			if err := s.authorizeSourceTopic(ctx, acl.Read, t.GetName(), "configure dead letters"); err != nil {
				return err
			}
		}
	}

	_, setsTopic := a.GetSettings()[share.ConfigDeadLetterTopic]
	if t, ok := meta.TopicByName(topic); ok && setsTopic && !metadata.AcceptsDeadLetters(t) {
		return reason.InvalidField("settings", "topic %s does not accept dead letters; to allow them, run %s", topic,
			usertext.Command("mrctl topic alter %s --config "+topicsetting.DeadLetterEnable+"=true", topic))
	}
	return nil
}

func (a alteration) configuresDeadLetters(topic string) bool {
	_, setsTopic := a.GetSettings()[share.ConfigDeadLetterTopic]
	_, setsContents := a.GetSettings()[share.ConfigDeadLetterContents]
	return topic != "" && (setsTopic || setsContents)
}

// newApproval lists the topics of a command that has passed checkDeadLetterChange. It omits any that a
// concurrent request adds.
func newApproval(meta *metadata.State, c *metav1.AlterShareGroup) *metav1.DeadLetterApproval {
	subscriptions := c.GetSubscribe()
	if g, ok := meta.ShareGroup(c.GetName()); ok {
		subscriptions = slices.Concat(subscriptions, g.GetSubscriptions())
	}

	approval := new(metav1.DeadLetterApproval)
	for _, subscription := range subscriptions {
		approval.TopicIds = append(approval.TopicIds, subscription.GetTopicId())
	}
	return approval
}

// approvesDeadLetters reports whether a reset names the dead-letter topic of g, and the caller may
// copy the records of the reset's topic there.
func (s *Admin) approvesDeadLetters(
	ctx context.Context, req *multiraftv1.ResetQueueRequest, g *metadata.ShareGroup,
) bool {
	gate, topic := s.deps.Config.Authorizer, req.GetApprovedDeadLetterTopic()
	return topic != "" && topic == g.Config.DeadLetterTopic &&
		gate.Allows(ctx, acl.Write, acl.Resource{Kind: acl.Topic, Name: topic}) &&
		gate.Allows(ctx, acl.Read, acl.Resource{Kind: acl.Topic, Name: req.GetTopic()})
}

// checkDeadLetterPath rejects a change after which dead letters cannot be written. A consumer is not
// kept from working for that reason.
func checkDeadLetterPath(meta *metadata.State, a alteration, c *metav1.AlterShareGroup) error {
	_, setsTopic := a.GetSettings()[share.ConfigDeadLetterTopic]
	if a.isFromConsumer || !setsTopic && len(a.GetAddTopics()) == 0 {
		return nil
	}

	// The proposal reports any other error.
	if g, err := meta.AlteredShareGroup(c); err == nil {
		if err := meta.CheckDeadLetterPath(g); err != nil {
			return reason.InvalidField("settings", "%v", err)
		}
	}
	return nil
}

// authorizeSourceTopic checks op on a topic of the queue. A denial names the topic only if the
// caller may describe it.
func (s *Admin) authorizeSourceTopic(ctx context.Context, op acl.Operation, name, purpose string) error {
	gate := s.deps.Config.Authorizer
	topic := acl.Resource{Kind: acl.Topic, Name: name}

	err := gate.May(ctx, op, topic)
	if access.IsDeniedByACL(err) && !gate.Sees(ctx, topic) {
		return reason.Errorf(reason.NotAllowed,
			"cannot %s: the queue reads a topic that you are not authorized to %v", purpose, op)
	}
	return err
}

// checkNoConsumerGroup returns an error if a queue would take the name of a consumer group.
//
// Different Raft groups store the two, so they can still be created at the same moment. They share
// no state. The queue then keeps the name, and the consumer group accepts no new members.
func (s *Admin) checkNoConsumerGroup(ctx context.Context, name string) error {
	if meta := s.meta(); meta.IsQueueName(name) || meta.Coordinators() == nil {
		return nil
	}

	req := &multiraftv1.DescribeConsumerGroupRequest{Group: name}
	switch _, err := s.consumerGroups.DescribeConsumerGroup(asThisNode(ctx), req); {
	case err == nil:
		return reason.Errorf(reason.QueueExists,
			"a consumer group is named %.80q; choose another name for the queue, or run %s",
			name, usertext.Command("mrctl consumer delete %s", name))
	case reason.FromError(err) == reason.UnknownConsumerGroup:
		return nil
	default:
		return reason.Errorf(reason.NoLeader, "cannot check whether a consumer group is named %.80q: %v", name, err)
	}
}
