package transport

import (
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/tap"

	"github.com/multiraftd/multiraftd/transport/guard"
)

// These errors are returned for calls that exceed a limit of the listener for peer traffic.
var (
	errTooManyCalls = status.Error(codes.ResourceExhausted,
		"too many calls are in progress on this node's peer address")
	errTooManyConnections = status.Error(codes.ResourceExhausted,
		"too many connections to this node's peer address")
	errTooManyCompressedRequests = status.Error(codes.ResourceExhausted,
		"too many compressed requests are in progress on this node's peer address")
)

// listenerLimitsConfig returns the resource limits of the listener for peer traffic. The hosts of
// known nodes get reserved connection slots.
func (t *Transport) listenerLimitsConfig() guard.Config {
	return guard.Config{
		Limits: guard.Limits{
			ConnectionsMax:              connectionsMax,
			ConnectionsPerHostMax:       connectionsPerHostMax,
			StreamsMax:                  streamsMax,
			GuaranteedStreamsPerConn:    guaranteedStreamsPerConn,
			ConnectsPerSecond:           connectionsPerSecond,
			StreamResetBurst:            streamResetBurst,
			StreamResetsPerSecond:       streamResetsPerSecond,
			ProtocolViolationBurst:      protocolViolationBurst,
			ProtocolViolationsPerSecond: protocolViolationsPerSecond,
			PartialMessageBytesMax:      int64(t.cfg.PartialMessageBytesMax),
			MessageBytesMax:             t.cfg.FrameBytesMax(),
			DecompressedBytesMax:        min(decompressedBytesMax, t.cfg.PartialMessageBytesMax),
			WriteTimeout:                writeTimeout,
		},
		Overflow: guard.OverflowConfig{
			ExtraConnsForNodes: connectionsReservedForNodes, IsNodeHost: t.IsPeerHost, RejectErr: errTooManyConnections,
			AllowsCall: func(_ *tap.Info, fromNodeHost bool) bool { return fromNodeHost },
		},
		TooManyCallsErr: errTooManyCalls,
		NoMemoryErr:     errTooManyCompressedRequests,
		Counters:        &t.counters.ListenerRejections,
		Logger:          t.cfg.Logger,
	}
}

// IsPeerHost reports whether host is known to run one of the configured peers. A peer's host is
// known once this node has connected to the peer, or the peer to this node. host must have the
// format that guard.ClientHost returns.
func (t *Transport) IsPeerHost(host string) bool {
	for _, p := range *t.peers.Load() {
		for _, at := range []*string{p.dialedHost.Load(), p.inboundHost.Load()} {
			if at != nil && *at == host {
				return true
			}
		}
	}
	return false
}
