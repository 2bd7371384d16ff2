package broker

import (
	"context"
	"time"

	"google.golang.org/protobuf/proto"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/internal/flow"
)

// Pipeline admits the appends of one client stream without blocking, and sends them to their
// replicas in order. For each message the caller calls Begin, then Route and Admit for every item,
// then Send. Only Hurry may be called concurrently.
type Pipeline struct {
	appender   *Appender
	ctx        context.Context
	origin     Origin
	quotaQueue flow.LateAppends // admitted appends that wait for their user's quota

	// These fields describe the current message.
	table        *dispatch.Table
	arrived      time.Time
	arrivedNanos int64 // the arrival time, from Counters.Now
	mode         backpressure
}

// NewPipeline returns a pipeline for the client that ctx identifies. The caller must have entered
// [Broker.Calls].
func (s *Appender) NewPipeline(ctx context.Context) *Pipeline {
	return &Pipeline{appender: s, ctx: ctx, origin: OriginOf(ctx), quotaQueue: s.admission.LateAppends()}
}

// Begin starts a message. Its items share one routing table, arrival time and quota lookup.
func (p *Pipeline) Begin() {
	s := p.appender
	p.table, p.arrived, p.arrivedNanos = s.core.Table(), time.Now(), s.cfg.Counters.Now()
	p.mode = queueUnmetered
	if s.cfg.Quotas.Bound(p.ctx, access.Appends) {
		p.mode = queueOverQuota
	}
}

// Route authorizes an item and finds the leader of its partition.
func (p *Pipeline) Route(it *multiraftv1.AppendItem) (Route, error) {
	s := p.appender
	if s.calls.Draining.Err() != nil {
		return Route{}, flow.ErrStopping()
	}
	g, err := groupOf(p.table, it.GetTopicId(), it.GetPartition())
	if err != nil {
		return Route{}, err
	}
	if err := authorizeTopic(p.ctx, s.deps, acl.Write, it.GetTopicId()); err != nil {
		return Route{}, err
	}
	return s.routes.leaderOf(p.table, g, p.origin)
}

// Admit admits an item for the local replica h. The caller has set a.To, which receives the result,
// and must pass the append to Send.
func (p *Pipeline) Admit(a *Append, h *dispatch.Hosted, it *multiraftv1.AppendItem) error {
	a.Hosted, a.Msg.Since = h, p.arrivedNanos
	return p.appender.admit(p.ctx, a, it, p.mode, p.arrived)
}

// Reserve counts an item that the caller forwards to another node against this node's in-flight
// limits. The caller must release the append when the other node has responded.
func (p *Pipeline) Reserve(a *Append, it *multiraftv1.AppendItem) error {
	a.Node, a.Bytes, a.Msg.Since = p.appender.admission, int64(proto.Size(it)), p.arrivedNanos
	return a.Admit(p.arrived)
}

// Send ends a message and passes its admitted appends on together.
func (p *Pipeline) Send(admitted []*flow.Proposal) {
	p.table = nil // an idle stream must not keep old metadata in memory
	if len(admitted) > 0 {
		p.appender.cfg.Counters.AppendsAdmitted.Add(uint64(len(admitted)))
		p.quotaQueue.Send(admitted)
	}
}

// Hurry immediately sends the appends that wait for their user's quota. It is used at shutdown.
func (p *Pipeline) Hurry() { p.quotaQueue.Hurry() }
