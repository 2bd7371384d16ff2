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

// Led is a handle for a partition that this node leads.
type Led struct {
	reader    *Reader
	appender  *Appender
	hosted    *dispatch.Hosted
	topicID   uint64
	partition uint32
	// Term is the Raft term of the leader, which Kafka calls the leader epoch.
	Term uint64

	confirmedBounds *logBounds // result of the ReadIndex for this handle; nil until first needed
}

// Led looks up a partition. It returns an error unless this node is the partition's leader.
func (d *Direct) Led(topic string, number int32) (*Led, error) {
	t, err := d.Topic(topic)
	if err != nil {
		return nil, err
	}
	table := d.Table()
	// A negative partition number becomes a huge uint32, which the lookup rejects.
	g, err := raftGroupOf(table, t.GetTopicId(), uint32(number))
	if err != nil {
		return nil, err
	}
	r, err := d.deps.routes.findLeader(table, g, RequestOrigin{NoForward: true})
	if err != nil {
		return nil, err
	}
	return &Led{reader: d.broker.Reader, appender: d.broker.Appender, hosted: r.LocalReplica, topicID: t.GetTopicId(), partition: uint32(number), Term: r.LocalReplica.Board.Load().Term}, nil
}

// Appending is an admitted append whose result is pending.
type Appending struct {
	led    *Led
	state  InFlightAppend
	result flow.ResultChan
}

// Append submits a batch without waiting for its commit, and blocks only while the node is
// overloaded. Appends to one partition are stored in the order of these calls. The caller must not
// use batch afterward.
func (l *Led) Append(ctx context.Context, batch []byte) (*Appending, error) {
	a := &Appending{led: l, result: make(flow.ResultChan, 1)}
	a.state.Receiver, a.state.Hosted = a.result, l.hosted
	if err := l.appender.admit(ctx, &a.state, l.newAppendItem(batch), blockOverloaded, time.Time{}); err != nil {
		a.state.Span.Fail(err)
		a.state.Span.End()
		return nil, l.countFailure(err)
	}
	return a, nil
}

func (l *Led) newAppendItem(batch []byte) *multiraftv1.AppendItem {
	return &multiraftv1.AppendItem{TopicId: l.topicID, Partition: l.partition, Content: &multiraftv1.AppendItem_Batch{Batch: batch}}
}

// countFailure converts a non-nil err to a client error and counts it as a rejected append.
func (l *Led) countFailure(err error) error {
	if err = clientError(l.reader.core, err); err != nil {
		l.reader.cfg.Counters.AppendsRefused[reason.FromError(err)].Add(1)
	}
	return err
}

// Wait returns the result of the append. If ctx ends first, the error is OUTCOME_UNKNOWN.
func (a *Appending) Wait(ctx context.Context) (*multiraftv1.Receipt, error) {
	receipt, err := a.wait(ctx)
	if a.state.Span != nil {
		a.state.Span.Set(ReceiptAttrs(receipt)...).Fail(err)
		a.state.Span.End()
	}
	return receipt, err
}

func (a *Appending) wait(ctx context.Context) (*multiraftv1.Receipt, error) {
	res, err := a.led.reader.proposer.awaitResult(ctx, a.result)
	if ctx.Err() != nil && err != nil {
		err = actors.ErrOutcomeUnknown
	}
	if err != nil {
		return nil, a.led.countFailure(err)
	}
	receipt, err := a.state.BuildReceipt(a.led.partition, res)
	if err == nil && res.CompletedAtNanos != 0 {
		a.led.reader.cfg.Counters.Append.Observe(res.CompletedAtNanos - a.state.admittedAtNanos)
	}
	return receipt, a.led.countFailure(err)
}

// Read returns committed batches, starting with the batch that contains offset from. bytes is a
// soft limit: at least one batch is returned if any is available.
func (l *Led) Read(ctx context.Context, from raftcore.Offset, bytes int) (Records, error) {
	r, err := l.newCursor(ctx)
	if err != nil {
		return Records{}, err
	}
	r.nextOffset, r.chunkBytesMax = from, bytes
	c, err := r.readChunk()
	if err != nil || len(c.Batches) > 0 {
		return c, clientError(l.reader.core, err)
	}
	b, err := r.localBounds()
	if err == nil {
		b.highWatermark, err = l.checkOffset(ctx, from, b)
	}
	return Records{Chunk: partition.Chunk{Next: from, HighWatermark: b.highWatermark, LogStart: b.start}}, clientError(l.reader.core, err)
}

// checkOffset validates a fetch offset against the log bounds in the local store. If the offset is
// above them, it runs ReadIndex and checks again. It returns the larger of the high watermarks that
// it has seen.
func (l *Led) checkOffset(ctx context.Context, offset raftcore.Offset, stored logBounds) (raftcore.Offset, error) {
	if err := partition.CheckOffset(offset, stored.start, stored.highWatermark, partition.UnconfirmedWatermark); !errors.Is(err, partition.ErrOffsetUnconfirmed) {
		return stored.highWatermark, err
	}
	l.reader.proposer.confirmLeaders(ctx, l)
	if l.confirmedBounds.err != nil {
		return stored.highWatermark, l.confirmedBounds.err
	}
	return max(stored.highWatermark, l.confirmedBounds.highWatermark), partition.CheckOffset(offset, stored.start, stored.highWatermark, l.confirmedBounds.highWatermark)
}

// Bounds returns the log start offset and the high watermark from the local store. They may briefly
// omit appends that were already acknowledged; CurrentBounds never does.
func (l *Led) Bounds(ctx context.Context) (start, high raftcore.Offset, err error) {
	r, err := l.newCursor(ctx)
	if err != nil {
		return 0, 0, err
	}
	b, err := r.localBounds()
	return b.start, b.highWatermark, clientError(l.reader.core, err)
}

// newCursor returns a cursor for the partition. It fails until the leader has applied an entry from
// its own term, and therefore everything committed in earlier terms.
func (l *Led) newCursor(ctx context.Context) (*readCursor, error) {
	if st := l.hosted.Board.Load(); st.AppliedTerm != st.Term {
		return nil, reason.Errorf(reason.NoLeader, "the leader of Raft group %d was just elected and is not ready yet", l.hosted.Group)
	}
	return &readCursor{reader: l.reader, ctx: ctx, hosted: l.hosted, partition: l.partition, endOffset: -1}, nil
}

// FetchedBy records that a consumer is fetching from the given offset. The lag monitor uses this to
// diagnose why a consumer group is lagging.
func (l *Led) FetchedBy(who Fetcher, from raftcore.Offset) {
	lag.RecordFetch(l.hosted, l.reader.cfg.Tracer, who, from)
}

// Fetcher identifies a consumer that fetches records.
type Fetcher = lag.Fetcher
