package broker

import (
	"context"
	"sync"
	"time"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/internal/flow"
	"github.com/multiraftd/multiraftd/router/internal/lag"
	"github.com/multiraftd/multiraftd/transport/guard"
)

// defaultCallTimeout is the timeout for a call whose client set no deadline.
const defaultCallTimeout = 30 * time.Second

// Backend is the part of dispatch.Core that the broker uses.
type Backend interface {
	Node() raftcore.NodeID
	Table() *dispatch.Table
	Dispatch(...dispatch.Routed)
	View() (store.View, error)
	RoomFor(*dispatch.Hosted) error
	// LogPace returns the rate at which this node has recently written its Raft log, in bytes per
	// second, or 0 if the rate is unknown.
	LogPace() int64
	// Liveness reports which nodes have sent messages recently.
	Liveness() *dispatch.Liveness
	// Findings returns the problems that keep this node's placement controller from moving or
	// rebuilding replicas.
	Findings() []actors.Finding
	// Leader returns a Raft group's leader as known locally, without querying other nodes.
	Leader(raftcore.GroupID) dispatch.Leader
	// Time returns the cluster time: the time on which a majority of the nodes' clocks agree.
	Time() actors.Time
	// Version returns the cluster version, which determines the features that this node may use.
	Version() raftcore.Version
	// Raise requests an upgrade to a higher cluster version.
	Raise(raftcore.Version)
}

// Config holds the dependencies and settings of a [Broker]. See router.ServicesConfig for the
// documentation of most fields.
type Config struct {
	Backend        Backend
	RemoteCaller   RemoteCaller // sends requests to other nodes
	Counters       *dispatch.Counters
	AccessGate     *access.Gate   // required
	Quotas         *access.Quotas // required
	DiskSpace      *actors.Space
	ReplicasFailed <-chan struct{}

	Tracer                 actors.Tracer // nil disables tracing
	TraceFromRecordHeaders bool          // search record headers for trace contexts

	// The next fields are included in this node's status responses.
	ClusterID                               string
	DisasterRecoveryNumber, NodeStartNumber uint64
	AcceptsPlaintext                        bool
	HasNodeCert                             func() bool
	KafkaAddrs                              []string
	KafkaListenerOpen                       func() bool

	RecordBytesMax, BatchBytesMax                   int
	NodeInFlightBytesMax, PartitionInFlightBytesMax int64
	ResponseBufferBytesMax                          int
	ElectionTimeout, LagMeasurementInterval         time.Duration
}

// Broker implements a node's operations, such as appends, reads and topic administration,
// independently of the client protocol. Each field covers one area.
type Broker struct {
	Appender            *Appender
	Reader              *Reader
	ProducerIDAllocator *ProducerIDAllocator
	TopicAdmin          *TopicAdmin
	PlacementAdmin      *PlacementAdmin
	PackAdmin           *PackAdmin
	NodeAdmin           *NodeAdmin
	StatusReporter      *StatusReporter
	ConsumerGroups      *ConsumerGroups
	TransactionAdmin    *TransactionAdmin
	AccessAdmin         *AccessAdmin
	LocalTransactions   *LocalTransactions

	TransactionalProducers *TransactionalProducers

	CallTracker    *flow.CallTracker   // requests in progress
	Admission      *flow.Admission     // appends in flight
	ResponseBuffer *flow.BufferLimiter // responses that clients have not read yet
	LagMonitor     *lag.Monitor

	deps            *sharedDeps
	backgroundLoops sync.WaitGroup
}

// sharedDeps holds the components that all broker operations use.
type sharedDeps struct {
	cfg             *Config
	backend         Backend
	callTracker     *flow.CallTracker
	admission       *flow.Admission
	routeFinder     *routeFinder
	proposer        *proposer
	validator       *batchValidator
	statusCollector *statusCollector
}

