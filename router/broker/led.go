package broker

import (
	"context"
	"errors"
	"time"

	"github.com/multiraftd/multiraftd/actors"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/internal/flow"
	"github.com/multiraftd/multiraftd/router/internal/lag"
	"github.com/multiraftd/multiraftd/router/reason"
)

// Led is a partition that this node leads.
type Led struct {
	s        *Reader
	appender *Appender
	hosted   *dispatch.Hosted
	topic    uint64
	number   uint32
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
	r, err := d.s.routes.leaderOf(table, g, Origin{NoForward: true})
	if err != nil {
		return nil, err
	}
	return &Led{s: d.b.Reader, appender: d.b.Appender, hosted: r.Here, topic: t.GetTopicId(), number: uint32(number), Term: r.Here.Board.Load().Term}, nil
}

// Appending is an append that has been admitted.
type Appending struct {
	of    *Led
	state Append
	end   flow.Awaited
}

// Append admits a batch, and waits only while the node is overloaded. Appends to one partition are
// stored in the order of these calls. The batch belongs to the replica from then on.
func (l *Led) Append(ctx context.Context, batch []byte) (*Appending, error) {
	a := &Appending{of: l, end: make(flow.Awaited, 1)}
	a.state.To, a.state.Hosted = a.end, l.hosted
	if err := l.appender.admit(ctx, &a.state, l.item(batch), blockOverloaded, time.Time{}); err != nil {
		a.state.Span.Fail(err)
		a.state.Span.End()
		return nil, l.refused(err)
	}
	return a, nil
}

func (l *Led) item(batch []byte) *multiraftv1.AppendItem {
	return &multiraftv1.AppendItem{TopicId: l.topic, Partition: l.number, Content: &multiraftv1.AppendItem_Batch{Batch: batch}}
}

// refused counts an append that has failed.
func (l *Led) refused(err error) error {
	if err = refused(l.s.core, err); err != nil {
		l.s.cfg.Counters.AppendsRefused[reason.Of(err)].Add(1)
	}
	return err
}

// Wait returns what became of the append. When ctx ends first nobody knows.
func (a *Appending) Wait(ctx context.Context) (*multiraftv1.Receipt, error) {
	receipt, err := a.wait(ctx)
	if a.state.Span != nil {
		a.state.Span.Set(ReceiptAttrs(receipt)...).Fail(err)
		a.state.Span.End()
	}
	return receipt, err
}

func (a *Appending) wait(ctx context.Context) (*multiraftv1.Receipt, error) {
	res, err := a.of.s.proposer.await(ctx, a.end)
	if ctx.Err() != nil && err != nil {
		err = actors.ErrOutcomeUnknown
	}
	if err != nil {
		return nil, a.of.refused(err)
	}
	receipt, err := a.state.Receipt(a.of.number, res)
	if err == nil && res.Settled != 0 {
		a.of.s.cfg.Counters.Append.Observe(res.Settled - a.state.began)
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
		return c, refused(l.s.core, err)
	}
	b, err := r.bounds()
	if err == nil {
		b.high, err = l.checkOffset(ctx, from, b)
	}
	return Records{Chunk: partition.Chunk{Next: from, HighWatermark: b.high, LogStart: b.start}}, refused(l.s.core, err)
}

// checkOffset validates an offset against the stored bounds, and against the confirmed ones if it
// is beyond them. It returns the best high watermark that it knows.
func (l *Led) checkOffset(ctx context.Context, offset raftcore.Offset, stored bounds) (raftcore.Offset, error) {
	if err := partition.CheckOffset(offset, stored.start, stored.high, partition.Unconfirmed); !errors.Is(err, partition.ErrUnconfirmed) {
		return stored.high, err
	}
	l.s.proposer.confirmLeaders(ctx, l)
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
	return b.start, b.high, refused(l.s.core, err)
}

// reading is for a leader that has applied an entry of its own term, and so all that was committed before.
func (l *Led) reading(ctx context.Context) (*reading, error) {
	if st := l.hosted.Board.Load(); st.AppliedTerm != st.Term {
		return nil, reason.Errorf(reason.NoLeader, "the leader of Raft group %d was just elected and is not ready yet", l.hosted.Group)
	}
	return &reading{s: l.s, ctx: ctx, h: l.hosted, partition: l.number, end: -1}, nil
}

// FetchedBy takes note of who gets records here, from an offset on, for those who ask why its group is behind.
func (l *Led) FetchedBy(who Fetcher, from raftcore.Offset) {
	lag.RecordFetch(l.hosted, l.s.cfg.Tracer, who, from)
}

// Fetcher identifies a consumer that fetches records.
type Fetcher = lag.Fetcher
