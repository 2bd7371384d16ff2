package transport

import (
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/tap"

	"github.com/multiraftd/multiraftd/transport/guard"
)

// What calls on the peer address get that are too many.
var (
	errTooManyCalls       = status.Error(codes.ResourceExhausted, "too many calls are in progress on this node's peer address")
	errTooManyConnections = status.Error(codes.ResourceExhausted, "too many connections to this node's peer address")
	errTooMuchInflated    = status.Error(codes.ResourceExhausted, "too many compressed requests are in progress on this node's peer address")
)

// guard says what strangers may take of the peer address. Hosts of nodes have room of their own.
func (t *Transport) guard() guard.Config {
	return guard.Config{
		Limits: guard.Limits{
			Connections: connectionsMax, ConnectionsPerHost: connectionsPerHostMax, Streams: streamsMax, StreamsFloor: streamsFloor,
			ConnectionRate: connectionsPerSecond, Resets: resetsMax, ResetRate: resetsPerSecond, Offences: offencesMax, OffenceRate: offencesPerSecond,
			PartialBytes: int64(t.cfg.PartialBytesMax), MessageBytes: t.cfg.FrameBytesMax(), InflatedBytes: min(inflatedBytesMax, t.cfg.PartialBytesMax), WriteTimeout: writeTimeout,
		},
		Above: guard.Above{
			NodeConnections: nodeConnectionsMax, IsNode: t.IsNode, Refusal: errTooManyConnections,
			Allows: func(_ *tap.Info, ofNode bool) bool { return ofNode },
		},
		Refusal: errTooManyCalls, NoRoom: errTooMuchInflated, Counters: &t.counters.Shed, Logger: t.cfg.Logger,
	}
}

// IsNode says whether a node that this one connects to is at a host, as guard.Host names it: there it was reached, or from
// there it has come.
func (t *Transport) IsNode(host string) bool {
	for _, p := range *t.peers.Load() {
		for _, at := range []*string{p.reachedAt.Load(), p.cameFrom.Load()} {
			if at != nil && *at == host {
				return true
			}
		}
	}
	return false
}
