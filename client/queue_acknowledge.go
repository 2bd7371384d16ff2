package client

import (
	"context"
	"errors"
	"sync"
	"time"

	"google.golang.org/grpc/codes"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// unbatchedTime is how long a worker sends single acknowledgements after it has met a node without
// AcknowledgeBatch.
const unbatchedTime = time.Minute

// acknowledger sends the results of a worker's jobs, with one call in flight per partition. The results
// that arrive meanwhile form the next batch, so no result waits for a timer, or for another partition.
// A batch has at most ParallelJobsMax results, which a node accepts.
type acknowledger struct {
	queues Queues
	queue  string

	mu             sync.Mutex
	waiting        map[jobPartition][]*pendingAck // has a key while that partition has a sender
	unbatchedUntil time.Time
}

type jobPartition struct {
	topic  string
	number uint32
}

type pendingAck struct {
	request *multiraftv1.AcknowledgeRequest
	done    chan struct{}

	// These are valid once done is closed.
	err error
	// isUnsettled means that its batch has not stored the result. outcome is that of the batch's attempts.
	isUnsettled bool
	outcome     callOutcome
}

// acknowledge has the same result as Queues.AcknowledgeWith. All calls must have the same ctx.
func (a *acknowledger) acknowledge(ctx context.Context, p jobPartition, req *multiraftv1.AcknowledgeRequest) error {
	ack := &pendingAck{request: req, done: make(chan struct{})}
	if a.enqueue(ctx, p, ack) {
		<-ack.done
		if !ack.isUnsettled {
			return ack.err
		}
	}

	// The single call retries by itself, and returns the cause of a failure in full.
	return a.sendOne(ctx, ack)
}

// enqueue returns false while batches are off.
func (a *acknowledger) enqueue(ctx context.Context, p jobPartition, ack *pendingAck) bool {
	a.mu.Lock()
	defer a.mu.Unlock()

	if time.Now().Before(a.unbatchedUntil) {
		return false
	}

	waiting, hasSender := a.waiting[p]
	a.waiting[p] = append(waiting, ack)
	if !hasSender {
		go a.sendWaiting(ctx, p)
	}
	return true
}

func (a *acknowledger) sendWaiting(ctx context.Context, p jobPartition) {
	for acks := a.takeWaiting(p); len(acks) > 0; acks = a.takeWaiting(p) {
		if len(acks) == 1 {
			acks[0].err = a.sendOne(ctx, acks[0])
		} else {
			a.sendBatch(ctx, acks)
		}

		for _, ack := range acks {
			close(ack.done)
		}
	}
}

// takeWaiting returns the next batch. The sender must end if that is empty.
func (a *acknowledger) takeWaiting(p jobPartition) []*pendingAck {
	a.mu.Lock()
	defer a.mu.Unlock()

	acks := a.waiting[p]
	if len(acks) == 0 {
		delete(a.waiting, p)
	} else {
		a.waiting[p] = nil
	}
	return acks
}

func (a *acknowledger) sendOne(ctx context.Context, ack *pendingAck) error {
	_, err := a.queues.acknowledge(ctx, ack.request, &ack.outcome)
	return err
}

func (a *acknowledger) sendBatch(ctx context.Context, acks []*pendingAck) {
	a.mu.Lock()
	isOff := time.Now().Before(a.unbatchedUntil)
	a.mu.Unlock()

	if isOff { // these results arrived while the previous batch was in flight
		for _, ack := range acks {
			ack.isUnsettled = true
		}
		return
	}

	req := &multiraftv1.AcknowledgeBatchRequest{Group: a.queue}
	for _, ack := range acks {
		req.Acknowledgements = append(req.Acknowledgements, ack.request)
	}

	request := a.queues.request("acknowledge records of queue " + a.queue)
	request.outcome = new(callOutcome)
	resp, err := callRPCWith(ctx, a.queues.rpc, request, multiraftv1.QueueServiceClient.AcknowledgeBatch, req)
	if e, ok := errors.AsType[*Error](lastAttemptError(err)); ok && e.Code == codes.Unimplemented {
		a.mu.Lock()
		a.unbatchedUntil = time.Now().Add(unbatchedTime)
		a.mu.Unlock()
	}

	// After any other error, the single calls report the cause.
	results := resp.GetResults()
	for i, ack := range acks {
		ack.isUnsettled, ack.outcome = true, *request.outcome
		if i < len(results) {
			ack.isUnsettled = !results[i].GetSucceeded()
			ack.outcome.mayHaveTakenEffect = ack.outcome.mayHaveTakenEffect ||
				Reason(results[i].GetReason()) == OutcomeUnknown
		}
	}
}
