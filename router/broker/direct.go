package broker

import (
	"context"

	"github.com/multiraftd/multiraftd/actors"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/internal/flow"
	"github.com/multiraftd/multiraftd/router/internal/lag"
)

// Direct is the broker's interface for protocols such as Kafka, whose clients connect directly to
// partition leaders. It never forwards appends or reads, because the client would then never learn
// where the leader is. Use reason.FromError to classify its errors.
type Direct struct {
	broker        *Broker
	deps          *sharedDeps
	requestBuffer *flow.BufferLimiter // limits the memory held by requests in progress
}

// NewDirect returns a new Direct. requestBytesMax limits the total size of buffered requests; one
// client host may use half of it.
func (b *Broker) NewDirect(requestBytesMax int) *Direct {
	return &Direct{broker: b, deps: b.deps, requestBuffer: flow.NewBufferLimiter(requestBytesMax)}
}

// Enter registers a request, or rejects it if the node is stopping. After a successful Enter, the
// caller must call Exit.
func (d *Direct) Enter() error { return d.deps.callTracker.BeginCall() }

// Exit marks a request that was registered with Enter as finished.
func (d *Direct) Exit() { d.deps.callTracker.EndCall() }

// Stopping returns a channel that is closed when shutdown begins. Fetches should then stop waiting
// for records.
func (d *Direct) Stopping() <-chan struct{} { return d.deps.callTracker.DrainStartedCtx.Done() }

// Cluster returns the cluster ID.
func (d *Direct) Cluster() string { return d.deps.cfg.ClusterID }

// RequestBytesMax returns the size of the largest request that fits in the request buffer.
func (d *Direct) RequestBytesMax() int { return int(d.requestBuffer.HostBytesMax()) }

// RecordBytesMax returns the size of the largest record that this node accepts.
func (d *Direct) RecordBytesMax() int { return d.deps.cfg.RecordBytesMax }

// Table returns this node's routing table: the topics, the nodes and the local replicas.
func (d *Direct) Table() *dispatch.Table { return d.deps.backend.Table() }

// Alive reports whether n is this node or has sent a message recently.
func (d *Direct) Alive(n raftcore.NodeID) bool {
	return n == d.deps.backend.Node() || d.deps.backend.Liveness().Alive(n)
}

// Quotas returns the per-user quotas. The broker counts appends against the quota. The caller must
// count reads itself, and must throttle clients that exceed either quota.
func (d *Direct) Quotas() *access.Quotas { return d.deps.cfg.Quotas }

// Topic looks up a topic by name.
func (d *Direct) Topic(name string) (*metav1.Topic, error) {
	t := d.Table()
	if topic, ok := t.Meta.TopicByName(name); ok {
		return topic, nil
	}
	return nil, errUnknownTopic(t, "no topic named %.80q", name)
}

// InitProducer allocates a producer ID. The caller is responsible for authorization.
func (d *Direct) InitProducer(ctx context.Context) (int64, error) {
	resp, err := d.broker.ProducerIDAllocator.InitProducer(access.ContextWithoutCaller(ctx),
		&multiraftv1.InitProducerRequest{})
	return resp.GetProducerId(), err
}

// PartitionWatch notifies a consumer of the next change to a partition's local replica: a write, a
// change of leader or in-sync status, a failure or a stop (see actors.Watch). It is not safe for
// concurrent use.
type PartitionWatch struct {
	watch   actors.Watch
	replica *dispatch.Hosted // nil if the watch is not in use
	session *SessionActivity // the fetch session that was last passed to FetchedInSession
}

// WatchedReplica is the state of a partition's local replica at the time of a WatchPartition call.
// It is the zero value if this node has no running replica.
type WatchedReplica struct {
	Led      *Led   // nil unless the replica is the leader and is ready to serve reads
	Term     uint64 // the replica's Raft term
	Electing bool   // the replica knows no leader, or has just been elected and is not ready yet
	Failed   bool
}

