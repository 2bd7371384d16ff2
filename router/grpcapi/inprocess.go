package grpcapi

import (
	"context"
	"io"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/transport/packing"
)

// Inside returns an in-process gRPC connection to the services, for components such as the web
// console. It supports unary and server-streaming calls, which pass the same ACL checks as network
// calls.
//
// Each call's context must identify the caller with access.ContextWithCaller. It must not carry the
// metadata of a forwarded call.
func (s *Services) Inside() grpc.ClientConnInterface { return inProcessConn{s} }

type inProcessConn struct{ services *Services }

var serviceDescs = []*grpc.ServiceDesc{
	&multiraftv1.LogService_ServiceDesc,
	&multiraftv1.AdminService_ServiceDesc,
	&multiraftv1.ConsumerService_ServiceDesc,
	&multiraftv1.AccessService_ServiceDesc,
	&multiraftv1.TransactionService_ServiceDesc,
	&multiraftv1.TransactionAdminService_ServiceDesc,
	&multiraftv1.MirrorService_ServiceDesc,
	&multiraftv1.QueueService_ServiceDesc,
}

func unknownMethodError(method string) error {
	return status.Errorf(codes.Unimplemented,
		"gRPC method %s is not available to in-process clients (code that runs inside the node)", method)
}

// requireCallerInContext rejects a context that identifies no caller. Such a call would otherwise
// run as the node itself, which has every permission.
func requireCallerInContext(ctx context.Context) error {
	if _, ok := access.CallerFromContext(ctx); !ok {
		return status.Error(codes.Internal,
			"internal error: cannot authorize an in-process gRPC call because its context does not identify the user")
	}
	return nil
}

// Invoke implements grpc.ClientConnInterface.
func (c inProcessConn) Invoke(ctx context.Context, method string, args, reply any, _ ...grpc.CallOption) error {
	if err := requireCallerInContext(ctx); err != nil {
		return err
	}

	for _, d := range serviceDescs {
		for _, m := range d.Methods {
			if method != "/"+d.ServiceName+"/"+m.MethodName {
				continue
			}

			resp, err := m.Handler(c.services, ctx, func(req any) error {
				proto.Merge(req.(proto.Message), args.(proto.Message))
				return nil
			}, authInterceptor{c.services.serviceDeps}.meterUnary)
			if err == nil {
				proto.Merge(reply.(proto.Message), resp.(proto.Message))
			}
			return err
		}
	}

	return unknownMethodError(method)
}

// NewStream implements grpc.ClientConnInterface.
func (c inProcessConn) NewStream(
	ctx context.Context, _ *grpc.StreamDesc, method string, _ ...grpc.CallOption,
) (grpc.ClientStream, error) {
	if err := requireCallerInContext(ctx); err != nil {
		return nil, err
	}

	for _, d := range serviceDescs {
		for _, desc := range d.Streams {
			if method != "/"+d.ServiceName+"/"+desc.StreamName || desc.ClientStreams {
				continue
			}
			return &inProcessClientStream{ctx: ctx, handler: func(s grpc.ServerStream) error {
				return authInterceptor{c.services.serviceDeps}.meterStream(c.services, s, method, desc.Handler)
			}, encodedResponses: make(chan []byte), handlerDone: make(chan struct{})}, nil
		}
	}

	return nil, unknownMethodError(method)
}

// inProcessClientStream is the client side of an in-process server-streaming call. It ends when its
// context is canceled or the handler returns.
type inProcessClientStream struct {
	ctx              context.Context
	handler          func(grpc.ServerStream) error
	startOnce        sync.Once
	request          proto.Message
	encodedResponses chan []byte
	handlerDone      chan struct{}
	handlerErr       error // the handler's error, valid once handlerDone is closed
}

// CloseSend implements grpc.ClientStream. It starts the handler, because the request is now
// complete.
func (s *inProcessClientStream) CloseSend() error {
	s.startOnce.Do(func() {
		go func() { // exits at the latest when the caller cancels the context
			s.handlerErr = s.handler(inProcessServerStream{s})
			close(s.handlerDone)
		}()
	})
	return nil
}

// SendMsg implements grpc.ClientStream.
func (s *inProcessClientStream) SendMsg(m any) error {
	s.request = proto.Clone(m.(proto.Message))
	return nil
}

// RecvMsg implements grpc.ClientStream.
func (s *inProcessClientStream) RecvMsg(m any) error {
	select {
	case b := <-s.encodedResponses:
		return proto.Unmarshal(b, m.(proto.Message))
	case <-s.handlerDone:
		if s.handlerErr == nil {
			return io.EOF
		}
		return s.handlerErr
	}
}

// Context implements grpc.ClientStream.
func (s *inProcessClientStream) Context() context.Context { return s.ctx }

// Header implements grpc.ClientStream.
func (s *inProcessClientStream) Header() (metadata.MD, error) { return nil, nil }

// Trailer implements grpc.ClientStream.
func (s *inProcessClientStream) Trailer() metadata.MD { return nil }

// inProcessServerStream is the handler's side of an inProcessClientStream.
type inProcessServerStream struct{ *inProcessClientStream }

// RecvMsg implements grpc.ServerStream.
func (e inProcessServerStream) RecvMsg(m any) error {
	if e.request == nil {
		return io.EOF
	}
	proto.Merge(m.(proto.Message), e.request)
	e.request = nil
	return nil
}

// SendMsg implements grpc.ServerStream.
func (e inProcessServerStream) SendMsg(m any) error {
	packed, err := packing.Codec().Marshal(m)
	if err != nil {
		return err
	}

	b := packed.Materialize()
	packed.Free()
	select {
	case e.encodedResponses <- b:
		return nil
	case <-e.ctx.Done():
		return status.FromContextError(e.ctx.Err()).Err()
	}
}

// SetHeader implements grpc.ServerStream.
func (inProcessServerStream) SetHeader(metadata.MD) error { return nil }

// SendHeader implements grpc.ServerStream.
func (inProcessServerStream) SendHeader(metadata.MD) error { return nil }

// SetTrailer implements grpc.ServerStream.
func (inProcessServerStream) SetTrailer(metadata.MD) {}
