package transport

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"net"
	"time"

	"github.com/multiraftd/multiraftd/internal/lineage"
	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/transport/tlsfiles"
)

// Identity identifies one incarnation of a node: one run of its process on one data directory.
type Identity struct {
	// ClusterID is the cluster's UUID, as text.
	ClusterID string
	// DataDirID is the UUID of this node's store (its data directory).
	DataDirID string
	// NodeID is the node ID.
	NodeID uint64
	// BootHistory identifies this run of the node's process. It holds the number of times that the
	// node has started, and the random ID (boot ID) generated for this start.
	BootHistory lineage.Start
	// SupportedClusterVersion is the highest cluster version (version of the storage and
	// replication formats) that this build supports.
	SupportedClusterVersion uint32
	// DisasterRecoveryCount is the sequence number (1, 2, ...) of the cluster's latest disaster
	// recovery that included this data directory, or 0 if there was none. Nodes with different
	// numbers reject each other.
	DisasterRecoveryCount uint64
}

// Receiver handles incoming frames (batches of messages) and connection events. Its methods run on
// the transport's goroutines. They must return quickly, because a slow Frame call stalls the
// sender.
//
// Frames from one node are delivered one at a time and in order. The exception is a frame that
// holds only control messages (notices such as "unknown Raft group"), which may be delivered
// concurrently with another frame.
type Receiver interface {
	// Frame delivers a frame and the ID of the node that sent it. The receiver owns the frame
	// afterwards, except for the header, which frames share. The header has been validated, but the
	// contents of the envelopes (Raft messages) have not.
	Frame(from uint64, f *raftv1.Frame)
	// Lost reports the Raft groups whose append messages to the given node may have been lost. Each
	// Raft group is reported once per lost connection, and once per burst of messages dropped from
	// a full queue.
	Lost(node uint64, groups []uint64)
	// Gone reports that the given peer's process has exited: the gRPC stream to the peer broke, and
	// its address refuses connections. Gone is called once per lost stream. It can be a false alarm
	// if the peer has only closed its listener.
	Gone(node uint64)
}

// RPCHandler handles the AppendEntries, RequestVote and InstallSnapshot RPCs. The transport calls
// it only after Start, and only after validating the identity of the sending node (cluster ID, node
// ID and number of process starts). The handler must validate the Raft group and replica IDs.
type RPCHandler interface {
	AppendEntries(context.Context, *raftv1.AppendEntriesRequest) (*raftv1.AppendEntriesResponse, error)
	RequestVote(context.Context, *raftv1.RequestVoteRequest) (*raftv1.RequestVoteResponse, error)
	// InstallSnapshot handles one request of a snapshot stream. It returns a nil response and a nil
	// error to ask for the next request.
	InstallSnapshot(context.Context, *raftv1.InstallSnapshotRequest) (*raftv1.InstallSnapshotResponse, error)
}

// RegisteredNode is what the cluster metadata records about a node:
//
//   - BootHistory holds the number of times that the node's process has started, and the random ID
//     (boot ID) of the latest start only.
//   - DataDirID identifies the node's data directory. It is empty if unknown.
//   - ClientAddr is the address at which the node serves gRPC clients.
type RegisteredNode struct {
	BootHistory lineage.Start
	DataDirID   string
	ClientAddr  string
}

// NodeLookupFunc looks up a node in the cluster metadata. It must not block.
type NodeLookupFunc func(node uint64) (r RegisteredNode, ok bool)

// Config holds the settings of a Transport. The node's Identity is not among them, because the
// transport listens before the node has one; it is passed to Start.
type Config struct {
	// Listener listens on the peer address. It is required, and the transport closes it. gRPC
	// reflection is enabled if it is a loopback address.
	Listener net.Listener
	// Probe supplies this node's response to the Probe RPC, with which other nodes ask for the
	// state of its data directory. It is required and may be called before Start.
	Probe func() *raftv1.ProbeResponse
	// LookupNode looks up a node in the cluster metadata, to validate its handshake. By default, a
	// handshake is only compared with the earlier handshakes that this process has seen.
	LookupNode NodeLookupFunc
	// OnExcludedByRecovery is called when a peer reports that an operator has rebuilt the cluster
	// in a disaster recovery and left out this node's data directory. This node must then stop and
	// never use that directory again. The function must not block. By default the report is
	// ignored.
	OnExcludedByRecovery func(node uint64)
	// TLS holds the certificates for inbound and outbound peer connections; nil means plaintext.
	TLS *tlsfiles.Files
	// Dial opens a connection to a peer. Default: TCP.
	Dial func(ctx context.Context, addr string) (net.Conn, error)
	// Rand returns a random number in [0, n) for backoff jitter. Default: math/rand.
	Rand func(n uint64) uint64
	// Logger logs connection events and rejected handshakes. By default nothing is logged.
	Logger *slog.Logger
	// EnvelopeBytesMax is the maximum size of one envelope (Raft message); the default is 16 MiB. A
	// log entry that does not fit can never be replicated. The limit must therefore exceed both the
	// largest entry and Raft's MaxSizePerMsg, with some space for message overhead. FrameBytesMax,
	// the largest gRPC message accepted, is derived from it.
	EnvelopeBytesMax int
	// LargeEntries lets single entries exceed EnvelopeBytesMax. The zero value does not.
	LargeEntries LargeEntryLimits
	// QueueBytesMax limits the bytes queued for one peer; the default is 64 MiB. Appends above the
	// limit are dropped and reported as lost. A larger queue survives longer stalls but uses more
	// memory.
	QueueBytesMax int
	// PartialMessageBytesMax limits the total size of partially received messages across all
	// connections; the default is 128 MiB. It also caps the total decompressed size of compressed
	// messages. It must be at least FrameBytesMax.
	PartialMessageBytesMax int
	// ConcurrentSnapshotsMax limits the concurrent snapshot transfers in each direction; the
	// default is 4. A higher limit catches up many replicas sooner but uses more memory and disk
	// space.
	ConcurrentSnapshotsMax int
	// SnapshotBytesPerSecond limits the combined rate of all snapshot transfers in each direction;
	// the default is 64 MiB. A higher rate catches up replicas sooner but leaves less disk and
	// network bandwidth for other work.
	SnapshotBytesPerSecond int
	// SnapshotStallTimeout is how long a snapshot stream may make no progress before either side
	// ends it; the default is 30 s.
	//
	// A stalled transfer can be canceled sooner, after a sixth of this time, if
	// ConcurrentSnapshotsMax is reached and a snapshot must be sent to a different node.
	SnapshotStallTimeout time.Duration
	// HandshakeTimeout limits the duration of a handshake on both sides; the default is 5 s.
	HandshakeTimeout time.Duration
	// PingInterval is the time between pings on a stream; the default is 1.25 s. A stream is replaced
	// after two intervals without a ping.
	PingInterval time.Duration
}

