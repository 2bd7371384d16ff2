package kafka

import (
	"context"
	"math"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func (h *recordHandler) offsetForLeaderEpoch(ctx context.Context, req *kmsg.OffsetForLeaderEpochRequest) kmsg.Response {
	var found partitionLookups
	for _, t := range req.Topics {
		for _, p := range t.Partitions {
			found.add(h.auth.authorizedLeaderPartition(ctx, req, t.Topic, p.Partition))
		}
	}
	h.broker.Confirm(ctx, found.partitions...)
	resp := kmsg.NewPtrOffsetForLeaderEpochResponse()
	for _, t := range req.Topics {
		topic := kmsg.NewOffsetForLeaderEpochResponseTopic()
		topic.Topic = t.Topic
		for _, p := range t.Partitions {
			topic.Partitions = append(topic.Partitions, epochEnd(ctx, &found, p))
		}
		resp.Topics = append(resp.Topics, topic)
	}
	return resp
}

// epochEnd returns the end offset of a leader epoch, which a consumer requests after a leader
// change to detect log truncation. Raft never truncates committed records, so the result is never
// below a consumer's position. An end offset of -1 makes consumers apply their reset policy, and is
// returned only for an epoch that never existed.
//
// A request with a stale current leader epoch is served normally. Kafka rejects it, to make the
// client refresh its metadata.
func epochEnd(ctx context.Context, found *partitionLookups, want kmsg.OffsetForLeaderEpochRequestTopicPartition) kmsg.OffsetForLeaderEpochResponseTopicPartition {
	got := kmsg.NewOffsetForLeaderEpochResponseTopicPartition()
	got.Partition, got.LeaderEpoch, got.EndOffset = want.Partition, -1, -1
	led, err := found.next()
	if err != nil {
		got.ErrorCode = errorCode(err)
		return got
	}
	switch current := leaderEpoch(led.Term); {
	case want.CurrentLeaderEpoch > current: // this node has not yet learned of a newer leader
		got.ErrorCode = kerr.UnknownLeaderEpoch.Code
		return got
	case want.LeaderEpoch < 0, want.LeaderEpoch > current:
		return got
	}
	term := uint64(want.LeaderEpoch)
	if want.LeaderEpoch == math.MaxInt32 { // this epoch also stands for all higher Raft terms
		term = math.MaxUint64
	}
	last, end, err := led.EpochEnd(ctx, term)
	if err != nil {
		got.ErrorCode = errorCode(err)
		return got
	}
	// If the records of the requested epoch have been deleted (last is 0), echo that epoch.
	if got.LeaderEpoch, got.EndOffset = leaderEpoch(last), int64(end); last == 0 {
		got.LeaderEpoch = want.LeaderEpoch
	}
	return got
}
