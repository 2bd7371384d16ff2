package broker

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/router/broker/flow"
	"github.com/multiraftd/multiraftd/router/outcome"
	"github.com/multiraftd/multiraftd/router/reason"
)

// admissionRetryInterval is how often a blocked append retries while the node is overloaded.
const admissionRetryInterval = 5 * time.Millisecond

// AppendGroup holds the appends of one request. They reach the Router in one message, and their
// results wake the waiting goroutine once. The caller must:
//  1. Call Append for each batch, from one goroutine.
//  2. Call Send once, even if every Append failed.
//  3. Call Wait on each successful Append's result.
type AppendGroup struct {
	appender          *Appender
	admissionDeadline time.Time        // zero if only the context limits the wait for admission
	unsent            []*flow.Proposal // admitted, but not sent to their replicas yet

	// unfinished counts the appends without a result, plus 1 until Send. finished is closed when
	// the count reaches 0.
	unfinished atomic.Int32
	finished   chan struct{}

	releaseBatches func()
	// hasAbandonedAppend is set if an append has ended without its replica's result. The replica
	// may then still read the batch.
	hasAbandonedAppend atomic.Bool
}

// NewAppendGroup returns an empty AppendGroup. While the node is overloaded, its appends wait for
// admission until the deadline.
func (d *Local) NewAppendGroup(admissionDeadline time.Time) *AppendGroup {
	return d.broker.Appender.newAppendGroup(admissionDeadline)
}

func (s *Appender) newAppendGroup(admissionDeadline time.Time) *AppendGroup {
	g := &AppendGroup{appender: s, admissionDeadline: admissionDeadline, finished: make(chan struct{})}
	g.unsent = make([]*flow.Proposal, 0, 8)
	g.unfinished.Store(1)
	return g
}

// Append validates and admits a batch for partition l. It blocks only while the node is overloaded,
// or while schema validation waits. Appends to one partition are stored in call order.
func (g *AppendGroup) Append(
	ctx context.Context, l *LeaderPartition, batch []byte, opts AppendOptions,
) (*Appending, error) {
	a := &Appending{leaderPartition: l, group: g}
	a.inFlight.isOldestUnackedBatch = opts.OldestUnacked
	a.inFlight.Msg.Transaction = opts.Transaction
	a.inFlight.ResultReceiver = (*groupResultReceiver)(a)
	a.inFlight.Replica = l.replica

	err := g.appender.prepareAppend(ctx, &a.inFlight, l.newAppendItem(batch), blockIfOverloaded, g)
	if err == nil {
		err = g.admit(ctx, &a.inFlight)
	}

	if err != nil {
		a.inFlight.Span.Fail(err)
		a.inFlight.Span.End()
		return nil, l.countAppendFailure(err)
	}
	return a, nil
}

// admit reserves in-flight capacity for a, and waits for it if the node is overloaded.
func (g *AppendGroup) admit(ctx context.Context, a *InFlightAppend) error {
	deps := g.appender.deps
	deps.Config.Counters.AppendsAdmitted.Add(1)
	a.admittedAtNanos = deps.Config.Counters.Now()

	// Count the append first, because an admitted append can be failed at any time.
	g.unfinished.Add(1)
	for {
		now := time.Now()
		a.Msg.AdmittedAtNanos = deps.Config.Counters.Now()
		a.Msg.MailboxSpan = deps.Proposer.StartDispatchSpan(a.Span)
		err := a.Admit(now)
		if err == nil {
			g.unsent = append(g.unsent, &a.Proposal)
			return nil
		}

		// The group's earlier appends may hold the capacity that this one waits for.
		g.sendAdmitted()
		isLate := !g.admissionDeadline.IsZero() && !now.Before(g.admissionDeadline)
		if reason.FromError(err) != reason.Overloaded || isLate ||
			deps.CallTracker.Sleep(ctx, admissionRetryInterval) != nil {
			g.unfinished.Add(-1)
			return err
		}
	}
}

// Send sends the admitted appends to their replicas.
//
// If releaseBatches is not nil, it is called once the node no longer reads any batch that was
// passed to Append, and the caller may then reuse that memory. It is never called if an append ends
// without its replica's result, such as after a timeout. It may run on any goroutine, and must not
// block.
func (g *AppendGroup) Send(releaseBatches func()) {
	g.releaseBatches = releaseBatches
	g.sendAdmitted()
	g.finishOne()
}

func (g *AppendGroup) sendAdmitted() {
	if len(g.unsent) > 0 {
		g.appender.deps.Admission.SendToReplicas(g.unsent)
		g.unsent = nil
	}
}

func (g *AppendGroup) finishOne() {
	if g.unfinished.Add(-1) > 0 {
		return
	}

	if g.releaseBatches != nil && !g.hasAbandonedAppend.Load() {
		g.releaseBatches()
	}
	g.releaseBatches = nil // the function refers to the batches
	close(g.finished)
}

// awaitResult returns the result of a, which belongs to g. If a has no result yet, it waits for the
// results of the whole group.
func (g *AppendGroup) awaitResult(ctx context.Context, a *Appending) (actors.ProposeResult, error) {
	if !a.hasResult.Load() {
		select {
		case <-g.finished:
		case <-ctx.Done():
		case <-g.appender.deps.CallTracker.DrainEndedCtx.Done():
		}
	}

	if a.hasResult.Load() {
		return a.result, outcome.OfReply(&a.inFlight.Msg, a.result.Err)
	}

	g.hasAbandonedAppend.Store(true)
	if ctx.Err() != nil {
		return actors.ProposeResult{}, actors.ErrOutcomeUnknown
	}
	return actors.ProposeResult{}, outcome.OfDrainEnd(&a.inFlight.Msg)
}

// groupResultReceiver is the flow.ResultReceiver of an Appending.
type groupResultReceiver Appending

// OnResult implements flow.ResultReceiver.
func (a *groupResultReceiver) OnResult(res actors.ProposeResult) {
	if !a.inFlight.PayloadReleased() {
		a.group.hasAbandonedAppend.Store(true)
	}

	a.result = res
	a.hasResult.Store(true)
	a.group.finishOne()
}
