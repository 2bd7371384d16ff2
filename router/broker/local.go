package broker

import (
	"context"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/router/broker/admin"
	"github.com/multiraftd/multiraftd/router/broker/flow"
	"github.com/multiraftd/multiraftd/router/broker/logins"
	"github.com/multiraftd/multiraftd/router/broker/request"
	"github.com/multiraftd/multiraftd/router/broker/traffic"
	"github.com/multiraftd/multiraftd/router/broker/usage"
	"github.com/multiraftd/multiraftd/router/dispatch"
)

// Local is the broker's interface for protocols such as Kafka, whose clients connect directly to
// partition leaders. It never forwards appends or reads, because the client would then never learn
// where the leader is. Use reason.FromError to classify its errors.
type Local struct {
	*admin.Local // adds the admin operations, such as CreateTopic

	broker             *Broker
	deps               *request.Deps
	requestBuffer      *flow.BufferLimiter // limits the memory held by requests in progress
	largeRequestBuffer *flow.BufferLimiter
}

// NewLocal returns a new Local. requestBytesMax limits the total size of buffered requests; one
// client host may use half of it.
func (b *Broker) NewLocal(requestBytesMax int) *Local {
	return &Local{
		Local:              b.localAdmin,
		broker:             b,
		deps:               b.deps,
		requestBuffer:      flow.NewBufferLimiter(requestBytesMax),
		largeRequestBuffer: flow.NewLargeBufferLimiter(flow.LargeMessageBytes(b.deps.Config.LargeBatchBytesMax)),
	}
}

// Enter registers a request, or rejects it if the node is stopping. After a successful Enter, the
// caller must call Exit.
func (d *Local) Enter() error { return d.deps.CallTracker.BeginCall() }

// Exit marks a request that was registered with Enter as finished.
func (d *Local) Exit() { d.deps.CallTracker.EndCall() }

// Stopping returns a channel that is closed when shutdown begins. Fetches should then stop waiting
// for records.
func (d *Local) Stopping() <-chan struct{} { return d.deps.CallTracker.DrainStartedCtx.Done() }

// WithCancelOnStop returns a context that also ends when shutdown begins.
func (d *Local) WithCancelOnStop(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	stop := context.AfterFunc(d.deps.CallTracker.DrainStartedCtx, cancel)
	return ctx, func() {
		stop()
		cancel()
	}
}

// Cluster returns the cluster ID.
func (d *Local) Cluster() string { return d.deps.Config.ClusterID }

// RequestBytesMax returns the size of the largest request that fits in the request buffer.
func (d *Local) RequestBytesMax() int { return int(d.requestBuffer.HostBytesMax()) }

// RecordBytesMax returns the size of the largest record that this node accepts.
func (d *Local) RecordBytesMax() int { return d.deps.Config.RecordBytesMax }

// Table returns this node's routing table: the topics, the nodes and the local replicas.
func (d *Local) Table() *dispatch.Table { return d.deps.Backend.Table() }

// Alive reports whether n is this node or has sent a message recently.
func (d *Local) Alive(n raftcore.NodeID) bool { return d.deps.Alive(n) }

// Usage returns the tracker of the clients' load. The caller must record its requests there.
func (d *Local) Usage() *usage.Tracker { return d.deps.Usage }

// CountSent adds the records of a response to the traffic of a client.
func (d *Local) CountSent(client traffic.Client, c *Records) { d.broker.Reader.countSent(client, c) }

// Logins returns the limiter through which the caller must check passwords.
func (d *Local) Logins() *logins.Limiter { return d.deps.Logins }

// Quotas returns the client quotas. The broker counts appends against the quota. The caller must
// count reads itself, and must throttle clients that exceed either quota.
func (d *Local) Quotas() *access.Quotas { return d.deps.Config.Quotas }

// Topic looks up a topic by name.
func (d *Local) Topic(name string) (*metav1.Topic, error) {
	t := d.Table()
	if topic, ok := t.Meta.TopicByName(name); ok {
		return topic, nil
	}
	return nil, request.UnknownTopic(t, "no topic named %.80q", name)
}

// InitProducer allocates a producer ID. The caller is responsible for authorization.
func (d *Local) InitProducer(ctx context.Context) (int64, error) {
	resp, err := d.broker.ProducerIDAllocator.InitProducer(access.ContextWithoutCaller(ctx),
		&multiraftv1.InitProducerRequest{})
	return resp.GetProducerId(), err
}

// Confirm runs a Raft ReadIndex on the given partitions concurrently, to confirm that this node
// still leads them. It skips nil elements. Calling Confirm is only an optimization: without it,
// each partition runs its own ReadIndex when it first needs the log end offset.
func (d *Local) Confirm(ctx context.Context, partitions ...*LeaderPartition) {
	d.broker.Reader.confirmLeadership(ctx, partitions...)
}
