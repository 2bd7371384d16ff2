package groups

import (
	"context"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/internal/async"
	coordinatorv1 "github.com/multiraftd/multiraftd/proto/multiraft/coordinator/v1"
	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/raftcore/coordinator"
	"github.com/multiraftd/multiraftd/router/kafka/internal/handler"
)

// These are Kafka's consumer group types. "consumer" is also the protocol type of a classic group
// that consumes topics.
const (
	groupTypeClassic  = "classic"
	groupTypeConsumer = "consumer"
)

// groupTypeOf returns "consumer" if the coordinator assigns the partitions (KIP-848), and "classic"
// otherwise.
func groupTypeOf(g coordinator.GroupDescription) string {
	if g.UsesServerSideAssignment {
		return groupTypeConsumer
	}
	return groupTypeClassic
}

// describeGroups authorizes req on each consumer group, and returns the coordinators' descriptions in the
// same order. It fails a consumer group that is named too often.
func (h *Handler) describeGroups(
	ctx context.Context, req kmsg.Request, groups []string,
) (calls []*groupCall[coordinator.GroupDescription]) {
	mentions := handler.RepeatCounter[string]{}
	for _, group := range groups {
		c := &groupCall[coordinator.GroupDescription]{group: group, err: mentions.Add(group)}
		if c.err == nil {
			c.err = h.authorizeAndValidateGroup(ctx, req, group)
		}

		c.build = func(reply func(coordinator.GroupDescription, error)) coordinator.Request {
			return &coordinator.DescribeGroupRequest{Group: group, Reply: reply}
		}
		calls = append(calls, c)
	}

	callCoordinators(ctx, h, calls)
	return calls
}

// checkACLsCurrent returns a retriable error if the node cannot evaluate the caller's ACLs at the
// moment. Call it after filtering a response by ACLs. Without usable ACLs the filter removes every
// entry, and the client must retry instead of accepting the empty result.
func (h *Handler) checkACLsCurrent(ctx context.Context) error {
	return h.authorizer.Access.CheckCurrent(ctx, acl.Resource{Kind: acl.Group, Name: acl.AnyName})
}

// DescribeGroups describes classic consumer groups. An unknown consumer group has the state Dead,
// and from version 6 on it is also an error (KIP-1043). Unlike Kafka, this function presents
// KIP-848 consumer groups as classic ones, so that lag monitors which send only DescribeGroups can
// see them.
func (h *Handler) DescribeGroups(ctx context.Context, req *kmsg.DescribeGroupsRequest) kmsg.Response {
	resp := kmsg.NewPtrDescribeGroupsResponse()
	for _, c := range h.describeGroups(ctx, req, req.Groups) {
		group, d, err := c.group, c.value, c.err
		got := kmsg.NewDescribeGroupsResponseGroup()
		got.Group = group
		switch {
		case err != nil:
			got.ErrorCode, got.ErrorMessage = handler.CodeForGroup(err), new(err.Error())
		case req.Version >= 6 && d.State == coordinator.Dead:
			got.State = coordinator.Dead.String()
			got.ErrorCode = kerr.GroupIDNotFound.Code
			got.ErrorMessage = new("no consumer group has this ID")
		default:
			h.fillGroupDescription(ctx, &got, d)
			if req.IncludeAuthorizedOperations {
				got.AuthorizedOperations = h.authorizer.AuthorizedOperations(ctx, acl.Resource{
					Kind: acl.Group,
					Name: group,
				})
			}
		}
		resp.Groups = append(resp.Groups, got)
	}
	return resp
}

// fillGroupDescription copies a consumer group's state and members to a DescribeGroups response. As
// in Kafka, a classic consumer group that is rebalancing has no protocol or subscriptions, but
// keeps its last assignments.
func (h *Handler) fillGroupDescription(
	ctx context.Context, got *kmsg.DescribeGroupsResponseGroup, d coordinator.GroupDescription,
) {
	rebalancing := d.State == coordinator.PreparingRebalance || d.State == coordinator.CompletingRebalance
	got.State = d.State.String()
	got.ProtocolType = d.ProtocolType
	if !rebalancing && d.State != coordinator.Empty {
		got.Protocol = d.Protocol
	}

	for _, m := range append(d.Members, h.asClassicMembers(d)...) {
		member := kmsg.NewDescribeGroupsResponseGroupMember()
		member.MemberID = m.GetId()
		member.InstanceID = nilIfEmpty(m.GetInstance())
		member.ClientID = m.GetClientId()
		member.ClientHost = m.GetHost()

		if !h.memberUsesUnauthorizedTopic(ctx, d.ProtocolType, m) {
			member.MemberAssignment = m.GetAssignment()
			if !rebalancing {
				member.ProtocolMetadata = memberMetadata(m)
			}
		}

		got.Members = append(got.Members, member)
	}
}