// New returns a broker and starts two goroutines that run until Close. One fails proposals that
// have timed out, and the other measures consumer lag.
func New(cfg Config) *Broker {
	d := &sharedDeps{
		cfg:         &cfg,
		backend:     cfg.Backend,
		callTracker: flow.NewCallTracker(),
		admission: flow.NewAdmission(flow.Config{
			Dispatcher: cfg.Backend, Counters: cfg.Counters, ElectionTimeout: cfg.ElectionTimeout,
			NodeInFlightBytesMax: cfg.NodeInFlightBytesMax, PartitionInFlightBytesMax: cfg.PartitionInFlightBytesMax,
		}),
		routeFinder: &routeFinder{backend: cfg.Backend, remoteCaller: cfg.RemoteCaller, accessGate: cfg.AccessGate},
		validator:   &batchValidator{cfg: &cfg, backend: cfg.Backend},
	}

	watch := lag.NewTracker(cfg.LagMeasurementInterval)
	monitor := lag.NewMonitor(watch, cfg.Backend, lagClusterAdapter{d}, cfg.Tracer)
	d.proposer = &proposer{cfg: &cfg, backend: cfg.Backend, callTracker: d.callTracker, admission: d.admission}
	d.statusCollector = &statusCollector{
		cfg:         &cfg,
		backend:     cfg.Backend,
		routeFinder: d.routeFinder,
		proposer:    d.proposer,
		lagTracker:  watch,
	}

	b := &Broker{
		Appender: &Appender{d},
		Reader:   &Reader{sharedDeps: d},
		ProducerIDAllocator: &ProducerIDAllocator{
			sharedDeps:  d,
			reservedIDs: producerIDRange{semaphore: make(chan struct{}, 1)},
		},
		TopicAdmin:       &TopicAdmin{d},
		PlacementAdmin:   &PlacementAdmin{d},
		NodeAdmin:        &NodeAdmin{sharedDeps: d, removalSlot: make(chan struct{}, 1)},
		StatusReporter:   &StatusReporter{d},
		ConsumerGroups:   &ConsumerGroups{sharedDeps: d, lagTracker: watch, lagMonitor: monitor},
		TransactionAdmin: &TransactionAdmin{d},
		AccessAdmin:      &AccessAdmin{d},
		CallTracker:      d.callTracker,
		Admission:        d.admission,
		ResponseBuffer:   flow.NewBufferLimiter(cfg.ResponseBufferBytesMax),
		LagMonitor:       monitor,
		deps:             d,
	}

	b.LocalTransactions = &LocalTransactions{d, b.ProducerIDAllocator}
	b.TransactionalProducers = &TransactionalProducers{d, b.LocalTransactions, b.ConsumerGroups}
	b.PackAdmin = &PackAdmin{d, b.Reader}
	b.backgroundLoops.Go(func() { d.admission.FailStuckProposalsLoop(d.callTracker.DrainEndedCtx) })
	b.backgroundLoops.Go(func() { monitor.Run(d.callTracker.DrainStartedCtx) })
	return b
}

// Close rejects new calls and waits briefly for the calls in flight. Appends that are still pending
// then fail with OUTCOME_UNKNOWN. Close must be called only once.
func (b *Broker) Close() {
	b.CallTracker.Drain(b.deps.cfg.ReplicasFailed)
	b.Admission.AbandonAllProposals()
	b.backgroundLoops.Wait()
}

// NewBufferReservation returns a handle through which one call or connection reserves memory for
// its responses. The memory counts against the node's limit on responses that clients have not read
// yet. ctx identifies the client.
func (b *Broker) NewBufferReservation(ctx context.Context) *flow.BufferReservation {
	return newBufferReservation(ctx, b.ResponseBuffer)
}

func newBufferReservation(ctx context.Context, o *flow.BufferLimiter) *flow.BufferReservation {
	return o.NewReservation(ctx, guard.ClientHost(ctx), OriginFromContext(ctx).ForwardedHops > 0)
}

// WithDefaultTimeout adds the default timeout to ctx if it has no deadline.
func WithDefaultTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	if _, ok := ctx.Deadline(); ok {
		return ctx, func() {}
	}
	return context.WithTimeout(ctx, defaultCallTimeout)
}
