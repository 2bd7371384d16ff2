package client

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/multiraftd/multiraftd/internal/queuecontrol"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// Queues holds the calls for queues, which Kafka calls share groups. The methods correspond to the
// RPCs of QueueService. To process a queue's records, use [Client.Work].
type Queues struct {
	rpc             *rpcClient
	waitsForCluster bool // see unaryRequest
	// See PerPage.
	pageTimeout time.Duration
	onPage      func()
}

// Queues returns the calls for queues.
func (c *Client) Queues() Queues { return Queues{rpc: &c.rpcClient} }

// Create creates a queue that reads existing topics. It also succeeds if the queue exists with the
// same topics and settings.
//
// docs/queues.md lists the settings. By default, the queue starts at the oldest record, omits the records
// of aborted transactions, and waits one second before a job's first retry. Below cluster version 12, it
// gets Kafka's defaults.
func (q Queues) Create(
	ctx context.Context, queue string, topics []string, settings map[string]string,
) (*multiraftv1.CreateQueueResponse, error) {
	return callRPCWith(ctx, q.rpc, q.request("create queue "+queue), multiraftv1.QueueServiceClient.CreateQueue,
		&multiraftv1.CreateQueueRequest{Group: queue, Topics: topics, Settings: settings})
}

// Alter changes the settings or topics of a queue atomically, and returns the changed queue.
func (q Queues) Alter(ctx context.Context, req *multiraftv1.AlterQueueRequest) (*multiraftv1.Queue, error) {
	resp, err := callRPCWith(ctx, q.rpc, q.request("alter queue "+req.GetGroup()),
		multiraftv1.QueueServiceClient.AlterQueue, req)
	return resp.GetQueue(), err
}

// Pause stops the deliveries of a queue until [Queues.Resume]. Running jobs can still be
// acknowledged.
func (q Queues) Pause(ctx context.Context, queue string) error {
	_, err := q.Alter(ctx, queuecontrol.NewPauseRequest(queue, true))
	return err
}

// Resume undoes [Queues.Pause].
func (q Queues) Resume(ctx context.Context, queue string) error {
	_, err := q.Alter(ctx, queuecontrol.NewPauseRequest(queue, false))
	return err
}

// DelayHeader returns the record header with which queues deliver a record no sooner than delay after
// its timestamp. It fails if the delay exceeds 365 days.
func (q Queues) DelayHeader(_ context.Context, delay time.Duration) (Header, error) {
	if delay < 0 || delay > queuecontrol.DelayMax {
		return Header{}, fmt.Errorf("the delay is %v, but must be from 0 to 365 days", delay)
	}

	return Header{Key: queuecontrol.DelayHeader, Value: []byte(delay.String())}, nil
}

// Reset discards a queue's delivery state in one topic, and starts again at the given position.
//
// If req.TimeMs is -1 and a response is lost, Reset returns [OutcomeUnknown] instead of retrying.
// A second reset to the current time would skip the records appended since the first.
func (q Queues) Reset(ctx context.Context, req *multiraftv1.ResetQueueRequest) error {
	request := q.request("reset queue " + req.GetGroup())
	request.atMostOnce = req.GetTimeMs() == -1
	_, err := callRPCWith(ctx, q.rpc, request, multiraftv1.QueueServiceClient.ResetQueue, req)
	return err
}

// Delete deletes a queue and its delivery state. The topics keep their records.
func (q Queues) Delete(ctx context.Context, queue string) error {
	_, err := callRPCWith(ctx, q.rpc, q.request("delete queue "+queue),
		multiraftv1.QueueServiceClient.DeleteQueue, &multiraftv1.DeleteQueueRequest{Group: queue})
	if isRetryRejected(err, UnknownQueue) {
		return nil // an earlier attempt deleted the queue
	}
	return err
}

// List returns the queues that the caller may describe, sorted by name.
func (q Queues) List(ctx context.Context) ([]*multiraftv1.Queue, error) {
	resp, err := callRPCWith(ctx, q.rpc, q.request("list queues"), multiraftv1.QueueServiceClient.ListQueues,
		&multiraftv1.ListQueuesRequest{})
	return resp.GetQueues(), err
}

// Describe returns a queue with the counts of its partitions. An unavailable partition does not
// fail the call, but has its Error field set.
func (q Queues) Describe(ctx context.Context, queue string) (*multiraftv1.DescribeQueueResponse, error) {
	return q.DescribeWith(ctx, &multiraftv1.DescribeQueueRequest{Group: queue})
}

