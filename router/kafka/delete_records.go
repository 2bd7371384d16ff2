package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/internal/async"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/broker/audit"
	"github.com/multiraftd/multiraftd/router/kafka/internal/handler"
	"github.com/multiraftd/multiraftd/router/reason"
)

// concurrentDeletionsMax is how many partitions of one request share the fsyncs of their deletions.
const concurrentDeletionsMax = 128

// deleteRecords deletes the records before the given offsets.
func (h *recordHandler) deleteRecords(ctx context.Context, req *kmsg.DeleteRecordsRequest) kmsg.Response {
	ctx, cancel := context.WithTimeout(ctx, recordRequestTimeout(req.TimeoutMillis))
	defer cancel()

	topics, _ := handler.MergeRepeatedPartitions(req.Topics,
		func(t *kmsg.DeleteRecordsRequestTopic) (string, *[]kmsg.DeleteRecordsRequestTopicPartition) {
			return t.Topic, &t.Partitions
		},
		func(p kmsg.DeleteRecordsRequestTopicPartition) int32 { return p.Partition })

	resp := kmsg.NewPtrDeleteRecordsResponse()
	var deletions []func()
	for _, t := range topics {
		topic := kmsg.NewDeleteRecordsResponseTopic()
		topic.Topic = t.Topic
		topic.Partitions = make([]kmsg.DeleteRecordsResponseTopicPartition, len(t.Partitions))
		resp.Topics = append(resp.Topics, topic)

		for i, p := range t.Partitions {
			got := &topic.Partitions[i]
			got.Partition = p.Partition
			deletions = append(deletions, func() {
				got.LowWatermark, got.ErrorCode = h.deletePartitionRecords(ctx, req, t.Topic, p)
			})
		}
	}

	async.ForEach(concurrentDeletionsMax, len(deletions), func(i int) { deletions[i]() })
	return resp
}

// deletePartitionRecords returns the partition's new log start offset, or -1 and an error code.
func (h *recordHandler) deletePartitionRecords(
	ctx context.Context, req kmsg.Request, name string, p kmsg.DeleteRecordsRequestTopicPartition,
) (logStart int64, code int16) {
	topic, err := h.authorizer.FindTopic(ctx, req, &name, [16]byte{})
	if err != nil {
		return -1, handler.CodeOf(err)
	}

	led, err := h.broker.LeaderPartitionByID(topic.GetTopicId(), p.Partition)
	if err != nil {
		return -1, handler.CodeOf(err)
	}

	// As in Kafka, a compacted topic rejects DeleteRecords unless its cleanup policy also includes
	// "delete". A topic can also have the "compact" policy while compaction is not enabled for it.
	// Such a topic accepts the request.
	if c := topic.GetConfig(); c.GetCompacting() && !metadata.CleanupPolicyOf(c).Delete {
		return -1, kerr.PolicyViolation.Code
	}

	// A mirror deletes records only when its source does.
	if metadata.IsFollowing(topic) {
		return -1, kerr.PolicyViolation.Code
	}

	start, err := led.DeleteRecords(ctx, raftcore.Offset(p.Offset))
	switch {
	case err == nil:
		return int64(start), 0
	case ctx.Err() != nil, reason.FromError(err) == reason.OutcomeUnknown:
		return -1, kerr.RequestTimedOut.Code
	}

	return -1, handler.CodeOf(err)
}

func logDeleteRecords(a *handler.AuditedRequest, req *kmsg.DeleteRecordsRequest, resp *kmsg.DeleteRecordsResponse) {
	type topicPartition struct {
		topic     string
		partition int32
	}

	offsets := map[topicPartition]int64{}
	for _, t := range req.Topics {
		for _, p := range t.Partitions {
			offsets[topicPartition{t.Topic, p.Partition}] = p.Offset
		}
	}

	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			action := audit.NewAction(audit.DeleteRecords,
				audit.PartitionTarget(audit.TopicTarget(t.Topic), p.Partition)).WithDetail("before",
				offsets[topicPartition{t.Topic, p.Partition}])
			a.Log(action, p.ErrorCode, nil, handler.TopicResource(t.Topic))
		}
	}
}
