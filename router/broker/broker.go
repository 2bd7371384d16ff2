package broker

import (
	"cmp"
	"context"
	"sync"

	"github.com/multiraftd/multiraftd/router/broker/admin"
	"github.com/multiraftd/multiraftd/router/broker/consumergroups"
	"github.com/multiraftd/multiraftd/router/broker/flow"
	"github.com/multiraftd/multiraftd/router/broker/inspect"
	"github.com/multiraftd/multiraftd/router/broker/invalidrecords"
	"github.com/multiraftd/multiraftd/router/broker/lag"
	"github.com/multiraftd/multiraftd/router/broker/logins"
	"github.com/multiraftd/multiraftd/router/broker/mirrors"
	"github.com/multiraftd/multiraftd/router/broker/queues"
	"github.com/multiraftd/multiraftd/router/broker/remote"
	"github.com/multiraftd/multiraftd/router/broker/request"
	"github.com/multiraftd/multiraftd/router/broker/sectioncache"
	"github.com/multiraftd/multiraftd/router/broker/traffic"
	"github.com/multiraftd/multiraftd/router/broker/transactions"
	"github.com/multiraftd/multiraftd/router/broker/usage"
	"github.com/multiraftd/multiraftd/transport/guard"
)

// Broker implements a node's operations, such as appends, reads and topic administration,
// independently of the client protocol. Each field covers one area.
type Broker struct {
	Appender            *Appender
	Reader              *Reader
	ProducerIDAllocator *transactions.ProducerIDAllocator
	TopicAdmin          *admin.TopicAdmin
	PlacementAdmin      *admin.PlacementAdmin
	PackAdmin           *admin.PackAdmin
	NodeAdmin           *admin.NodeAdmin
	RemoteAdmin         *remote.Admin
	StatusReporter      *inspect.StatusReporter
	ConsumerGroups      *consumergroups.ConsumerGroups
	TransactionAdmin    *transactions.TransactionAdmin
	AccessAdmin         *admin.AccessAdmin
	Mirrors             *mirrors.Service
	Queues              *Queues
	QueueAdmin          *queues.Admin
	LocalTransactions   *transactions.LocalTransactions

	TransactionalProducers *transactions.TransactionalProducers

	CallTracker    *flow.CallTracker   // requests in progress
	Admission      *flow.Admission     // appends in flight
	ResponseBuffer *flow.BufferLimiter // responses that clients have not read yet
	LagMonitor     *lag.Monitor
	Usage          *usage.Tracker
	Traffic        *traffic.Tracker
	InvalidRecords *invalidrecords.Tracker
	Logins         *logins.Limiter
	RemoteMonitor  *remote.Monitor // nil if the node has no remote storage

	largeResponseBuffer *flow.BufferLimiter
	deps                *request.Deps
	statusCollector     *inspect.Collector
	localAdmin          *admin.Local
	backgroundLoops     sync.WaitGroup
}

