package client

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"io"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// Limits of one message in Mirrors.Append. A single larger item is sent on its own.
const (
	copyRequestBytesMax = 1 << 20
	copyRequestItemsMax = 1024
)

// Mirrors holds the calls with which `mrctl mirror` copies topics from another cluster. The methods
// correspond to the RPCs of MirrorService. Before cluster version 9, they fail with
// [UpgradeIncomplete].
//
// Call List before CreateTopic or Append, because nodes of earlier releases ignore the mirror fields
// of those two requests.
type Mirrors struct{ rpc *rpcClient }

// Mirrors returns the calls for mirrored topics.
func (c *Client) Mirrors() Mirrors { return Mirrors{&c.rpcClient} }

// List returns the mirrored topics, with their lag, errors and consumer groups.
func (m Mirrors) List(ctx context.Context) (*multiraftv1.ListMirrorsResponse, error) {
	return callMirrorService(ctx, m, "list mirrors", multiraftv1.MirrorServiceClient.ListMirrors,
		&multiraftv1.ListMirrorsRequest{})
}

// CreateTopic creates a topic that follows source.
func (m Mirrors) CreateTopic(ctx context.Context, t NewTopic, source *multiraftv1.MirrorSource) error {
	requestID := make([]byte, RequestIDBytes)
	rand.Read(requestID) // never fails
	req := t.toCreateRequest(requestID)
	req.Mirror = source

	return m.callAdminService(ctx, "create topic "+t.Name,
		func(ctx context.Context, s multiraftv1.AdminServiceClient) error {
			_, err := s.CreateTopic(ctx, req)
			return err
		})
}

func (m Mirrors) callAdminService(
	ctx context.Context, op string, call func(context.Context, multiraftv1.AdminServiceClient) error,
) error {
	return m.rpc.callWithRetries(ctx, unaryRequest{
		operationName:  op,
		attemptTimeout: createTopicTimeout,
		changesState:   true,
		call: func(ctx context.Context, conn *grpc.ClientConn) error {
			return call(ctx, multiraftv1.NewAdminServiceClient(conn))
		},
	})
}

// Start makes an existing topic follow source.
func (m Mirrors) Start(ctx context.Context, topicID uint64, source *multiraftv1.MirrorSource) error {
	return m.StartWith(ctx, &multiraftv1.StartMirrorRequest{TopicId: topicID, Source: source})
}

// StartWith is like Start, but can also record and resolve faults.
func (m Mirrors) StartWith(ctx context.Context, req *multiraftv1.StartMirrorRequest) error {
	_, err := callMirrorService(ctx, m, "start mirror", multiraftv1.MirrorServiceClient.StartMirror, req)
	return err
}

// CopySettings gives a following topic settings of its source. It leaves compaction as it is if
// compacting is nil and the cleanup policy does not change.
func (m Mirrors) CopySettings(ctx context.Context, topicID uint64, settings map[string]string, compacting *bool) error {
	req := &multiraftv1.AlterTopicRequest{
		Topic:      &multiraftv1.AlterTopicRequest_TopicId{TopicId: topicID},
		Settings:   settingsToProto(settings),
		Compacting: compacting,
		FromSource: true,
	}

	return m.callAdminService(ctx, "copy settings", func(ctx context.Context, s multiraftv1.AdminServiceClient) error {
		_, err := s.AlterTopic(ctx, req)
		return err
	})
}

// AddPartitions gives a following topic the partition count of its source.
func (m Mirrors) AddPartitions(ctx context.Context, topicID uint64, count uint32) error {
	req := &multiraftv1.AddPartitionsRequest{
		Topic:      &multiraftv1.AddPartitionsRequest_TopicId{TopicId: topicID},
		Partitions: count,
		FromSource: true,
	}

	return m.callAdminService(ctx, "add partitions", func(ctx context.Context, s multiraftv1.AdminServiceClient) error {
		_, err := s.AddPartitions(ctx, req)
		return err
	})
}

// DescribeOffsets is like [Client.DescribeConsumerGroup], but does not measure the lag.
func (m Mirrors) DescribeOffsets(
	ctx context.Context, group string,
) (resp *multiraftv1.DescribeConsumerGroupResponse, err error) {
	err = m.rpc.callConsumerService(ctx, "describe consumer group "+group,
		func(ctx context.Context, s multiraftv1.ConsumerServiceClient) (err error) {
			req := &multiraftv1.DescribeConsumerGroupRequest{Group: group, SkipLag: true}
			resp, err = s.DescribeConsumerGroup(ctx, req)
			return err
		})
	return resp, err
}

// Promote makes following topics writable.
func (m Mirrors) Promote(ctx context.Context, req *multiraftv1.PromoteMirrorsRequest) error {
	_, err := callMirrorService(ctx, m, "promote mirrors", multiraftv1.MirrorServiceClient.PromoteMirrors, req)
	return err
}

