package guard

import "time"

// Limits restricts the resources that the clients of one Listener may use. Zero does not mean
// unlimited: a zero limit allows nothing, and a zero rate allows nothing after the initial burst.
type Limits struct {
	// Connections limits the open connections in total, and ConnectionsPerHost those from one IPv4
	// address or IPv6 /64. In addition, a host's connections are capped at three times the number
	// of free slots.
	Connections, ConnectionsPerHost int
	// ResetBurst is the burst of calls that a host may cancel. A canceled call costs the server as
	// much as a completed one.
	ResetBurst int
	// ViolationBurst is the burst of protocol violations tolerated from a host. Violations are
	// undecodable messages, oversized headers, too many pings, and incomplete messages that hold
	// memory which others need.
	ViolationBurst int
	// ConnectionRate, ResetRate and ViolationRate are the sustained rates, per host and second, of
	// new connections, canceled calls and violations. They apply once the bursts of
	// ConnectionsPerHost, ResetBurst and ViolationBurst are used up.
	ConnectionRate, ResetRate, ViolationRate float64
	// Streams limits the concurrent calls on all connections together. Once that limit is reached,
	// each connection may still have up to GuaranteedStreamsPerConn calls.
	Streams, GuaranteedStreamsPerConn int
	// PartialBytes limits the total size of partially received messages.
	PartialBytes int64
	// MessageBytes is the maximum size of a message, before and after decompression. InflatedBytes
	// limits the memory that all calls together hold for decompressed messages. One host may hold
	// at most as much of that memory as is still free.
	MessageBytes, InflatedBytes int
	// WriteTimeout is how long a write may stay blocked before the connection is closed.
	WriteTimeout time.Duration
}

// Fixed limits that apply to every Listener.
const (
	// Protobuf elements (nested messages, repeated strings) always allowed.
	elementLimitMin    = 8192
	elementLimitMax    = 1 << 18 // protobuf elements allowed in the largest message
	bytesPerElementMin = 8       // encoded bytes required per element above elementLimitMin
	frameCostBytes     = 128     // memory overhead of one DATA frame
	// streamsTrackedMax limits the streams tracked per connection, including rejected ones. No
	// legitimate client opens more.
	streamsTrackedMax         = 1 << 14
	ipv6HostPrefixBits        = 64
	idleHostEvictionThreshold = 1024 // disconnected hosts kept before eviction starts
	// handshakeBytesMax limits the bytes read during a TLS handshake. It fits a few certificates;
	// crypto/tls alone would buffer ten times as much.
	handshakeBytesMax = 32 << 10
	// headerBlockBytesMax limits the encoded headers of a call, in bytes. Servers reject much
	// smaller headers, but only after reading all of them.
	headerBlockBytesMax   = 64 << 10
	inflateBufferBytesMin = 512 // minimum initial size of a decompression buffer, in bytes
	// untrackedInflateBytesMax limits the decompressed bytes of a message for a service that was
	// not registered through Registrar.
	untrackedInflateBytesMax = 64 << 10
	inflateRatioMax          = 1032 // maximum compression ratio of gzip
	hostShareFactor          = 3    // a host may hold this many times the free connection slots
	goAwayTimeout            = time.Second
	// Minimum time between warnings about refused connections.
	warnInterval = time.Minute
)
