package api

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

// Inside returns a connection to the services without a socket, for what the node itself serves in another protocol. Calls pass through
// the same door as those of clients: the context says who makes them (access.With), and may forward nothing by itself. It has unary calls,
// and streams of answers.
func (s *Services) Inside() grpc.ClientConnInterface { return inside{s} }

type inside struct{ s *Services }

var servicesInside = []*grpc.ServiceDesc{&multiraftv1.LogService_ServiceDesc, &multiraftv1.AdminService_ServiceDesc, &multiraftv1.ConsumerService_ServiceDesc, &multiraftv1.AccessService_ServiceDesc}

func unknownInside(method string) error {
	return status.Errorf(codes.Unimplemented, "gRPC method %s is not available to in-process clients (code that runs inside the node)", method)
}

// named refuses a context that says for nobody: the node itself may everything.
func named(ctx context.Context) error {
	if _, ok := access.Of(ctx); !ok {
		return status.Error(codes.Internal, "internal error: cannot authorize an in-process gRPC call because its context does not identify the user")
	}
	return nil
}

// Invoke is part of grpc.ClientConnInterface.
func (c inside) Invoke(ctx context.Context, method string, args, reply any, _ ...grpc.CallOption) error {
	if err := named(ctx); err != nil {
		return err
	}
	for _, d := range servicesInside {
		for _, m := range d.Methods {
			if method != "/"+d.ServiceName+"/"+m.MethodName {
				continue
			}
			resp, err := m.Handler(c.s, ctx, func(req any) error { proto.Merge(req.(proto.Message), args.(proto.Message)); return nil }, door{c.s.shared}.pass)
			if err == nil {
				proto.Merge(reply.(proto.Message), resp.(proto.Message))
			}
			return err
		}
	}
	return unknownInside(method)
}

// NewStream is part of grpc.ClientConnInterface.
func (c inside) NewStream(ctx context.Context, _ *grpc.StreamDesc, method string, _ ...grpc.CallOption) (grpc.ClientStream, error) {
	if err := named(ctx); err != nil {
		return nil, err
	}
	for _, d := range servicesInside {
		for _, desc := range d.Streams {
			if method != "/"+d.ServiceName+"/"+desc.StreamName || desc.ClientStreams {
				continue
			}
			return &insideStream{ctx: ctx, serve: func(s grpc.ServerStream) error {
				return door{c.s.shared}.passStream(c.s, s, method, desc.Handler)
			}, answers: make(chan []byte), ended: make(chan struct{})}, nil
		}
	}
	return nil, unknownInside(method)
}

// insideStream is both ends of a stream of answers to one request. It ends with its context, or with the last answer.
type insideStream struct {
	ctx     context.Context
	serve   func(grpc.ServerStream) error
	begin   sync.Once
	request proto.Message
	answers chan []byte
	ended   chan struct{}
	err     error // valid when ended is closed
}

// CloseSend is part of grpc.ClientStream: the request is complete.
func (s *insideStream) CloseSend() error {
	s.begin.Do(func() {
		go func() { // its caller ends it
			s.err = s.serve(serverEnd{s})
			close(s.ended)
		}()
	})
	return nil
}

// SendMsg is part of grpc.ClientStream.
func (s *insideStream) SendMsg(m any) error {
	s.request = proto.Clone(m.(proto.Message))
	return nil
}

// RecvMsg is part of grpc.ClientStream.
func (s *insideStream) RecvMsg(m any) error {
	select {
	case b := <-s.answers:
		return proto.Unmarshal(b, m.(proto.Message))
	case <-s.ended:
		if s.err == nil {
			return io.EOF
		}
		return s.err
	}
}

// Context is part of grpc.ClientStream.
func (s *insideStream) Context() context.Context { return s.ctx }

// Header is part of grpc.ClientStream.
func (s *insideStream) Header() (metadata.MD, error) { return nil, nil }

// Trailer is part of grpc.ClientStream.
func (s *insideStream) Trailer() metadata.MD { return nil }

// serverEnd is what the service has of an insideStream.
type serverEnd struct{ *insideStream }

// RecvMsg is part of grpc.ServerStream.
func (e serverEnd) RecvMsg(m any) error {
	if e.request == nil {
		return io.EOF
	}
	proto.Merge(m.(proto.Message), e.request)
	e.request = nil
	return nil
}

// SendMsg is part of grpc.ServerStream.
func (e serverEnd) SendMsg(m any) error {
	packed, err := packing.Codec().Marshal(m)
	if err != nil {
		return err
	}
	b := packed.Materialize()
	packed.Free()
	select {
	case e.answers <- b:
		return nil
	case <-e.ctx.Done():
		return status.FromContextError(e.ctx.Err()).Err()
	}
}

// SetHeader is part of grpc.ServerStream.
func (serverEnd) SetHeader(metadata.MD) error { return nil }

// SendHeader is part of grpc.ServerStream.
func (serverEnd) SendHeader(metadata.MD) error { return nil }

// SetTrailer is part of grpc.ServerStream.
func (serverEnd) SetTrailer(metadata.MD) {}
