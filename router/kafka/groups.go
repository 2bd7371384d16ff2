package kafka

import (
	"context"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	coordinatorv1 "github.com/multiraftd/multiraftd/proto/multiraft/coordinator/v1"
	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/raftcore/coordinator"
)

// groupKind is what Kafka calls groups that go by the classic protocol; consumers is the type of those that read topics.
const (
	groupKind = "classic"
	consumers = "consumer"
)

// kindOf is what Kafka calls a group by who assigns.
func kindOf(g coordinator.Description) string {
	if g.Balanced {
		return consumers
	}
	return groupKind
}

// describeGroup describes a group for who may do with it what a request takes.
func (h *groupHandler) describeGroup(ctx context.Context, req kmsg.Request, group string) (coordinator.Description, error) {
	ctx, cancel := context.WithTimeout(ctx, coordinatorTimeout)
	defer cancel()
	return consult(ctx, h, req, group, func(reply func(coordinator.Description, error)) coordinator.Request {
		return &coordinator.Describe{Group: group, Reply: reply}
	})
}

func (h *groupHandler) describeGroups(ctx context.Context, req *kmsg.DescribeGroupsRequest) kmsg.Response {
	resp := kmsg.NewPtrDescribeGroupsResponse()
	for _, group := range req.Groups {
		d, err := h.describeGroup(ctx, req, group)
		got := kmsg.NewDescribeGroupsResponseGroup()
		got.Group, got.ErrorCode = group, groupCode(err)
		if err == nil {
			got.State, got.ProtocolType, got.Protocol = d.State.String(), d.ProtocolType, d.Protocol
		}
		for _, m := range append(d.Members, h.asClassic(d)...) {
			member := kmsg.NewDescribeGroupsResponseGroupMember()
			member.MemberID, member.InstanceID, member.ClientID, member.ClientHost = m.GetId(), orNull(m.GetInstance()), m.GetClientId(), m.GetHost()
			if !h.auth.saysHidden(ctx, d.ProtocolType, m) {
				member.MemberAssignment, member.ProtocolMetadata = m.GetAssignment(), said(m)
			}
			got.Members = append(got.Members, member)
		}
		if req.IncludeAuthorizedOperations && err == nil {
			got.AuthorizedOperations = h.auth.operations(ctx, acl.Resource{Kind: acl.Group, Name: group})
		}
		resp.Groups = append(resp.Groups, got)
	}
	return resp
}

// said is what a member has told the others.
func said(m *coordinatorv1.Member) []byte {
	if len(m.GetProtocols()) == 0 {
		return nil
	}
	return m.GetProtocols()[0].GetMetadata()
}

// listGroups lists the groups that are coordinated here: clients ask all nodes.
func (h *groupHandler) listGroups(ctx context.Context, req *kmsg.ListGroupsRequest) kmsg.Response {
	ctx, cancel := context.WithTimeout(ctx, coordinatorTimeout)
	defer cancel()
	type end struct {
		groups []coordinator.Description
		err    error
	}
	ended := make(chan end, len(h.broker.Table().Meta.Coordinators().GetPartitions()))
	asked := h.broker.CoordinateAll(func() coordinator.Request {
		return &coordinator.List{Reply: func(all []coordinator.Description, err error) { ended <- end{all, err} }}
	})
	resp, all := kmsg.NewPtrListGroupsResponse(), h.auth.mayAll(ctx, req)
	for range asked {
		select {
		case e := <-ended:
			resp.ErrorCode = max(resp.ErrorCode, groupCode(e.err))
			for _, g := range e.groups {
				if all || h.auth.seesGroup(ctx, g.Group) {
					resp.Groups = appendListed(resp.Groups, req, g)
				}
			}
		case <-ctx.Done():
			resp.ErrorCode = kerr.CoordinatorNotAvailable.Code
			return resp
		}
	}
	return resp
}

