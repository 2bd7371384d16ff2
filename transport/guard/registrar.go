package guard

import (
	"context"
	"slices"

	"google.golang.org/grpc"
)

// WrapServiceRegistrar wraps s so that per-host limits apply to the messages of the services
// registered through it. The wrapper passes each message's sending host to Codec. It also counts an
// undecodable message as a protocol violation by that host, because rejecting one costs the server
// more than sending it costs the client.
func WrapServiceRegistrar(s grpc.ServiceRegistrar) grpc.ServiceRegistrar { return guardedRegistrar{s} }

type guardedRegistrar struct{ grpc.ServiceRegistrar }

// RegisterService implements grpc.ServiceRegistrar.
func (r guardedRegistrar) RegisterService(d *grpc.ServiceDesc, impl any) {
	wrapped := *d
	wrapped.Methods = slices.Clone(d.Methods)
	wrapped.Streams = slices.Clone(d.Streams)
	for i, m := range d.Methods {
		wrapped.Methods[i].Handler = func(
			srv any, ctx context.Context, dec func(any) error, in grpc.UnaryServerInterceptor,
		) (any, error) {
			a := new(newReceiveState(ctx))
			defer a.releaseMemory()
			return m.Handler(srv, ctx, func(into any) error { return a.finishReceive(dec(a.prepareReceive(into))) }, in)
		}
	}

	for i, s := range d.Streams {
		wrapped.Streams[i].Handler = func(srv any, stream grpc.ServerStream) error {
			u := &guardedStream{stream, newReceiveState(stream.Context())}
			defer u.receiveState.releaseMemory()
			return s.Handler(srv, u)
		}
	}

	r.ServiceRegistrar.RegisterService(&wrapped, impl)
}

type guardedStream struct {
	grpc.ServerStream
	receiveState messageReceiveState
}

// RecvMsg implements grpc.ServerStream.
func (u *guardedStream) RecvMsg(m any) error {
	return u.receiveState.finishReceive(u.ServerStream.RecvMsg(u.receiveState.prepareReceive(m)))
}
