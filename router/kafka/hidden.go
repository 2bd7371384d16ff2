package kafka

import (
	"context"
	"errors"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	coordinatorv1 "github.com/multiraftd/multiraftd/proto/multiraft/coordinator/v1"
	"github.com/multiraftd/multiraftd/raftcore/coordinator"
)

// errReadsHidden is for groups that are described as a whole or not at all, as in Kafka.
var errReadsHidden = errors.New("cannot describe the consumer group: it reads topics that you are not authorized to describe")

// readsHidden says whether a group to which the coordinator assigns reads, or wants to read, a topic that who asks may not know.
func (c *conn) readsHidden(ctx context.Context, d coordinator.Description) bool {
	return c.Gate.On() && slices.ContainsFunc(d.Consumers, func(m *coordinatorv1.Consumer) bool {
		names := slices.Clone(m.GetTopics())
		for _, of := range slices.Concat(m.GetReads(), m.GetTarget()) {
			if t, ok := c.Seam.Table().Meta.Topic(of.GetTopicId()); ok {
				names = append(names, t.GetName())
			}
		}
		return c.hides(ctx, names)
	})
}

// saysHidden says whether what a member of a classic group has said, or was told, names such a topic.
func (c *conn) saysHidden(ctx context.Context, protocol string, m *coordinatorv1.Member) bool {
	if !c.Gate.On() || protocol != consumers {
		return false
	}
	var names []string
	for _, p := range m.GetProtocols() {
		var says kmsg.ConsumerMemberMetadata
		if says.ReadFrom(p.GetMetadata()) != nil {
			return true
		}
		names = append(names, says.Topics...)
	}
	if len(m.GetAssignment()) > 0 {
		var told kmsg.ConsumerMemberAssignment
		if told.ReadFrom(m.GetAssignment()) != nil {
			return true
		}
		for _, t := range told.Topics {
			names = append(names, t.Topic)
		}
	}
	return c.hides(ctx, names)
}

func (c *conn) hides(ctx context.Context, topics []string) bool {
	return slices.ContainsFunc(topics, func(name string) bool { return !c.seesTopic(ctx, name) })
}
