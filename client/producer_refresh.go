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
	producer *Producer
	wake     chan struct{} // requests a refresh; capacity 1
}

// run renews producer IDs and looks up leaders each time the refresher is woken.
func (r *refresher) run() {
	for {
		select {
		case <-r.producer.ctx.Done():
			return
		case <-r.wake:
		}
		r.renewProducerIDs()
		r.findLeaders()
		if sleep(r.producer.ctx, refreshIntervalMin) != nil {
			return
		}
		notify(r.producer.wakeTimers) // the timer goroutine requests another refresh if needed
	}
}

// findLeaders refreshes the topic's partition leaders and partition count. If the lookup fails with
// a temporary error, the pending batches keep retrying.
func (r *refresher) findLeaders() {
	ctx, cancel := context.WithTimeout(r.producer.ctx, attemptTimeout)
	defer cancel()
	desc, err := r.producer.client.Describe(ctx, r.producer.topic, false)
	r.producer.mu.Lock()
	defer r.producer.mu.Unlock()
	now := time.Now()
	r.failIfFatal(err, now)
	if err == nil && desc.GetTopicId() == r.producer.topicID {
		r.producer.applyMetadata(desc, recordbatch.Producer{ID: r.producer.queues[0].producer.ID, Epoch: r.producer.queues[0].producer.Epoch})
	}
	for i, q := range r.producer.queues {
		if err == nil && i < len(desc.GetPartitions()) && desc.GetTopicId() == r.producer.topicID {
			info := desc.GetPartitions()[i]
			q.setLeader(info.GetLeader(), info.GetTerm(), now)
		}
		r.producer.advanceQueue(q, now)
	}
}

// renewProducerIDs assigns a new producer ID to each queue that needs one. The queues can share the
// ID, because sequence numbers are per partition.
func (r *refresher) renewProducerIDs() {
	if len(r.renewableQueues()) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(r.producer.ctx, attemptTimeout)
	defer cancel()
	id, err := r.producer.client.rpc.newProducerID(ctx)
	r.producer.mu.Lock()
	defer r.producer.mu.Unlock()
	now := time.Now()
	r.failIfFatal(err, now)
	for _, q := range r.producer.queues {
		if !q.canRenewProducerID() {
			continue
		}
		if err == nil {
			q.renewProducerID(id)
		} else {
			q.lastErr = err
		}
		r.producer.advanceQueue(q, now)
	}
}

// failIfFatal fails all pending batches if err is permanent: either all nodes deny access, or every
// reachable address belongs to another cluster. Each queue first waits for the responses to its
// batches in flight, which confirm that they were not stored.
func (r *refresher) failIfFatal(err error, now time.Time) {
	var e *Error
	if !errors.As(err, &e) || e.Reason != WrongCluster && !e.isAccessDenied() {
		return
	}
	refusal := *e
	refusal.Op = "append"
	for _, q := range r.producer.queues {
		if !q.idle() {
			q.pausedAfterError, q.fatalErr = true, &refusal
			r.producer.advanceQueue(q, now)
		}
	}
}

func (r *refresher) renewableQueues() (queues []*partitionQueue) {
	r.producer.mu.Lock()
	defer r.producer.mu.Unlock()
	for _, q := range r.producer.queues {
		if q.canRenewProducerID() {
			queues = append(queues, q)
		}
	}
	return queues
}
