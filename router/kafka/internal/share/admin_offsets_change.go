package share

import (
	"cmp"
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// AlterOffsets serves AlterShareGroupOffsets. As in Kafka, it creates the group if needed. Each
// topic succeeds or fails on its own.
func (h *Admin) AlterOffsets(ctx context.Context, req *kmsg.AlterShareGroupOffsetsRequest) kmsg.Response {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()

	hasOffsets := func(t kmsg.AlterShareGroupOffsetsRequestTopic) bool {
		topic, _ := h.authorizer.FindTopic(ctx, req, &t.Topic, [16]byte{}) // resetTopic reports the error
		return len(knownOffsets(topic, t)) > 0
	}

	err := h.admitChange(ctx, req, req.GroupID)
	if err == nil && !h.broker.Table().Meta.IsQueueName(req.GroupID) && slices.ContainsFunc(req.Topics, hasOffsets) {
		_, err = h.broker.QueueAdmin().SubscribeQueue(ctx, &multiraftv1.SubscribeQueueRequest{Group: req.GroupID})
	}

	var errs errorEncoder
	resp := kmsg.NewPtrAlterShareGroupOffsetsResponse()
	resp.ErrorCode, resp.ErrorMessage = errs.encode(err)
	if err != nil {
		return resp
	}

	for _, t := range req.Topics {
		resp.Topics = append(resp.Topics, h.resetTopic(ctx, req, t, &errs))
	}
	return resp
}

func (h *Admin) resetTopic(
	ctx context.Context, req *kmsg.AlterShareGroupOffsetsRequest, t kmsg.AlterShareGroupOffsetsRequestTopic,
	errs *errorEncoder,
) kmsg.AlterShareGroupOffsetsResponseTopic {
	got := kmsg.AlterShareGroupOffsetsResponseTopic{Topic: t.Topic}
	topic, err := h.authorizer.FindTopic(ctx, req, &t.Topic, [16]byte{})
	if err == nil {
		got.TopicID = h.metadataLookup.TopicUUID(topic.GetTopicId())
	}

	if offsets := knownOffsets(topic, t); len(offsets) > 0 { // without offsets, ResetQueue resets all partitions
		reset := &multiraftv1.ResetQueueRequest{Group: req.GroupID, Topic: t.Topic, Offsets: offsets}
		_, err = h.broker.QueueAdmin().ResetQueue(ctx, reset)
	}

	err = toKafkaError(err)
	for _, p := range t.Partitions {
		result := kmsg.AlterShareGroupOffsetsResponseTopicPartition{Partition: p.Partition}
		result.ErrorCode, result.ErrorMessage = errs.encode(cmp.Or(err, checkPartition(topic, p.Partition)))
		got.Partitions = append(got.Partitions, result)
	}
	return got
}

// knownOffsets returns the requested offsets of the partitions that exist.
func knownOffsets(topic *metav1.Topic, t kmsg.AlterShareGroupOffsetsRequestTopic) map[uint32]int64 {
	offsets := map[uint32]int64{}
	for _, p := range t.Partitions {
		if checkPartition(topic, p.Partition) == nil {
			offsets[uint32(p.Partition)] = p.StartOffset
		}
	}
	return offsets
}

// checkPartition returns an error if the topic is nil or lacks the partition.
func checkPartition(topic *metav1.Topic, number int32) error {
	if number < 0 || int(number) >= len(topic.GetPartitions()) {
		return errUnknownPartition
	}
	return nil
}

// DeleteOffsets serves DeleteShareGroupOffsets, which removes topics from a share group.
func (h *Admin) DeleteOffsets(ctx context.Context, req *kmsg.DeleteShareGroupOffsetsRequest) kmsg.Response {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()

	err := h.admitChange(ctx, req, req.GroupID)
	if err == nil && !h.broker.Table().Meta.IsQueueName(req.GroupID) {
		err = errUnknownGroup
	}

	var errs errorEncoder
	resp := kmsg.NewPtrDeleteShareGroupOffsetsResponse()
	resp.ErrorCode, resp.ErrorMessage = errs.encode(err)
	if err != nil {
		return resp
	}

	for _, t := range req.Topics {
		got := kmsg.DeleteShareGroupOffsetsResponseTopic{Topic: t.Topic}
		got.TopicID, err = h.removeTopic(ctx, req, t.Topic)
		got.ErrorCode, got.ErrorMessage = errs.encode(err)
		resp.Topics = append(resp.Topics, got)
	}
	return resp
}

func (h *Admin) removeTopic(
	ctx context.Context, req *kmsg.DeleteShareGroupOffsetsRequest, name string,
) (id [16]byte, err error) {
	topic, err := h.authorizer.FindTopic(ctx, req, &name, id)
	if err != nil {
		return id, err
	}
	if g, ok := h.broker.Table().Meta.ShareGroup(req.GroupID); !ok || !g.Reads(topic.GetTopicId()) {
		return id, errNoOffsets
	}

	removal := &multiraftv1.AlterQueueRequest{Group: req.GroupID, RemoveTopics: []string{name}}
	_, err = h.broker.QueueAdmin().AlterQueue(ctx, removal)
	return h.metadataLookup.TopicUUID(topic.GetTopicId()), err
}
