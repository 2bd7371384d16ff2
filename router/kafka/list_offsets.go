package kafka

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/router/broker"
)

// What ListOffsets asks for instead of a time.
const (
	latest   = -1
	earliest = -2
	newest   = -3 // the record with the largest timestamp

	newestVersion = 7 // has newest
)

// ledPartitions queues the lookups of a request's partitions, so that they can all confirm their
// leadership concurrently before any of them is answered.
type ledPartitions struct {
	leds []*broker.Led
	errs []error
}

func (p *ledPartitions) add(led *broker.Led, err error) {
	p.leds, p.errs = append(p.leds, led), append(p.errs, err)
}

func (p *ledPartitions) next() (*broker.Led, error) {
	led, err := p.leds[0], p.errs[0]
	p.leds, p.errs = p.leds[1:], p.errs[1:]
	return led, err
}

func (h *recordHandler) listOffsets(ctx context.Context, req *kmsg.ListOffsetsRequest) kmsg.Response {
	var found ledPartitions
	for _, t := range req.Topics {
		for _, p := range t.Partitions {
			found.add(h.auth.led(ctx, req, t.Topic, p.Partition))
		}
	}
	h.broker.Confirm(ctx, found.leds...)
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

// listOffset finds an offset of a partition. By a time it is that of the first record which has that time or a later one from its
// client; without any, the answer has no offset and no error.
func listOffset(ctx context.Context, req *kmsg.ListOffsetsRequest, found *ledPartitions, want kmsg.ListOffsetsRequestTopicPartition) kmsg.ListOffsetsResponseTopicPartition {
	got := kmsg.NewListOffsetsResponseTopicPartition()
	got.Partition, got.Timestamp, got.Offset, got.LeaderEpoch = want.Partition, -1, -1, -1
	led, err := found.next()
	switch {
	case err != nil:
	case want.Timestamp < newest, want.Timestamp == newest && req.Version < newestVersion:
		got.ErrorCode = kerr.UnsupportedVersion.Code
		return got
	case want.Timestamp == latest, want.Timestamp == earliest:
		err = listEnd(ctx, led, &got, want.Timestamp)
	default:
		err = listTimed(ctx, led, &got, want.Timestamp)
	}
	if got.ErrorCode = codeOf(err); errors.Is(err, partition.ErrNotSummedUp) {
		got.ErrorCode = kerr.LeaderNotAvailable.Code // all clients ask again: librdkafka does not after OFFSET_NOT_AVAILABLE
	}
	return got
}

func listEnd(ctx context.Context, led *broker.Led, got *kmsg.ListOffsetsResponseTopicPartition, which int64) error {
	start, high, err := led.CurrentBounds(ctx)
	if err != nil {
		return err
	}
	if got.Offset = int64(high); which == earliest {
		got.Offset = int64(start)
	}
	got.LeaderEpoch = epochOf(led.Term)
	return nil
}

func listTimed(ctx context.Context, led *broker.Led, got *kmsg.ListOffsetsResponseTopicPartition, millis int64) error {
	var found partition.Timed
	var ok bool
	var err error
	if millis == newest {
		found, ok, err = led.Latest(ctx)
	} else {
		found, ok, err = led.FirstSince(ctx, millis)
	}
	if ok {
		got.Offset, got.Timestamp, got.LeaderEpoch = int64(found.Offset), found.TimeMillis, found.Epoch
	}
	return err
}