// memberMetadata returns the metadata of a member's first protocol. For a consumer, this is its
// subscription.
func memberMetadata(m *coordinatorv1.Member) []byte {
	if len(m.GetProtocols()) == 0 {
		return nil
	}
	return m.GetProtocols()[0].GetMetadata()
}

// ListGroups lists only the consumer groups and share groups that this node coordinates. Clients
// query every node.
func (h *Handler) ListGroups(ctx context.Context, req *kmsg.ListGroupsRequest) kmsg.Response {
	ctx, cancel := context.WithTimeout(ctx, coordinatorTimeout)
	defer cancel()

	results := make(chan []coordinator.GroupDescription, len(h.broker.Table().Meta.Coordinators().GetPartitions()))
	asked := h.broker.CoordinateAll(func() coordinator.Request {
		// An error means that the coordinator has moved to another node, which now lists its
		// consumer groups. Ignore the error, because NOT_COORDINATOR would make admin clients fail
		// the whole listing.
		return &coordinator.ListGroupsRequest{
			Reply: func(all []coordinator.GroupDescription, _ error) { results <- all },
		}
	})

	resp := kmsg.NewPtrListGroupsResponse()
	resp.Groups = h.shareGroups.List()
	for range asked {
		select {
		case groups := <-results:
			for _, g := range groups {
				resp.Groups = append(resp.Groups, kmsg.ListGroupsResponseGroup{
					Group:        g.Group,
					ProtocolType: g.ProtocolType,
					GroupState:   g.State.String(),
					GroupType:    groupTypeOf(g),
				})
			}
		case <-ctx.Done():
			resp.ErrorCode = kerr.CoordinatorNotAvailable.Code
			resp.Groups = nil
			return resp
		}
	}

	mayListAll := h.authorizer.HasClusterPermission(ctx, req)
	wantsState := listGroupsFilter(req.StatesFilter)
	wantsType := listGroupsFilter(req.TypesFilter)
	resp.Groups = slices.DeleteFunc(resp.Groups, func(g kmsg.ListGroupsResponseGroup) bool {
		return !wantsState(g.GroupState) || !wantsType(g.GroupType) ||
			!mayListAll && !h.authorizer.CanDescribeGroup(ctx, g.Group)
	})

	if err := h.checkACLsCurrent(ctx); err != nil {
		resp.ErrorCode = handler.CodeForGroup(err)
		resp.Groups = nil
	}
	return resp
}

// listGroupsFilter returns a function that reports whether a consumer group's state or type is
// among names, ignoring case and surrounding spaces. An empty list matches everything.
func listGroupsFilter(names []string) func(string) bool {
	wanted := map[string]bool{}
	for _, name := range names {
		wanted[strings.ToLower(strings.TrimSpace(name))] = true
	}
	return func(name string) bool { return len(wanted) == 0 || wanted[strings.ToLower(name)] }
}

// concurrentQueueDeletionsMax is how many share groups one request deletes at a time.
const concurrentQueueDeletionsMax = 32

// DeleteGroups deletes consumer groups and share groups that have no members. A group that the
// request names more than once gets one result.
func (h *Handler) DeleteGroups(ctx context.Context, req *kmsg.DeleteGroupsRequest) kmsg.Response {
	positions := map[string]int{}
	var queues []string
	var calls []*groupCall[struct{}]
	for _, group := range req.Groups {
		if _, isRepeated := positions[group]; isRepeated {
			continue
		}

		positions[group] = len(positions)
		if h.broker.Table().Meta.IsQueueName(group) {
			queues = append(queues, group)
			continue
		}

		c := &groupCall[struct{}]{group: group, err: h.authorizeAndValidateGroup(ctx, req, group)}
		c.build = func(reply func(struct{}, error)) coordinator.Request {
			return &coordinator.DeleteGroupRequest{Group: group, Reply: func(err error) { reply(struct{}{}, err) }}
		}
		calls = append(calls, c)
	}

	resp := kmsg.NewPtrDeleteGroupsResponse()
	resp.Groups = make([]kmsg.DeleteGroupsResponseGroup, len(positions))
	async.ForEach(concurrentQueueDeletionsMax, len(queues), func(i int) {
		resp.Groups[positions[queues[i]]] = h.shareGroups.Delete(ctx, req, queues[i])
	})

	callCoordinators(ctx, h, calls)
	for _, c := range calls {
		got := &resp.Groups[positions[c.group]]
		got.Group, got.ErrorCode = c.group, handler.CodeForGroup(c.err)
		if c.err != nil {
			got.ErrorMessage = new(c.err.Error())
		}
	}
	return resp
}

