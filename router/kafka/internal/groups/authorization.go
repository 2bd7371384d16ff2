package groups

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	coordinatorv1 "github.com/multiraftd/multiraftd/proto/multiraft/coordinator/v1"
	"github.com/multiraftd/multiraftd/raftcore/coordinator"
)

// authorizeConsumerHeartbeat authorizes a ConsumerGroupHeartbeat request. The caller needs the Read
// permission on the consumer group and the Describe permission on every subscribed topic.
func (h *Handler) authorizeConsumerHeartbeat(ctx context.Context, req *kmsg.ConsumerGroupHeartbeatRequest) error {
	err := h.authorizer.AuthorizeGroup(ctx, req, req.Group)
	for _, t := range req.SubscribedTopicNames {
		if err == nil {
			err = h.authorizer.AuthorizeTopic(ctx, req, t)
		}
	}
	return err
}

// groupUsesUnauthorizedTopic reports whether a KIP-848 consumer group uses a topic that the caller
// may not describe. It checks the subscriptions and assignments of all members.
func (h *Handler) groupUsesUnauthorizedTopic(ctx context.Context, d coordinator.GroupDescription) bool {
	return h.authorizer.Access.On() &&
		slices.ContainsFunc(d.ServerAssignedMembers, func(m *coordinatorv1.Consumer) bool {
			names := slices.Clone(m.GetTopics())
			for _, of := range slices.Concat(m.GetReads(), m.GetTarget()) {
				if t, ok := h.broker.Table().Meta.Topic(of.GetTopicId()); ok {
					names = append(names, t.GetName())
				}
			}
			return h.anyTopicUnauthorized(ctx, names)
		})
}

// memberUsesUnauthorizedTopic reports whether a member of a classic consumer group uses a topic
// that the caller may not describe. It checks the member's subscription and assignment, and returns
// true if it cannot decode them.
func (h *Handler) memberUsesUnauthorizedTopic(ctx context.Context, protocol string, m *coordinatorv1.Member) bool {
	if !h.authorizer.Access.On() || protocol != groupTypeConsumer {
		return false
	}

	var names []string
	for _, p := range m.GetProtocols() {
		var subscription kmsg.ConsumerMemberMetadata
		if subscription.ReadFrom(p.GetMetadata()) != nil {
			return true
		}
		names = append(names, subscription.Topics...)
	}

	if len(m.GetAssignment()) > 0 {
		var assignment kmsg.ConsumerMemberAssignment
		if assignment.ReadFrom(m.GetAssignment()) != nil {
			return true
		}
		for _, t := range assignment.Topics {
			names = append(names, t.Topic)
		}
	}

	return h.anyTopicUnauthorized(ctx, names)
}

func (h *Handler) anyTopicUnauthorized(ctx context.Context, topics []string) bool {
	return slices.ContainsFunc(topics, func(name string) bool { return !h.authorizer.CanDescribeTopic(ctx, name) })
}
