package grpcapi

import (
	"context"
	"log/slog"
	"net"
	"sync"

	"google.golang.org/grpc"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/router/access/tokens"
	"github.com/multiraftd/multiraftd/router/broker"
	"github.com/multiraftd/multiraftd/router/broker/request"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/transport/tlsfiles"
)

// Backend is the subset of dispatch.Core that the services depend on.
type Backend request.Backend

// Config holds the settings of the gRPC adapter. ServicesConfig documents the fields.
type Config struct {
	Core     Backend
	Cluster  string
	Recovery uint64
	Start    uint64
	BootID   []byte
	Counters *dispatch.Counters
	Logger   *slog.Logger

	Authorizer *access.Authorizer
	Passwords  *access.Passwords
	Tokens     *tokens.Checker // nil accepts no token
	Tracing    TracingConfig

	// These are for calls to other nodes.
	Login  string
	TLS    *tlsfiles.Files
	Proven func() bool
	Dial   func(ctx context.Context, addr string) (net.Conn, error)
}

// Services implements a node's gRPC services for clients, such as LogService and AdminService. It
// also provides the handler for Raft RPCs from other nodes. The logic is in package broker: each
// handler calls one operation there and converts its error to a gRPC status.
type Services struct {
	*serviceDeps
	unimplementedServers
	*logService
}

// serviceDeps holds the dependencies that all handlers and interceptors of a node share. Its
// exported methods are public API, also on a Services value that is not a pointer.
type serviceDeps struct {
	cfg       *Config
	broker    *broker.Broker
	forwarder *Forwarder
	closeOnce sync.Once
}

// callBroker runs a broker operation for a unary call and converts its error to a gRPC status.
func callBroker[Req, Resp any](
	ctx context.Context, req Req, op func(context.Context, Req) (Resp, error),
) (Resp, error) {
	resp, err := op(withRequestOrigin(ctx), req)
	return resp, toGRPCStatusError(err)
}

// unimplementedServers returns UNIMPLEMENTED for RPCs that are added to the proto files later.
type unimplementedServers struct {
	multiraftv1.UnimplementedLogServiceServer
	multiraftv1.UnimplementedTransactionServiceServer
	multiraftv1.UnimplementedAdminServiceServer
	multiraftv1.UnimplementedTransactionAdminServiceServer
	multiraftv1.UnimplementedConsumerServiceServer
	multiraftv1.UnimplementedAccessServiceServer
	multiraftv1.UnimplementedMirrorServiceServer
	multiraftv1.UnimplementedQueueServiceServer
}

// NewAdapter returns the services for a broker whose RemoteCaller is f. Closing them also closes the
// broker.
func NewAdapter(b *broker.Broker, f *Forwarder) *Services {
	s := &serviceDeps{cfg: f.cfg, broker: b, forwarder: f}
	return &Services{serviceDeps: s, logService: &logService{serviceDeps: s}}
}

// Close rejects new calls, waits briefly for the calls in flight, and then closes the connections to
// other nodes. Calls that remain fail with OUTCOME_UNKNOWN. Close is idempotent.
func (s *serviceDeps) Close() {
	s.closeOnce.Do(func() {
		s.broker.Close() // the calls in flight still need the connections
		s.forwarder.conns.close()
	})
}

// Register implements Service.
func (s *Services) Register(r grpc.ServiceRegistrar) {
	multiraftv1.RegisterLogServiceServer(r, s)
	multiraftv1.RegisterTransactionServiceServer(r, s)
	multiraftv1.RegisterAdminServiceServer(r, s)
	multiraftv1.RegisterTransactionAdminServiceServer(r, s)
	multiraftv1.RegisterConsumerServiceServer(r, s)
	multiraftv1.RegisterAccessServiceServer(r, s)
	multiraftv1.RegisterMirrorServiceServer(r, s)
	multiraftv1.RegisterQueueServiceServer(r, s)
}
