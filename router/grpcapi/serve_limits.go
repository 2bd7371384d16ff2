package grpcapi

import (
	"cmp"
	"strings"
	"time"

	"google.golang.org/grpc"
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/tap"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/router/broker/flow"
	"github.com/multiraftd/multiraftd/router/reason"
	"github.com/multiraftd/multiraftd/transport/guard"
)

// These are the limits of the client-facing gRPC server. By default, gRPC would allow unlimited
// streams and two minutes for a handshake.
const (
	messageBytesMax = recordbatch.LargeBatchBytesMax + 16<<20
	// requestBytesMax limits the size of one request. It is far above the batch size limit, so that
	// an oversized batch reaches the handler and gets a specific error instead of a generic gRPC
	// one.
	requestBytesMax        = 16 << 20
	partialRequestBytesMax = 128 << 20 // limit on the total size of incomplete and unread requests
	headerBytesMax         = 8 << 10
	// headerBytesWithTokensMax leaves room for tokens.GroupBytesMax in Base64.
	headerBytesWithTokensMax = 32 << 10
	// decompressedBytesMax limits the total size of the decompressed requests in flight. One host
	// may use half of it.
	decompressedBytesMax = 128 << 20
	connectionsMax       = 4096 // the default for ServerConfig.ConnectionsMax
	// extraAdminConnsMax is the number of extra connections allowed beyond the connection limit,
	// for AdminService calls and health checks.
	extraAdminConnsMax = 64
	// extraNodeConnsMax is the number of extra connections allowed beyond the connection limit, for
	// calls that other nodes forward.
	extraNodeConnsMax = 64
	// connectionRetryDelay is the retry delay suggested to a client that exceeds the connection
	// limit.
	connectionRetryDelay = 5 * time.Second
	newConnsPerSecondMax = 100 // sustained rate of new connections per host
	// streamResetsMax is the burst limit on canceled calls per host. If a client cancels a call
	// that another node forwarded, the cancellation counts against the forwarding node's host.
	streamResetsMax             = 1000
	streamResetsPerSecond       = 500
	protocolViolationsMax       = 128 // burst limit for protocol violations per host
	protocolViolationsPerSecond = 4
	// Concurrent calls per connection, including calls that other nodes forward.
	streamsPerConnMax = 1000
	streamsPerNodeMax = 4096 // concurrent calls per node
	// guaranteedStreamsPerConn is the number of concurrent calls that each connection may still
	// make when the node has reached streamsPerNodeMax.
	guaranteedStreamsPerConn = 8
	// streamWindowBytes is the HTTP/2 flow control window of each stream, which is the most that a
	// producer can send per round trip. It grows to fit a larger request. Unread data in the window
	// counts toward partialRequestBytesMax.
	streamWindowBytes     = 8 << 20
	connWindowBytes       = 16 << 20
	handshakeTimeout      = 5 * time.Second
	pingIntervalMin       = 5 * time.Second // the minimum time between a client's pings
	idlePingInterval      = 30 * time.Second
	idlePingTimeout       = 10 * time.Second
	idleConnectionTimeout = 15 * time.Minute
	writeTimeout          = 20 * time.Second // how long a write to a client may stay blocked
	connectionAgeMax      = 12 * time.Hour   // older connections close gracefully
	stopTimeout           = time.Second      // how long Close waits for connections to end
)

// connectionLimitConfig returns the limits that protect the server from untrusted clients and from
// overload.
func (c ServerConfig) connectionLimitConfig(counters *guard.Counters) guard.Config {
	limit := cmp.Or(c.ConnectionsMax, connectionsMax)
	requestBytes := max(requestBytesMax, flow.LargeMessageBytes(c.BatchBytesMax))
	partialBytes := cmp.Or(c.PartialBytesMax, partialRequestBytesMax)
	if requestBytes > requestBytesMax {
		partialBytes = max(partialBytes, 3*requestBytes)
	}

	return guard.Config{
		Limits: guard.Limits{
			ConnectionsMax:              limit,
			ConnectionsPerHostMax:       limit,
			StreamsMax:                  streamsPerNodeMax,
			GuaranteedStreamsPerConn:    guaranteedStreamsPerConn,
			ConnectsPerSecond:           newConnsPerSecondMax,
			StreamResetBurst:            streamResetsMax,
			StreamResetsPerSecond:       streamResetsPerSecond,
			ProtocolViolationBurst:      protocolViolationsMax,
			ProtocolViolationsPerSecond: protocolViolationsPerSecond,
			PartialMessageBytesMax:      int64(partialBytes),
			MessageBytesMax:             requestBytesMax,
			PlainMessageBytesMax:        requestBytes,
			DecompressedBytesMax:        cmp.Or(c.PartialBytesMax, decompressedBytesMax),
			WriteTimeout:                writeTimeout,
		},
		Overflow: guard.OverflowConfig{
			ExtraConnsForAnyHost: extraAdminConnsMax,
			ExtraConnsForNodes:   extraNodeConnsMax,
			IsNodeHost:           c.IsNode,
			AllowsCall:           allowedAboveConnLimit,
			RejectErr:            tooManyConnectionsError(limit),
		},
		CountsUnreadData: true,
		TooManyCallsErr:  rpcErrorf(reason.Overloaded, "too many calls are in progress on this node"),
		NoMemoryErr: rpcErrorf(reason.Overloaded,
			"this node is handling too many compressed requests and has reached its memory limit for decompression"),
		Counters: counters,
		Logger:   c.Logger,
	}
}

// tooManyConnectionsError returns the error for calls on a connection that exceeds the connection
// limit. It suggests a long retry delay. Clients that reconnected immediately would use up the
// extra connections that are reserved for AdminService calls.
func tooManyConnectionsError(limit int) error {
	f := rpcErrorf(reason.Overloaded, "this node has too many connections: it allows %d (--client-connections-max), "+
		"and one client host may use at most 75%% of them. Connections over the limit can make only AdminService calls",
		limit)
	f.retryAfter = connectionRetryDelay
	return f
}

// allowedAboveConnLimit reports whether a call may use a connection above the connection limit.
// Only admin calls, health checks and calls forwarded by other nodes are allowed.
func allowedAboveConnLimit(call *tap.Info, fromNode bool) bool {
	service, _, _ := strings.Cut(strings.TrimPrefix(call.FullMethodName, "/"), "/")
	return service == multiraftv1.AdminService_ServiceDesc.ServiceName ||
		service == healthv1.Health_ServiceDesc.ServiceName ||
		fromNode && len(call.Header.Get(hopCountKey)) > 0
}

func serverOptions(l *guard.Listener, headerBytes uint32) []grpc.ServerOption {
	return append(l.ServerOptions(),
		grpc.MaxSendMsgSize(messageBytesMax), grpc.MaxHeaderListSize(headerBytes),
		grpc.MaxConcurrentStreams(streamsPerConnMax), grpc.ConnectionTimeout(handshakeTimeout),
		grpc.WaitForHandlers(true),
		grpc.StaticStreamWindowSize(streamWindowBytes), grpc.StaticConnWindowSize(connWindowBytes),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{
			MinTime:             pingIntervalMin,
			PermitWithoutStream: true,
		}),
		grpc.KeepaliveParams(keepalive.ServerParameters{
			Time:              idlePingInterval,
			Timeout:           idlePingTimeout,
			MaxConnectionIdle: idleConnectionTimeout,
			MaxConnectionAge:  connectionAgeMax,
		}),
	)
}
