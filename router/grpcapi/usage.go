package grpcapi

import (
	"context"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/router/broker/usage"
	"github.com/multiraftd/multiraftd/transport/guard"
)

// isClientCall reports whether a call counts as the load of a client, and whether this node is the
// first to receive it. Health checks and the calls of nodes do not count.
func isClientCall(ctx context.Context, method string) (counts, isFirstNode bool) {
	caller, _ := access.CallerFromContext(ctx)
	if caller.Node != 0 || !strings.HasPrefix(method, "/multiraft.v1.") {
		return false, false
	}
	if caller.PassedOn {
		return true, false
	}

	// Without authorization, a node's own call looks like that of an anonymous client.
	isFirstNode = len(metadata.ValueFromIncomingContext(ctx, hopCountKey)) == 0
	return isFirstNode, isFirstNode
}

func requestName(method string) string { return method[strings.LastIndexByte(method, '/')+1:] }

// meterUnary delays an authenticated call for its request quota, runs it, and records its load.
func (ai authInterceptor) meterUnary(
	ctx context.Context, req any, info *grpc.UnaryServerInfo, handler grpc.UnaryHandler,
) (any, error) {
	counts, isFirstNode := isClientCall(ctx, info.FullMethod)
	if counts {
		if err := ai.deps.broker.AwaitRequestQuota(ctx); err != nil {
			return nil, ai.deps.toRPCErrorOrNil(err)
		}
	}

	resp, err := ai.auditUnary(ctx, req, info, handler)
	if !isFirstNode {
		return resp, err
	}

	s := usage.Sample{Request: requestName(info.FullMethod), BytesIn: messageBytes(req), BytesOut: messageBytes(resp)}
	if err != nil {
		s.Errors = 1
	}

	switch req.(type) {
	case *multiraftv1.AppendOnceRequest, *multiraftv1.ReceiveRequest:
		s.Time = usage.EstimateTime(s.BytesIn+s.BytesOut, 0)
	default:
		s.Time = usage.EstimateTime(0, s.BytesIn+s.BytesOut)
	}
	ai.deps.broker.Usage.Record(ctx, s)
	return resp, err
}

// meterStream runs an authenticated stream, and records the load of its messages.
func (ai authInterceptor) meterStream(srv any, rpc grpc.ServerStream, method string, handler grpc.StreamHandler) error {
	ctx := rpc.Context()
	counts, isFirstNode := isClientCall(ctx, method)
	if !counts {
		return ai.authorizeStream(srv, rpc, method, handler)
	}

	stream := &meteredStream{ServerStream: rpc, deps: ai.deps, name: requestName(method), isFirstNode: isFirstNode}
	if isFirstNode {
		defer ai.deps.broker.Usage.Open(ctx).Close()
	}

	err := ai.authorizeStream(srv, stream, method, handler)
	if err != nil && ctx.Err() == nil {
		stream.record(usage.Sample{Errors: 1})
	}
	return err
}

// meteredStream delays and records the messages of a stream, which carry records. Each message from the
// client counts as a request.
type meteredStream struct {
	grpc.ServerStream
	deps        *serviceDeps
	name        string
	isFirstNode bool
}

// RecvMsg implements grpc.ServerStream.
func (s *meteredStream) RecvMsg(m any) error {
	// If the wait ends early, the stream or the broker reports the cause.
	_ = s.deps.broker.AwaitRequestQuota(s.Context())
	if err := s.ServerStream.RecvMsg(m); err != nil {
		return err
	}

	bytes := messageBytes(m)
	s.record(usage.Sample{Request: s.name, BytesIn: bytes, Time: usage.EstimateTime(bytes, 0)})
	return nil
}

// SendMsg implements grpc.ServerStream.
func (s *meteredStream) SendMsg(m any) error {
	sample := usage.Sample{BytesOut: messageBytes(m)}
	sample.Time = usage.EstimateTime(sample.BytesOut, 0)
	if resp, ok := m.(*multiraftv1.AppendResponse); ok {
		for _, result := range resp.GetResults() {
			if result.GetError() != nil {
				sample.Errors++
			}
		}
	}

	s.record(sample)
	return s.ServerStream.SendMsg(m)
}

func (s *meteredStream) record(sample usage.Sample) {
	if s.isFirstNode {
		s.deps.broker.Usage.Record(s.Context(), sample)
	}
}

// messageBytes returns the encoded size of a message, in any form that the server's codec accepts.
func messageBytes(m any) int {
	if bytes, ok := guard.ReceivedBytes(m); ok {
		return bytes
	}

	switch m := m.(type) {
	case mem.BufferSlice:
		return m.Len()
	case proto.Message:
		return proto.Size(m)
	}
	return 0
}
