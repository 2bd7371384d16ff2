package broker

import (
	"context"
	"time"

	"google.golang.org/protobuf/proto"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/router/broker/flow"
	"github.com/multiraftd/multiraftd/router/broker/request"
	"github.com/multiraftd/multiraftd/router/dispatch"
)

// AppendPipeline validates the appends of one client stream and sends them to their replicas in
// order. It blocks only while schema validation waits. For each request message, the caller must:
//  1. Call BeginRequest.
//  2. Call Route and Admit for each append in the message.
//  3. Call SendToReplicas.
//
// Only FlushThrottled may be called concurrently with other methods.
type AppendPipeline struct {
	// BeforeWait, if set, is called when Admit is about to block. It may call SendToReplicas.
	BeforeWait func()
	hasWaited  bool

	appender   *Appender
	ctx        context.Context
	origin     request.Origin
	quotaQueue flow.QuotaQueue // admitted appends that wait for their user's quota

	// These fields describe the request message whose items are being admitted.
	routingTable          *dispatch.Table
	requestArrivedAt      time.Time
	requestArrivedAtNanos int64 // arrival time, for the append latency metric
	backpressure          backpressureMode
}

// NewPipeline returns a pipeline for the client that ctx identifies. The caller must have
// registered the stream with Broker.CallTracker.BeginCall.
func (s *Appender) NewPipeline(ctx context.Context) *AppendPipeline {
	return &AppendPipeline{
		appender:   s,
		ctx:        ctx,
		origin:     request.OriginFromContext(ctx),
		quotaQueue: s.deps.Admission.NewQuotaQueue(),
	}
}

// BeginRequest prepares the pipeline for one request message, and must be called before that
// message's appends. It records the arrival time, and loads the routing table and the user's quota
// once for the whole message.
func (p *AppendPipeline) BeginRequest() {
	s := p.appender
	p.routingTable, p.requestArrivedAt, p.requestArrivedAtNanos =
		s.deps.Backend.Table(), time.Now(), s.deps.Config.Counters.Now()
	p.backpressure = skipQuotaCheck
	if s.deps.Config.Quotas.Bound(p.ctx, access.Appends) {
		p.backpressure = queueIfOverQuota
	}
}

// Route checks that the client may perform an append, and finds the leader of the append's
// partition.
func (p *AppendPipeline) Route(it *multiraftv1.AppendItem) (request.Route, error) {
	s := p.appender
	if s.deps.CallTracker.DrainStartedCtx.Err() != nil {
		return request.Route{}, flow.ErrStopping()
	}

	g, err := request.RaftGroupOf(p.routingTable, it.GetTopicId(), it.GetPartition())
	if err != nil {
		return request.Route{}, err
	}
	if err := request.AuthorizeTopic(p.ctx, s.deps, acl.Write, it.GetTopicId()); err != nil {
		return request.Route{}, err
	}

	if id := it.GetTransactionalId(); id != "" {
		err := s.deps.Config.Authorizer.May(p.ctx, acl.Write, acl.Resource{Kind: acl.TransactionalID, Name: id})
		if err != nil {
			return request.Route{}, err
		}
	}

	return s.deps.Routes.FindLeader(p.routingTable, g, p.origin)
}

// Admit validates an item and reserves in-flight capacity for it on the local replica h. The caller
// must set a.ResultReceiver beforehand, and pass the append to SendToReplicas afterward.
func (p *AppendPipeline) Admit(a *InFlightAppend, h *dispatch.ReplicaHandle, it *multiraftv1.AppendItem) error {
	a.Replica = h
	a.Msg.AdmittedAtNanos = p.requestArrivedAtNanos
	err := p.appender.prepareAppend(p.ctx, a, it, p.backpressure, p)
	if p.hasWaited {
		// BeforeWait may have called SendToReplicas. Also, the wait must not count as time in flight.
		p.hasWaited = false
		p.BeginRequest()
	}
	if err != nil {
		return err
	}

	a.Msg.MailboxSpan = p.appender.deps.Proposer.StartDispatchSpan(a.Span)
	return a.Admit(p.requestArrivedAt)
}

// ReserveForForwarding counts an append that will be forwarded to another node against this node's
// limits on in-flight appends. If the append holds a list of records, it first encodes them as a
// record batch. The caller must call a.Release when the other node has responded.
func (p *AppendPipeline) ReserveForForwarding(a *InFlightAppend, it *multiraftv1.AppendItem) error {
	if err := p.appender.validator.prepareForForwarding(p.ctx, it); err != nil {
		return err
	}
	a.NodeAdmission = p.appender.deps.Admission
	a.Bytes = int64(proto.Size(it))
	a.Msg.AdmittedAtNanos = p.requestArrivedAtNanos
	return a.Admit(p.requestArrivedAt)
}

// SendToReplicas sends the admitted appends of the current request message to their replicas.
// Appends that exceed their user's quota are delayed.
func (p *AppendPipeline) SendToReplicas(admitted []*flow.Proposal) {
	p.routingTable = nil // an idle stream must not keep old metadata in memory
	if len(admitted) > 0 {
		p.appender.deps.Config.Counters.AppendsAdmitted.Add(uint64(len(admitted)))
		p.quotaQueue.Send(admitted)
	}
}

// FlushThrottled immediately sends the appends that are delayed by their user's quota. It is used
// at shutdown.
func (p *AppendPipeline) FlushThrottled() { p.quotaQueue.Flush() }
