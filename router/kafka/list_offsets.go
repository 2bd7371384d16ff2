package kafka

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/router/broker"
)

// Special values of the timestamp in a ListOffsets request.
const (
	timestampLatest   = -1
	timestampEarliest = -2
	timestampLargest  = -3 // selects the record with the largest timestamp

	timestampLargestVersion = 7 // first request version that supports timestampLargest
)

// partitionLookups is a queue with the lookup result of each partition in a request. Looking up all
// partitions first lets the node confirm its leadership of them concurrently.
type partitionLookups struct {
	partitions []*broker.Led
	errs       []error
}

func (p *partitionLookups) add(led *broker.Led, err error) {
	p.partitions, p.errs = append(p.partitions, led), append(p.errs, err)
}

func (p *partitionLookups) next() (*broker.Led, error) {
	led, err := p.partitions[0], p.errs[0]
	p.partitions, p.errs = p.partitions[1:], p.errs[1:]
	return led, err
}

func (h *recordHandler) listOffsets(ctx context.Context, req *kmsg.ListOffsetsRequest) kmsg.Response {
	var found partitionLookups
	for _, t := range req.Topics {
		for _, p := range t.Partitions {
			found.add(h.auth.authorizedLeaderPartition(ctx, req, t.Topic, p.Partition))
		}
	}
	h.broker.Confirm(ctx, found.partitions...)
	resp := kmsg.NewPtrListOffsetsResponse()
	for _, t := range req.Topics {
		topic := kmsg.NewListOffsetsResponseTopic()
		topic.Topic = t.Topic
		for _, p := range t.Partitions {
			topic.Partitions = append(topic.Partitions, listOffset(ctx, req, &found, p))
		}
		resp.Topics = append(resp.Topics, topic)
	}
	return resp
}

// listOffset resolves the offset of one partition. For a timestamp, it finds the first record whose
// producer timestamp is equal or later. If there is none, it returns offset -1 and no error.
func listOffset(ctx context.Context, req *kmsg.ListOffsetsRequest, found *partitionLookups, want kmsg.ListOffsetsRequestTopicPartition) kmsg.ListOffsetsResponseTopicPartition {
	got := kmsg.NewListOffsetsResponseTopicPartition()
	got.Partition, got.Timestamp, got.Offset, got.LeaderEpoch = want.Partition, -1, -1, -1
	led, err := found.next()
	switch {
	case err != nil:
	case want.Timestamp < timestampLargest, want.Timestamp == timestampLargest && req.Version < timestampLargestVersion:
		got.ErrorCode = kerr.UnsupportedVersion.Code
		return got
	case want.Timestamp == timestampLatest, want.Timestamp == timestampEarliest:
		err = listLogBound(ctx, led, &got, want.Timestamp)
	default:
		err = listByTimestamp(ctx, led, &got, want.Timestamp)
	}
	if got.ErrorCode = errorCode(err); errors.Is(err, partition.ErrTimeIndexIncomplete) {
		// The partition cannot search by timestamp yet. Return LEADER_NOT_AVAILABLE, which all
		// clients retry; librdkafka does not retry OFFSET_NOT_AVAILABLE.
		got.ErrorCode = kerr.LeaderNotAvailable.Code
	}
	return got
}

func listLogBound(ctx context.Context, led *broker.Led, got *kmsg.ListOffsetsResponseTopicPartition, which int64) error {
	start, high, err := led.CurrentBounds(ctx)
	if err != nil {
		return err
	}
	if got.Offset = int64(high); which == timestampEarliest {
		got.Offset = int64(start)
	}
	got.LeaderEpoch = leaderEpoch(led.Term)
	return nil
}

func listByTimestamp(ctx context.Context, led *broker.Led, got *kmsg.ListOffsetsResponseTopicPartition, millis int64) error {
	var found partition.Timed
	var ok bool
	var err error
	if millis == timestampLargest {
		found, ok, err = led.Latest(ctx)
	} else {
		found, ok, err = led.FirstSince(ctx, millis)
	}
	if ok {
		got.Offset, got.Timestamp, got.LeaderEpoch = int64(found.Offset), found.TimeMillis, found.Epoch
	}
	return err
}
