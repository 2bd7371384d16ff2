package grpcapi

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

// Service is a gRPC service that a Server can serve. Register is called once, before the server
// starts. Close ends the calls in flight within a bounded time, and must be idempotent.
type Service interface {
	Register(grpc.ServiceRegistrar)
	Close()
}

// Server is the gRPC server that clients connect to. It also serves grpc.health.v1 and reflection.
type Server struct {
	lis            net.Listener
	grpcServer     *grpc.Server
	healthServer   *health.Server
	services       []Service
	serveWaitGroup sync.WaitGroup
	done           chan struct{}
	serveErr       error // the error from Serve, valid once done is closed
	closeOnce      sync.Once
}

// ServerConfig holds the optional settings of a Server. The zero value is valid.
type ServerConfig struct {
	// Tracer traces the unary calls whose trace context is sampled.
	Tracer actors.Tracer
	// TLS holds the certificates for client connections. nil means plaintext.
	TLS *tlsfiles.Files
	// ConnectionsMax limits the number of client connections; 0 means 4096. One host may use at
	// most three quarters of them.
	ConnectionsMax int
	// IsNode reports whether another node of the cluster runs on the given client host (as returned
	// by guard.ClientHost). Calls forwarded from such a host are served even when the connection
	// limit is reached. IsNode must not block. If it is nil, no host counts as a node.
	IsNode func(host string) bool
	// Logger logs rejected connections. nil disables logging.
	Logger *slog.Logger
	// BatchBytesMax raises the limit on the size of a request, and PartialBytesMax, if a batch of this
	// size would not fit.
	BatchBytesMax int
	// PartialBytesMax limits the total size of incomplete and unread requests across all connections;
	// 0 means 128 MiB. It must be at least 32 MiB, twice the largest request.
	//
	// The same value separately limits the total size of decompressed requests. One host may use
	// half of that limit.
	PartialBytesMax int
}

// NewServer creates a server for the given services. The server takes ownership of lis.
func NewServer(lis net.Listener, cfg ServerConfig, services ...Service) *Server {
	counters := new(guard.Counters)
	headerBytes := uint32(headerBytesMax)
	var opts []grpc.ServerOption
	for _, svc := range services {
		if own, ok := svc.(*Services); ok {
			counters = &own.cfg.Counters.Shed
			if own.cfg.Tokens != nil {
				headerBytes = headerBytesWithTokensMax
			}

			identity := clusterIdentity{own.cfg.Cluster, own.cfg.Recovery}
			auth := authInterceptor{own.serviceDeps}
			opts = append(opts, grpc.ChainUnaryInterceptor(identity.interceptUnary, auth.interceptUnary),
				grpc.ChainStreamInterceptor(identity.interceptStream, auth.interceptStream))
		}
	}

	guarded := guard.Listen(lis, cfg.connectionLimitConfig(counters))
	s := &Server{lis: guarded, services: services, healthServer: health.NewServer(), done: make(chan struct{})}
	opts = append(opts, serverOptions(guarded, headerBytes)...)
	if cfg.Tracer != nil {
		opts = append(opts, grpc.ChainUnaryInterceptor(TraceCalls(cfg.Tracer)))
	}

	if cfg.TLS != nil {
		opts = append(opts, grpc.Creds(guarded.Credentials(cfg.TLS.Server, cfg.TLS.Complain)))
		if cfg.TLS.Optional() {
			guarded.AllowPlaintext()
		}
	}

	s.grpcServer = grpc.NewServer(opts...)
	for _, svc := range services {
		svc.Register(guard.WrapServiceRegistrar(s.grpcServer))
	}

	healthv1.RegisterHealthServer(s.grpcServer, s.healthServer)
	for name := range s.grpcServer.GetServiceInfo() {
		s.healthServer.SetServingStatus(name, healthv1.HealthCheckResponse_SERVING)
	}

	reflection.Register(s.grpcServer)
	return s
}

// Start begins serving in a new goroutine, which runs until Close.
func (s *Server) Start() {
	s.serveWaitGroup.Go(func() {
		s.serveErr = s.grpcServer.Serve(s.lis) // returns nil after Close
		close(s.done)
	})
}

// Done returns a channel that is closed when the server stops serving. Err then returns the cause,
// or nil if the cause was Close.
func (s *Server) Done() <-chan struct{} { return s.done }

// Err returns the error that stopped the server, or nil.
func (s *Server) Err() error {
	select {
	case <-s.done:
		return s.serveErr
	default:
		return nil
	}
}

// Close shuts the server down. It sets the health status to NOT_SERVING, lets the services end the
// calls in flight, and then closes the connections. Responses that a client has not read by then
// are lost. Close is idempotent.
func (s *Server) Close() { s.closeOnce.Do(s.close) }

func (s *Server) close() {
	s.healthServer.Shutdown()
	for _, svc := range s.services {
		svc.Close()
	}

	forceStop := time.AfterFunc(stopTimeout, s.grpcServer.Stop)
	s.grpcServer.GracefulStop()
	forceStop.Stop()
	s.grpcServer.Stop()
	_ = s.lis.Close() // needed only if the server was never started
	s.serveWaitGroup.Wait()
}

// Serve serves the given services on addr until ctx is canceled, then shuts down gracefully. It
// returns an error if it cannot listen on addr or accept connections.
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
	return s.serveErr
}
