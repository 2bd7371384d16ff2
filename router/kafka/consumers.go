package kafka

import (
	"context"

	"github.com/google/uuid"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/proto/consumerprotocol"
	coordinatorv1 "github.com/multiraftd/multiraftd/proto/multiraft/coordinator/v1"
	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/raftcore/coordinator"
	"github.com/multiraftd/multiraftd/transport/guard"
)

// consumerHeartbeat is all that a member says to a group to which the coordinator assigns.
func (h *groupHandler) consumerHeartbeat(_ context.Context, c *conn, r kmsg.Request) answer {
	client := text(c.client)
	return func(ctx context.Context) kmsg.Response {
		return h.beat(ctx, r.(*kmsg.ConsumerGroupHeartbeatRequest), client)
	}
}

func (h *groupHandler) beat(ctx context.Context, req *kmsg.ConsumerGroupHeartbeatRequest, client string) kmsg.Response {
	resp := kmsg.NewPtrConsumerGroupHeartbeatResponse()
	if why := incomplete(req); why != "" {
		resp.ErrorCode, resp.ErrorMessage = kerr.InvalidRequest.Code, &why
		return resp
	}
	ctx, cancel := context.WithTimeout(ctx, coordinatorTimeout)
	defer cancel()
	beat := h.beatOf(req, client, guard.Host(ctx))
	if err := h.auth.mayBeat(ctx, req); err != nil {
		resp.ErrorCode, resp.ErrorMessage = describeProblem(err)
		return resp
	}
	told, err := consult(ctx, h, req, req.Group, func(reply func(coordinator.Assigned, error)) coordinator.Request {
		beat.Reply = reply
		return beat
	})
	if err != nil {
		resp.ErrorCode, resp.ErrorMessage = groupCode(err), kmsg.StringPtr(err.Error())
		return resp
	}
	resp.MemberID, resp.MemberEpoch, resp.HeartbeatIntervalMillis = &told.Member, told.Epoch, int32(told.IntervalMillis)
	if told.Reads != nil {
		resp.Assignment = &kmsg.ConsumerGroupHeartbeatResponseAssignment{Topics: h.assigned(told.Reads)}
	}
	return resp
}

// incomplete says what is missing in a request, as Kafka does.
func incomplete(req *kmsg.ConsumerGroupHeartbeatRequest) string {
	joins := req.MemberEpoch == coordinator.EpochJoins
	switch {
	case req.MemberID == "" && (req.Version > 0 || !joins):
		return "MemberId can't be empty."
	case joins && req.RebalanceTimeoutMillis <= 0:
		return "RebalanceTimeoutMs must be provided in first request."
	case joins && req.SubscribedTopicNames == nil && req.SubscribedTopicRegex == nil:
		return "SubscribedTopicNames or SubscribedTopicRegex must be set in first request."
	case joins && len(req.Topics) > 0:
		return "TopicPartitions must be empty when (re-)joining."
	case req.MemberEpoch == coordinator.EpochPauses && req.InstanceID == nil:
		return "InstanceId can't be null."
	case req.MemberEpoch < coordinator.EpochPauses:
		return "MemberEpoch is invalid."
	}
	return ""
}

func (h *groupHandler) beatOf(req *kmsg.ConsumerGroupHeartbeatRequest, client, host string) *coordinator.ConsumerHeartbeat {
	b := &coordinator.ConsumerHeartbeat{
		Group: req.Group, Member: text(req.MemberID), NewID: uuid.NewString(), Instance: orEmpty(req.InstanceID), Epoch: req.MemberEpoch,
		ClientID: client, Host: "/" + host, Rack: orEmpty(req.RackID), RebalanceMillis: int64(max(0, req.RebalanceTimeoutMillis)),
		Assignor: orEmpty(req.ServerAssignor), Pattern: req.SubscribedTopicRegex,
	}
	if req.SubscribedTopicNames != nil {
		b.Topics = []string{}
	}
	for _, t := range req.SubscribedTopicNames {
		b.Topics = append(b.Topics, text(t))
	}
	if req.Topics != nil {
		b.Owned = []coordinator.Partition{}
	}
	for _, t := range req.Topics {
		for _, p := range t.Partitions {
			b.Owned = append(b.Owned, coordinator.Partition{Topic: h.catalog.topicNumber(t.TopicID), Number: uint32(p)})
		}
	}
	return b
}

