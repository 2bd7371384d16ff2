package api

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/health"
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/reflection"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/transport/guard"
	"github.com/multiraftd/multiraftd/transport/tlsfiles"
)

// Service is something that a Server serves. Register is called once, before the server starts. Close ends
// what is in flight, within a bounded time; calling it again does nothing.
type Service interface {
	Register(grpc.ServiceRegistrar)
	Close()
}

// Server serves services on a client address, with grpc.health.v1 and reflection.
type Server struct {
	lis      net.Listener
	grpc     *grpc.Server
	health   *health.Server
	services []Service
	loops    sync.WaitGroup
	done     chan struct{}
	err      error // valid when done is closed
	closing  sync.Once
}

// ServerConfig is what a Server may have beyond its services; the zero value has none of it.
type ServerConfig struct {
	// Tracer is for the unary calls whose callers sample them.
	Tracer actors.Tracer
	// TLS has the certificates for clients' connections. nil = plaintext.
	TLS *tlsfiles.Files
	// ConnectionsMax is how many connections clients may have; 0 = 4096. One address gets three quarters of them at most.
	ConnectionsMax int
	// IsNode says whether another node is at a host, as guard.Host names it: its calls get through when there are too many
	// connections from there. It must not wait. nil = nobody knows.
	IsNode func(host string) bool
	// Logger hears of connections that are refused. nil = nobody does.
	Logger *slog.Logger
	// PartialBytesMax bounds requests that have begun and not ended, from all connections, in bytes, and as well what compressed
	// ones inflate to, half of it for one address; 0 = 128 MiB. Half of it must hold the largest request, 16 MiB.
	PartialBytesMax int
}

// NewServer returns a server on a listener, which it owns from then on.
func NewServer(lis net.Listener, cfg ServerConfig, services ...Service) *Server {
	counters := new(guard.Counters)
	var opts []grpc.ServerOption
	for _, svc := range services {
		if own, ok := svc.(*Services); ok {
			counters = &own.cfg.Counters.Shed
			of, asks := cluster{own.cfg.Cluster, own.cfg.Recovery}, door{own.shared}
			opts = append(opts, grpc.ChainUnaryInterceptor(of.unary, asks.unary), grpc.ChainStreamInterceptor(of.stream, asks.stream))
		}
	}
	guarded := guard.Listen(lis, cfg.guard(counters))
	s := &Server{lis: guarded, services: services, health: health.NewServer(), done: make(chan struct{})}
	opts = append(opts, serverOptions(guarded)...)
	if cfg.Tracer != nil {
		opts = append(opts, grpc.ChainUnaryInterceptor(TraceCalls(cfg.Tracer)))
	}
	if cfg.TLS != nil {
		opts = append(opts, grpc.Creds(guarded.Credentials(cfg.TLS.Server, cfg.TLS.Complain)))
		if cfg.TLS.Optional() {
			guarded.TakePlaintext()
		}
	}
	s.grpc = grpc.NewServer(opts...)
	for _, svc := range services {
		svc.Register(guard.Registrar(s.grpc))
	}
	healthv1.RegisterHealthServer(s.grpc, s.health)
	for name := range s.grpc.GetServiceInfo() {
		s.health.SetServingStatus(name, healthv1.HealthCheckResponse_SERVING)
	}
	reflection.Register(s.grpc)
	return s
}

// Start serves until Close.
func (s *Server) Start() {
	s.loops.Go(func() {
		s.err = s.grpc.Serve(s.lis) // nil after Close
		close(s.done)
	})
}

// Done is closed when the server has stopped serving; Err then says why, if not because of Close.
func (s *Server) Done() <-chan struct{} { return s.done }

// Err returns why the server stopped, or nil.
func (s *Server) Err() error {
	select {
	case <-s.done:
		return s.err
	default:
		return nil
	}
}

// Close stops: health says so first, then the services end what is in flight, then connections close; who does
// not take its answers by then loses them. Calling it again does nothing.
func (s *Server) Close() { s.closing.Do(s.close) }

func (s *Server) close() {
	s.health.Shutdown()
	for _, svc := range s.services {
		svc.Close()
	}
	late := time.AfterFunc(stopTimeout, s.grpc.Stop)
	s.grpc.GracefulStop()
	late.Stop()
	s.grpc.Stop()
	_ = s.lis.Close() // for a server that was never started; otherwise it is closed already
	s.loops.Wait()
}

// Serve serves services on addr until ctx ends, then stops gracefully. It returns an error when addr can't be
// listened on or accepting fails.
func Serve(ctx context.Context, addr string, services ...Service) error {
	lis, err := new(net.ListenConfig).Listen(ctx, "tcp", addr)
	if err != nil {
		return fmt.Errorf("serving clients on %s: %w", addr, err)
	}
	s := NewServer(lis, ServerConfig{}, services...)
	s.Start()
	select {
	case <-ctx.Done():
	case <-s.done:
	}
	s.Close()
	return s.err
}
