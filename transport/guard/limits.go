package guard

import "time"

// Limits restricts the resources that the clients of one Listener may use. Zero does not mean
// unlimited: a zero limit allows nothing, and a zero rate allows nothing after the initial burst.
type Limits struct {
	// ConnectionsMax limits the open connections in total. ConnectionsPerHostMax limits those from
	// one host (an IPv4 address or an IPv6 /64). So that one host cannot take all connections, it
	// is also limited to three times the number that are still free.
	ConnectionsMax, ConnectionsPerHostMax int
	// StreamResetBurst is how many calls a host may cancel in a burst. It is limited because a
	// canceled call costs the server as much as a completed one.
	StreamResetBurst int
	// ProtocolViolationBurst is how many protocol violations a host may commit in a burst.
	// Violations are undecodable messages, oversized headers, too many pings, and incomplete
	// messages that had to be evicted to free memory.
	ProtocolViolationBurst int
	// These are the sustained per-second rates that one host is allowed for new connections,
	// canceled calls and protocol violations. The corresponding burst sizes are
	// ConnectionsPerHostMax, StreamResetBurst and ProtocolViolationBurst.
	ConnectsPerSecond, StreamResetsPerSecond, ProtocolViolationsPerSecond float64
	// StreamsMax limits the concurrent calls on all connections together. Once that limit is
	// reached, each connection may still have up to GuaranteedStreamsPerConn calls.
	StreamsMax, GuaranteedStreamsPerConn int
	// PartialMessageBytesMax limits the total size of partially received messages.
	PartialMessageBytesMax int64
	// MessageBytesMax is the maximum size of a message, before and after decompression.
	//
	// DecompressedBytesMax limits the memory that all calls together hold for decompressed
	// messages. One host may use at most half of the part that other hosts are not using.
	MessageBytesMax, DecompressedBytesMax int
	// PlainMessageBytesMax, if higher than MessageBytesMax, applies to messages as they are received.
	PlainMessageBytesMax int
	// WriteTimeout is how long a write may stay blocked before the connection is closed. If
	// Config.NonHTTP2 is set, the timeout restarts whenever the write makes progress.
	WriteTimeout time.Duration
}

// Fixed limits that apply to every Listener.
const (
	// protoElementsAlwaysAllowed is the number of elements (nested messages and repeated strings)
	// that even the smallest protobuf message may have. Larger messages may have more.
	protoElementsAlwaysAllowed = 8192
	protoElementsMax           = 1 << 18 // no message may have more elements than this
	// Beyond protoElementsAlwaysAllowed, a message is allowed one more element for each
	// bytesPerExtraProtoElement bytes of its encoded size.
	bytesPerExtraProtoElement = 8
	// Estimated memory that each buffered DATA frame uses on top of its payload.
	frameMemoryOverheadBytes = 128
	// trackedStreamsPerConnMax limits the HTTP/2 streams tracked per connection, including rejected
	// streams. A legitimate client never has that many open.
	trackedStreamsPerConnMax = 1 << 14
	ipv6HostPrefixBits       = 64
	// idleHostEvictionThreshold is how many disconnected hosts the Listener remembers before it
	// starts to discard their rate limit state.
	idleHostEvictionThreshold = 1024
	// tlsHandshakeBytesMax limits the bytes read during a TLS handshake. It is enough for a few
	// certificates. Without this limit, a client could make crypto/tls buffer ten times as much.
	tlsHandshakeBytesMax = 32 << 10
	// headerBlockBytesMax limits the encoded headers of a call, in bytes. The gRPC servers have a
	// much lower header limit of their own, but apply it only after reading all of the headers.
	headerBlockBytesMax   = 64 << 10
	inflateBufferBytesMin = 512 // minimum initial size of a decompression buffer, in bytes
	// unknownHostInflateBytesMax limits the decompressed size of a message whose sending host is
	// unknown, because its service was not registered through WrapServiceRegistrar.
	unknownHostInflateBytesMax = 64 << 10
	gzipCompressionRatioMax    = 1032 // maximum compression ratio of gzip
	// hostConnsPerFreeSlotMax keeps one host from taking all connections. A host's connection
	// count may be at most this multiple of the number of connections that the Listener can still
	// accept.
	hostConnsPerFreeSlotMax = 3
	goAwayTimeout           = time.Second
	// Minimum time between warnings about refused connections.
	refusalWarningInterval = time.Minute
)