// appendListed adds a group, unless the client wants others only.
func appendListed(to []kmsg.ListGroupsResponseGroup, req *kmsg.ListGroupsRequest, g coordinator.Description) []kmsg.ListGroupsResponseGroup {
	wanted := func(filter []string, value string) bool {
		return len(filter) == 0 || slices.ContainsFunc(filter, func(f string) bool { return strings.EqualFold(f, value) })
	}
	if !wanted(req.StatesFilter, g.State.String()) || !wanted(req.TypesFilter, kindOf(g)) {
		return to
	}
	one := kmsg.NewListGroupsResponseGroup()
	one.Group, one.ProtocolType, one.GroupState, one.GroupType = g.Group, g.ProtocolType, g.State.String(), kindOf(g)
	return append(to, one)
}

func (h *groupHandler) deleteGroups(ctx context.Context, req *kmsg.DeleteGroupsRequest) kmsg.Response {
	resp := kmsg.NewPtrDeleteGroupsResponse()
	for _, group := range req.Groups {
		got := kmsg.NewDeleteGroupsResponseGroup()
		got.Group, got.ErrorCode = group, told(ctx, h, req, group, func(reply func(error)) coordinator.Request {
			return &coordinator.Delete{Group: group, Reply: reply}
		})
		resp.Groups = append(resp.Groups, got)
	}
	return resp
}

// offsetDelete removes what a group has committed for partitions that none of its members reads.
func (h *groupHandler) offsetDelete(ctx context.Context, req *kmsg.OffsetDeleteRequest) kmsg.Response {
	resp := kmsg.NewPtrOffsetDeleteResponse()
	d, err := h.describeGroup(ctx, req, req.Group)
	if err == nil && d.State == coordinator.Dead {
		err = coordinator.ErrUnknownGroup
	}
	if resp.ErrorCode = groupCode(err); err != nil {
		return resp
	}
	reads := subscriptions(d)
	for _, t := range req.Topics {
		topic := kmsg.NewOffsetDeleteResponseTopic()
		topic.Topic = t.Topic
		denied := codeOf(h.auth.mayTopic(ctx, req, t.Topic))
		for _, p := range t.Partitions {
			got := kmsg.NewOffsetDeleteResponseTopicPartition()
			if got.Partition, got.ErrorCode = p.Partition, denied; denied != 0 {
			} else if reads(t.Topic) {
				got.ErrorCode = kerr.GroupSubscribedToTopic.Code
			} else {
				got.ErrorCode = h.deleteOffset(ctx, req, t.Topic, p.Partition)
			}
			topic.Partitions = append(topic.Partitions, got)
		}
		resp.Topics = append(resp.Topics, topic)
	}
	return resp
}

func (h *groupHandler) deleteOffset(ctx context.Context, req *kmsg.OffsetDeleteRequest, topic string, partition int32) int16 {
	id, ok := h.catalog.partitionID(topic, partition)
	if !ok {
		return kerr.UnknownTopicOrPartition.Code
	}
	return told(ctx, h, req, req.Group, func(reply func(error)) coordinator.Request {
		return &coordinator.DeleteOffsets{Group: req.Group, Partitions: []coordinator.Partition{id}, Reply: reply}
	})
}

// subscriptions says which topics the members of a group read. What is no consumer, or can't be understood, may read any.
func subscriptions(d coordinator.Description) func(topic string) bool {
	topics := map[string]bool{}
	for _, m := range d.Members {
		var says kmsg.ConsumerMemberMetadata
		if d.ProtocolType != consumers || len(m.GetProtocols()) == 0 || says.ReadFrom(m.GetProtocols()[0].GetMetadata()) != nil {
			return func(string) bool { return true }
		}
		for _, t := range says.Topics {
			topics[t] = true
		}
	}
	for _, m := range d.Consumers {
		if m.GetPattern() != "" {
			return func(string) bool { return true }
		}
		for _, t := range m.GetTopics() {
			topics[t] = true
		}
	}
	return func(topic string) bool { return topics[topic] }
}
