package admin

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

const (
	committingGroup = "committing"
	smallFetchBytes = 1000 // holds a few batches of one record
)

// partitionSuite has the requests that name all partitions of one topic.
var partitionSuite = suite{
	name: "partitions", unit: "partitions in a request", smallSize: 20,
	grow: func(ctx context.Context, f *fixture, _ int) error {
		// DeleteRecords gets its own topic, so that the other cases can read from offset 0.
		if err := f.growTopics(ctx, "purged", f.topicCount(), partitionsPerTopic, 1); err != nil {
			return err
		}
		return f.useNewTopic(ctx, f.size, 1)
	},
	cases: slices.Concat(recordCases, offsetCases, placementRequestCases, transactionCases, queueOffsetCases),
}

var recordCases = []benchCase{
	{name: "Produce/all-partitions", plan: func(f *fixture) operation {
		return f.produceOp([]string{f.topic}, f.size, encodeBatch(1, nil))
	}},
	{name: "Fetch/all-partitions", plan: func(f *fixture) operation {
		build := func(topics []topicPartitions) kmsg.Request { return fetchRequest(topics, smallFetchBytes) }
		return fetchOp(f.size, f.toLeaders([]string{f.topic}, build))
	}},
	{name: "OffsetForLeaderEpoch", plan: func(f *fixture) operation {
		return kafkaOp[kmsg.OffsetForLeaderEpochResponseTopicPartition](f.size,
			f.toLeaders([]string{f.topic}, offsetForLeaderEpochRequest))
	}},
	{name: "DescribeProducers", plan: func(f *fixture) operation {
		build := func(topics []topicPartitions) kmsg.Request {
			return &kmsg.DescribeProducersRequest{
				Topics: []kmsg.DescribeProducersRequestTopic{{Topic: f.topic, Partitions: topics[0].partitions}},
			}
		}
		return kafkaOp[kmsg.DescribeProducersResponseTopicPartitionActiveProducer](f.size,
			f.toLeaders([]string{f.topic}, build))
	}},
	{name: "DeleteRecords", plan: func(f *fixture) operation {
		hasMoved := func(p kmsg.DeleteRecordsResponseTopicPartition) bool { return p.LowWatermark > 0 }
		return inspectedKafkaOp(f.partitionCount(), f.toLeaders(f.topics, deleteRecordsRequest),
			every("a higher log start offset", hasMoved)).
			withSetup(f.produceOp(f.topics, f.partitionCount(), encodeBatch(1, nil)).do)
	}},
	{name: "rpc.DeleteRecords", isFlat: true, peer: writeFloor, plan: func(f *fixture) operation {
		request := new(multiraftv1.DeleteRecordsRequest)
		findEnd := func(ctx context.Context) error {
			topic, err := f.describeLinearizably(ctx, f.topics[0])
			if err == nil {
				request.TopicId, request.BeforeOffset = topic.GetTopicId(), topic.GetPartitions()[0].GetHighWatermark()
			}
			return err
		}
		return rpcOp(f.rpc().DeleteRecords, request).
			withSetup(f.produceOp(f.topics[:1], partitionsPerTopic, encodeBatch(1, nil)).do, findEnd)
	}},
}

func offsetForLeaderEpochRequest(topics []topicPartitions) kmsg.Request {
	partitions := convert(topics[0].partitions, func(p int32) kmsg.OffsetForLeaderEpochRequestTopicPartition {
		return kmsg.OffsetForLeaderEpochRequestTopicPartition{Partition: p, CurrentLeaderEpoch: -1}
	})
	return &kmsg.OffsetForLeaderEpochRequest{
		ReplicaID: -1, Topics: []kmsg.OffsetForLeaderEpochRequestTopic{{Topic: topics[0].name, Partitions: partitions}},
	}
}

func deleteRecordsRequest(topics []topicPartitions) kmsg.Request {
	request := &kmsg.DeleteRecordsRequest{TimeoutMillis: timeoutMillis}
	request.Topics = convert(topics, func(t topicPartitions) kmsg.DeleteRecordsRequestTopic {
		partitions := convert(t.partitions, func(p int32) kmsg.DeleteRecordsRequestTopicPartition {
			return kmsg.DeleteRecordsRequestTopicPartition{Partition: p, Offset: latestOffset}
		})
		return kmsg.DeleteRecordsRequestTopic{Topic: t.name, Partitions: partitions}
	})
	return request
}