// assigned names partitions by the ids of their topics.
func (h *groupHandler) assigned(all []coordinator.Partition) []kmsg.ConsumerGroupHeartbeatResponseAssignmentTopic {
	topics := []kmsg.ConsumerGroupHeartbeatResponseAssignmentTopic{}
	last := uint64(0)
	for _, p := range all {
		if len(topics) == 0 || p.Topic != last {
			t := kmsg.NewConsumerGroupHeartbeatResponseAssignmentTopic()
			t.TopicID, last = h.catalog.topicID(p.Topic), p.Topic
			topics = append(topics, t)
		}
		t := &topics[len(topics)-1]
		t.Partitions = append(t.Partitions, int32(p.Number))
	}
	return topics
}

// describeConsumerGroups is for groups to which the coordinator assigns. Of others clients ask DescribeGroups.
func (h *groupHandler) describeConsumerGroups(ctx context.Context, req *kmsg.ConsumerGroupDescribeRequest) kmsg.Response {
	resp := kmsg.NewPtrConsumerGroupDescribeResponse()
	for _, group := range req.Groups {
		got := kmsg.NewConsumerGroupDescribeResponseGroup()
		d, err := h.describeGroup(ctx, req, group)
		if err == nil && !d.Balanced {
			err = coordinator.ErrUnknownGroup
		}
		if err == nil && h.auth.readsHidden(ctx, d) {
			err = errReadsHidden
		}
		if got.Group, got.ErrorCode = group, groupCode(err); err != nil {
			got.ErrorMessage = kmsg.StringPtr(err.Error())
			resp.Groups = append(resp.Groups, got)
			continue
		}
		got.State, got.Epoch, got.AssignmentEpoch, got.AssignorName = d.State.String(), d.Epoch, d.Epoch, d.Protocol
		for _, m := range d.Consumers {
			got.Members = append(got.Members, h.describeConsumer(m, req.Version))
		}
		if req.IncludeAuthorizedOperations {
			got.AuthorizedOperations = h.auth.operations(ctx, acl.Resource{Kind: acl.Group, Name: group})
		}
		resp.Groups = append(resp.Groups, got)
	}
	return resp
}

func (h *groupHandler) describeConsumer(m *coordinatorv1.Consumer, version int16) kmsg.ConsumerGroupDescribeResponseGroupMember {
	d := kmsg.NewConsumerGroupDescribeResponseGroupMember()
	d.MemberID, d.InstanceID, d.RackID, d.MemberEpoch = m.GetId(), orNull(m.GetInstance()), orNull(m.GetRack()), m.GetEpoch()
	d.ClientID, d.ClientHost, d.SubscribedTopics, d.SubscribedTopicRegex = m.GetClientId(), m.GetHost(), m.GetTopics(), orNull(m.GetPattern())
	d.Assignment, d.TargetAssignment = h.assignment(m.GetReads()), h.assignment(m.GetTarget())
	if d.MemberType = memberConsumer; m.GetClassic() != nil {
		d.MemberType = memberClassic
	}
	return d
}

// What a member speaks, from ConsumerGroupDescribe 1 on.
const memberClassic, memberConsumer = 0, 1

func (h *groupHandler) assignment(all []*coordinatorv1.Assigned) kmsg.Assignment {
	a := kmsg.NewAssignment()
	for _, of := range all {
		t := kmsg.NewAssignmentTopicPartition()
		topic, _ := h.broker.Table().Meta.Topic(of.GetTopicId())
		t.TopicID, t.Topic = h.catalog.topicID(of.GetTopicId()), topic.GetName()
		for _, p := range of.GetPartitions() {
			t.Partitions = append(t.Partitions, int32(p))
		}
		a.TopicPartitions = append(a.TopicPartitions, t)
	}
	return a
}

// asClassic shows members to tools that know the classic protocol only, as if one of them had assigned.
func (h *groupHandler) asClassic(d coordinator.Description) (all []*coordinatorv1.Member) {
	for _, m := range d.Consumers {
		var reads []consumerprotocol.Partitions
		for _, of := range m.GetReads() {
			if topic, ok := h.broker.Table().Meta.Topic(of.GetTopicId()); ok {
				reads = append(reads, consumerprotocol.Partitions{Topic: topic.GetName(), Partitions: of.GetPartitions()})
			}
		}
		all = append(all, &coordinatorv1.Member{Id: m.GetId(), Instance: m.GetInstance(), ClientId: m.GetClientId(), Host: m.GetHost(),
			Assignment: consumerprotocol.AppendAssignment(nil, reads)})
	}
	return all
}
