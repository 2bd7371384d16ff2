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
)

// Direct is the broker's interface for protocols whose clients go to a partition's leader themselves, as Kafka's do. Appends and reads are
// not forwarded: those clients would never learn where the leader is. reason.Of says why one of its calls has failed.
type Direct struct {
	b      *Broker
	s      *deps
	inflow *flow.Outflow // of requests on their way in, by the same rules
}

// Direct returns a new Direct. requestBytesMax bounds what is held of requests. Half of it is for one host.
func (b *Broker) Direct(requestBytesMax int) *Direct {
	return &Direct{b: b, s: b.deps, inflow: flow.NewOutflow(requestBytesMax)}
}

// Enter counts a request in, or refuses it because the node is stopping. Every request that has entered exits.
func (d *Direct) Enter() error { return d.s.calls.Enter() }

// Exit ends what Enter began.
func (d *Direct) Exit() { d.s.calls.Exit() }

// Stopping is closed when the node begins to stop: who waits for records then waits for nothing.
func (d *Direct) Stopping() <-chan struct{} { return d.s.calls.Draining.Done() }

// Cluster is the id of the cluster.
func (d *Direct) Cluster() string { return d.s.cfg.Cluster }

// RequestBytesMax is the largest request for which there can be room.
func (d *Direct) RequestBytesMax() int { return int(d.inflow.HostBytesMax()) }

// Table is what this node knows of topics, nodes and its own replicas.
func (d *Direct) Table() *dispatch.Table { return d.s.core.Table() }

// Alive says whether a node has been heard of lately.
func (d *Direct) Alive(n raftcore.NodeID) bool {
	return n == d.s.core.Node() || d.s.core.Liveness().Alive(n)
}

// Quotas are those of users, for who reads. Appends count by themselves, and their clients are to wait for what is owed then.
func (d *Direct) Quotas() *access.Quotas { return d.s.cfg.Quotas }

// Topic finds a topic by its name.
func (d *Direct) Topic(name string) (*metav1.Topic, error) {
	t := d.Table()
	if topic, ok := t.Meta.TopicByName(name); ok {
		return topic, nil
	}
	return nil, noTopic(t, "no topic named %.80q", name)
}

// InitProducer gives out a producer id, to whoever is let ask.
func (d *Direct) InitProducer(ctx context.Context) (int64, error) {
	resp, err := d.b.Producers.InitProducer(access.AsNode(ctx), &multiraftv1.InitProducerRequest{})
	return resp.GetProducerId(), err
}

// Awaited is an offset of a partition.
type Awaited struct {
	*Led
	Offset raftcore.Offset
}

// Await waits until one of the offsets can be read, a replica ends, or ctx does. It costs no goroutine, whatever their number.
func (d *Direct) Await(ctx context.Context, offsets []Awaited) {
	reply := make(chan error, len(offsets))
	waits, cancels := make([]dispatch.Routed, len(offsets)), make([]dispatch.Routed, len(offsets))
	for i, o := range offsets {
		id := d.b.Reader.waitIDs.Add(1)
		waits[i] = dispatch.Routed{Group: o.hosted.Group, Msg: &actors.WaitReadable{ID: id, Offset: o.Offset, Reply: reply}}
		cancels[i] = dispatch.Routed{Group: o.hosted.Group, Msg: &actors.CancelWait{ID: id}}
	}
	d.s.core.Dispatch(waits...)
	select {
	case <-reply: // how it ended shows when it is read again
	case <-ctx.Done():
	case <-d.Stopping():
	}
	d.s.core.Dispatch(cancels...)
}

// Share is what one connection holds, of requests or of answers. Hosts take turns where there is no room.
type Share struct{ share *flow.Share }

// Inflow is the share of a connection's requests; Outflow that of its answers. ctx leads to the connection (guard.Context).
func (d *Direct) Inflow(ctx context.Context) Share { return Share{openShare(ctx, d.inflow)} }

// Outflow is the share of a connection's answers. Who takes none of them while others need the room loses the connection.
func (d *Direct) Outflow(ctx context.Context) Share { return Share{d.b.OpenOutflow(ctx)} }

// Take waits for room for n bytes.
func (s Share) Take(ctx context.Context, n int) error { return s.share.Take(ctx, int64(n)) }

// Give gives n bytes back.
func (s Share) Give(n int) { s.share.Give(int64(n)) }

// During runs what sends an answer.
func (s Share) During(send func() error) error { return s.share.During(send) }

// Close gives all back.
func (s Share) Close() { s.share.Close() }

// Confirm has all these partitions confirm their leadership concurrently. Otherwise each does so
// by itself before its first response that depends on the end of the log. Nil elements are skipped.
func (d *Direct) Confirm(ctx context.Context, partitions ...*Led) {
	d.s.proposer.confirmLeaders(ctx, partitions...)
}
