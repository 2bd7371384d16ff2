package client

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"time"

	"google.golang.org/grpc"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/proto/trace"
)

// Limits and timeouts that are not configurable.
const (
	// responseBytesMax limits the size of a response. It is above the size of any batch.
	responseBytesMax = recordbatch.LargeBatchBytesMax + 16<<20
	// requestBytesAlwaysAccepted is a size at which every node still reads a batch, and reports its own
	// error for it.
	requestBytesAlwaysAccepted = 15 << 20
	// appendRequestBytesMax is a soft size limit for one message on an Append stream. A message
	// always holds at least one batch, however large.
	appendRequestBytesMax = 1 << 20
	// dedupWindowSize is how many recent batches per producer a partition remembers in order
	// to detect duplicates. A Producer must not have more unacknowledged batches than this in one
	// partition.
	dedupWindowSize = 5

	retryDelayMin      = 20 * time.Millisecond  // first backoff after an error
	retryDelayMax      = 250 * time.Millisecond // longest backoff that the client chooses
	retryAfterMax      = 5 * time.Second        // longest backoff that a node can request
	overloadBackoffMax = time.Second            // longest backoff after repeated Overloaded errors

	// Retry limits for "unknown topic" and "access denied" errors. These errors can be temporary,
	// because a node may learn of a new topic, user or ACL slightly later than other nodes.
	unknownTopicTriesMax = 10
	accessDeniedTriesMax = 2

	rpcAttemptTimeout  = 5 * time.Second  // limits one attempt of a unary RPC
	createTopicTimeout = 10 * time.Second // limits one attempt to create a topic or partitions
	appendTimeout      = 10 * time.Second // limits the wait for an append response, after the upload
	connectTimeout     = 2 * time.Second  // limits one connection attempt
	reconnectDelayMax  = time.Second      // longest delay between connection attempts
	keepaliveInterval  = 10 * time.Second // shortest ping interval that nodes accept
	// A connection is closed if a keepalive ping gets no response in this time.
	keepaliveTimeout = 3 * time.Second

	// streamWindowBytes is the gRPC flow-control window of one RPC. It limits the unread response
	// data, unless a single response is larger. A smaller window slows down Readers.
	streamWindowBytes = 8 << 20
	connWindowBytes   = 16 << 20
)

// Config configures a [Client]. Only Addrs is required.
type Config struct {
	// Addrs lists the client addresses (host:port) of one or more nodes, like Kafka's
	// bootstrap.servers. The Client discovers the other nodes from them.
	Addrs []string
	// UnreachableTimeout fails a call with [ErrUnreachable] when no node has been reachable for
	// this long. With the default of 0, a call retries until its context ends, which lets a service
	// survive an outage of the whole cluster.
	UnreachableTimeout time.Duration
	// TLS enables TLS; nil means plaintext. Set RootCAs to the CA that signed the nodes'
	// certificates, and Certificates if the nodes require a client certificate. If ServerName is
	// set, every node's certificate must be valid for that name. Otherwise each certificate must be
	// valid for the host in the node's address.
	TLS *tls.Config
	// User and Password authenticate the client to a cluster that has authorization enabled. They
	// are not needed with a client certificate. The Client sends them with every request. Without
	// TLS, it sends them only to loopback addresses. Calls fail with [LoginFailed] if the
	// credentials are wrong, and with [NotAllowed] if the ACLs deny the operation.
	User, Password string
	// Token returns an OAuth access token, as an alternative to User and Password. The Client calls
	// it for every request, concurrently, so it should cache the token and renew it shortly before it
	// expires. A stream ends with its token, and resumes with the next one. If Token fails, the call
	// is retried.
	Token func(context.Context) (string, error)
	// Logger receives a warning when no node has responded for several seconds, and a message when
	// a node responds again. It also receives the cause when a request has been rejected for
	// several seconds, for example because a partition has no leader. The default is
	// slog.Default(). Use a logger with slog.DiscardHandler to disable logging.
	Logger *slog.Logger
	// DialOptions are appended to the Client's own gRPC dial options, for example to add
	// interceptors or use other credentials.
	DialOptions []grpc.DialOption
	// Tracer starts a span for each Producer batch, AppendOnce call and transaction, and makes the
	// sampling decision. If Tracer is nil, the Client starts no spans. The nodes still receive the
	// trace context of a record that has a sampled W3C traceparent header.
	Tracer Tracer
}

// Tracer starts trace spans. It must be safe for concurrent use.
type Tracer interface {
	// Start starts a child span of parent, or a new trace if parent is the zero Context. It returns
	// nil if the trace is not sampled.
	Start(name string, parent trace.Context) *trace.Span
}

