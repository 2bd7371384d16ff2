package client

import (
	"context"
	"errors"
	"time"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
)

// refresher looks up partition leaders and obtains new producer IDs for a Producer, in a goroutine
// of its own so that these RPCs do not delay sends.
type refresher struct {
	p    *Producer
	wake chan struct{} // requests a refresh; capacity 1
}

// run renews producer IDs and looks up leaders each time the refresher is woken.
func (r *refresher) run() {
	for {
		select {
		case <-r.p.ctx.Done():
			return
		case <-r.wake:
		}
		r.renewIDs()
		r.findLeaders()
		if sleep(r.p.ctx, refreshIntervalMin) != nil {
			return
		}
		notify(r.p.wakeTimers) // tick decides whether another refresh is needed
	}
}

// findLeaders refreshes the topic's leaders and partition count. If the lookup fails, the waiting
// batches keep retrying unless failIfFatal fails them.
func (r *refresher) findLeaders() {
	ctx, cancel := context.WithTimeout(r.p.ctx, attemptTimeout)
	defer cancel()
	desc, err := r.p.client.Describe(ctx, r.p.topic, false)
	r.p.mu.Lock()
	defer r.p.mu.Unlock()
	now := time.Now()
	r.failIfFatal(err, now)
	if err == nil && desc.GetTopicId() == r.p.topicID {
		r.p.applyMetadata(desc, recordbatch.Producer{ID: r.p.queues[0].producer.ID, Epoch: r.p.queues[0].producer.Epoch})
	}
	for i, q := range r.p.queues {
		if err == nil && i < len(desc.GetPartitions()) && desc.GetTopicId() == r.p.topicID {
			info := desc.GetPartitions()[i]
			q.setLeader(info.GetLeader(), info.GetTerm(), now)
		}
		r.p.advance(q, now)
	}
}

// renewIDs assigns a new producer ID to each queue that needs one. The queues can share the ID,
// because sequence numbers are per partition.
func (r *refresher) renewIDs() {
	if len(r.renewableQueues()) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(r.p.ctx, attemptTimeout)
	defer cancel()
	id, err := r.p.client.rpc.newProducerID(ctx)
	r.p.mu.Lock()
	defer r.p.mu.Unlock()
	now := time.Now()
	r.failIfFatal(err, now)
	for _, q := range r.p.queues {
		if !q.renewable() {
			continue
		}
		if err == nil {
			q.renew(id)
		} else {
			q.lastErr = err
		}
		r.p.advance(q, now)
	}
}

// failIfFatal fails all pending batches if err means that every reachable address belongs to
// another cluster, or that all nodes deny access. A queue first waits for its batches in flight,
// whose responses will confirm that they were not stored.
func (r *refresher) failIfFatal(err error, now time.Time) {
	var e *Error
	if !errors.As(err, &e) || e.Reason != WrongCluster && !e.denied() {
		return
	}
	refusal := *e
	refusal.Op = "append"
	for _, q := range r.p.queues {
		if !q.idle() {
			q.stalled, q.fatalErr = true, &refusal
			r.p.advance(q, now)
		}
	}
}

func (r *refresher) renewableQueues() (queues []*partitionQueue) {
	r.p.mu.Lock()
	defer r.p.mu.Unlock()
	for _, q := range r.p.queues {
		if q.renewable() {
			queues = append(queues, q)
		}
	}
	return queues
}
