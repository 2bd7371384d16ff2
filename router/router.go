package router

import (
	"context"
	"net"

	"google.golang.org/grpc"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/router/api"
	"github.com/multiraftd/multiraftd/router/dispatch"
)

// Serve listens on addr and serves the given services until ctx is canceled, then shuts down
// gracefully. It returns an error if it cannot listen on addr or accept connections.
func Serve(ctx context.Context, addr string, services ...Service) error {
	return api.Serve(ctx, addr, services...)
}

// The gRPC services and their server.
type (
	// Service is a gRPC service that a [Server] can serve.
	Service = api.Service
	// Services implements the client-facing gRPC services of one node. It validates each request
	// and passes it to a local replica, or forwards it to the node that can handle it.
	Services = api.Services
	// ServicesConfig holds the dependencies and limits of [Services].
	ServicesConfig = api.ServicesConfig
	// TracingConfig configures tracing for [Services]. The zero value disables tracing.
	TracingConfig = api.TracingConfig
	// Traces stores sampled traces.
	Traces = api.Traces
	// Backend is the subset of [Core] that [Services] depends on.
	Backend = api.Backend
	// Peers handles the standard Raft RPCs from other nodes, such as AppendEntries and RequestVote.
	// Each request addresses one Raft group.
	Peers = api.Peers
	// Server is the gRPC server that clients connect to. It also serves grpc.health.v1 and
	// reflection.
	Server = api.Server
	// ServerConfig holds the optional settings of a [Server]. The zero value is valid.
	ServerConfig = api.ServerConfig
)

// These types make up the actor system that executes the requests of the gRPC services.
type (
	// Core is the deterministic actor system of a node. It consists of the Router actor and its
	// children, including the log writer, the clock and one actor per replica.
	Core = dispatch.Core
	// Config holds the dependencies and settings of a [Core].
	Config = dispatch.Config
	// Sender sends messages to other nodes. It may drop messages and must never block.
	Sender = dispatch.Sender
	// Counters holds the router metrics of one node.
	Counters = dispatch.Counters
	// Tables holds the latest routing [Table] that the Router actor published. Create it with
	// [NewTables].
	Tables = dispatch.Tables
	// Table is an immutable snapshot of the routing state, including the cluster metadata and the
	// replicas on this node.
	Table = dispatch.Table
	// Hosted is a handle to a replica on this node.
	Hosted = dispatch.Hosted
	// Routed is a message addressed to this node's replica of a Raft group. If the node has no such
	// replica, the sender receives [ErrNotHosted].
	Routed = dispatch.Routed
	// Liveness is an immutable snapshot of how recently this node received a message from each of
	// the other nodes.
	Liveness = dispatch.Liveness
)

// ErrNotHosted is returned for a request to a Raft group that has no replica on this node.
var ErrNotHosted = dispatch.ErrNotHosted

// StartCore starts the Router actor, which starts the replicas that it finds in the node's store.
func StartCore(cfg Config) *Core { return dispatch.StartCore(cfg) }

// NewTables returns a [Tables] that holds an empty routing table.
func NewTables() *Tables { return dispatch.NewTables() }

// NewServices creates the gRPC services of a node.
func NewServices(cfg ServicesConfig) *Services { return api.NewServices(cfg) }

// NewServer creates a server for the given services. The server takes ownership of lis.
func NewServer(lis net.Listener, cfg ServerConfig, services ...Service) *Server {
	return api.NewServer(lis, cfg, services...)
}

// TraceCalls returns an interceptor that starts a span for each unary call whose trace context is
// sampled. The interceptor skips the AppendOnce RPC, whose handler records its own spans.
func TraceCalls(tracer actors.Tracer) grpc.UnaryServerInterceptor { return api.TraceCalls(tracer) }

// IsRetriable reports whether a request that failed with err may succeed if it is sent again, to
// this node or another. It treats an unknown outcome as retriable, so use it only for requests that
// are safe to repeat.
func IsRetriable(err error) bool { return api.IsRetriable(err) }
