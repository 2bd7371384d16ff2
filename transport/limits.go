package transport

import (
	"time"

	"github.com/multiraftd/multiraftd/internal/lineage"
)

// commitIndexUpdateDelay is the longest time that SendDelayed holds back a message that only
// updates a follower's commit index. The delay is longer than an append takes, so the next append
// usually comes first and carries the commit index instead. That halves the number of messages when
// a producer sends one record at a time.
const commitIndexUpdateDelay = 3 * time.Millisecond

// Size limits, in bytes. If a limit is also a Config field, the value here is that field's default.
const (
	envelopeBytesMax = 16 << 20 // limit on the estimated size of one Raft message
	queueBytesMax    = 64 << 20 // queue limit per peer; appends that exceed it are dropped
	// Messages other than appends may exceed queueBytesMax by a quarter of its value.
	queueHeadroomDivisor = 4
	queueHeadroomBytes   = queueBytesMax / queueHeadroomDivisor
	// frameTargetBytes is the target size of a frame (a batch of Raft messages). Small frames keep
	// bulk data from delaying heartbeats.
	frameTargetBytes     = 1 << 20
	bulkEnvelopeBytesMin = 64 << 10  // larger Raft messages are queued separately from small ones
	entryPartBytes       = 256 << 10 // of a large entry in one frame
	nodeReportBytesMax   = 512 << 10 // encoded size of one node status report
	// Allowance for the header, encoding and trace contexts of one batch of Raft messages.
	frameOverheadBytes = 32 << 10
	// bytesAssumedLostOnDisconnect is how much of the most recently sent data is assumed not to
	// have arrived when a connection breaks. It is a minimum. Raft groups with an append message in
	// that data are reported through Receiver.Lost.
	bytesAssumedLostOnDisconnect = 32 << 20
	streamWindowBytes            = 8 << 20  // HTTP/2 flow-control window of one stream
	connWindowBytes              = 16 << 20 // HTTP/2 flow-control window of one connection
	ioBufferBytes                = 128 << 10
	headerListBytesMax           = 8 << 10
	probeResponseBytesMax        = 64 << 10
	snapshotBytesPerSecond       = 64 << 20  // rate limit for all snapshots together, per direction
	partialMessageBytesMax       = 128 << 20 // partially received messages on all connections
	// decompressedBytesMax limits the total decompressed size of all compressed requests. Nodes
	// themselves never compress requests.
	decompressedBytesMax = 64 << 20
	// Maximum size of a peer's handshake, parts of which stay in memory.
	handshakeBytesMax = 2 << 10
	bootIDBytes       = lineage.IDBytes
	// referencedEntryBytesMin is the size from which an encoded frame refers to an entry's data.
	// Smaller data is cheaper to copy.
	referencedEntryBytesMin = 2 << 10
	// frameBufferBytesMin is the smallest buffer for an encoded frame. gRPC does not return smaller
	// buffers to their pool.
	frameBufferBytesMin = 2 << 10
)

// Count and rate limits.
const (
	queuedControlMessagesMax    = 8192 // distinct control (non-Raft) messages queued per peer
	trackedNodesMax             = 1024 // peers whose last handshake is kept for validation
	connectionsMax              = 512  // connections accepted by the listener for peer traffic
	connectionsPerHostMax       = 128  // accepted connections from one host
	connectionsReservedForNodes = 64   // extra connections reserved for the hosts of known nodes
	connectionsPerSecond        = 50   // sustained rate of new connections from one host
	streamResetBurst            = 128  // calls that one host may cancel in a burst
	streamResetsPerSecond       = 50
	protocolViolationBurst      = 128 // protocol violations that one host may commit in a burst
	protocolViolationsPerSecond = 4
	streamsPerConnMax           = 16
	concurrentSnapshotsMax      = 4  // concurrent snapshot transfers in each direction
	snapshotRetriesMax          = 10 // limit on consecutive snapshot retries without progress
	// streamsMax limits the gRPC streams on all connections together. Once it is reached, each
	// connection may still have guaranteedStreamsPerConn streams.
	streamsMax               = 2048
	guaranteedStreamsPerConn = 4
	unknownPeersMax          = 16       // inbound streams from nodes that are not cluster members
	fifoRetainedCapacityMax  = 16 << 10 // largest capacity that an empty fifo keeps
	fifoCompactionThreshold  = 1024
	recentAppendWindowCount  = 2
)

// Timeouts and intervals.
const (
	handshakeTimeout = 5 * time.Second
	pingInterval     = 1250 * time.Millisecond
	// snapshotStallTimeout is how long a snapshot stream may go without a chunk.
	snapshotStallTimeout = 30 * time.Second
	// A snapshot transfer counts as idle when it has gone without a chunk for snapshotStallTimeout
	// divided by this number. An idle transfer may be canceled to make space for another snapshot.
	snapshotIdleTimeoutDivisor = 6
	connectTimeout             = 3 * time.Second
	// livenessProbeTimeout limits the dial that checks whether a disconnected peer still listens.
	livenessProbeTimeout = time.Second
	retryBackoffMin      = 50 * time.Millisecond
	retryBackoffMax      = time.Second
	// neverConnectedDialInterval limits how often this node dials peers that it has never reached:
	// about one dial per interval, shared among all such peers.
	neverConnectedDialInterval = 50 * time.Millisecond
	// Timeout of a unary AppendEntries or RequestVote call.
	unaryRPCTimeout = 10 * time.Second
	// clientPingInterval is the gRPC client's keepalive interval. It must exceed
	// serverPingIntervalMin, the shortest interval that the server tolerates. If the two were
	// equal, jitter would make the server count some pings as too frequent.
	clientPingInterval = 15 * time.Second
	// clientPingTimeout is how long the gRPC client waits for the response to a keepalive ping.
	clientPingTimeout     = 5 * time.Second
	serverPingIntervalMin = 10 * time.Second
	serverPingInterval    = 30 * time.Second
	serverPingTimeout     = 10 * time.Second
	connectionIdleTimeout = 15 * time.Minute
	writeTimeout          = 20 * time.Second // how long a write to a peer may stay blocked
	// Minimum time between warnings about rejected handshakes.
	handshakeWarningInterval = time.Second
)