// RecordFault stores that a partition differs from its source.
func (m Mirrors) RecordFault(ctx context.Context, topicID uint64, fault *multiraftv1.MirrorFault) error {
	_, err := callMirrorService(ctx, m, "record mirror fault", multiraftv1.MirrorServiceClient.RecordMirrorFault,
		&multiraftv1.RecordMirrorFaultRequest{TopicId: topicID, Fault: fault})
	return err
}

// AdvanceLogStart deletes the records before offset in a partition of a following topic.
func (m Mirrors) AdvanceLogStart(ctx context.Context, topicID uint64, partition uint32, offset int64) error {
	_, err := callMirrorService(ctx, m, "advance log start", multiraftv1.MirrorServiceClient.AdvanceLogStart,
		&multiraftv1.AdvanceLogStartRequest{TopicId: topicID, Partition: partition, Offset: offset})
	return err
}

// CopyOffsets stores offsets that a consumer group committed at the source. It reports whether the
// consumer group has members or its own offsets in this cluster.
func (m Mirrors) CopyOffsets(
	ctx context.Context, group string, offsets []*multiraftv1.OffsetToCommit,
) (hasMoved bool, err error) {
	resp, err := callMirrorService(ctx, m, "copy offsets", multiraftv1.MirrorServiceClient.CopyOffsets,
		&multiraftv1.CopyOffsetsRequest{Group: group, Offsets: offsets})
	return resp.GetMoved(), err
}

// Report sends a copier's lag and errors.
func (m Mirrors) Report(ctx context.Context, req *multiraftv1.ReportMirrorsRequest) error {
	_, err := callMirrorService(ctx, m, "report mirrors", multiraftv1.MirrorServiceClient.ReportMirrors, req)
	return err
}

func callMirrorService[Req, Resp any](
	ctx context.Context, m Mirrors, op string,
	method func(multiraftv1.MirrorServiceClient, context.Context, Req, ...grpc.CallOption) (Resp, error), req Req,
) (resp Resp, err error) {
	err = m.rpc.callWithRetries(ctx, unaryRequest{
		operationName:  op,
		attemptTimeout: rpcAttemptTimeout,
		changesState:   true,
		call: func(ctx context.Context, conn *grpc.ClientConn) (err error) {
			resp, err = method(multiraftv1.NewMirrorServiceClient(conn), ctx, req)
			if status.Code(err) == codes.Unimplemented {
				return olderReleaseError(op, "the request failed", "mirroring")
			}
			return err
		},
	})
	return resp, err
}

// Append stores conditional items of one partition in order, without waiting between them. It tries
// the node preferredNodeID first.
//
// Append retries after temporary errors, which is safe only because every item has an expected offset.
// After any error, including [OffsetInUse], some items may have been stored.
func (m Mirrors) Append(ctx context.Context, preferredNodeID uint64, items []*multiraftv1.AppendItem) error {
	for _, it := range items {
		if it.ExpectedOffset == nil {
			return newClientSideAppendError(InvalidArgument, codes.InvalidArgument, "an item has no expected offset")
		}
	}

	for len(items) > 0 {
		err := m.rpc.callWithRetries(ctx, unaryRequest{
			operationName:   "append",
			preferredNodeID: preferredNodeID,
			attemptTimeout:  appendTimeout,
			call: func(ctx context.Context, conn *grpc.ClientConn) error {
				stored, err := appendOnNewStream(ctx, conn, itemsForOneRequest(items))
				items = items[stored:]
				return err
			},
		})
		if err != nil {
			return err
		}
	}
	return nil
}

func itemsForOneRequest(items []*multiraftv1.AppendItem) []*multiraftv1.AppendItem {
	bytes := 0
	for i, it := range items {
		bytes += len(it.GetBatch())
		if i == copyRequestItemsMax || i > 0 && bytes > copyRequestBytesMax {
			return items[:i]
		}
	}
	return items
}

// appendOnNewStream returns how many items were stored before the first error.
func appendOnNewStream(
	ctx context.Context, conn *grpc.ClientConn, items []*multiraftv1.AppendItem,
) (stored int, err error) {
	stream, err := multiraftv1.NewLogServiceClient(conn).Append(ctx)
	if err != nil {
		return 0, err
	}

	// If the stream has failed, Send returns io.EOF and Recv returns the cause.
	err = cmp.Or(stream.Send(&multiraftv1.AppendRequest{Items: items}), stream.CloseSend())
	if err != nil && !errors.Is(err, io.EOF) {
		return 0, err
	}

	// Read to the end of the stream. A node limits how often a client may cancel streams.
	var firstErr error
	for {
		resp, err := stream.Recv()
		if err != nil && stored >= len(items) {
			return len(items), nil
		}
		if err != nil {
			return stored, cmp.Or(firstErr, err)
		}

		for _, r := range resp.GetResults() {
			switch {
			case firstErr != nil:
			case r.GetReceipt() != nil:
				stored++
			default:
				firstErr = errorFromAppendResult(r.GetError())
			}
		}
	}
}