var offsetCases = []benchCase{
	{name: "OffsetCommit", plan: func(f *fixture) operation {
		return kafkaOp[kmsg.OffsetCommitResponseTopicPartition](f.size,
			f.toCoordinator(groupKey, committingGroup, f.offsetCommitRequest(committingGroup, f.size))).
			withSetup(once(f.commitInAllPartitions))
	}},
	{name: "OffsetFetch/all-partitions", plan: func(f *fixture) operation {
		return f.offsetFetchOp([]string{committingGroup}, f.size).withSetup(once(f.commitInAllPartitions))
	}},
	{name: "OffsetDelete", plan: func(f *fixture) operation {
		partitions := generate(f.size, func(p int) kmsg.OffsetDeleteRequestTopicPartition {
			return kmsg.OffsetDeleteRequestTopicPartition{Partition: int32(p)}
		})
		request := &kmsg.OffsetDeleteRequest{
			Group: committingGroup, Topics: []kmsg.OffsetDeleteRequestTopic{{Topic: f.topic, Partitions: partitions}},
		}
		return kafkaOp[kmsg.OffsetDeleteResponseTopicPartition](f.size,
			f.toCoordinator(groupKey, committingGroup, request)).withSetup(f.commitInAllPartitions)
	}},
	{name: "rpc.CommitOffsets", peer: onKafka("OffsetCommit"), plan: func(f *fixture) operation {
		return rpcOp(f.rpc().CommitOffsets, f.commitOffsetsRequest())
	}},
	{name: "rpc.DescribeConsumerGroup", peer: onKafka("OffsetFetch/all-partitions"), plan: func(f *fixture) operation {
		return listRPCOp(f.rpc().DescribeConsumerGroup,
			&multiraftv1.DescribeConsumerGroupRequest{Group: committingGroup},
			(*multiraftv1.DescribeConsumerGroupResponse).GetPositions, f.size).withSetup(once(f.commitInAllPartitions))
	}},
	{name: "rpc.MeasureLag", peer: onKafka("OffsetForLeaderEpoch"), plan: measureLag},
	{name: "mrctl.consumer-describe", peer: kcatFloor, plan: func(f *fixture) operation {
		return f.mrctlOp(wantText{f.topic, f.size}, "consumer", "describe", committingGroup, "-o", "json").
			withSetup(once(f.commitInAllPartitions))
	}},
}

func (f *fixture) commitInAllPartitions(ctx context.Context) error {
	return f.createGroups([]string{committingGroup}, f.size)(ctx)
}

func (f *fixture) offsetsToCommit() []*multiraftv1.OffsetToCommit {
	return generate(f.size, func(p int) *multiraftv1.OffsetToCommit {
		return &multiraftv1.OffsetToCommit{TopicId: f.topicID, Partition: uint32(p), Offset: committedOffset}
	})
}

func (f *fixture) commitOffsetsRequest() *multiraftv1.CommitOffsetsRequest {
	return &multiraftv1.CommitOffsetsRequest{Group: committingGroup, Offsets: f.offsetsToCommit()}
}

// measureLag asks the leader of partition 0 about all the partitions that it leads.
func measureLag(f *fixture) operation {
	var topic *multiraftv1.DescribeResponse
	describe := func(ctx context.Context) (err error) {
		topic, err = f.describeLinearizably(ctx, f.topic)
		return err
	}

	return fresh(func() operation {
		leader := topic.GetPartitions()[0].GetLeader()
		request := new(multiraftv1.MeasureLagRequest)
		for _, p := range topic.GetPartitions() {
			if p.GetLeader() == leader {
				request.Questions = append(request.Questions,
					&multiraftv1.LagQuestion{GroupId: p.GetGroupId(), Committed: new(int64(0))})
			}
		}

		return inspectedRPCOp(f.rpcByNode[leader-1].MeasureLag, request, func(r *multiraftv1.MeasureLagResponse) error {
			measured := slices.DeleteFunc(r.GetAnswers(),
				func(a *multiraftv1.LagAnswer) bool { return a.GetEnd() == 0 })
			return checkCount("end offsets", len(measured), len(request.GetQuestions()))
		})
	}).withSetup(once(describe))
}

// placementRequestCases ask for the placement that the partitions already have, as a tool that
// reconciles does most of the time. The suite placement times actual changes.
var placementRequestCases = []benchCase{
	{name: "ElectLeaders", plan: func(f *fixture) operation {
		request := &kmsg.ElectLeadersRequest{
			TimeoutMillis: timeoutMillis,
			Topics:        []kmsg.ElectLeadersRequestTopic{{Topic: f.topic, Partitions: partitionNumbers(f.size)}},
		}
		return kafkaOp[kmsg.ElectLeadersResponseTopicPartition](f.size, f.toEntry(request), kerr.ElectionNotNeeded)
	}},
	{name: "AlterPartitionAssignments", plan: func(f *fixture) operation {
		return kafkaOp[kmsg.AlterPartitionAssignmentsResponseTopicPartition](f.size, f.reassignToSameReplicas)
	}},
	{name: "AlterReplicaLogDirs", plan: func(f *fixture) operation {
		return kafkaOp[kmsg.AlterReplicaLogDirsResponseTopicPartition](f.size, f.moveToSameLogDir)
	}},
}

func (f *fixture) reassignToSameReplicas(ctx context.Context) ([]addressedRequest, error) {
	described, err := f.describeTopics(ctx, f.topic)
	if err != nil {
		return nil, err
	}

	topic := kmsg.AlterPartitionAssignmentsRequestTopic{Topic: f.topic}
	for _, p := range described[0].Partitions {
		topic.Partitions = append(topic.Partitions,
			kmsg.AlterPartitionAssignmentsRequestTopicPartition{Partition: p.Partition, Replicas: p.Replicas})
	}

	request := kmsg.NewPtrAlterPartitionAssignmentsRequest()
	request.Topics = append(request.Topics, topic)
	return f.toEntry(request)(ctx)
}

func (f *fixture) moveToSameLogDir(ctx context.Context) ([]addressedRequest, error) {
	dirs, err := ask[kmsg.DescribeLogDirsResponseDir](ctx, 1, f.toEntry(kmsg.NewPtrDescribeLogDirsRequest()))
	if err != nil {
		return nil, err
	}

	return f.toEntry(&kmsg.AlterReplicaLogDirsRequest{Dirs: []kmsg.AlterReplicaLogDirsRequestDir{{
		Dir:    dirs[0].Dir,
		Topics: []kmsg.AlterReplicaLogDirsRequestDirTopic{{Topic: f.topic, Partitions: partitionNumbers(f.size)}},
	}}})(ctx)
}
