package client

import (
	"context"
	"errors"
	"math"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/proto/trace"
)

// AppendOnce appends records to one partition as a single batch, in a unary RPC. It is not
// idempotent: if an attempt may have been stored, AppendOnce returns [OutcomeUnknown] instead of
// retrying. Use a [Producer] for anything but occasional records.
func (c *Client) AppendOnce(ctx context.Context, topic string, partition int, records ...Record) (Receipt, error) {
	return c.unaryAppender.append(ctx, topic, unaryAppend{partition: partition, records: records})
}

// AppendAt appends records to one partition as a single batch, but only if the first record gets the
// given offset. If the partition's high watermark is any other offset, AppendAt stores nothing and
// returns [OffsetInUse]. Writers can thus detect each other without a lock.
//
// The condition makes retries safe, so the records are stored at most once. The error is
// [OutcomeUnknown] if an attempt may have been stored; read the offset to find out.
func (c *Client) AppendAt(
	ctx context.Context, topic string, partition int, offset int64, records ...Record,
) (Receipt, error) {
	u := unaryAppend{partition: partition, expectedOffset: &offset, records: records}
	return c.unaryAppender.append(ctx, topic, u)
}

// unaryAppend holds the arguments of one append.
type unaryAppend struct {
	partition      int
	expectedOffset *int64 // nil unless the append is conditional
	records        []Record
}

// unaryAppender implements [Client.AppendOnce] and [Client.AppendAt], and caches the topic metadata
// that they need.
type unaryAppender struct {
	client     *Client
	topicCache map[string]describedPartitions // by topic name; guarded by Client.mu
}

// describedPartitions holds a description of the topic with each partition that has had an append.
type describedPartitions map[uint32]*multiraftv1.DescribeResponse

func (a *unaryAppender) append(ctx context.Context, topic string, u unaryAppend) (r Receipt, err error) {
	if u.partition < 0 || u.partition > math.MaxInt32 {
		return Receipt{}, newClientSideAppendError(UnknownPartition, codes.NotFound,
			"partition %d of topic %s does not exist", u.partition, topic)
	}

	// The metadata can be stale, from the cache or from a lagging node: the topic may have been re-created,
	// or its limit raised. Nothing was stored then. The leader that has refused the append knows better.
	var refusedBy uint64
	for range 2 {
		desc, lookupErr := a.lookupTopic(ctx, topic, uint32(u.partition), refusedBy)
		if lookupErr != nil {
			return Receipt{}, lookupErr
		}

		r, err = a.appendToKnownTopic(ctx, desc, u)
		if err != nil && !errors.Is(err, OffsetInUse) {
			a.evictCachedTopic(topic)
		}
		if !errors.Is(err, UnknownTopic) && !errors.Is(err, UnknownPartition) && !errors.Is(err, RecordTooLarge) {
			break
		}
		refusedBy = desc.FindPartition(uint32(u.partition)).GetLeader()
	}
	return r, err
}

func (a *unaryAppender) appendToKnownTopic(
	ctx context.Context, desc *multiraftv1.DescribeResponse, u unaryAppend,
) (Receipt, error) {
	partition, records := u.partition, u.records
	item, err := newAppendItem(desc, partition, records)
	if err != nil {
		return Receipt{}, err
	}

	item.ExpectedOffset = u.expectedOffset

	span := a.client.startAppendSpan(desc.GetName(), uint32(partition), len(records), trace.Context{})
	item.Traceparent = span.At().Traceparent()
	var receipt *multiraftv1.Receipt
	err = a.client.rpcClient.callWithRetries(ctx, unaryRequest{
		operationName:         "append",
		preferredNodeID:       desc.FindPartition(uint32(partition)).GetLeader(),
		attemptTimeout:        uploadTimeout(proto.Size(item)) + appendTimeout,
		atMostOnce:            u.expectedOffset == nil,
		unknownOutcomeMessage: unknownAppendMessage,
		call: func(ctx context.Context, conn *grpc.ClientConn) error {
			r, e := callAppendOnceRPC(ctx, multiraftv1.NewLogServiceClient(conn), item)
			if e != nil {
				return e
			}
			receipt = r
			return nil
		},
	})

	endAppendSpan(span, receiptFromProto(receipt), err)
	return receiptFromProto(receipt), err
}

func newAppendItem(
	desc *multiraftv1.DescribeResponse, partition int, records []Record,
) (*multiraftv1.AppendItem, error) {
	now := time.Now().UnixMilli()
	stamped := append([]Record(nil), records...)
	for i := range stamped {
		if limit := int(desc.GetRecordBytesMax()); limit > 0 && stamped[i].Bytes() > limit {
			return nil, newClientSideAppendError(RecordTooLarge, codes.InvalidArgument,
				recordTooLargeFormat, stamped[i].Bytes(), limit)
		}
		if stamped[i].TimestampMillis == 0 {
			stamped[i].TimestampMillis = now
		}
	}

	batch, err := recordbatch.Encode(nil, recordbatch.None, stamped)
	if err != nil {
		return nil, errors.Join(InvalidBatch, err)
	}

	return &multiraftv1.AppendItem{
		TopicId:   desc.GetTopicId(),
		Partition: uint32(partition),
		Content:   &multiraftv1.AppendItem_Batch{Batch: batch},
	}, nil
}

// lookupTopic returns the metadata of a topic and one partition, which stays cached until an append
// fails. It asks the given node first, unless that is 0.
func (a *unaryAppender) lookupTopic(
	ctx context.Context, topic string, partition uint32, node uint64,
) (desc *multiraftv1.DescribeResponse, err error) {
	a.client.mu.Lock()
	desc = a.topicCache[topic][partition]
	a.client.mu.Unlock()

	if desc != nil {
		return desc, nil
	}

	desc, err = a.client.describeOn(ctx, node, topic, false, partition)
	if err != nil {
		return nil, err
	}

	a.client.mu.Lock()
	if a.topicCache[topic] == nil {
		a.topicCache[topic] = describedPartitions{}
	}
	a.topicCache[topic][partition] = desc
	a.client.mu.Unlock()
	return desc, nil
}

func (a *unaryAppender) evictCachedTopic(topic string) {
	a.client.mu.Lock()
	defer a.client.mu.Unlock()
	delete(a.topicCache, topic)
}
