package kafka

import (
	"context"
	"math"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func (h *recordHandler) epochEnds(ctx context.Context, req *kmsg.OffsetForLeaderEpochRequest) kmsg.Response {
	var found ledPartitions
	for _, t := range req.Topics {
		for _, p := range t.Partitions {
			found.add(h.auth.led(ctx, req, t.Topic, p.Partition))
		}
	}
	h.broker.Confirm(ctx, found.leds...)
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

// epochEnd says where the records of a leader's epoch end. A consumer asks it of each new leader about its last record: if they end
// before its position, it has read what was lost, and goes back. That never happens to what is committed, so the answer is never below
// the position of somebody who has read here. Without an answer (-1) consumers begin anew, by their policy: only who names an epoch
// that there has never been gets it.
//
// Who still knows an older leader's epoch as the current one is answered all the same: Kafka refuses it, to have it learn the new one.
func epochEnd(ctx context.Context, found *ledPartitions, want kmsg.OffsetForLeaderEpochRequestTopicPartition) kmsg.OffsetForLeaderEpochResponseTopicPartition {
	got := kmsg.NewOffsetForLeaderEpochResponseTopicPartition()
	got.Partition, got.LeaderEpoch, got.EndOffset = want.Partition, -1, -1
	led, err := found.next()
	if err != nil {
		got.ErrorCode = codeOf(err)
		return got
	}
	switch current := epochOf(led.Term); {
	case want.CurrentLeaderEpoch > current: // another node leads, and this one has not heard of it
		got.ErrorCode = kerr.UnknownLeaderEpoch.Code
		return got
	case want.LeaderEpoch < 0, want.LeaderEpoch > current:
		return got
	}
	term := uint64(want.LeaderEpoch)
	if want.LeaderEpoch == math.MaxInt32 { // all from there on look alike
		term = math.MaxUint64
	}
	last, end, err := led.EpochEnd(ctx, term)
	if err != nil {
		got.ErrorCode = codeOf(err)
		return got
	}
	if got.LeaderEpoch, got.EndOffset = epochOf(last), int64(end); last == 0 { // its records have gone
		got.LeaderEpoch = want.LeaderEpoch
	}
	return got
}
