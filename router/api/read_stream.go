package api

import (
	"context"
	"errors"
	"io"
	"time"

	"google.golang.org/grpc"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/router/broker"
	"github.com/multiraftd/multiraftd/router/internal/flow"
	"github.com/multiraftd/multiraftd/router/outgoing"
	"github.com/multiraftd/multiraftd/router/reason"
	"github.com/multiraftd/multiraftd/transport/guard"
)

const (
	queuedBytesMin = 32 << 10         // gRPC takes more than this of a stream from us before its client has taken any
	relayStallMax  = 10 * time.Second // of a client to which this node passes on what another one reads
)

type readServer = grpc.ServerStreamingServer[multiraftv1.ReadResponse]

// Read streams the committed records of one partition.
func (s *logService) Read(req *multiraftv1.ReadRequest, rpc readServer) error {
	if err := s.broker.Calls.EnterRead(); err != nil {
		return statusError(err)
	}
	defer s.broker.Calls.ExitRead()
	ctx, cancel := context.WithCancel(withOrigin(rpc.Context()))
	defer cancel()
	defer context.AfterFunc(s.broker.Calls.Draining, cancel)()
	out := &outlet{Share: s.broker.OpenOutflow(ctx), ctx: ctx, rpc: rpc, remote: s.remote}
	defer out.Close()
	err := s.broker.Reader.Read(ctx, req, out)
	if err != nil && s.broker.Calls.Draining.Err() != nil && rpc.Context().Err() == nil {
		return errStopping()
	}
	return s.refused(err)
}

// outlet sends what one Read reads, and keeps count of what its client has not taken.
type outlet struct {
	*flow.Share
	ctx    context.Context // the call's, which leads to its connection
	remote *remote
	rpc    readServer
	last   *multiraftv1.ReadResponse // without its batches
	queued int64                     // of the share: the last response, which gRPC may still hold
	// stallEnd ends the client when it takes nothing for so long, whoever waits; 0 = never.
	stallEnd time.Duration
}

// Reserve makes room for a response that is not there yet. When there is none, it first waits until the client
// has what was sent.
func (o *outlet) Reserve(ctx context.Context, n int64) error {
	if o.TryTake(n) {
		return nil
	}
	if err := o.Flush(); err != nil {
		return err
	}
	return o.Take(ctx, n)
}

// Send sends a response, for which so many bytes were reserved. Its batches may be in lent memory, which is released when gRPC has
// written them.
func (o *outlet) Send(resp *multiraftv1.ReadResponse, lent *outgoing.Memory, reserved int64) error {
	size := sendBytes(resp)
	o.Give(reserved - size)
	packed, err := pack(resp, lent)
	if err != nil {
		return err
	}
	if err := o.pass(packed); err != nil {
		return err
	}
	o.last = &multiraftv1.ReadResponse{NextOffset: resp.GetNextOffset(), HighWatermark: resp.GetHighWatermark(), LogStart: resp.GetLogStart(), EndOffset: resp.GetEndOffset()}
	// The Send has waited for the response before this one to go out.
	o.Give(o.queued)
	if o.queued = size; size < queuedBytesMin {
		o.Give(size)
		o.queued = 0
	}
	return nil
}

// pass sends a message, packed or not.
func (o *outlet) pass(resp any) error {
	if o.stallEnd > 0 {
		late := time.AfterFunc(o.stallEnd, func() { guard.Sever(o.ctx) })
		defer late.Stop()
	}
	return o.During(func() error { return o.rpc.SendMsg(resp) })
}

// Flush waits until the client has taken what counts. A response without batches is sent behind it for that.
func (o *outlet) Flush() error {
	if o.queued == 0 {
		return nil
	}
	if err := o.pass(o.last); err != nil {
		return err
	}
	o.Give(o.queued)
	o.queued = 0
	return nil
}

// Relay is part of broker.ReadSink.
func (o *outlet) Relay(ctx context.Context, n raftcore.NodeID, origin broker.Origin, req *multiraftv1.ReadRequest) error {
	o.stallEnd = relayStallMax
	return toCore(o.remote.at(ctx, origin, n, reason.NoLeader, func(ctx context.Context, conn *grpc.ClientConn) error {
		from, err := multiraftv1.NewLogServiceClient(conn).Read(ctx, req)
		if err != nil {
			return err
		}
		return o.relay(ctx, from)
	}))
}

// relay passes on what another node reads, to the end.
func (o *outlet) relay(ctx context.Context, from grpc.ServerStreamingClient[multiraftv1.ReadResponse]) error {
	for {
		if !o.Room(broker.ReadBytesDefault) {
			if err := o.Flush(); err != nil {
				return err
			}
			if err := o.Await(ctx, broker.ReadBytesDefault); err != nil {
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
		size := sendBytes(resp)
		if err := o.MustTake(size); err != nil {
			return err
		}
		if err := o.Send(resp, nil, size); err != nil {
			return err
		}
	}
}

// sendBytes is what a response takes on its way.
func sendBytes(resp *multiraftv1.ReadResponse) int64 { return broker.BatchBytes(resp.GetBatches()) }
