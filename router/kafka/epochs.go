package kafka

import (
	"context"
	"math"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/router/broker"
	"github.com/multiraftd/multiraftd/router/kafka/internal/handler"
)

var (
	errClientEpochOlder = handler.NewError(kerr.FencedLeaderEpoch.Code,
		"the request's leader epoch is older than the leader's")
	errClientEpochNewer = handler.NewError(kerr.UnknownLeaderEpoch.Code,
		"the request's leader epoch is newer than this node's")
)

// findLeaderAndCheckEpoch returns a handle for a partition that this node leads. It returns an
// error if clientEpoch is not the partition's current leader epoch.
//
// A clientEpoch of -1 or 0 skips the check. Some clients leave the field at 0, which works in Kafka
// for a new topic. In multiraftd, the epoch is the Raft term and is never 0.
func (h *recordHandler) findLeaderAndCheckEpoch(
	topic string, partition, clientEpoch int32,
) (*broker.LeaderPartition, error) {
	led, err := h.broker.LeaderPartition(topic, partition)
	switch {
	case err != nil || clientEpoch == -1 || clientEpoch == 0:
		return led, err
	case clientEpoch < handler.LeaderEpoch(led.Term):
		return nil, errClientEpochOlder
	case clientEpoch > handler.LeaderEpoch(led.Term):
		return nil, errClientEpochNewer
	}
	return led, nil
}

func (h *recordHandler) offsetForLeaderEpoch(ctx context.Context, req *kmsg.OffsetForLeaderEpochRequest) kmsg.Response {
	var found handler.PartitionLookupResults
	for _, t := range req.Topics {
		denied := h.authorizer.AuthorizeTopic(ctx, req, t.Topic)
		for _, p := range t.Partitions {
			if denied != nil {
				found.Add(nil, denied)
				continue
			}
			found.Add(h.findLeaderAndCheckEpoch(t.Topic, p.Partition, p.CurrentLeaderEpoch))
		}
	}

	h.broker.Confirm(ctx, found.Partitions...)
	resp := kmsg.NewPtrOffsetForLeaderEpochResponse()
	for _, t := range req.Topics {
		topic := kmsg.NewOffsetForLeaderEpochResponseTopic()
		topic.Topic = t.Topic
		for _, p := range t.Partitions {
			topic.Partitions = append(topic.Partitions, lookUpEpochEndOffset(ctx, &found, p))
		}
		resp.Topics = append(resp.Topics, topic)
	}

	return resp
}

// lookUpEpochEndOffset returns the end offset of a leader epoch. Consumers request it after a
// leader change to detect log truncation. Raft never truncates committed records, so the result is
// never below a consumer's position.
//
// The result is -1 only if the requested epoch is -1 or later than the current epoch. A result of
// -1 makes consumers reset their position.
func lookUpEpochEndOffset(
	ctx context.Context,
	lookups *handler.PartitionLookupResults,
	requested kmsg.OffsetForLeaderEpochRequestTopicPartition,
) kmsg.OffsetForLeaderEpochResponseTopicPartition {
	got := kmsg.NewOffsetForLeaderEpochResponseTopicPartition()
	got.Partition = requested.Partition
	got.LeaderEpoch = -1
	got.EndOffset = -1

	led, err := lookups.PopResult()
	if err != nil {
		got.ErrorCode, _ = handler.CodeWithMessage(err)
		return got
	}

	current := handler.LeaderEpoch(led.Term)
	if requested.LeaderEpoch == -1 || requested.LeaderEpoch > current {
		return got
	}

	term := uint64(max(0, requested.LeaderEpoch))
	if requested.LeaderEpoch == math.MaxInt32 {
		// Leader epochs are Raft terms capped at math.MaxInt32, so this epoch stands for all later
		// terms too.
		term = math.MaxUint64
	}

	last, end, err := led.EpochEnd(ctx, term)
	if err != nil {
		got.ErrorCode = handler.CodeOf(err)
		return got
	}

	// Return the requested epoch unchanged in two cases:
	//   - No records of that epoch or an earlier one remain (last is 0).
	//   - It is the current epoch, which exists even before its first record.
	got.LeaderEpoch = handler.LeaderEpoch(last)
	got.EndOffset = int64(end)
	if last == 0 || requested.LeaderEpoch == current {
		got.LeaderEpoch = requested.LeaderEpoch
	}
	return got
}
