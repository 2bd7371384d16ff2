package kafka

import (
	"context"
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/internal/async"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/router/broker"
	"github.com/multiraftd/multiraftd/router/kafka/internal/handler"
)

// Special values of the timestamp in a ListOffsets request.
const (
	timestampLatest   = -1
	timestampEarliest = -2
	timestampLargest  = -3 // selects the record with the largest timestamp

	// The following special timestamps refer to tiered storage.
	timestampEarliestLocal         = -4
	timestampLatestTiered          = -5
	timestampEarliestPendingUpload = -6
)

// specialTimestampMinVersions maps each special timestamp to the first request version that has it.
var specialTimestampMinVersions = map[int64]int16{
	timestampLatest: 0, timestampEarliest: 0, timestampLargest: 7,
	timestampEarliestLocal: 8, timestampLatestTiered: 9, timestampEarliestPendingUpload: 11,
}

// listOffsetsTimeoutMinVersion is the first version of ListOffsets that has a timeout.
const listOffsetsTimeoutMinVersion = 10

// concurrentRemoteSearchesMax is the number of sections that a node downloads at a time.
const concurrentRemoteSearchesMax = 64

var (
	errRepeatedPartition = handler.NewError(kerr.InvalidRequest.Code,
		"the request names the partition more than once")
	errUnsupportedTimestamp = handler.NewError(kerr.UnsupportedVersion.Code,
		"this request version does not define the negative timestamp")
	// Kafka's version 0 returned the first offsets of its log segments for a time.
	errSearchNeedsVersion1 = handler.NewError(kerr.UnsupportedVersion.Code,
		"a search by time needs request version 1 or later")
)

func (h *recordHandler) listOffsets(ctx context.Context, req *kmsg.ListOffsetsRequest) kmsg.Response {
	if req.Version >= listOffsetsTimeoutMinVersion && req.TimeoutMillis > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, recordRequestTimeout(req.TimeoutMillis))
		defer cancel()
	}

	topics, repeated := handler.MergeRepeatedPartitions(req.Topics,
		func(t *kmsg.ListOffsetsRequestTopic) (string, *[]kmsg.ListOffsetsRequestTopicPartition) {
			return t.Topic, &t.Partitions
		},
		func(p kmsg.ListOffsetsRequestTopicPartition) int32 { return p.Partition })

	var found handler.PartitionLookupResults
	for i, t := range topics {
		denied := h.authorizer.AuthorizeTopic(ctx, req, t.Topic)
		for _, p := range t.Partitions {
			minVersion, defined := specialTimestampMinVersions[p.Timestamp]
			switch {
			case denied != nil:
				found.Add(nil, denied)
			case repeated[handler.MergedPartitionKey{TopicIndex: i, Number: p.Partition}]:
				found.Add(nil, errRepeatedPartition)
			case p.Timestamp < 0 && (!defined || req.Version < minVersion):
				found.Add(nil, errUnsupportedTimestamp)
			case p.Timestamp >= 0 && req.Version == 0:
				found.Add(nil, errSearchNeedsVersion1)
			default:
				found.Add(h.findLeaderAndCheckEpoch(t.Topic, p.Partition, p.CurrentLeaderEpoch))
			}
		}
	}

	h.broker.Confirm(ctx, found.Partitions...)
	return lookUpOffsets(ctx, &found, topics, req.IsolationLevel == isolationReadCommitted)
}

// lookUpOffsets runs the searches that may wait for the bucket concurrently, with one deadline. The others
// run one at a time, because they use the disk.
func lookUpOffsets(
	ctx context.Context, found *handler.PartitionLookupResults, topics []kmsg.ListOffsetsRequestTopic,
	committedOnly bool,
) *kmsg.ListOffsetsResponse {
	resp := kmsg.NewPtrListOffsetsResponse()
	var remoteSearches []func(deadline time.Time)
	for _, t := range topics {
		topic := kmsg.NewListOffsetsResponseTopic()
		topic.Topic = t.Topic
		topic.Partitions = make([]kmsg.ListOffsetsResponseTopicPartition, len(t.Partitions))
		resp.Topics = append(resp.Topics, topic)

		for i, p := range t.Partitions {
			led, err := found.PopResult()
			lookUp := func() { topic.Partitions[i] = lookUpPartitionOffset(ctx, led, err, p, committedOnly) }
			if isSearch := p.Timestamp >= 0 || p.Timestamp == timestampLargest; err != nil || !isSearch ||
				!led.HasRemoteRecords() {
				lookUp()
				continue
			}

			remoteSearches = append(remoteSearches, func(deadline time.Time) {
				led.RemoteDeadline = deadline
				lookUp()
			})
		}
	}

	deadline := time.Now().Add(broker.RemoteWaitMax)
	async.ForEach(concurrentRemoteSearchesMax, len(remoteSearches), func(i int) { remoteSearches[i](deadline) })
	return resp
}

