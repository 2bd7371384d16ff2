package share

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/multiraftd/multiraftd/raftcore/share"
	"github.com/multiraftd/multiraftd/router/broker"
)

const (
	// bufferedLocksMax is the number of lock durations after which buffered records go back to the
	// queue.
	bufferedLocksMax = 10
	// bufferedSpansMax bounds the memory of a session. The locks of further spans can expire.
	bufferedSpansMax = 64
)

// bufferedRecords holds the records of a session's last delivery that the consumer has neither
// acknowledged nor renewed.
//
// An application must acknowledge or renew its records before it polls again. So if Java's consumer
// fetches without doing that, the records are in its buffer, behind a job whose lock it renews on
// another node. Their locks must not expire, because that would use up attempts that it never made.
type bufferedRecords struct {
	mu          sync.Mutex
	deliveredAt time.Time
	spans       []partitionSpan
}

type partitionSpan struct {
	partition broker.SharePartition
	share.Span
}

func (b *bufferedRecords) deliver(now time.Time, fetched []broker.ShareFetched) {
	b.mu.Lock()
	defer b.mu.Unlock()

	b.deliveredAt, b.spans = now, nil
	for _, f := range fetched {
		for _, d := range f.Acquired[:min(len(f.Acquired), bufferedSpansMax-len(b.spans))] {
			b.spans = append(b.spans, partitionSpan{f.Partition, d.Span})
		}
	}
}

// acknowledge forgets the records up to the last acknowledged one, because the consumer passes them to
// the application in order.
func (b *bufferedRecords) acknowledge(p broker.SharePartition, acks []share.Acknowledgement) {
	b.mu.Lock()
	defer b.mu.Unlock()

	for i, s := range b.spans {
		if s.partition == p {
			b.spans[i].First = max(s.First, acks[len(acks)-1].End)
		}
	}
	b.spans = slices.DeleteFunc(b.spans, func(s partitionSpan) bool { return s.Len() == 0 })
}

func (b *bufferedRecords) list() ([]partitionSpan, time.Time) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.Clone(b.spans), b.deliveredAt
}

// keepBufferedLocks renews the locks of the consumer's buffered records, and reports whether it has
// any.
func (r *sessionRequest) keepBufferedLocks(ctx context.Context) (hasBuffered bool) {
	spans, deliveredAt := r.session.buffered.list()
	if len(spans) == 0 {
		return false
	}

	action := share.Renew
	if time.Since(deliveredAt) >= bufferedLocksMax*r.lockDuration() {
		action = share.Return
	}

	ctx, cancel := context.WithTimeout(ctx, commitTimeout)
	defer cancel()

	for _, s := range spans {
		acks := []share.Acknowledgement{{Span: s.Span, Action: action}}
		err := r.broker.Queues().StartAcknowledge(r.session.group, r.session.owner, s.partition, acks)(ctx)
		if err == nil && action == share.Renew {
			hasBuffered = true
		} else { // the lock has ended, or the queue allows no renewals
			r.session.buffered.acknowledge(s.partition, acks)
		}
	}
	return hasBuffered
}