// New returns a broker and starts goroutines that run until Close. They fail proposals that have timed
// out, measure consumer lag, publish committed offsets, expire the reports about mirrors, and monitor
// queues and the bucket.
func New(cfg request.Config) *Broker {
	d := request.NewDeps(cfg)
	codecs := newCodecQueue(d.Usage)
	validator := &batchValidator{cfg: d.Config, backend: d.Backend, codecs: codecs}
	responseBuffer := flow.NewBufferLimiter(cfg.ResponseBufferBytesMax)
	reader := &Reader{
		deps: d, packLayouts: new(packLayoutCache), pausedDeferrals: new(pausedDeferrals),
		responseBuffer: responseBuffer, codecs: codecs,
	}
	var remoteMonitor *remote.Monitor
	if cfg.RemoteStorage != nil {
		remoteMonitor = remote.NewMonitor(d, partitionLogs{reader})
		reader.sections = sectioncache.New(remoteMonitor, cmp.Or(cfg.RemoteCacheBytes, remoteCacheBytesDefault))
	}

	appender := &Appender{deps: d, validator: validator}
	queueService := queues.New(d, queueLogs{appender, reader, make(chan struct{}, 1)})

	lagTracker := lag.NewTracker(cfg.LagMeasurementInterval)
	groups, monitor := consumergroups.New(d, lagTracker)
	collector := inspect.NewCollector(d, lagTracker)
	admins := admin.New(&admin.Deps{Deps: d, Status: collector, Limits: validator, Logs: partitionLogs{reader}})

	mirrorService := mirrors.New(d, partitionLogs{reader})
	queueAdmin := queues.NewAdmin(d, queueService, groups)

	producerIDs := transactions.NewProducerIDAllocator(d)
	localTransactions := transactions.NewLocal(d, producerIDs)

	b := &Broker{
		Appender:               appender,
		Reader:                 reader,
		ProducerIDAllocator:    producerIDs,
		TopicAdmin:             admins.Topics,
		PlacementAdmin:         admins.Placement,
		PackAdmin:              admins.Packs,
		NodeAdmin:              admins.Nodes,
		RemoteAdmin:            remote.NewAdmin(d, partitionLogs{reader}, remoteMonitor),
		StatusReporter:         inspect.NewStatusReporter(d, collector, mirrorService, queueAdmin.LocalBacklogs),
		Mirrors:                mirrorService,
		Queues:                 queueService,
		QueueAdmin:             queueAdmin,
		ConsumerGroups:         groups,
		TransactionAdmin:       transactions.NewAdmin(d),
		AccessAdmin:            admins.Access,
		LocalTransactions:      localTransactions,
		TransactionalProducers: transactions.NewProducers(d, localTransactions),
		CallTracker:            d.CallTracker,
		Admission:              d.Admission,
		ResponseBuffer:         responseBuffer,
		Usage:                  d.Usage,
		Traffic:                d.Traffic,
		InvalidRecords:         d.InvalidRecords,
		Logins:                 d.Logins,
		LagMonitor:             monitor,
		RemoteMonitor:          remoteMonitor,
		largeResponseBuffer:    flow.NewLargeBufferLimiter(flow.LargeMessageBytes(cfg.LargeBatchBytesMax)),
		deps:                   d,
		statusCollector:        collector,
		localAdmin:             admins.Local,
	}

	publisher := consumergroups.NewPublisher(d, func(topicID uint64, partition uint32) consumergroups.OffsetsLog {
		return offsetsLog{appender, reader, topicID, partition}
	})

	collector.OffsetsTopicNote = publisher.HealthNote
	collector.QueueReport = b.QueueAdmin.LocalReport
	if remoteMonitor != nil {
		collector.RemoteStorageStatus = remoteMonitor.Status
	}

	b.backgroundLoops.Go(func() { d.Admission.FailStuckProposalsLoop(d.CallTracker.DrainEndedCtx) })
	b.backgroundLoops.Go(func() { monitor.Run(d.CallTracker.DrainStartedCtx) })
	b.backgroundLoops.Go(func() { publisher.Run(d.CallTracker.DrainStartedCtx) })
	b.backgroundLoops.Go(func() { mirrorService.Run(d.CallTracker.DrainStartedCtx) })
	b.backgroundLoops.Go(func() { queueService.Run(d.CallTracker.DrainStartedCtx) })
	if remoteMonitor != nil {
		b.backgroundLoops.Go(func() { remoteMonitor.Run(d.CallTracker.DrainStartedCtx, groups) })
	}
	return b
}

// Close rejects new calls and waits briefly for the calls in flight. Appends that are still pending
// then fail with OUTCOME_UNKNOWN. Close must be called only once.
func (b *Broker) Close() {
	b.CallTracker.Drain(b.deps.Config.ReplicasFailed)
	b.Admission.AbandonAllProposals()
	b.backgroundLoops.Wait()
}

// NewBufferReservation returns a handle through which one call or connection reserves memory for
// its responses. The memory counts against the node's limit on responses that clients have not read
// yet. ctx identifies the client.
func (b *Broker) NewBufferReservation(ctx context.Context) *flow.BufferReservation {
	return newBufferReservation(ctx, b.ResponseBuffer)
}

// NewLargeBufferReservation is like NewBufferReservation, for responses with a large batch.
func (b *Broker) NewLargeBufferReservation(ctx context.Context) *flow.BufferReservation {
	return newBufferReservation(ctx, b.largeResponseBuffer)
}

func newBufferReservation(ctx context.Context, o *flow.BufferLimiter) *flow.BufferReservation {
	return o.NewReservation(ctx, guard.ClientHost(ctx), request.OriginFromContext(ctx).ForwardedHops > 0)
}