// lookUpPartitionOffset resolves the offset of one partition. For a timestamp, it finds the first
// record whose producer timestamp is equal or later. If there is none, it returns offset -1 and no
// error. If lookupErr is set, the partition has no leader here.
func lookUpPartitionOffset(
	ctx context.Context,
	led *broker.LeaderPartition, lookupErr error,
	requested kmsg.ListOffsetsRequestTopicPartition,
	committedOnly bool,
) kmsg.ListOffsetsResponseTopicPartition {
	got := kmsg.NewListOffsetsResponseTopicPartition()
	got.Partition = requested.Partition
	got.Timestamp = -1
	got.Offset = -1
	got.LeaderEpoch = -1

	if lookupErr != nil {
		got.ErrorCode, _ = handler.CodeWithMessage(lookupErr)
		return got
	}

	var err error
	led.Uncommitted = !committedOnly
	switch requested.Timestamp {
	case timestampLatest, timestampEarliest, timestampEarliestLocal, timestampLatestTiered,
		timestampEarliestPendingUpload:
		err = lookUpLogStartOrEnd(ctx, led, &got, requested.Timestamp)
	default:
		err = lookUpOffsetByTimestamp(ctx, led, &got, requested.Timestamp)
	}

	switch {
	case errors.Is(err, partition.ErrTimeIndexIncomplete):
		// The partition's time index is still being built. Return LEADER_NOT_AVAILABLE, which all
		// clients retry. Kafka's OFFSET_NOT_AVAILABLE would fit better, but librdkafka does not
		// retry it.
		got.ErrorCode = kerr.LeaderNotAvailable.Code
	case err != nil && ctx.Err() != nil:
		got.ErrorCode = kerr.RequestTimedOut.Code
	default:
		got.ErrorCode = handler.CodeOf(err)
	}

	if got.ErrorCode == 0 && requested.MaxNumOffsets > 0 {
		got.OldStyleOffsets = []int64{got.Offset} // only version 0 has this field
	}
	return got
}

func lookUpLogStartOrEnd(
	ctx context.Context, led *broker.LeaderPartition, result *kmsg.ListOffsetsResponseTopicPartition, timestamp int64,
) error {
	b, err := led.CurrentOffsets(ctx)
	if err != nil {
		return err
	}

	switch remoteEnd, isTiered := led.RemoteEnd(); {
	case timestamp == timestampLatest:
		result.Offset = int64(led.ReadableEnd(b.LastStable, b.HighWatermark))
	case timestamp == timestampEarliest:
		result.Offset = int64(b.LogStart)
	case timestamp == timestampLatestTiered && remoteEnd > b.LogStart:
		result.Offset = int64(remoteEnd - 1)
	case timestamp == timestampEarliestLocal, timestamp == timestampEarliestPendingUpload && isTiered:
		result.Offset = int64(max(b.LogStart, remoteEnd))
	default:
		return nil
	}

	result.LeaderEpoch = handler.LeaderEpoch(led.Term)
	return nil
}

func lookUpOffsetByTimestamp(
	ctx context.Context, led *broker.LeaderPartition, result *kmsg.ListOffsetsResponseTopicPartition, millis int64,
) error {
	var found partition.Timed
	var ok bool
	var err error
	if millis == timestampLargest {
		found, ok, err = led.Latest(ctx)
	} else {
		found, ok, err = led.FirstSince(ctx, millis)
	}

	if ok && !led.Uncommitted {
		var b broker.Offsets
		b, err = led.Offsets(ctx)
		ok = err == nil && found.Offset < b.LastStable
	}

	if ok {
		result.Offset = int64(found.Offset)
		result.Timestamp = found.TimeMillis
		result.LeaderEpoch = found.Epoch
	}
	return err
}
