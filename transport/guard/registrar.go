package guard

import (
	"context"
	"slices"

	"google.golang.org/grpc"
)

// Registrar wraps s so that Codec knows which host sent each message of the registered services. An
// undecodable message counts as a violation by that host, because reading and rejecting megabytes
// costs the server more than sending them costs the client.
func Registrar(s grpc.ServiceRegistrar) grpc.ServiceRegistrar { return registrar{s} }

type registrar struct{ grpc.ServiceRegistrar }

// RegisterService implements grpc.ServiceRegistrar.
func (r registrar) RegisterService(d *grpc.ServiceDesc, impl any) {
	wrapped := *d
	wrapped.Methods, wrapped.Streams = slices.Clone(d.Methods), slices.Clone(d.Streams)
	for i, m := range d.Methods {
		wrapped.Methods[i].Handler = func(srv any, ctx context.Context, dec func(any) error, in grpc.UnaryServerInterceptor) (any, error) {
			a := &recvState{conn: connOf(ctx)}
			defer a.release()
			return m.Handler(srv, ctx, func(into any) error { return a.finish(dec(a.prepare(into))) }, in)
		}
	}
	for i, s := range d.Streams {
		wrapped.Streams[i].Handler = func(srv any, stream grpc.ServerStream) error {
			u := &guardedStream{stream, recvState{conn: connOf(stream.Context())}}
			defer u.recv.release()
			return s.Handler(srv, u)
		}
	}
	r.ServiceRegistrar.RegisterService(&wrapped, impl)
}

type guardedStream struct {
	grpc.ServerStream
	recv recvState
}

// RecvMsg implements grpc.ServerStream.
func (u *guardedStream) RecvMsg(m any) error {
	return u.recv.finish(u.ServerStream.RecvMsg(u.recv.prepare(m)))
}
