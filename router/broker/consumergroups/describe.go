package consumergroups

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/multiraftd/multiraftd/proto/consumerprotocol"
	coordinatorv1 "github.com/multiraftd/multiraftd/proto/multiraft/coordinator/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore/coordinator"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/broker/request"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/reason"
)

var consumerGroupStateToAPI = map[coordinator.GroupState]multiraftv1.ConsumerGroupState{
	coordinator.Empty:               multiraftv1.ConsumerGroupState_CONSUMER_GROUP_STATE_EMPTY,
	coordinator.PreparingRebalance:  multiraftv1.ConsumerGroupState_CONSUMER_GROUP_STATE_PREPARING_REBALANCE,
	coordinator.CompletingRebalance: multiraftv1.ConsumerGroupState_CONSUMER_GROUP_STATE_COMPLETING_REBALANCE,
	coordinator.Stable:              multiraftv1.ConsumerGroupState_CONSUMER_GROUP_STATE_STABLE,
	coordinator.Reconciling:         multiraftv1.ConsumerGroupState_CONSUMER_GROUP_STATE_RECONCILING,
}

// DescribeConsumerGroup returns a consumer group's members and their assignments, its committed
// offsets and its lag.
func (s *ConsumerGroups) DescribeConsumerGroup(
	ctx context.Context, req *multiraftv1.DescribeConsumerGroupRequest,
) (*multiraftv1.DescribeConsumerGroupResponse, error) {
	ctx, endCall, err := request.BeginCall(ctx, s.deps.CallTracker)
	if err != nil {
		return nil, err
	}
	defer endCall()

	g, err := s.coordinatorRaftGroup(req.GetGroup())
	if err != nil {
		return nil, err
	}

	return request.RunAtLeader(ctx, s.deps.Routes, g, request.ConnLostSafeToRetry, req,
		func(ctx context.Context, h *dispatch.ReplicaHandle) (*multiraftv1.DescribeConsumerGroupResponse, error) {
			return s.describeAsCoordinator(ctx, h, req)
		})
}

func (s *ConsumerGroups) describeAsCoordinator(
	ctx context.Context, h *dispatch.ReplicaHandle, req *multiraftv1.DescribeConsumerGroupRequest,
) (*multiraftv1.DescribeConsumerGroupResponse, error) {
	d, committed, err := s.queryGroup(ctx, h, req.GetGroup())
	if err != nil {
		return nil, err
	}
	if d.State == coordinator.Dead {
		return nil, reason.Errorf(reason.UnknownConsumerGroup, "no consumer group named %.80q", req.GetGroup())
	}

	resp := describeConsumerGroup(s.deps.Backend, d, committed)
	if !req.GetSkipLag() {
		resp.ResetRefusal = s.describeResetRefusal(ctx, d, committed)
		s.lagMonitor.MeasureConsumerGroups(ctx, []*multiraftv1.DescribeConsumerGroupResponse{resp})
	}
	return resp, nil
}

// queryGroup asks the coordinator h for a consumer group and its offsets.
func (s *ConsumerGroups) queryGroup(
	ctx context.Context, h *dispatch.ReplicaHandle, group string,
) (d coordinator.GroupDescription, committed []*coordinatorv1.Committed, err error) {
	d, err = callCoordinator(ctx, s.deps, h,
		func(reply func(coordinator.GroupDescription, error)) coordinator.Request {
			return &coordinator.DescribeGroupRequest{Group: group, NowMillis: time.Now().UnixMilli(), Reply: reply}
		})
	if err != nil || d.State == coordinator.Dead {
		return d, nil, err
	}

	committed, err = callCoordinator(ctx, s.deps, h,
		func(reply func([]*coordinatorv1.Committed, error)) coordinator.Request {
			return &coordinator.OffsetFetchRequest{Group: group, Reply: reply}
		})
	return d, committed, err
}