// FrameBytesMax returns the size of the largest frame (batch of Raft messages) that a transport
// with this configuration sends or accepts.
func (c *Config) FrameBytesMax() int {
	return c.EnvelopeBytesMax + frameTargetBytes + bulkEnvelopeBytesMin + frameOverheadBytes
}

// Validate returns an error that lists every invalid field, or nil if there is none.
func (c *Config) Validate() error {
	var errs []error
	if c.Listener == nil {
		errs = append(errs, errors.New("field Listener is required"))
	}
	if c.Probe == nil {
		errs = append(errs, errors.New("field Probe is required"))
	}
	if c.EnvelopeBytesMax < bulkEnvelopeBytesMin || c.EnvelopeBytesMax > math.MaxInt32/2 {
		errs = append(errs, fmt.Errorf("field EnvelopeBytesMax is %d, but must be between %d and %d",
			c.EnvelopeBytesMax, bulkEnvelopeBytesMin, math.MaxInt32/2))
	}
	if c.QueueBytesMax < c.EnvelopeBytesMax {
		errs = append(errs, fmt.Errorf("field QueueBytesMax is %d, but must be at least EnvelopeBytesMax (%d)",
			c.QueueBytesMax, c.EnvelopeBytesMax))
	}

	if c.PartialMessageBytesMax < c.FrameBytesMax() {
		errs = append(errs, fmt.Errorf(
			"field PartialMessageBytesMax is %d, but must be at least the maximum frame size (%d bytes)",
			c.PartialMessageBytesMax, c.FrameBytesMax()))
	}

	if c.ConcurrentSnapshotsMax <= 0 || c.SnapshotBytesPerSecond <= 0 || c.SnapshotStallTimeout <= 0 {
		errs = append(errs, fmt.Errorf("fields ConcurrentSnapshotsMax (%d), SnapshotBytesPerSecond (%d) and "+
			"SnapshotStallTimeout (%v) must all be positive",
			c.ConcurrentSnapshotsMax, c.SnapshotBytesPerSecond, c.SnapshotStallTimeout))
	}

	if c.HandshakeTimeout <= 0 {
		errs = append(errs, fmt.Errorf("field HandshakeTimeout is %v, but must be positive", c.HandshakeTimeout))
	}
	if c.PingInterval < time.Millisecond {
		errs = append(errs, fmt.Errorf("field PingInterval is %v, but must be at least 1ms", c.PingInterval))
	}

	if len(errs) == 0 {
		return nil
	}
	return fmt.Errorf("%w: %w", ErrInvalidConfig, errors.Join(errs...))
}

func (c *Config) outboxLimits() OutboxLimits {
	return OutboxLimits{
		EnvelopeBytesMax:        c.EnvelopeBytesMax,
		QueueBytesMax:           c.QueueBytesMax,
		LargeEntries:            c.LargeEntries,
		ExtraBytesForNonAppends: c.QueueBytesMax / queueHeadroomDivisor,
	}
}

func (id *Identity) header() *raftv1.Header {
	return &raftv1.Header{
		ClusterId:   id.ClusterID,
		FromNode:    id.NodeID,
		StartNumber: id.BootHistory.Number,
		BootId:      id.BootHistory.ID,
		Recovery:    id.DisasterRecoveryCount,
	}
}

func (id *Identity) handshake(to uint64) *raftv1.Handshake {
	return &raftv1.Handshake{
		Header:         id.header(),
		StoreId:        id.DataDirID,
		ToNode:         to,
		EarlierBootIds: id.BootHistory.Earlier,
		Version:        id.SupportedClusterVersion,
	}
}

// validate returns an error if a required field is missing or malformed.
func (id *Identity) validate() error {
	if id.ClusterID == "" || id.DataDirID == "" || id.NodeID == 0 || id.BootHistory.Number == 0 ||
		len(id.BootHistory.ID) != bootIDBytes || !id.BootHistory.Valid() {
		return fmt.Errorf("%w: the Identity fields ClusterID, DataDirID, NodeID and BootHistory are required; "+
			"BootHistory must be valid and have an ID of %d bytes", ErrInvalidConfig, bootIDBytes)
	}
	return nil
}
