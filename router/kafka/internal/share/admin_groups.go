package share

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore/coordinator"
	"github.com/multiraftd/multiraftd/router/kafka/internal/handler"
)

const (
	groupType    = "share"  // also the protocol type
	assignorName = "simple" // the name of Kafka's default assignor
)

// describedPartitionsMax limits the assigned partitions in one ShareGroupDescribe response. Every
// member has every partition, so a large group could otherwise cause a response of gigabytes.
const describedPartitionsMax = 1_000_000

func groupState(members []Member) string {
	if len(members) == 0 {
		return coordinator.Empty.String()
	}
	return coordinator.Stable.String()
}

// List returns the share groups that this node coordinates. It does not check ACLs. As in Kafka, a
// name that has only configs is not a group.
func (h *Admin) List() (all []kmsg.ListGroupsResponseGroup) {
	for _, g := range h.broker.Table().Meta.ShareGroups() {
		if !g.GetHasSubscribed() || !h.broker.Coordinates(g.GetName()) {
			continue
		}

		_, members := h.members.Describe(g.GetName())
		all = append(all, kmsg.ListGroupsResponseGroup{
			Group:        g.GetName(),
			ProtocolType: groupType,
			GroupState:   groupState(members),
			GroupType:    groupType,
		})
	}
	return all
}

// Delete deletes a share group without members, together with its configs.
func (h *Admin) Delete(
	ctx context.Context, req *kmsg.DeleteGroupsRequest, group string,
) kmsg.DeleteGroupsResponseGroup {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()

	err := h.admitChange(ctx, req, group)
	if err == nil {
		_, err = h.broker.QueueAdmin().DeleteQueue(ctx, &multiraftv1.DeleteQueueRequest{Group: group})
	}

	got := kmsg.DeleteGroupsResponseGroup{Group: group}
	got.ErrorCode, got.ErrorMessage = handler.CodeWithMessage(toKafkaError(err))
	return got
}

// Describe serves ShareGroupDescribe.
func (h *Admin) Describe(ctx context.Context, req *kmsg.ShareGroupDescribeRequest) kmsg.Response {
	resp := kmsg.NewPtrShareGroupDescribeResponse()
	mentions := handler.RepeatCounter[string]{}
	partitionsLeft := describedPartitionsMax
	var errs errorEncoder

	for _, group := range req.GroupIDs {
		got := kmsg.NewShareGroupDescribeResponseGroup()
		got.GroupID = group

		err := cmp.Or(mentions.Add(group), h.admit(ctx, req, group))
		if err == nil {
			err = h.fillDescription(ctx, &got, &partitionsLeft)
		}
		if err == nil && req.IncludeAuthorizedOperations {
			got.AuthorizedOperations = h.authorizer.AuthorizedOperations(ctx, groupResource(group))
		}

		got.ErrorCode, got.ErrorMessage = errs.encode(err)
		resp.Groups = append(resp.Groups, got)
	}
	return resp
}

func (h *Admin) fillDescription(
	ctx context.Context, got *kmsg.ShareGroupDescribeResponseGroup, partitionsLeft *int,
) error {
	epoch, members := h.members.Describe(got.GroupID)
	if len(members) == 0 && !h.broker.Table().Meta.IsQueueName(got.GroupID) {
		return errUnknownGroup
	}

	isHidden := func(topic string) bool { return !h.authorizer.CanDescribeTopic(ctx, topic) }
	for _, m := range members {
		if slices.ContainsFunc(m.Topics, isHidden) {
			return cmp.Or[error](h.checkACLsCurrent(ctx, got.GroupID), errHiddenTopics)
		}
	}

	got.GroupState = groupState(members)
	got.GroupEpoch = max(1, epoch) // Kafka's epochs start at 1
	got.AssignmentEpoch = got.GroupEpoch
	got.Assignor = assignorName
	for _, m := range members {
		for _, count := range m.Assignment { // the order does not affect the sum
			*partitionsLeft = max(-1, *partitionsLeft-int(count))
		}
		if *partitionsLeft < 0 {
			m.Assignment = nil
		}

		got.Members = append(got.Members, h.describeMember(m))
	}
	return nil
}

func (h *Admin) describeMember(m Member) kmsg.ShareGroupDescribeResponseGroupMember {
	got := kmsg.ShareGroupDescribeResponseGroupMember{
		MemberID:             m.ID,
		RackID:               m.Rack,
		MemberEpoch:          m.Epoch,
		ClientID:             m.ClientID,
		ClientHost:           m.Host,
		SubscribedTopicNames: m.Topics,
	}

	for _, id := range slices.Sorted(maps.Keys(m.Assignment)) {
		topic, ok := h.broker.Table().Meta.Topic(id)
		if !ok {
			continue // the topic was deleted after the member's last heartbeat
		}

		got.Assignment.TopicPartitions = append(got.Assignment.TopicPartitions,
			kmsg.ShareGroupDescribeResponseGroupMemberAssignmentTopicPartition{
				TopicID:    h.metadataLookup.TopicUUID(id),
				Topic:      topic.GetName(),
				Partitions: partitionNumbers(m.Assignment[id]),
			})
	}
	return got
}

func partitionNumbers(count int32) (numbers []int32) {
	for number := range count {
		numbers = append(numbers, number)
	}
	return numbers
}
