package groups

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"uuid"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	coordinatorv1 "github.com/multiraftd/multiraftd/proto/multiraft/coordinator/v1"
	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/raftcore/coordinator"
	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/router/kafka/internal/handler"
	"github.com/multiraftd/multiraftd/transport/guard"
)

// ConsumerHeartbeat serves ConsumerGroupHeartbeat, the only membership request of the consumer
// protocol (KIP-848), in which the coordinator assigns the partitions.
func (h *Handler) ConsumerHeartbeat(
	ctx context.Context, req *kmsg.ConsumerGroupHeartbeatRequest, clientID string,
) kmsg.Response {
	resp := kmsg.NewPtrConsumerGroupHeartbeatResponse()
	if err := h.authorizeConsumerHeartbeat(ctx, req); err != nil {
		resp.ErrorCode, resp.ErrorMessage = handler.CodeForGroup(err), new(err.Error())
		return resp
	}

	if why := validateHeartbeat(req); why != "" {
		resp.ErrorCode = kerr.InvalidRequest.Code
		resp.ErrorMessage = &why
		return resp
	}

	if req.ServerAssignor != nil && *req.ServerAssignor == "" {
		// Reject an empty assignor name here. The coordinator would take it to mean that the member
		// keeps its current assignor.
		resp.ErrorCode, resp.ErrorMessage =
			kerr.UnsupportedAssignor.Code, new(coordinator.ErrUnsupportedAssignor.Error())
		return resp
	}

	if req.MemberEpoch == coordinator.MemberEpochJoin && h.broker.Table().Meta.IsQueueName(req.Group) {
		resp.ErrorCode = kerr.GroupIDNotFound.Code
		resp.ErrorMessage = new("a share group has this ID: choose another ID for the consumer group")
		return resp
	}

	ctx, cancel := context.WithTimeout(ctx, coordinatorTimeout)
	defer cancel()

	beat := h.newConsumerHeartbeat(req, clientID, guard.ClientHost(ctx))
	beat.User = access.UserFromContext(ctx)
	if caller, ok := access.CallerFromContext(ctx); ok && h.authorizer.Access.On() {
		beat.TopicFilter = describableTopicFilter{
			h.authorizer.Access,
			access.Caller{User: caller.User, Host: caller.Host, Certificate: caller.Certificate, Groups: caller.Groups},
		}
	}

	assigned, err := callCoordinator(ctx, h, req.Group,
		func(reply func(coordinator.ConsumerHeartbeatResponse, error)) coordinator.Request {
			beat.Reply = reply
			return beat
		})
	if err != nil {
		resp.ErrorCode, resp.ErrorMessage = handler.CodeForGroup(err), new(err.Error())
		return resp
	}

	resp.MemberID = &assigned.MemberID
	resp.MemberEpoch = assigned.MemberEpoch
	resp.HeartbeatIntervalMillis = int32(assigned.HeartbeatIntervalMillis)
	if assigned.Assignment != nil {
		resp.Assignment = &kmsg.ConsumerGroupHeartbeatResponseAssignment{
			Topics: h.toHeartbeatAssignment(assigned.Assignment),
		}
	}
	return resp
}

// describableTopicFilter limits a regular-expression subscription to the topics that the subscriber
// may describe.
//
// It applies the node's ACLs even if they may be stale. Otherwise an outage of the metadata Raft
// group would revoke the member's partitions. The member gains no access from this, because its
// heartbeats are denied during the outage.
type describableTopicFilter struct {
	gate       *access.Authorizer
	subscriber access.Caller
}

// Allows reports whether the subscriber may describe the topic. It implements
// coordinator.TopicFilter.
func (f describableTopicFilter) Allows(topic string) bool {
	decision, _ := f.gate.Explain(f.subscriber, acl.Describe, acl.Resource{Kind: acl.Topic, Name: topic})
	return decision.Allowed
}

