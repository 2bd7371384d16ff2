package share

import (
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/transport/guard"
)

// subscribeTimeout limits the wait for the metadata Raft group. It is shorter than the request
// timeouts of clients.
const subscribeTimeout = 5 * time.Second

// Heartbeat serves ShareGroupHeartbeat. It assigns all partitions of the member's topics.
func (h *Handler) Heartbeat(ctx context.Context, req *kmsg.ShareGroupHeartbeatRequest, clientID string) kmsg.Response {
	resp := kmsg.NewPtrShareGroupHeartbeatResponse()
	member, err := h.applyHeartbeat(ctx, req, clientID)
	if err != nil {
		resp.ErrorCode, resp.ErrorMessage = requestError(err)
		return resp
	}

	resp.MemberID = &req.MemberID
	resp.MemberEpoch = member.Epoch
	if member.Epoch == leaveEpoch {
		return resp
	}

	resp.HeartbeatIntervalMillis = int32(h.groupConfig(req.GroupID).HeartbeatMillis)
	if member.Epoch != req.MemberEpoch || req.SubscribedTopicNames != nil {
		resp.Assignment = h.listPartitions(member.Assignment)
	}
	return resp
}

func (h *Handler) applyHeartbeat(
	ctx context.Context, req *kmsg.ShareGroupHeartbeatRequest, clientID string,
) (Member, error) {
	member := Member{
		ID:       req.MemberID,
		ClientID: clientID,
		Host:     "/" + guard.ClientHost(ctx),
		Rack:     req.RackID,
		Epoch:    req.MemberEpoch,
		// The clone frees the memory of repeated names.
		Topics: slices.Clone(slices.Compact(slices.Sorted(slices.Values(req.SubscribedTopicNames)))),
	}

	err := h.admit(ctx, req, req.GroupID, req.MemberID)
	switch {
	case err != nil:
		return member, err
	case req.MemberEpoch < leaveEpoch:
		return member, errInvalidMemberEpoch
	case req.RackID != nil && strings.TrimSpace(*req.RackID) == "":
		return member, errBlankRack
	case req.MemberEpoch == joinEpoch && len(member.Topics) == 0:
		return member, errNoSubscription
	case !h.broker.Coordinates(req.GroupID):
		h.members.leave(req.GroupID, req.MemberID) // the entry would be stale if the group moved back
		return member, errNotCoordinator
	case req.MemberEpoch == leaveEpoch:
		h.members.leave(req.GroupID, req.MemberID)
		return member, nil
	}

	if req.SubscribedTopicNames == nil {
		member.Topics, err = h.members.subscribedTopics(req.GroupID, req.MemberID, req.MemberEpoch)
		if err != nil {
			return member, err
		}
	}

	member.Assignment, err = h.subscribe(ctx, req, member.Topics)
	if err != nil {
		return member, err
	}

	timeout := time.Duration(h.groupConfig(req.GroupID).SessionMillis) * time.Millisecond
	member.Epoch, err = h.members.put(req.GroupID, member, timeout)
	return member, err
}

// subscribe authorizes the topics, and creates the subscriptions that the group lacks. It returns
// the partition counts of the topics that exist, by topic ID.
func (h *Handler) subscribe(
	ctx context.Context, req *kmsg.ShareGroupHeartbeatRequest, topics []string,
) (map[uint64]int32, error) {
	meta := h.broker.Table().Meta
	group, hasGroup := meta.ShareGroup(req.GroupID)
	assignment := map[uint64]int32{}
	var newTopics []string

	for _, name := range topics {
		if err := h.authorizer.AuthorizeTopic(ctx, req, name); err != nil {
			return nil, err
		}

		topic, exists := meta.TopicByName(name)
		if !exists {
			continue
		}

		assignment[topic.GetTopicId()] = int32(len(topic.GetPartitions()))
		isSubscribed := false
		if hasGroup {
			_, isSubscribed = group.Subscription(topic.GetTopicId(), 0)
		}
		if !isSubscribed {
			newTopics = append(newTopics, name)
		}
	}

	if len(newTopics) == 0 {
		return assignment, nil
	}

	ctx, cancel := context.WithTimeout(ctx, subscribeTimeout)
	defer cancel()

	request := &multiraftv1.SubscribeQueueRequest{Group: req.GroupID, Topics: newTopics}
	_, err := h.broker.QueueAdmin().SubscribeQueue(ctx, request)
	return assignment, err
}

func (h *Handler) listPartitions(assignment map[uint64]int32) *kmsg.ShareGroupHeartbeatResponseAssignment {
	list := &kmsg.ShareGroupHeartbeatResponseAssignment{}
	for _, id := range slices.Sorted(maps.Keys(assignment)) {
		topic := kmsg.ShareGroupHeartbeatResponseAssignmentTopicPartition{TopicID: h.metadataLookup.TopicUUID(id)}
		for number := range assignment[id] {
			topic.Partitions = append(topic.Partitions, number)
		}
		list.TopicPartitions = append(list.TopicPartitions, topic)
	}
	return list
}
