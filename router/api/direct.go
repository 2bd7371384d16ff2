package api

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/multiraftd/multiraftd/actors"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/proto/trace"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/reason"
)

// KafkaAddrsMax is how many addresses for Kafka's clients a node may have.
const KafkaAddrsMax = 16

// Direct is the seam for protocols whose clients go to a partition's leader themselves, as Kafka's do. Appends and reads are
// not forwarded: those clients would never learn where the leader is. ReasonOf says why one of its calls has failed.
type Direct struct {
	s         *recordService
	topics    *topicService
	placement *placementService
	users     *accessService
	inflow    *outflow // of requests on their way in, by the same rules
}

// Direct returns the seam. requestBytesMax bounds what is held of requests; 0 = 128 MiB. Half of it is for one host.
func (s *Services) Direct(requestBytesMax int) *Direct {
	return &Direct{s: &s.recordService, topics: &s.topicService, placement: &s.placementService, users: &s.accessService, inflow: newOutflow(cmp.Or(requestBytesMax, partialBytesMax))}
}

// ReasonOf says why a request failed.
func ReasonOf(err error) reason.Reason { return fromStatus(err).reason }

// Enter counts a request in, or refuses it because the node is stopping. Every request that has entered exits.
func (d *Direct) Enter() error { return d.s.enter() }

// Exit ends what Enter began.
func (d *Direct) Exit() { d.s.exit() }

// Stopping is closed when the node begins to stop: who waits for records then waits for nothing.
func (d *Direct) Stopping() <-chan struct{} { return d.s.draining.Done() }

// Cluster is the id of the cluster.
func (d *Direct) Cluster() string { return d.s.cfg.Cluster }

// RequestBytesMax is the largest request for which there can be room.
func (d *Direct) RequestBytesMax() int { return int(d.inflow.hostBytesMax) }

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
	resp, err := d.s.InitProducer(access.AsNode(ctx), &multiraftv1.InitProducerRequest{})
	return resp.GetProducerId(), err
}

// Led is a partition that this node leads.
type Led struct {
	s      *recordService
	hosted *dispatch.Hosted
	topic  uint64
	number uint32
	// Term is that of its leadership.
	Term uint64

	confirmed *bounds // by ReadIndex, after the Led was found; nil = not asked for yet
}

// Led finds a partition, if it is led here.
func (d *Direct) Led(topic string, number int32) (*Led, error) {
	t, err := d.Topic(topic)
	if err != nil {
		return nil, err
	}
	table := d.Table()
	g, err := groupOf(table, t.GetTopicId(), uint32(number)) // a negative one is above all that there are
	if err != nil {
		return nil, err
	}
	r, err := d.s.leaderOf(table, g, origin{noForward: true})
	if err != nil {
		return nil, err
	}
	return &Led{s: d.s, hosted: r.here, topic: t.GetTopicId(), number: uint32(number), Term: r.here.Board.Load().Term}, nil
}

// Appending is an append that has been admitted.
type Appending struct {
	of    *Led
	end   awaited
	since int64
	span  *trace.Span // nil = it is not sampled
}

// Append admits a batch, and waits only while the node is overloaded. Appends to one partition are
// stored in the order of these calls. The batch belongs to the replica from then on.
func (l *Led) Append(ctx context.Context, batch []byte) (*Appending, error) {
	a, err := l.admit(ctx, batch)
	return a, l.refused(err)
}

func (l *Led) admit(ctx context.Context, batch []byte) (*Appending, error) {
	if err := l.s.core.RoomFor(l.hosted); err != nil {
		return nil, err
	}
	plain, err := l.s.checkBatch(batch, l.s.limitsOf(l.topic))
	if err != nil {
		return nil, err
	}
	// A batch is never rejected for a quota, since a client's later batches would overtake its retry.
	l.s.cfg.Quotas.Count(ctx, access.Appends, len(batch))
	recordbatch.SetBase(batch, 0, 0)
	span := l.trace(batch, plain)
	if span != nil {
		ctx = context.WithValue(ctx, spanKey{}, span)
	}
	l.s.cfg.Counters.AppendsAdmitted.Add(1)
	since := l.s.cfg.Counters.Now()
	end, err := l.beginWhenAdmitted(ctx, batch)
	if err != nil {
		span.Fail(err)
		span.End()
	}
	return &Appending{l, end, since, span}, err
}

// admissionRetryInterval is how often an append that waits for admission tries again.
const admissionRetryInterval = 5 * time.Millisecond

// beginWhenAdmitted proposes a batch. While the node or the partition is overloaded it waits, until
// ctx ends, so that the caller reads no further batch that could be stored first.
func (l *Led) beginWhenAdmitted(ctx context.Context, batch []byte) (awaited, error) {
	for {
		end, err := l.s.begin(ctx, l.hosted, batch, 0)
		if err == nil || ReasonOf(err) != reason.Overloaded || l.s.sleep(ctx, admissionRetryInterval) != nil {
			return end, err
		}
	}
}