// DescribeWith is like [Queues.Describe], but can select a partition.
func (q Queues) DescribeWith(
	ctx context.Context, req *multiraftv1.DescribeQueueRequest,
) (*multiraftv1.DescribeQueueResponse, error) {
	return callRPCWith(ctx, q.rpc, q.request("describe queue "+req.GetGroup()),
		multiraftv1.QueueServiceClient.DescribeQueue, req)
}

// ClearLosses confirms that retention has deleted unfinished jobs of one partition, so that the cluster
// is healthy again. It changes no delivery state.
func (q Queues) ClearLosses(ctx context.Context, req *multiraftv1.ClearQueueLossesRequest) error {
	op := fmt.Sprintf("clear the losses in partition %d of queue %s", req.GetPartition(), req.GetGroup())
	_, err := callRPCWith(ctx, q.rpc, q.request(op), multiraftv1.QueueServiceClient.ClearQueueLosses, req)
	return err
}

// Redrive appends the dead letters of a queue to their original topics, and returns the totals, also
// after an error. A later call skips these letters, but a failure during a call can append some twice.
// MayRepeat in the totals bounds their number.
//
// Every reader of a topic gets the new records. Without force, Redrive fails with [InvalidArgument] if
// that includes another queue.
func (q Queues) Redrive(
	ctx context.Context, queue string, force bool,
) (*multiraftv1.RedriveDeadLettersResponse, error) {
	return queuecontrol.RedriveAll(queue, force,
		func(req *multiraftv1.RedriveDeadLettersRequest) (*multiraftv1.RedriveDeadLettersResponse, error) {
			if err := ctx.Err(); err != nil {
				return nil, err
			}

			callCtx, cancel := context.WithTimeout(ctx, queuecontrol.RedriveStallMax)
			defer cancel()

			request := q.request("redrive the dead letters of queue " + queue)
			request.atMostOnce = true
			request.attemptTimeout = 4 * rpcAttemptTimeout // the node makes several calls
			resp, err := callRPCWith(callCtx, q.rpc, request, multiraftv1.QueueServiceClient.RedriveDeadLetters, req)
			if errors.Is(err, OutcomeUnknown) {
				return nil, queuecontrol.ErrResponseLost
			}
			return resp, err
		})
}

// Receive locks and returns available records. It returns none if req.WaitMs passes first. If a
// response is lost or ctx ends, records can stay locked until their locks expire.
func (q Queues) Receive(ctx context.Context, req *multiraftv1.ReceiveRequest) (*multiraftv1.ReceiveResponse, error) {
	request := q.request("receive from queue " + req.GetGroup())
	request.attemptTimeout = rpcAttemptTimeout + time.Duration(req.GetWaitMs())*time.Millisecond
	return callRPCWith(ctx, q.rpc, request, multiraftv1.QueueServiceClient.Receive, req)
}

// Acknowledge ends or renews the lock of a record from Receive. For a renewal, it returns the
// lock's new duration.
//
// The error is [InvalidReceipt] if the receipt is stale or used. It is [OutcomeUnknown] instead if
// an earlier attempt of the same call may have used the receipt.
func (q Queues) Acknowledge(
	ctx context.Context, queue, receipt string, action multiraftv1.AcknowledgeAction,
) (lock time.Duration, err error) {
	return q.AcknowledgeWith(ctx, &multiraftv1.AcknowledgeRequest{Group: queue, Receipt: receipt, Action: action})
}

// AcknowledgeWith is like [Queues.Acknowledge], but can set a delay and the reason for a failure.
func (q Queues) AcknowledgeWith(
	ctx context.Context, req *multiraftv1.AcknowledgeRequest,
) (lock time.Duration, err error) {
	return q.acknowledge(ctx, req, nil)
}

// acknowledge takes the outcome of earlier attempts, which may be nil.
func (q Queues) acknowledge(
	ctx context.Context, req *multiraftv1.AcknowledgeRequest, earlier *callOutcome,
) (lock time.Duration, err error) {
	request := q.request("acknowledge a record of queue " + req.GetGroup())
	request.outcome = earlier
	resp, err := callRPCWith(ctx, q.rpc, request, multiraftv1.QueueServiceClient.Acknowledge, req)
	return time.Duration(resp.GetLockMs()) * time.Millisecond, err
}

func (q Queues) request(op string) unaryRequest {
	return unaryRequest{operationName: op, waitsForCluster: q.waitsForCluster}
}
