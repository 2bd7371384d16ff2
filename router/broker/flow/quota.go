package flow

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/multiraftd/multiraftd/router/access"
)

// throttledBytesLimitDivisor limits the memory of appends that are delayed by a quota. They may use
// a quarter of the node's limit on in-flight bytes. The rest stays available to users who are
// within their quota.
const throttledBytesLimitDivisor = 4

// ChargeQuota charges an append to its user's quota and returns how long the append must be
// delayed. It returns an error if the delay would be too long, or if too many bytes are already
// delayed.
func (a *Admission) ChargeQuota(ctx context.Context, quotas *access.Quotas, bytes int) (time.Duration, error) {
	waitMax := access.ThrottleWaitMax
	if a.quotaThrottledBytes.Load() > a.nodeInFlightBytesMax/throttledBytesLimitDivisor {
		waitMax = 0
	}
	return quotas.Take(ctx, access.Appends, bytes, waitMax)
}

// ChargeQuotaAndWait charges an append to its user's quota and sleeps until the quota allows the
// append. It is meant for unary calls.
func (a *Admission) ChargeQuotaAndWait(
	ctx context.Context, quotas *access.Quotas, calls *CallTracker, bytes int,
) error {
	wait, err := a.ChargeQuota(ctx, quotas, bytes)
	if err != nil || wait == 0 {
		return err
	}
	a.quotaThrottledBytes.Add(int64(bytes))
	defer a.quotaThrottledBytes.Add(-int64(bytes))
	return calls.Sleep(ctx, wait)
}

// remainingQuotaDelay returns how much longer the append must wait for its quota.
func (p *Proposal) remainingQuotaDelay(now time.Time) time.Duration {
	return p.QuotaDelay - now.Sub(p.admittedAt)
}

// QuotaQueue delays the appends of one client stream until their user's quota allows them.
//
// Invariant: queuedCount is 0 only after every queued append has been sent, so appends are never
// reordered.
type QuotaQueue struct {
	backpressureQueue  *diskBackpressureQueue
	nodeThrottledBytes *atomic.Int64 // bytes delayed by quotas, shared by all streams
	nowNanos           func() int64  // nanosecond clock for the append latency metric
	queuedCount        atomic.Int64  // number of queued appends

	mu                 sync.Mutex // guards the fields below, and is held while appends are sent
	throttledProposals []*Proposal
	nextSendTimer      *time.Timer
}

// NewQuotaQueue returns a new QuotaQueue. Each append stream needs its own.
func (a *Admission) NewQuotaQueue() QuotaQueue {
	return QuotaQueue{
		backpressureQueue:  &a.backpressureQueue,
		nodeThrottledBytes: &a.quotaThrottledBytes,
		nowNanos:           a.counters.Now,
	}
}

// Send forwards appends to the disk queue, from which they go to their replicas. It delays an
// append that exceeds its user's quota, and all appends after it. The last append in ps must have
// the longest QuotaDelay.
func (l *QuotaQueue) Send(ps []*Proposal) {
	if l.queuedCount.Load() == 0 && ps[len(ps)-1].QuotaDelay == 0 {
		l.backpressureQueue.dispatchOrEnqueue(ps...)
		return
	}

	l.mu.Lock()
	defer l.mu.Unlock()

	l.queuedCount.Add(int64(len(ps)))
	for _, p := range ps {
		l.nodeThrottledBytes.Add(p.Bytes)
	}

	l.throttledProposals = append(l.throttledProposals, ps...)
	l.sendDueAppends(time.Now())
}

// sendDueAppends sends the appends whose delay has passed and sets the timer for the next one. The
// caller must hold l.mu.
func (l *QuotaQueue) sendDueAppends(now time.Time) {
	n := 0
	for ; n < len(l.throttledProposals) && l.throttledProposals[n].remainingQuotaDelay(now) <= 0; n++ {
		l.nodeThrottledBytes.Add(-l.throttledProposals[n].Bytes)
		// exclude the quota delay from the append latency metric
		l.throttledProposals[n].Msg.AdmittedAtNanos = l.nowNanos()
	}

	if n > 0 {
		l.backpressureQueue.dispatchOrEnqueue(l.throttledProposals[:n:n]...)
		l.throttledProposals = l.throttledProposals[n:]
		l.queuedCount.Add(-int64(n))
	}

	if len(l.throttledProposals) == 0 {
		l.throttledProposals = nil // drop the backing array so that its proposals can be collected
		return
	}

	if wait := l.throttledProposals[0].remainingQuotaDelay(now); l.nextSendTimer == nil {
		l.nextSendTimer = time.AfterFunc(wait, l.onSendTimer)
	} else {
		l.nextSendTimer.Reset(wait)
	}
}

func (l *QuotaQueue) onSendTimer() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.sendDueAppends(time.Now())
}

// Flush sends all queued appends immediately, so that they can complete before the node stops.
func (l *QuotaQueue) Flush() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, p := range l.throttledProposals {
		p.QuotaDelay = 0
	}
	l.sendDueAppends(time.Now())
}
