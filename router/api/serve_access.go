package api

import (
	"context"
	"net"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"

	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/transport/tlsfiles"
)

const (
	// loginKey has a user and its password as in HTTP: Basic, and both in base64. It belongs to a call: behind a proxy several users share
	// one connection.
	loginKey = "authorization"
	// callerKey has for whom a node forwards a call: the name and the host, with a zero between. It is believed of nodes only, where rules are asked.
	callerKey = "multiraft-caller-bin"
)

// door lets the calls of a server in: it finds out who makes each, and whether that one may.
type door struct{ s *shared }

func (d door) unary(ctx context.Context, req any, info *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
	ctx, err := d.enter(ctx)
	if err != nil {
		return nil, err
	}
	return d.pass(ctx, req, info, handler)
}

// pass lets in who has said who it is.
func (d door) pass(ctx context.Context, req any, info *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
	q := &asking{ctx: ctx, s: d.s}
	if err := q.ask(info.FullMethod, req); err != nil {
		return nil, d.s.refused(err)
	}
	resp, err := handler(ctx, req)
	if err == nil {
		q.trim(info.FullMethod, resp)
	}
	return resp, err
}

func (d door) stream(srv any, rpc grpc.ServerStream, info *grpc.StreamServerInfo, handler grpc.StreamHandler) error {
	ctx, err := d.enter(rpc.Context())
	if err != nil {
		return err
	}
	return d.passStream(srv, &namedStream{rpc, ctx}, info.FullMethod, handler)
}

func (d door) passStream(srv any, rpc grpc.ServerStream, method string, handler grpc.StreamHandler) error {
	if err := (&asking{ctx: rpc.Context(), s: d.s}).ask(method, nil); err != nil {
		return d.s.refused(err)
	}
	return handler(srv, rpc)
}

// namedStream is a call whose context says who makes it.
type namedStream struct {
	grpc.ServerStream
	ctx context.Context
}

// Context is part of grpc.ServerStream.
func (s *namedStream) Context() context.Context { return s.ctx }

// enter returns a context that says who calls. Where no rules are asked a wrong password does no harm: it may be that of a cluster which
// is about to have users.
func (d door) enter(ctx context.Context) (context.Context, error) {
	who, err := d.caller(ctx)
	if on := d.s.cfg.Gate.On(); on && err != nil {
		return nil, err
	} else if on && who.Node == 0 {
		ctx = withoutHops(ctx)
	}
	return access.With(ctx, who), nil
}

// caller finds out who makes a call: a node, somebody for whom a node forwards it, or who shows a password or a certificate.
func (d door) caller(ctx context.Context) (access.Caller, error) {
	shown := Shown{Host: ipOf(ctx), Cert: tlsfiles.CertOf(ctx), Encrypted: encrypted(ctx)}
	for _, v := range metadata.ValueFromIncomingContext(ctx, loginKey) {
		shown.Login = v
		break
	}
	who, err := d.identify(shown)
	// Where no rules are asked it matters for quotas only, and nodes may have nothing to prove who they are.
	if who.Node != 0 || !d.s.cfg.Gate.On() && originOf(ctx).Hops > 0 {
		return forwardedFor(ctx, who), nil
	}
	return who, err
}

// forwardedFor is whom a node speaks for: itself, unless it says otherwise.
func forwardedFor(ctx context.Context, node access.Caller) access.Caller {
	for _, v := range metadata.ValueFromIncomingContext(ctx, callerKey) {
		if user, host, ok := strings.Cut(v, "\x00"); ok {
			return access.Caller{User: user, Host: host, PassedOn: true}
		}
	}
	return node
}

func encrypted(ctx context.Context) bool {
	p, ok := peer.FromContext(ctx)
	return ok && p.AuthInfo != nil && p.AuthInfo.AuthType() == "tls"
}

// ipOf is the address that a call comes from, without its port.
func ipOf(ctx context.Context) string {
	p, ok := peer.FromContext(ctx)
	if !ok {
		return ""
	}
	host, _, err := net.SplitHostPort(p.Addr.String())
	if err != nil {
		return p.Addr.String()
	}
	return host
}

// withoutHops takes from a call that it was forwarded: only nodes forward.
func withoutHops(ctx context.Context) context.Context {
	md, _ := metadata.FromIncomingContext(ctx)
	if len(md.Get(hopsKey)) == 0 {
		return ctx
	}
	md = md.Copy()
	md.Delete(hopsKey)
	return metadata.NewIncomingContext(ctx, md)
}