// validateHeartbeat returns an error message for a missing or invalid field, or "" if the request
// is valid.
func validateHeartbeat(req *kmsg.ConsumerGroupHeartbeatRequest) string {
	joins := req.MemberEpoch == coordinator.MemberEpochJoin
	blank := func(s *string) bool { return s != nil && strings.TrimSpace(*s) == "" }
	switch {
	case blank(&req.MemberID) && (req.Version > 0 || !joins):
		return "the member ID must not be empty"
	case blank(&req.Group):
		return "the consumer group ID must not be empty"
	case blank(req.InstanceID):
		return "the instance ID must be null or not empty"
	case blank(req.RackID):
		return "the rack ID must be null or not empty"
	case joins && req.RebalanceTimeoutMillis == -1:
		return "a joining member must set its rebalance timeout"
	case joins && (req.Topics == nil || len(req.Topics) > 0):
		return "a joining member must send an empty list of owned partitions"
	case joins && req.SubscribedTopicNames == nil && req.SubscribedTopicRegex == nil:
		return "a joining member must subscribe to topic names or to a pattern"
	case req.MemberEpoch == coordinator.MemberEpochStaticLeave && req.InstanceID == nil:
		return "member epoch -2 (temporary leave) requires an instance ID"
	case req.MemberEpoch < coordinator.MemberEpochStaticLeave:
		return "the member epoch must be -2 or higher"
	}
	return ""
}

func (h *Handler) newConsumerHeartbeat(
	req *kmsg.ConsumerGroupHeartbeatRequest, clientID, host string,
) *coordinator.ConsumerHeartbeatRequest {
	b := &coordinator.ConsumerHeartbeatRequest{
		Group:                  req.Group,
		MemberID:               handler.ValidUTF8(req.MemberID),
		GeneratedMemberID:      uuid.New().String(),
		InstanceID:             handler.StringOrEmpty(req.InstanceID),
		MemberEpoch:            req.MemberEpoch,
		ClientID:               clientID,
		ClientHost:             "/" + host,
		Rack:                   handler.StringOrEmpty(req.RackID),
		RebalanceTimeoutMillis: int64(max(0, req.RebalanceTimeoutMillis)),
		Assignor:               handler.StringOrEmpty(req.ServerAssignor),
		TopicPattern:           req.SubscribedTopicRegex,
	}

	if req.SubscribedTopicNames != nil {
		b.SubscribedTopics = []string{}
	}

	for _, t := range req.SubscribedTopicNames {
		b.SubscribedTopics = append(b.SubscribedTopics, handler.ValidUTF8(t))
	}

	if req.Topics != nil {
		b.OwnedPartitions = []coordinator.Partition{}
	}

	for _, t := range req.Topics {
		for _, p := range t.Partitions {
			b.OwnedPartitions = append(b.OwnedPartitions, coordinator.Partition{
				TopicID:        h.metadataLookup.TopicIDFromUUID(t.TopicID),
				PartitionIndex: uint32(p),
			})
		}
	}

	return b
}

// toHeartbeatAssignment groups partitions by topic UUID for a heartbeat response. The input must
// list the partitions of each topic consecutively.
func (h *Handler) toHeartbeatAssignment(
	all []coordinator.Partition,
) []kmsg.ConsumerGroupHeartbeatResponseAssignmentTopic {
	topics := []kmsg.ConsumerGroupHeartbeatResponseAssignmentTopic{}
	last := uint64(0)
	for _, p := range all {
		if len(topics) == 0 || p.TopicID != last {
			t := kmsg.NewConsumerGroupHeartbeatResponseAssignmentTopic()
			t.TopicID, last = h.metadataLookup.TopicUUID(p.TopicID), p.TopicID
			topics = append(topics, t)
		}
		t := &topics[len(topics)-1]
		t.Partitions = append(t.Partitions, int32(p.PartitionIndex))
	}
	return topics
}

// defaultAssignor is the assignor that is reported for a consumer group without members.
const defaultAssignor = "uniform"

