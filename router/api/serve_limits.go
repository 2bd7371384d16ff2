package api

import (
	"cmp"
	"strings"
	"time"

	"google.golang.org/grpc"
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/tap"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/router/reason"
	"github.com/multiraftd/multiraftd/transport/guard"
)

// Limits of a server on a client address. gRPC's own defaults are unlimited streams and two minutes for a
// handshake.
const (
	messageBytesMax      = 32 << 20
	requestBytesMax      = 16 << 20  // a batch far above its limit is still answered with a reason
	partialBytesMax      = 128 << 20 // of requests that have begun and not ended, from all connections
	headerListMax        = 8 << 10
	inflatedBytesMax     = 128 << 20       // of compressed requests under way, inflated; half of it for one address
	connectionsMax       = 4096            // unless ServerConfig says otherwise
	operatorsMax         = 64              // connections above that, for AdminService and health
	nodesMax             = 64              // and for what other nodes pass on
	connectionRetry      = 5 * time.Second // that clients above the limit are asked to wait
	connectionsPerSecond = 100             // from one address, in the long run
	resetsMax            = 1000            // calls that one address breaks off at once; for another node these are its clients
	resetsPerSecond      = 500
	offencesMax          = 128 // of one address, as guard.Limits has them
	offencesPerSecond    = 4
	connStreamsMax       = 1000 // of one connection; another node forwards all that it has on one
	streamsMax           = 4096 // in all; above it a connection gets no more than streamsFloor
	streamsFloor         = 8
	streamWindowBytes    = 64 << 10 // what a stream may hold that nobody has read; a larger request gets more
	connWindowBytes      = 4 << 20
	handshakeTimeout     = 5 * time.Second
	pingIntervalMin      = 5 * time.Second // clients may not ping more often
	idlePingInterval     = 30 * time.Second
	idlePingTimeout      = 10 * time.Second
	idleConnectionMax    = 15 * time.Minute
	writeTimeout         = 20 * time.Second // for a client to take something of what is written to it
	connectionAgeMax     = 12 * time.Hour   // then it is asked to reconnect; what runs on it may finish
	stopTimeout          = time.Second      // after the services are closed
)

// guard says what strangers, and too many friends, may take of the server.
func (c ServerConfig) guard(counters *guard.Counters) guard.Config {
	most := cmp.Or(c.ConnectionsMax, connectionsMax)
	return guard.Config{
		Limits: guard.Limits{
			Connections: most, ConnectionsPerHost: most, Streams: streamsMax, StreamsFloor: streamsFloor,
			ConnectionRate: connectionsPerSecond, Resets: resetsMax, ResetRate: resetsPerSecond, Offences: offencesMax, OffenceRate: offencesPerSecond,
			PartialBytes: int64(cmp.Or(c.PartialBytesMax, partialBytesMax)), MessageBytes: requestBytesMax, InflatedBytes: cmp.Or(c.PartialBytesMax, inflatedBytesMax), WriteTimeout: writeTimeout,
		},
		Above: guard.Above{
			Connections: operatorsMax, NodeConnections: nodesMax, IsNode: c.IsNode, Allows: allowedAbove,
			Refusal: tooManyConnections(most),
		},
		Refusal: fail(reason.Overloaded, "too many calls are in progress on this node"), NoRoom: fail(reason.Overloaded, "this node is handling too many compressed requests and has reached its memory limit for decompression"),
		Counters: counters, Logger: c.Logger,
	}
}

// tooManyConnections is what other calls get on a connection above the limit. A client that came back at once would only take
// the place of somebody who comes to look.
func tooManyConnections(most int) error {
	f := fail(reason.Overloaded, "this node has too many connections: it allows %d (--client-connections-max), and one client host may use at most 75%% of them. Connections over the limit can make only AdminService calls", most)
	f.retry = connectionRetry
	return f
}

// allowedAbove says which calls may be made on connections above the limit: those of who looks after the cluster, and what
// other nodes pass on.
func allowedAbove(call *tap.Info, ofNode bool) bool {
	service, _, _ := strings.Cut(strings.TrimPrefix(call.FullMethodName, "/"), "/")
	return service == multiraftv1.AdminService_ServiceDesc.ServiceName || service == healthv1.Health_ServiceDesc.ServiceName ||
		ofNode && len(call.Header.Get(hopsKey)) > 0
}

func serverOptions(l *guard.Listener) []grpc.ServerOption {
	return append(l.ServerOptions(),
		grpc.MaxSendMsgSize(messageBytesMax), grpc.MaxHeaderListSize(headerListMax),
		grpc.MaxConcurrentStreams(connStreamsMax), grpc.ConnectionTimeout(handshakeTimeout), grpc.WaitForHandlers(true),
		grpc.StaticStreamWindowSize(streamWindowBytes), grpc.StaticConnWindowSize(connWindowBytes),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: pingIntervalMin, PermitWithoutStream: true}),
		grpc.KeepaliveParams(keepalive.ServerParameters{
			Time: idlePingInterval, Timeout: idlePingTimeout, MaxConnectionIdle: idleConnectionMax, MaxConnectionAge: connectionAgeMax,
		}),
	)
}
