package client

import (
	"cmp"
	"context"
	"errors"
	"io"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// Limits of one message in Mirrors.Append. A single larger item is sent on its own.
const (
	copyRequestBytesMax = 1 << 20
	copyRequestItemsMax = 1024
)

// Append stores conditional items of one partition in order, without waiting between them. It tries
// the node preferredNodeID first.
//
// Append retries after temporary errors, which is safe only because every item has an expected
// offset. After any error, including [OffsetInUse], some items may have been stored.
func (m Mirrors) Append(ctx context.Context, preferredNodeID uint64, items []*multiraftv1.AppendItem) error {
	return m.appendWith(ctx, appendOnNewStream, preferredNodeID, items)
}

// appendAttempt sends items to a node, and returns how many were stored before the first error.
type appendAttempt func(context.Context, *grpc.ClientConn, []*multiraftv1.AppendItem) (stored int, err error)

func (m Mirrors) appendWith(
	ctx context.Context, attempt appendAttempt, preferredNodeID uint64, items []*multiraftv1.AppendItem,
) error {
	for _, it := range items {
		if it.ExpectedOffset == nil {
			return newClientSideAppendError(InvalidArgument, codes.InvalidArgument, "an item has no expected offset")
		}
	}

	for len(items) > 0 {
		requestBytes := proto.Size(&multiraftv1.AppendRequest{Items: itemsForOneRequest(items)})
		err := m.rpc.callWithRetries(ctx, unaryRequest{
			operationName:   "append",
			preferredNodeID: preferredNodeID,
			attemptTimeout:  uploadTimeout(requestBytes) + appendTimeout,
			call: func(ctx context.Context, conn *grpc.ClientConn) error {
				stored, err := attempt(ctx, conn, itemsForOneRequest(items))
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