// DescribeConsumerGroups describes consumer groups that use the KIP-848 protocol. Clients use
// DescribeGroups for classic consumer groups.
func (h *Handler) DescribeConsumerGroups(
	ctx context.Context, req *kmsg.ConsumerGroupDescribeRequest,
) kmsg.Response {
	resp := kmsg.NewPtrConsumerGroupDescribeResponse()
	for _, c := range h.describeGroups(ctx, req, req.Groups) {
		got := kmsg.NewConsumerGroupDescribeResponseGroup()
		group, d, err := c.group, c.value, c.err
		if err == nil && !d.UsesServerSideAssignment {
			err = coordinator.ErrUnknownGroup
		}
		if err == nil && h.groupUsesUnauthorizedTopic(ctx, d) {
			err = cmp.Or(h.checkACLsCurrent(ctx), handler.ErrGroupReadsUnauthorizedTopics)
		}

		got.Group = group
		got.ErrorCode = handler.CodeForGroup(err)
		if err != nil {
			got.ErrorMessage = new(err.Error())
			resp.Groups = append(resp.Groups, got)
			continue
		}

		got.State = d.State.String()
		got.Epoch = d.GroupEpoch
		got.AssignmentEpoch = d.GroupEpoch
		got.AssignorName = cmp.Or(d.Protocol, defaultAssignor)
		for _, m := range d.ServerAssignedMembers {
			got.Members = append(got.Members, h.describeConsumer(m, req.Version))
		}

		if req.IncludeAuthorizedOperations {
			got.AuthorizedOperations = h.authorizer.AuthorizedOperations(ctx, acl.Resource{
				Kind: acl.Group,
				Name: group,
			})
		}

		resp.Groups = append(resp.Groups, got)
	}
	return resp
}

func (h *Handler) describeConsumer(
	m *coordinatorv1.Consumer, version int16,
) kmsg.ConsumerGroupDescribeResponseGroupMember {
	d := kmsg.NewConsumerGroupDescribeResponseGroupMember()
	d.MemberID = m.GetId()
	d.InstanceID = nilIfEmpty(m.GetInstance())
	d.RackID = nilIfEmpty(m.GetRack())
	d.MemberEpoch = m.GetEpoch()
	d.ClientID = m.GetClientId()
	d.ClientHost = m.GetHost()
	d.SubscribedTopics = slices.Compact(slices.Sorted(slices.Values(m.GetTopics())))
	d.SubscribedTopicRegex = new(m.GetPattern())

	// As in Kafka, a revoked partition counts as assigned until the member has released it.
	d.Assignment, d.TargetAssignment =
		h.describeAssignment(slices.Concat(m.GetReads(), m.GetRevoked())), h.describeAssignment(m.GetTarget())
	if m.GetAway() {
		d.MemberEpoch = coordinator.MemberEpochStaticLeave
	}

	d.MemberType = memberTypeConsumer
	if m.GetClassic() != nil {
		d.MemberType = memberTypeClassic
	}
	return d
}

// These are the member types in ConsumerGroupDescribe responses from version 1 on. They show
// whether a member uses the classic or the KIP-848 consumer protocol.
const memberTypeClassic, memberTypeConsumer = 0, 1

func (h *Handler) describeAssignment(all []*coordinatorv1.Assigned) kmsg.Assignment {
	a := kmsg.NewAssignment()
	indexByTopic := map[uint64]int{}
	for _, of := range all {
		topic, ok := h.broker.Table().Meta.Topic(of.GetTopicId())
		if !ok {
			continue // the topic was deleted, and the member has not released its partitions yet
		}

		if _, listed := indexByTopic[of.GetTopicId()]; !listed {
			indexByTopic[of.GetTopicId()] = len(a.TopicPartitions)
			a.TopicPartitions = append(a.TopicPartitions, kmsg.AssignmentTopicPartition{
				TopicID: h.metadataLookup.TopicUUID(of.GetTopicId()),
				Topic:   topic.GetName(),
			})
		}

		t := &a.TopicPartitions[indexByTopic[of.GetTopicId()]]
		for _, p := range of.GetPartitions() {
			t.Partitions = append(t.Partitions, int32(p))
		}
	}
	return a
}

// asClassicMembers presents the members of a KIP-848 consumer group as classic members, for tools
// that support only the classic protocol.
func (h *Handler) asClassicMembers(d coordinator.GroupDescription) (all []*coordinatorv1.Member) {
	topicName := func(id uint64) (string, bool) {
		t, ok := h.broker.Table().Meta.Topic(id)
		return t.GetName(), ok
	}

	for _, m := range d.ServerAssignedMembers {
		all = append(all, coordinator.AsClassicMember(m, topicName))
	}
	return all
}
