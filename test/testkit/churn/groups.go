package churn

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Commit commits offset 0 for all partitions of t, without joining the group.
func (c Client) Commit(ctx context.Context, group string, t Topic, metadata string) error {
	topic := kmsg.OffsetCommitRequestTopic{Topic: t.Name, TopicID: t.ID}
	for p := range t.Leaders {
		topic.Partitions = append(topic.Partitions,
			kmsg.OffsetCommitRequestTopicPartition{Partition: int32(p), LeaderEpoch: -1, Metadata: &metadata})
	}

	req := kmsg.NewPtrOffsetCommitRequest()
	req.Group, req.Topics = group, []kmsg.OffsetCommitRequestTopic{topic}
	resp, err := req.RequestWith(ctx, c)
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode)
}

// sessionMillis is the longest session timeout, so that a silent member stays.
const sessionMillis = 30 * 60_000

func (c Client) join(ctx context.Context, group, memberID string, metadataBytes int) (string, error) {
	req := kmsg.NewPtrJoinGroupRequest()
	req.Group, req.MemberID, req.ProtocolType = group, memberID, "consumer"
	req.SessionTimeoutMillis, req.RebalanceTimeoutMillis = sessionMillis, sessionMillis
	subscription := kmsg.ConsumerMemberMetadata{UserData: make([]byte, metadataBytes)}
	req.Protocols = []kmsg.JoinGroupRequestProtocol{{Name: "range", Metadata: subscription.AppendTo(nil)}}

	resp, err := req.RequestWith(ctx, c)
	if err != nil {
		return "", err
	}
	return resp.MemberID, kerr.ErrorForCode(resp.ErrorCode)
}

// BeginJoin gets a member ID for a group, and does not use it.
func (c Client) BeginJoin(ctx context.Context, group string) (memberID string, err error) {
	memberID, err = c.join(ctx, group, "", 0)
	if errors.Is(err, kerr.MemberIDRequired) {
		return memberID, nil
	}
	return "", err
}

// Join adds a member to a group. The member sends no further request.
func (c Client) Join(ctx context.Context, group string, metadataBytes int) (memberID string, err error) {
	memberID, err = c.BeginJoin(ctx, group)
	if err != nil {
		return "", err
	}
	return c.join(ctx, group, memberID, metadataBytes)
}

// Visit joins a group and leaves it without a commit, as a console consumer does.
func (c Client) Visit(ctx context.Context, group string) error {
	memberID, err := c.Join(ctx, group, 0)
	if err != nil {
		return err
	}

	req := kmsg.NewPtrLeaveGroupRequest()
	req.Group, req.Members = group, []kmsg.LeaveGroupRequestMember{{MemberID: memberID}}
	resp, err := req.RequestWith(ctx, c)
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(resp.ErrorCode)
}

// VisitShareGroup joins a share group with a subscription to a topic, and leaves it.
func (c Client) VisitShareGroup(ctx context.Context, group, topic string) error {
	const join, leave = 0, -1
	for _, epoch := range []int32{join, leave} {
		req := kmsg.NewPtrShareGroupHeartbeatRequest()
		req.GroupID, req.MemberID, req.MemberEpoch = group, "AAAAAAAAAAAAAAAAAAAAAQ", epoch
		if epoch == join {
			req.SubscribedTopicNames = []string{topic}
		}

		resp, err := req.RequestWith(ctx, c)
		if err != nil {
			return err
		}
		if err := kerr.ErrorForCode(resp.ErrorCode); err != nil {
			return err
		}
	}
	return nil
}
