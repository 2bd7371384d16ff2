package client

import (
	"context"
	"errors"
	"time"

	"github.com/multiraftd/multiraftd/internal/async"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
)

// metadataRefresher looks up partition leaders and obtains new producer IDs for a Producer, in a
// goroutine of its own so that these RPCs do not delay sends.
type metadataRefresher struct {
	producer *Producer
	wake     chan struct{} // requests a refresh; capacity 1
}

// run renews producer IDs and looks up leaders each time the refresher is woken.
func (r *metadataRefresher) run() {
	for {
		select {
		case <-r.producer.ctx.Done():
			return
		case <-r.wake:
		}

		r.renewProducerIDs()
		r.refreshPartitionLeaders()
		if !async.Sleep(r.producer.ctx, metadataRefreshIntervalMin) {
			return
		}

		// Wake runTimerLoop. If a queue still lacks a leader or a producer ID, that loop requests
		// another refresh.
		signalWithoutBlocking(r.producer.wakeTimerLoop)
	}
}

// refreshPartitionLeaders refreshes the topic's partition leaders and partition count. If the
// lookup fails with a temporary error, the pending batches keep retrying.
func (r *metadataRefresher) refreshPartitionLeaders() {
	ctx, cancel := context.WithTimeout(r.producer.ctx, rpcAttemptTimeout)
	defer cancel()

	desc, err := r.producer.client.Describe(ctx, r.producer.topic, false)
	r.producer.mu.Lock()
	defer r.producer.mu.Unlock()

	now := time.Now()
	r.failBatchesIfFatal(err, now)
	if err == nil && desc.GetTopicId() == r.producer.topicID {
		r.producer.applyMetadata(desc, recordbatch.Producer{
			ID:    r.producer.partitionQueues[0].producerIDAndSequence.ID,
			Epoch: r.producer.partitionQueues[0].producerIDAndSequence.Epoch,
		})
	}

	for i, q := range r.producer.partitionQueues {
		if err == nil && i < len(desc.GetPartitions()) && desc.GetTopicId() == r.producer.topicID {
			info := desc.GetPartitions()[i]
			q.setLeader(info.GetLeader(), info.GetTerm(), now)
		}
		r.producer.sendAndScheduleQueue(q, now)
	}
}

// renewProducerIDs assigns a new producer ID to each queue that needs one. The queues can share the
// ID, because sequence numbers are per partition.
func (r *metadataRefresher) renewProducerIDs() {
	if r.producer.transactionalID != "" || len(r.queuesNeedingProducerID()) == 0 {
		return
	}

	ctx, cancel := context.WithTimeout(r.producer.ctx, rpcAttemptTimeout)
	defer cancel()

	id, err := r.producer.client.rpcClient.newProducerID(ctx)
	r.producer.mu.Lock()
	defer r.producer.mu.Unlock()

	now := time.Now()
	r.failBatchesIfFatal(err, now)
	for _, q := range r.producer.partitionQueues {
		if !q.canRenewProducerID() {
			continue
		}

		if err == nil {
			q.renewProducerID(id)
		} else {
			q.lastErr = err
		}
		r.producer.sendAndScheduleQueue(q, now)
	}
}

// failBatchesIfFatal fails all pending batches if err, the error of a metadata refresh, shows that
// retrying is useless. That is the case if all nodes deny access, or if all reachable nodes belong
// to another cluster. A queue with batches in flight first waits for their responses, to learn
// whether they were stored.
func (r *metadataRefresher) failBatchesIfFatal(err error, now time.Time) {
	var e *Error
	if !errors.As(err, &e) || e.Reason != WrongCluster && !e.isAccessDenied() {
		return
	}

	refusal := *e
	refusal.Op = "append"
	for _, q := range r.producer.partitionQueues {
		if !q.isIdle() {
			q.pausedAfterError = true
			q.fatalErr = &refusal
			r.producer.sendAndScheduleQueue(q, now)
		}
	}
}

func (r *metadataRefresher) queuesNeedingProducerID() (queues []*partitionQueue) {
	r.producer.mu.Lock()
	defer r.producer.mu.Unlock()
	for _, q := range r.producer.partitionQueues {
		if q.canRenewProducerID() {
			queues = append(queues, q)
		}
	}
	return queues
}
