package transport

import (
	"time"

	"github.com/multiraftd/multiraftd/proto/lineage"
)

// deferredSendDelay is the longest time that SendLater holds an envelope. It exceeds the latency of
// an append, so a producer that appends one record at a time causes one envelope per record and
// follower instead of two.
const deferredSendDelay = 3 * time.Millisecond

// Size limits, in bytes. For a limit that Config can set, the value here is the default.
const (
	envelopeBytesMax     = 16 << 20 // estimated encoded size of one envelope
	queueBytesMax        = 64 << 20 // queued for one peer; appends above it are dropped
	queueReserveDivisor  = 4        // messages other than appends get an extra 1/4 of the queue
	queueReserveBytesMax = queueBytesMax / queueReserveDivisor
	// frameFillBytesMax is the target frame size. It keeps bulk data from delaying heartbeats.
	frameFillBytesMax    = 1 << 20
	bulkEnvelopeBytesMin = 64 << 10  // envelopes of at least this size use the bulk queue
	reportBytesMax       = 512 << 10 // encoded size of one node status report
	frameOverheadBytes   = 32 << 10  // header, framing and trace contexts of one frame
	// When a connection breaks, the appends in the last lostWindowBytes sent count as lost.
	lostWindowBytes        = 32 << 20
	receiveWindowBytes     = 8 << 20  // HTTP/2 flow-control window of one stream
	connWindowBytes        = 16 << 20 // HTTP/2 flow-control window of one connection
	ioBufferBytes          = 128 << 10
	headerListBytesMax     = 8 << 10
	probeBytesMax          = 64 << 10
	snapshotBytesPerSecond = 64 << 20  // all snapshots combined, in each direction
	partialBytesMax        = 128 << 20 // partially received messages on all connections
	decompressedBytesMax   = 64 << 20  // all compressed requests, decompressed; nodes send none
	handshakeBytesMax      = 2 << 10   // keeps the state recorded per node small
	bootIDBytes            = lineage.IDBytes
)

// Count and rate limits.
const (
	controlsMax           = 8192 // distinct control messages queued for one peer
	trackedNodesMax       = 1024 // nodes whose incarnation is recorded
	connectionsMax        = 512  // accepted connections on the peer address
	connectionsPerHostMax = 128  // accepted connections from one host
	nodeConnectionsMax    = 64   // extra connections reserved for the hosts of known nodes
	connectionsPerSecond  = 50   // sustained rate of new connections from one host
	resetsMax             = 128  // burst of calls that one host may cancel
	resetsPerSecond       = 50
	violationsMax         = 128 // burst of protocol violations from one host
	violationsPerSecond   = 4
	streamsPerConnMax     = 16
	snapshotsMax          = 4    // concurrent snapshot transfers in each direction
	snapshotRetriesMax    = 10   // consecutive streams of one snapshot without progress
	streamsMax            = 2048 // on all connections; above it, each is held to streamsFloor
	streamsFloor          = 4
	unknownPeersMax       = 16       // concurrent Exchange streams from unknown peers
	fifoKeepItemsMax      = 16 << 10 // largest capacity that an empty fifo keeps
	fifoCompactItemsMin   = 1024
	lossWindowGenerations = 2
)

// Timeouts and intervals.
const (
	handshakeTimeout = 5 * time.Second
	// snapshotStallTimeout is how long a snapshot stream may go without a chunk.
	snapshotStallTimeout = 30 * time.Second
	// A snapshot without a chunk for 1/snapshotIdleDivisor of the stall timeout is idle, and
	// another snapshot may take its slot.
	snapshotIdleDivisor = 6
	connectTimeout      = 3 * time.Second
	// livenessProbeTimeout limits the dial that checks whether a disconnected peer still listens.
	livenessProbeTimeout = time.Second
	backoffMin           = 50 * time.Millisecond
	backoffMax           = time.Second
	// unreachedDialInterval sets the combined dial rate for all peers that were never reached:
	// roughly one attempt per interval.
	unreachedDialInterval = 50 * time.Millisecond
	rpcTimeout            = 10 * time.Second // for a unary AppendEntries or RequestVote
	// clientPingInterval must exceed serverPingMin. If they were equal, jitter would make the
	// server count some pings as too frequent.
	clientPingInterval = 15 * time.Second
	// clientPingTimeout also sets TCP_USER_TIMEOUT, which closes a connection whose data stays
	// unacknowledged.
	clientPingTimeout  = 5 * time.Second
	serverPingMin      = 10 * time.Second
	serverPingInterval = 30 * time.Second
	serverPingTimeout  = 10 * time.Second
	connectionIdleMax  = 15 * time.Minute
	writeTimeout       = 20 * time.Second // how long a write to a peer may stay blocked
	warnInterval       = time.Second      // minimum time between warnings about rejected handshakes
)