// OffsetDelete deletes a consumer group's committed offsets, except for topics that a member
// subscribes to. If the request fails as a whole, the response lists no topics.
func (h *Handler) OffsetDelete(ctx context.Context, req *kmsg.OffsetDeleteRequest) kmsg.Response {
	resp := kmsg.NewPtrOffsetDeleteResponse()
	topics, err := h.deleteOffsets(ctx, req)
	resp.ErrorCode = handler.CodeForGroup(err)
	if err == nil {
		resp.Topics = topics
	}
	return resp
}

func (h *Handler) deleteOffsets(
	ctx context.Context, req *kmsg.OffsetDeleteRequest,
) (topics []kmsg.OffsetDeleteResponseTopic, err error) {
	described := h.describeGroups(ctx, req, []string{req.Group})[0]
	d, err := described.value, described.err
	switch {
	case err != nil:
		return nil, err
	case d.State == coordinator.Dead:
		return nil, coordinator.ErrUnknownGroup
	case d.State != coordinator.Empty && d.ProtocolType != groupTypeConsumer:
		return nil, coordinator.ErrGroupNotEmpty
	}

	subscribed := subscriptionMatcher(d)
	var partitions []coordinator.Partition
	for _, t := range req.Topics {
		denied := h.authorizer.AuthorizeTopic(ctx, req, t.Topic)
		if handler.IsTemporaryDenial(denied) {
			return nil, denied
		}

		topic := kmsg.NewOffsetDeleteResponseTopic()
		topic.Topic = t.Topic
		for _, p := range t.Partitions {
			got := kmsg.NewOffsetDeleteResponseTopicPartition()
			got.Partition = p.Partition
			switch key, exists := h.metadataLookup.CoordinatorPartitionKey(t.Topic, p.Partition); {
			case denied != nil:
				got.ErrorCode = handler.CodeForGroup(denied)
			case !exists:
				got.ErrorCode = kerr.UnknownTopicOrPartition.Code
			case subscribed(t.Topic, key.TopicID):
				got.ErrorCode = kerr.GroupSubscribedToTopic.Code
			default:
				partitions = append(partitions, key)
			}
			topic.Partitions = append(topic.Partitions, got)
		}

		topics = append(topics, topic)
	}

	if len(partitions) == 0 {
		return topics, nil
	}

	return topics, callCoordinatorWithoutResult(ctx, h, req.Group, func(reply func(error)) coordinator.Request {
		return &coordinator.DeleteOffsetsRequest{Group: req.Group, Partitions: partitions, Reply: reply}
	})
}

// subscriptionMatcher returns a function that reports whether any member of the consumer group
// subscribes to a topic. If the subscription of a classic member cannot be decoded, the function
// returns true for every topic.
func subscriptionMatcher(d coordinator.GroupDescription) func(name string, id uint64) bool {
	names := map[string]bool{}
	ids := map[uint64]bool{}
	for _, m := range d.Members {
		var subscription kmsg.ConsumerMemberMetadata
		if subscription.ReadFrom(memberMetadata(m)) != nil {
			return func(string, uint64) bool { return true }
		}
		for _, t := range subscription.Topics {
			names[t] = true
		}
	}

	for _, m := range d.ServerAssignedMembers {
		for _, t := range m.GetTopics() {
			names[t] = true
		}
		// A member that subscribes with a regular expression lists no topic names. Every matching
		// topic is assigned to some member, so the target assignments reveal those topics.
		for _, t := range m.GetTarget() {
			ids[t.GetTopicId()] = true
		}
	}

	return func(name string, id uint64) bool { return names[name] || ids[id] }
}
