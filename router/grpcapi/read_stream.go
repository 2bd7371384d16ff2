package grpcapi

import (
	"context"
	"errors"
	"io"
	"time"

	"google.golang.org/grpc"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/router/broker"
	"github.com/multiraftd/multiraftd/router/broker/flow"
	"github.com/multiraftd/multiraftd/router/broker/request"
	"github.com/multiraftd/multiraftd/router/outgoing"
	"github.com/multiraftd/multiraftd/router/reason"
	"github.com/multiraftd/multiraftd/transport/guard"
)

const (
	// trackedResponseBytesMin is the smallest response that counts against the node's response
	// buffer limit until the client has read it. A smaller response stops counting as soon as it is
	// sent. gRPC buffers it without blocking the next Send, so the node cannot detect when the
	// client reads it.
	trackedResponseBytesMin = 32 << 10
	// relaySendTimeout limits how long a slow client may block a Send when this node proxies the
	// client's read to another node.
	relaySendTimeout = 10 * time.Second
)

type readServerStream = grpc.ServerStreamingServer[multiraftv1.ReadResponse]

// Read streams the committed records of one partition.
func (s *logService) Read(req *multiraftv1.ReadRequest, rpc readServerStream) error {
	if err := s.broker.CallTracker.BeginReadCall(); err != nil {
		return toGRPCStatusError(err)
	}
	defer s.broker.CallTracker.EndReadCall()

	ctx, cancel := context.WithCancel(withRequestOrigin(rpc.Context()))
	defer cancel()
	defer context.AfterFunc(s.broker.CallTracker.DrainStartedCtx, cancel)()

	out := &readSink{
		BufferReservation: s.broker.NewBufferReservation(ctx),
		largeBuffer:       s.broker.NewLargeBufferReservation(ctx),
		ctx:               ctx,
		grpcStream:        rpc,
		forwarder:         s.forwarder,
	}
	defer out.Close()
	defer out.largeBuffer.Close()

	err := s.broker.Reader.Read(ctx, req, out)
	if err != nil && s.broker.CallTracker.DrainStartedCtx.Err() != nil && rpc.Context().Err() == nil {
		return shuttingDownError()
	}
	return s.toRPCErrorOrNil(err)
}

// readSink sends the responses of one Read call. Responses that the client has not read yet count
// against the node's response buffer limit. readSink implements broker.ReadSink.
type readSink struct {
	*flow.BufferReservation
	// largeBuffer holds largeBytes while a response with a large batch is read and sent.
	largeBuffer  *flow.BufferReservation
	largeBytes   int64
	ctx          context.Context // the call's context, which identifies its connection
	forwarder    *Forwarder
	grpcStream   readServerStream
	lastResponse *multiraftv1.ReadResponse // the last response sent, without its batches
	// unreadResponseBytes is the response buffer space reserved for the last response sent.
	// That response may still be in gRPC's send queue.
	unreadResponseBytes int64
	// blockedSendTimeout is how long a Send may block before the node closes the client's
	// connection. It applies even if the node has free response buffer space. 0 means no timeout.
	blockedSendTimeout time.Duration
}

// Reserve reserves n bytes of buffer space for the next response. If the buffer is full, it first
// waits until the client has read the previous response.
func (o *readSink) Reserve(ctx context.Context, n int64) (err error) {
	isLarge := n > raftcore.OrdinaryEntryBytesMax
	if !isLarge && o.TryTake(n) {
		return nil
	}
	if err := o.Flush(); err != nil {
		return err
	}

	if isLarge {
		o.largeBytes, err = o.largeBuffer.TakeUpToHostLimit(ctx, n)
		return err
	}
	return o.Take(ctx, n)
}

// Give releases space that Reserve has reserved.
func (o *readSink) Give(n int64) {
	if o.largeBytes == 0 {
		o.BufferReservation.Give(n)
		return
	}

	o.largeBuffer.Give(o.largeBytes)
	o.largeBytes = 0
}

