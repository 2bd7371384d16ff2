package admin

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

const committedOffset = 1

// In groupSuite, each consumer group is empty and has offsets in the partitions of one topic.
var groupSuite = suite{
	name: "groups", unit: "consumer groups", smallSize: 900,
	grow: func(ctx context.Context, f *fixture, previous int) error {
		if previous == 0 {
			if err := f.useNewTopic(ctx, partitionsPerTopic, 100); err != nil {
				return err
			}
		}
		return f.createGroups(f.groups()[previous:], partitionsPerTopic)(ctx)
	},
	cases: []benchCase{
		{name: "OffsetFetch/all-groups", goal: goal{peerRatioMax: 2.5}, plan: func(f *fixture) operation {
			return f.offsetFetchOp(f.groups(), partitionsPerTopic)
		}},
		{name: "OffsetFetch/one-group", isFlat: true, plan: func(f *fixture) operation {
			return f.offsetFetchOp(f.groups()[:1], partitionsPerTopic)
		}},
		{name: "FindCoordinator", plan: func(f *fixture) operation {
			request := &kmsg.FindCoordinatorRequest{CoordinatorKeys: f.groups()}
			return kafkaOp[kmsg.FindCoordinatorResponseCoordinator](f.size, f.toEntry(request))
		}},
		{name: "ListGroups", plan: func(f *fixture) operation {
			return kafkaOp[kmsg.ListGroupsResponseGroup](f.size,
				f.toAll(func() kmsg.Request { return kmsg.NewPtrListGroupsRequest() }))
		}},
		{name: "DescribeGroups", plan: func(f *fixture) operation {
			build := func(groups []string) kmsg.Request { return &kmsg.DescribeGroupsRequest{Groups: groups} }
			return inspectedKafkaOp(f.size, f.toCoordinators(groupKey, f.groups(), build),
				every("an empty group", func(g kmsg.DescribeGroupsResponseGroup) bool { return g.State == "Empty" }))
		}},
		{name: "DeleteGroups/tenth", plan: func(f *fixture) operation { return f.deleteGroupsOp(max(1, f.size/10)) }},
		{name: "DeleteGroups/one", isFlat: true, plan: func(f *fixture) operation { return f.deleteGroupsOp(1) }},
		{
			name: "rpc.DeleteConsumerGroup", isFlat: true, peer: onKafka("DeleteGroups/one"),
			plan: func(f *fixture) operation {
				const group = "deleted"
				return rpcOp(f.rpc().DeleteConsumerGroup, &multiraftv1.DeleteConsumerGroupRequest{Group: group}).
					withSetup(f.createGroups([]string{group}, partitionsPerTopic))
			},
		},
		{name: "rpc.ListConsumerGroups", peer: onKafka("OffsetFetch/all-groups"), plan: func(f *fixture) operation {
			return listRPCOp(f.rpc().ListConsumerGroups, &multiraftv1.ListConsumerGroupsRequest{},
				(*multiraftv1.ListConsumerGroupsResponse).GetGroups, f.size)
		}},
		{name: "rpc.ClusterHealth/groups", peer: onKafka("ListGroups"), plan: clusterHealth},
		{name: "mrctl.consumer-list", peer: onKafka("OffsetFetch/all-groups"), plan: func(f *fixture) operation {
			return f.mrctlOp(wantText{"group-", f.size}, "consumer", "list")
		}},
		{name: "http.console-groups", peer: onKafka("OffsetFetch/all-groups"), plan: func(f *fixture) operation {
			return f.getOp(wantText{"group-", 1}, "/groups")
		}},
		{name: "http.metrics/groups", peer: onKafka("OffsetFetch/all-groups"), plan: scrapeMetrics},
	},
}

func (f *fixture) groups() []string { return numberedNames("group", f.size) }

func (f *fixture) offsetCommitRequest(group string, partitions int) *kmsg.OffsetCommitRequest {
	request := kmsg.NewPtrOffsetCommitRequest()
	request.Group = group
	request.Topics = []kmsg.OffsetCommitRequestTopic{{
		Topic: f.topic, TopicID: f.kafkaTopicID,
		Partitions: generate(partitions, func(p int) kmsg.OffsetCommitRequestTopicPartition {
			return kmsg.OffsetCommitRequestTopicPartition{Partition: int32(p), Offset: committedOffset, LeaderEpoch: -1}
		}),
	}}
	return request
}

// createGroups returns a step that commits an offset for each group in the partitions of f.topic.
func (f *fixture) createGroups(groups []string, partitions int) step {
	build := func(group string) kmsg.Request { return f.offsetCommitRequest(group, partitions) }
	return eventually(kafkaOp[kmsg.OffsetCommitResponseTopicPartition](len(groups)*partitions,
		f.toCoordinatorOfEach(groupKey, groups, build)).do)
}

func (f *fixture) offsetFetchOp(groups []string, partitions int) operation {
	build := func(groups []string) kmsg.Request {
		return &kmsg.OffsetFetchRequest{Groups: convert(groups, func(group string) kmsg.OffsetFetchRequestGroup {
			return kmsg.OffsetFetchRequestGroup{Group: group, MemberEpoch: -1}
		})}
	}
	isCommitted := func(p kmsg.OffsetFetchResponseGroupTopicPartition) bool { return p.Offset == committedOffset }
	return inspectedKafkaOp(len(groups)*partitions, f.toCoordinators(groupKey, groups, build),
		every("the committed offset", isCommitted))
}

func (f *fixture) deleteGroupsOp(count int) operation {
	groups := numberedNames("deleted", count)
	build := func(groups []string) kmsg.Request { return &kmsg.DeleteGroupsRequest{Groups: groups} }
	return kafkaOp[kmsg.DeleteGroupsResponseGroup](count, f.toCoordinators(groupKey, groups, build)).
		withSetup(f.createGroups(groups, partitionsPerTopic))
}
