package broker

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/multiraftd/multiraftd/actors"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore/transaction"
	"github.com/multiraftd/multiraftd/router/broker/request"
	"github.com/multiraftd/multiraftd/router/reason"
)

// Appending is an append that has passed admission control and whose result is pending.
type Appending struct {
	leaderPartition *LeaderPartition
	inFlight        InFlightAppend
	group           *AppendGroup
	result          actors.ProposeResult // valid once hasResult is set
	hasResult       atomic.Bool
}

// AppendOptions holds the optional properties of an append.
type AppendOptions struct {
	// OldestUnacked marks the batch as its producer's oldest unacknowledged batch. If the partition
	// has no state for that producer, it then accepts the batch with any sequence number. Set it
	// only if the producer will never resend an earlier batch.
	OldestUnacked bool
	// Transaction identifies the transaction of a transactional batch, and is required for such a
	// batch. The broker sets its Producer field from the batch header.
	Transaction *transaction.Writer
}

// AppendWithOptions submits a batch and does not wait for its commit. It blocks only while the node is
// overloaded. Appends to one partition are stored in call order. The caller must not use batch
// afterward.
func (l *LeaderPartition) AppendWithOptions(ctx context.Context, batch []byte, opts AppendOptions) (*Appending, error) {
	g := l.appender.newAppendGroup(time.Time{})
	a, err := g.Append(ctx, l, batch, opts)
	g.Send(nil)
	return a, err
}

func (l *LeaderPartition) newAppendItem(batch []byte) *multiraftv1.AppendItem {
	return &multiraftv1.AppendItem{
		TopicId:   l.topicID,
		Partition: l.partition,
		Content:   &multiraftv1.AppendItem_Batch{Batch: batch},
	}
}

// countAppendFailure converts a non-nil err to a client error and counts it as a rejected append.
func (l *LeaderPartition) countAppendFailure(err error) error {
	if err = request.ClientError(l.reader.deps.Backend, err); err != nil {
		l.reader.deps.Config.Counters.AppendsRefused[reason.FromError(err)].Add(1)
	}
	return err
}

// Wait returns the result of the append. If ctx ends first, the error is OUTCOME_UNKNOWN.
func (a *Appending) Wait(ctx context.Context) (*multiraftv1.Receipt, error) {
	receipt, err := a.awaitReceipt(ctx)
	if a.inFlight.Span != nil {
		a.inFlight.Span.Set(ReceiptAttrs(receipt)...).Fail(err)
		a.inFlight.Span.End()
	}
	return receipt, err
}

func (a *Appending) awaitReceipt(ctx context.Context) (*multiraftv1.Receipt, error) {
	res, err := a.group.awaitResult(ctx, a)
	if err != nil {
		return nil, a.leaderPartition.countAppendFailure(err)
	}

	receipt, err := a.inFlight.BuildReceipt(a.leaderPartition.partition, res)
	if err == nil && res.CompletedAtNanos != 0 {
		a.leaderPartition.reader.deps.Config.Counters.Append.Observe(res.CompletedAtNanos - a.inFlight.admittedAtNanos)
	}
	return receipt, a.leaderPartition.countAppendFailure(err)
}
