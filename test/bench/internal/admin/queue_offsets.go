package admin

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// queueOffsetCases manage a queue that reads all partitions of f.topic.
var queueOffsetCases = []benchCase{
	{name: "AlterShareGroupOffsets", plan: withQueue(func(f *fixture, queue string) operation {
		return f.rewindQueueOp(queue, f.size)
	})},
	{name: "DescribeShareGroupOffsets", plan: withQueue(func(f *fixture, queue string) operation {
		request := &kmsg.DescribeShareGroupOffsetsRequest{
			Groups: []kmsg.DescribeShareGroupOffsetsRequestGroup{{GroupID: queue}},
		}
		return kafkaOp[kmsg.DescribeShareGroupOffsetsResponseGroupTopicPartition](f.size,
			f.toCoordinator(groupKey, queue, request))
	})},
	{name: "DeleteShareGroupOffsets", plan: withQueue(func(f *fixture, queue string) operation {
		request := &kmsg.DeleteShareGroupOffsetsRequest{
			GroupID: queue, Topics: []kmsg.DeleteShareGroupOffsetsRequestTopic{{Topic: f.topic}},
		}
		return kafkaOp[kmsg.DeleteShareGroupOffsetsResponseTopic](1, f.toCoordinator(groupKey, queue, request)).
			withCleanup(f.rewindQueueOp(queue, f.size).do)
	})},
	{
		name: "rpc.ResetQueue", peer: onKafka("AlterShareGroupOffsets"),
		plan: withQueue(func(f *fixture, queue string) operation {
			offsets := make(map[uint32]int64)
			for p := range f.size {
				offsets[uint32(p)] = 0
			}
			return rpcOp(f.rpc().ResetQueue,
				&multiraftv1.ResetQueueRequest{Group: queue, Topic: f.topic, Offsets: offsets})
		}),
	},
	{name: "rpc.DescribeQueue", peer: onKafka("DescribeShareGroupOffsets"), plan: withQueue(describeQueue)},
	{name: "mrctl.queue-describe", peer: kcatFloor, plan: withQueue(func(f *fixture, queue string) operation {
		return f.mrctlOp(wantText{f.topic, f.size}, "queue", "describe", queue, "-o", "json")
	})},
	{name: "http.console-queue", peer: onKafka("DescribeShareGroupOffsets"), plan: withQueue(showQueue)},
}

// withQueue plans a case for a new queue that starts at offset 0.
func withQueue(plan func(f *fixture, queue string) operation) func(*fixture) operation {
	return func(f *fixture) operation {
		queue := f.uniqueName("queue")
		return plan(f, queue).withSetup(once(eventually(f.rewindQueueOp(queue, f.size).do)))
	}
}

// rewindQueueOp makes a queue start at offset 0 of f.topic. It creates the queue if necessary.
func (f *fixture) rewindQueueOp(queue string, partitions int) operation {
	topic := kmsg.AlterShareGroupOffsetsRequestTopic{Topic: f.topic}
	topic.Partitions = generate(partitions, func(p int) kmsg.AlterShareGroupOffsetsRequestTopicPartition {
		return kmsg.AlterShareGroupOffsetsRequestTopicPartition{Partition: int32(p)}
	})

	request := &kmsg.AlterShareGroupOffsetsRequest{
		GroupID: queue, Topics: []kmsg.AlterShareGroupOffsetsRequestTopic{topic},
	}
	return kafkaOp[kmsg.AlterShareGroupOffsetsResponseTopicPartition](partitions,
		f.toCoordinator(groupKey, queue, request))
}

func describeQueue(f *fixture, queue string) operation {
	return inspectedRPCOp(f.rpc().DescribeQueue, &multiraftv1.DescribeQueueRequest{Group: queue},
		func(r *multiraftv1.DescribeQueueResponse) error {
			if err := checkCount("partitions", len(r.GetPartitions()), f.size); err != nil {
				return err
			}

			hasNoError := func(p *multiraftv1.QueuePartition) bool { return p.GetError() == "" }
			return every("no error", hasNoError)(r.GetPartitions())
		})
}

func showQueue(f *fixture, queue string) operation {
	return f.getOp(wantText{f.topic, 1}, "/queue?name="+queue)
}