// WatchPartition makes w watch the partition's local replica for its next change, and returns that
// replica's current state. The partition must exist in the topic. The call sends no message and
// does not read the store. The caller must eventually call w.Stop.
func (d *Direct) WatchPartition(
	w *PartitionWatch, watcher actors.Watcher, topic *metav1.Topic, partition int32,
) WatchedReplica {
	h, hosted := d.Table().Hosted(raftcore.GroupID(topic.GetPartitions()[partition].GetGroupId()))
	if h != w.replica {
		w.Stop()
		w.replica = h
		w.watch.Watcher = watcher
	}

	if !hosted {
		return WatchedReplica{}
	}

	h.Board.Watch(&w.watch)
	switch st, self := h.Board.Load(), d.deps.backend.Node(); {
	case st == nil: // the replica is still starting
		return WatchedReplica{Electing: true}
	case st.Failure != "":
		return WatchedReplica{Failed: true}
	case h.Board.Stopped():
		return WatchedReplica{}
	case st.Leader != self || st.AppliedTerm != st.Term:
		return WatchedReplica{Term: st.Term, Electing: st.Leader == 0 || st.Leader == self}
	default:
		return WatchedReplica{
			Term: st.Term,
			Led: &Led{
				reader:    d.broker.Reader,
				appender:  d.broker.Appender,
				replica:   h,
				topicID:   topic.GetTopicId(),
				partition: uint32(partition),
				Term:      st.Term,
			},
		}
	}
}

// Stop ends the watch. WatchPartition can start it again.
func (w *PartitionWatch) Stop() {
	if w.replica == nil {
		return
	}

	w.replica.Board.Unwatch(&w.watch)
	if w.session != nil {
		lag.LeaveFetchSession(w.replica, w.session)
	}

	w.replica = nil
	w.session = nil
}

// Share tracks the memory that one connection has reserved in a node-wide buffer for requests or
// responses. When the buffer is full, waiting client hosts get space in round-robin order.
type Share struct{ share *flow.BufferReservation }

// Inflow returns a Share through which one connection reserves memory for its incoming requests.
// All connections share the node's request buffer. ctx must identify the connection (see
// guard.ContextWithConn).
func (d *Direct) Inflow(ctx context.Context) Share {
	return Share{newBufferReservation(ctx, d.requestBuffer)}
}

// Outflow returns a Share through which one connection reserves memory for its responses. All
// connections share the node's response buffer. A client that stops reading is disconnected if
// other clients are waiting for buffer space.
func (d *Direct) Outflow(ctx context.Context) Share {
	return Share{d.broker.NewBufferReservation(ctx)}
}

// Take reserves n bytes of the buffer, and waits for free space if necessary.
func (s Share) Take(ctx context.Context, n int) error { return s.share.Take(ctx, int64(n)) }

// TakeSpare reserves n bytes without waiting, but only if at least keepFree bytes then remain for
// other connections. It reports whether it reserved them.
func (s Share) TakeSpare(n, keepFree int) bool {
	return s.share.HasSpace(int64(n+keepFree)) && s.share.TryTake(int64(n))
}

// Give releases n bytes of buffer space that Take reserved.
func (s Share) Give(n int) { s.share.Give(int64(n)) }

// During calls send, which must write a response to the client. It measures how long send blocks,
// in order to detect a client that has stopped reading.
func (s Share) During(send func() error) error { return s.share.TrackSend(send) }

// Close releases all buffer space that the connection has reserved through s.
func (s Share) Close() { s.share.Close() }

// Confirm runs a Raft ReadIndex on the given partitions concurrently, to confirm that this node
// still leads them. It skips nil elements. Calling Confirm is only an optimization: without it,
// each partition runs its own ReadIndex when it first needs the log end offset.
func (d *Direct) Confirm(ctx context.Context, partitions ...*Led) {
	d.deps.proposer.confirmLeadership(ctx, partitions...)
}