// Validate returns an error that lists every invalid field, or nil.
func (c *Config) Validate() error {
	var errs []error
	if len(c.Addrs) == 0 {
		errs = append(errs, errors.New("client: no address given in Config.Addrs"))
	}

	for _, a := range c.Addrs {
		if _, port, err := net.SplitHostPort(a); err != nil || port == "" {
			errs = append(errs, fmt.Errorf("client: address %q is not host:port", a))
		}
	}

	if c.UnreachableTimeout < 0 {
		errs = append(errs, errors.New("client: Config.UnreachableTimeout must not be negative"))
	}

	errs = append(errs, c.validateLogin()...)
	return errors.Join(errs...)
}

// The defaults of ProducerConfig.BatchBytes. A batch that has to wait anyway may be larger, because a
// partition accepts only InFlight batches per round trip.
const (
	batchBytesDefault        = 256 << 10
	backlogBatchBytesDefault = 1_000_000
)

// ProducerConfig configures a [Producer]. The zero value selects the defaults.
type ProducerConfig struct {
	// BatchBytes is the maximum batch size. A larger record is sent in a batch of its own. Larger
	// batches need fewer Raft entries and fsyncs, but add latency on slow disks. The default is 256
	// KiB, or 1 MB while the partition has InFlight batches pending, as on a long round trip.
	BatchBytes int
	// Linger is how long a batch waits for more records before it is sent, like Kafka's linger.ms.
	// A full buffer ends the wait early. The default is 2 ms, and a negative value disables the
	// wait.
	Linger time.Duration
	// BufferBytes limits the size of the records that have been appended but not yet acknowledged.
	// Append blocks while the buffer is full. The default is 32 MiB.
	BufferBytes int
	// InFlight is the maximum number of unacknowledged batches per partition. The default and the
	// highest allowed value is 5.
	InFlight int
	// DeliveryTimeout limits how long the oldest batch of a partition is retried. When it expires,
	// all pending batches of that partition fail. It does not run while a first attempt waits behind
	// the uploads of other batches. With the default of 0, batches are retried until Close.
	DeliveryTimeout time.Duration
	// Compression is the codec for batches; the default is none. Compression uses CPU in producers
	// and consumers to save disk space and network bandwidth, and saves more with larger batches.
	// Batches are sent uncompressed until the cluster accepts compressed batches; see
	// [Producer.Compresses].
	Compression Compression
	// KeepTimestamps stores records with their own timestamps, even if the topic's settings would
	// replace or reject those. It is meant for restoring or copying records. On a topic with such
	// settings, it requires the alter-configs permission.
	KeepTimestamps bool
	// KeepZeroTimestamps makes [Producer.Append] send a timestamp of 0 unchanged, instead of the
	// current time. It is meant for copying records.
	KeepZeroTimestamps bool
	// KeepOffsets stores each batch from [Producer.AppendBatch] at the offsets that are encoded in
	// the batch, even if that leaves offsets without records. It is meant for restoring or copying
	// a compacted topic. [Producer.Append] cannot be used.
	//
	// A batch fails if it starts below the partition's high watermark. After any failure, all later
	// batches for that partition fail too. Storing them would skip the failed batch's offsets, so
	// that batch could never be stored.
	//
	// KeepOffsets requires the alter permission on the topic.
	KeepOffsets bool
	// Unary sends each batch in its own unary RPC instead of on a stream, with one batch in flight
	// per partition.
	Unary bool
	// OnAck is called with the result of every batch, from a single goroutine and in order within
	// each partition. It must not call the Producer. A slow OnAck delays later acknowledgments.
	OnAck func(Ack)
}

// Validate returns an error that lists every invalid field, or nil.
func (c *ProducerConfig) Validate() error {
	var errs []error
	if c.BatchBytes < 0 || c.BufferBytes < 0 {
		errs = append(errs,
			errors.New("client: ProducerConfig.BatchBytes and ProducerConfig.BufferBytes must not be negative"))
	}
	if c.InFlight < 0 || c.InFlight > dedupWindowSize {
		errs = append(errs, fmt.Errorf("client: ProducerConfig.InFlight is %d, but must be between 0 and %d",
			c.InFlight, dedupWindowSize))
	}
	if c.DeliveryTimeout < 0 {
		errs = append(errs, errors.New("client: ProducerConfig.DeliveryTimeout must not be negative"))
	}
	if !c.Compression.Valid() {
		errs = append(errs,
			fmt.Errorf("client: ProducerConfig.Compression is %v, which is not a supported codec", c.Compression))
	}
	return errors.Join(errs...)
}

func (c ProducerConfig) withDefaults() ProducerConfig {
	setDefault(&c.BufferBytes, 32<<20)
	setDefault(&c.InFlight, dedupWindowSize)
	setDefault(&c.Linger, 2*time.Millisecond)
	c.Linger = max(c.Linger, 0)
	if c.Unary {
		c.InFlight = 1
	}
	if c.OnAck == nil {
		c.OnAck = func(Ack) {}
	}
	return c
}

func setDefault[T comparable](v *T, fallback T) {
	var unset T
	if *v == unset {
		*v = fallback
	}
}