func (l *Led) item(batch []byte) *multiraftv1.AppendItem {
	return &multiraftv1.AppendItem{TopicId: l.topic, Partition: l.number, Content: &multiraftv1.AppendItem_Batch{Batch: batch}}
}

// trace begins the span of an append, if it is sampled. Who made the records may have said so in their headers.
func (l *Led) trace(batch, plain []byte) *trace.Span {
	if l.s.cfg.Tracing.Tracer == nil {
		return nil
	}
	span := l.s.startAppend(l.item(plain))
	if span != nil {
		l.s.describeAppend(span, l.item(batch))
	}
	return span
}

// refused counts an append that has failed.
func (l *Led) refused(err error) error {
	if err = l.s.refused(err); err != nil {
		l.s.cfg.Counters.AppendsRefused[ReasonOf(err)].Add(1)
	}
	return err
}

// Wait returns what became of the append. When ctx ends first nobody knows.
func (a *Appending) Wait(ctx context.Context) (*multiraftv1.Receipt, error) {
	receipt, err := a.wait(ctx)
	if a.span != nil {
		a.span.Set(receiptAttrs(receipt)...).Fail(err)
		a.span.End()
	}
	return receipt, err
}

func (a *Appending) wait(ctx context.Context) (*multiraftv1.Receipt, error) {
	res, err := a.of.s.await(ctx, a.end)
	if ctx.Err() != nil && err != nil {
		err = actors.ErrOutcomeUnknown
	}
	if err != nil {
		return nil, a.of.refused(err)
	}
	receipt, err := receiptOf(a.of.hosted, a.of.number, res)
	if err == nil && res.Settled != 0 {
		a.of.s.cfg.Counters.Append.Observe(res.Settled - a.since)
	}
	if err == nil {
		loadOf(a.of.hosted).journeys.begin(a.span, receipt, time.Now())
	}
	return receipt, a.of.refused(err)
}

// Read returns committed batches from the one on that has an offset: one at least, if there is any, and about so many bytes.
func (l *Led) Read(ctx context.Context, from raftcore.Offset, bytes int) (Records, error) {
	r, err := l.reading(ctx)
	if err != nil {
		return Records{}, err
	}
	r.next, r.bytesMax = from, bytes
	c, err := r.chunk()
	if err != nil || len(c.Batches) > 0 {
		return c, l.s.refused(err)
	}
	b, err := r.bounds()
	if err == nil {
		b.high, err = l.checkOffset(ctx, from, b)
	}
	return Records{Chunk: partition.Chunk{Next: from, HighWatermark: b.high, LogStart: b.start}}, l.s.refused(err)
}

// checkOffset validates an offset against the stored bounds, and against the confirmed ones if it
// is beyond them. It returns the best high watermark that it knows.
func (l *Led) checkOffset(ctx context.Context, offset raftcore.Offset, stored bounds) (raftcore.Offset, error) {
	if err := partition.CheckOffset(offset, stored.start, stored.high, partition.Unconfirmed); !errors.Is(err, partition.ErrUnconfirmed) {
		return stored.high, err
	}
	l.s.confirmLeaders(ctx, l)
	if l.confirmed.err != nil {
		return stored.high, l.confirmed.err
	}
	return max(stored.high, l.confirmed.high), partition.CheckOffset(offset, stored.start, stored.high, l.confirmed.high)
}

// Bounds returns where the partition begins and ends, in an image of the store: for a moment that may lack what clients have been
// told. See CurrentBounds.
func (l *Led) Bounds(ctx context.Context) (start, high raftcore.Offset, err error) {
	r, err := l.reading(ctx)
	if err != nil {
		return 0, 0, err
	}
	b, err := r.bounds()
	return b.start, b.high, l.s.refused(err)
}

// reading is for a leader that has applied an entry of its own term, and so all that was committed before.
func (l *Led) reading(ctx context.Context) (*reading, error) {
	if st := l.hosted.Board.Load(); st.AppliedTerm != st.Term {
		return nil, fail(reason.NoLeader, "the leader of Raft group %d was just elected and is not ready yet", l.hosted.Group)
	}
	return &reading{s: l.s, ctx: ctx, h: l.hosted, partition: l.number, end: -1}, nil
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
		id := d.s.waitIDs.Add(1)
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
type Share struct{ share *share }

// Inflow is the share of a connection's requests; Outflow that of its answers. ctx leads to the connection (guard.Context).
func (d *Direct) Inflow(ctx context.Context) Share { return Share{d.inflow.open(ctx)} }

// Outflow is the share of a connection's answers. Who takes none of them while others need the room loses the connection.
func (d *Direct) Outflow(ctx context.Context) Share { return Share{d.s.outflow.open(ctx)} }

// Take waits for room for n bytes.
func (s Share) Take(ctx context.Context, n int) error { return s.share.take(ctx, int64(n)) }

// Give gives n bytes back.
func (s Share) Give(n int) { s.share.give(int64(n)) }

// During runs what sends an answer.
func (s Share) During(send func() error) error { return s.share.during(send) }

// Close gives all back.
func (s Share) Close() { s.share.close() }