// describeConsumerGroup builds the description of a consumer group, without its lag.
func describeConsumerGroup(
	core request.Backend, d coordinator.GroupDescription, committed []*coordinatorv1.Committed,
) *multiraftv1.DescribeConsumerGroupResponse {
	meta := core.Table().Meta
	resp := &multiraftv1.DescribeConsumerGroupResponse{
		Group:       d.Group,
		State:       consumerGroupStateToAPI[d.State],
		Coordinator: uint64(core.Node()),
	}

	for _, m := range d.Members {
		resp.Members = append(resp.Members, &multiraftv1.ConsumerGroupMember{
			MemberId:   m.GetId(),
			Instance:   m.GetInstance(),
			ClientId:   m.GetClientId(),
			Host:       m.GetHost(),
			Partitions: classicMemberPartitions(meta, d.ProtocolType, m),
		})
	}

	for _, m := range d.ServerAssignedMembers {
		resp.Members = append(resp.Members, &multiraftv1.ConsumerGroupMember{
			MemberId:   m.GetId(),
			Instance:   m.GetInstance(),
			ClientId:   m.GetClientId(),
			Host:       m.GetHost(),
			Partitions: kip848MemberPartitions(meta, m),
		})
	}

	resp.Positions = listConsumerPositions(meta, resp.GetMembers(), committed)
	return resp
}

// classicMemberPartitions decodes the partitions assigned to a member that uses Kafka's classic
// group protocol. It returns nil unless the protocol type is "consumer", because the broker cannot
// decode other assignment formats.
func classicMemberPartitions(
	meta *metadata.State, protocolType string, m *coordinatorv1.Member,
) (all []*multiraftv1.TopicPartition) {
	if protocolType != consumerprotocol.Type {
		return nil
	}

	assigned, err := consumerprotocol.ParseAssignment(m.GetAssignment())
	if err != nil {
		// The member that leads the consumer group wrote the assignment in a custom format, which
		// only the members understand.
		return nil
	}

	for _, t := range assigned {
		topic, _ := meta.TopicByName(t.Topic)
		for _, p := range t.Partitions {
			all = append(all, &multiraftv1.TopicPartition{Topic: t.Topic, TopicId: topic.GetTopicId(), Partition: p})
		}
	}

	return all
}

// kip848MemberPartitions returns the partitions assigned to a member that uses the KIP-848 consumer
// protocol, in which the coordinator computes the assignment.
func kip848MemberPartitions(meta *metadata.State, m *coordinatorv1.Consumer) (all []*multiraftv1.TopicPartition) {
	for _, a := range m.GetReads() {
		topic, _ := meta.Topic(a.GetTopicId())
		for _, p := range a.GetPartitions() {
			all = append(all, &multiraftv1.TopicPartition{
				Topic:     topic.GetName(),
				TopicId:   a.GetTopicId(),
				Partition: p,
			})
		}
	}
	return all
}

// listConsumerPositions lists a consumer group's partitions, each with its committed offset and
// assigned member. It includes every partition that has a committed offset or an assigned member,
// unless the topic is deleted.
func listConsumerPositions(
	meta *metadata.State, members []*multiraftv1.ConsumerGroupMember, committed []*coordinatorv1.Committed,
) (all []*multiraftv1.ConsumerPosition) {
	at := map[coordinator.Partition]*multiraftv1.ConsumerPosition{}
	position := func(p coordinator.Partition) *multiraftv1.ConsumerPosition {
		topic, ok := meta.Topic(p.TopicID)
		if at[p] == nil && ok {
			at[p] = &multiraftv1.ConsumerPosition{
				Topic:     topic.GetName(),
				TopicId:   p.TopicID,
				Partition: p.PartitionIndex,
			}
			all = append(all, at[p])
		}
		return at[p]
	}

	for _, o := range committed {
		if p := position(coordinator.Partition{TopicID: o.GetTopicId(), PartitionIndex: o.GetPartition()}); p != nil {
			p.Committed = &o.Offset
			p.CommittedTimeMs = o.GetTimeMs()
			p.Metadata = o.GetMetadata()
			p.Copied = &o.Copied
		}
	}

	for _, m := range members {
		for _, tp := range m.GetPartitions() {
			p := position(coordinator.Partition{TopicID: tp.GetTopicId(), PartitionIndex: tp.GetPartition()})
			if p != nil {
				p.MemberId = m.GetMemberId()
			}
		}
	}

	slices.SortFunc(all, func(a, b *multiraftv1.ConsumerPosition) int {
		return cmp.Or(cmp.Compare(a.GetTopic(), b.GetTopic()), cmp.Compare(a.GetPartition(), b.GetPartition()))
	})
	return all
}