// Send sends a response for which the caller has reserved buffer space. batchMemory is the pooled
// memory that holds the batches. It is released once gRPC has written them.
func (o *readSink) Send(resp *multiraftv1.ReadResponse, batchMemory *outgoing.Memory, reservedBytes int64) error {
	packed, err := marshalReadResponse(resp, batchMemory)
	if err != nil {
		return err
	}

	size := responseBytes(resp)
	if size >= trackedResponseBytesMin {
		// The response also keeps the unused part of its memory, unless marshaling has copied every batch.
		size = max(size, min(int64(batchMemory.BorrowedBytes()), reservedBytes))
	}
	if o.largeBytes == 0 {
		o.Give(reservedBytes - size)
	}

	if err := o.sendMsg(packed); err != nil {
		return err
	}

	o.lastResponse = &multiraftv1.ReadResponse{
		NextOffset:    resp.GetNextOffset(),
		HighWatermark: resp.GetHighWatermark(),
		LogStart:      resp.GetLogStart(),
		EndOffset:     resp.GetEndOffset(),
	}

	// Other clients may be waiting to read a large batch, so free its space as early as possible.
	if o.largeBytes > 0 {
		o.unreadResponseBytes = o.largeBytes
		return o.Flush()
	}

	// gRPC's SendMsg returns only after the previous response was written, so release that
	// response's buffer space.
	o.Give(o.unreadResponseBytes)
	o.unreadResponseBytes = size
	if size < trackedResponseBytesMin {
		o.Give(size)
		o.unreadResponseBytes = 0
	}
	return nil
}

// sendMsg sends a response message or its marshaled form, and enforces blockedSendTimeout.
func (o *readSink) sendMsg(resp any) error {
	if o.blockedSendTimeout > 0 {
		timer := time.AfterFunc(o.blockedSendTimeout, func() { guard.CloseConnection(o.ctx) })
		defer timer.Stop()
	}

	buffer := o.BufferReservation
	if o.largeBytes > 0 {
		buffer = o.largeBuffer
	}
	return buffer.TrackSend(func() error { return o.grpcStream.SendMsg(resp) })
}

// Flush waits until the client has read the last response, and then releases that response's buffer
// space. To wait, it sends an empty response, which blocks until the previous one is written.
func (o *readSink) Flush() error {
	if o.unreadResponseBytes == 0 {
		return nil
	}
	if err := o.sendMsg(o.lastResponse); err != nil {
		return err
	}

	o.Give(o.unreadResponseBytes)
	o.unreadResponseBytes = 0
	return nil
}

// Relay implements broker.ReadSink.
func (o *readSink) Relay(
	ctx context.Context, n raftcore.NodeID, origin request.Origin, req *multiraftv1.ReadRequest,
) error {
	o.blockedSendTimeout = relaySendTimeout
	return toBrokerError(o.forwarder.callNode(ctx, origin, n, reason.NoLeader,
		func(ctx context.Context, conn *grpc.ClientConn) error {
			from, err := multiraftv1.NewLogServiceClient(conn).Read(ctx, req)
			if err != nil {
				return err
			}
			return o.relayResponsesToClient(ctx, from)
		}))
}

// relayResponsesToClient copies the responses of another node's Read stream to the client until
// that stream ends.
func (o *readSink) relayResponsesToClient(
	ctx context.Context, from grpc.ServerStreamingClient[multiraftv1.ReadResponse],
) error {
	for {
		if !o.HasSpace(broker.ReadBytesDefault) {
			if err := o.Flush(); err != nil {
				return err
			}
			if err := o.AwaitSpace(ctx, broker.ReadBytesDefault); err != nil {
				return err
			}
		}

		resp, err := from.Recv()
		if errors.Is(err, io.EOF) {
			return o.Flush()
		}
		if err != nil {
			return err
		}

		size := responseBytes(resp)
		if size > raftcore.OrdinaryEntryBytesMax {
			err = o.Reserve(ctx, size)
		} else {
			err = o.TakeOrReject(size)
		}
		if err != nil {
			return err
		}
		if err := o.Send(resp, nil, size); err != nil {
			return err
		}
	}
}

// responseBytes returns the size of the batches in a response.
func responseBytes(resp *multiraftv1.ReadResponse) int64 {
	return broker.TotalBatchBytes(resp.GetBatches())
}
