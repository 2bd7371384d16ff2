package client

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/multiraftd/multiraftd/internal/async"
	"github.com/multiraftd/multiraftd/internal/queuecontrol"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// renewalsPerLock is how often a lock is renewed within its duration, so one renewal may fail.
const renewalsPerLock = 3

// process runs the handler for a record, and acknowledges the result.
func (w *worker) process(d *delivery, lock time.Duration) {
	job := newJob(d.record)
	req := &multiraftv1.AcknowledgeRequest{
		Group:  w.queue,
		Action: multiraftv1.AcknowledgeAction_ACKNOWLEDGE_ACTION_RETURN,
	}
	if w.active.Err() == nil {
		renewing, stopRenewing := context.WithCancel(w.acknowledging)
		var renewer sync.WaitGroup
		renewer.Go(func() { w.renewLock(renewing, d, job, lock) })

		w.fillAcknowledgement(req, job, w.callHandler(job))
		stopRenewing()
		renewer.Wait()
	}

	w.untrack(d)
	req.Receipt = w.latestReceipt(d)
	err := w.acknowledger.acknowledge(w.acknowledging, d.key.jobPartition, req)
	switch {
	case err == nil:
	case isRetryRejected(err, InvalidReceipt):
		// Either an earlier attempt used the receipt, or the queue delivers the record again.
	case errors.Is(err, InvalidReceipt), errors.Is(lastAttemptError(err), UnknownTopic):
		w.logger.Warn("multiraftd: a job's result was not stored", "job", job.String(), "because", err)
	default:
		w.fail(fmt.Errorf("job %v may run again: %w", job, err))
	}
}

// newJob copies the record, because the handler may modify it while worker.track reads the
// original.
func newJob(r *multiraftv1.QueueRecord) Job {
	record := proto.CloneOf(r.GetRecord())
	job := Job{Topic: r.GetTopic(), Partition: r.GetPartition(), Attempt: int(r.GetAttempt())}
	job.Record = Record{
		Key:             record.GetKey(),
		Value:           record.GetValue(),
		TimestampMillis: record.GetTimestampMs(),
		Offset:          r.GetOffset(),
	}

	for _, h := range record.GetHeaders() {
		job.Headers = append(job.Headers, Header{Key: h.GetKey(), Value: h.GetValue()})
	}
	return job
}

// callHandler returns the handler's result, or an error if the handler panics or hangs.
func (w *worker) callHandler(job Job) error {
	ctx, cancel := context.WithCancel(w.handling)
	defer cancel()
	if w.cfg.JobTimeout > 0 {
		ctx, cancel = context.WithTimeout(ctx, w.cfg.JobTimeout)
		defer cancel()
	}

	result := make(chan error, 1)
	go func() {
		err := errors.New("the handler called runtime.Goexit")
		defer func() {
			if p := recover(); p != nil {
				err = fmt.Errorf("the handler panicked: %v\n%s", p, debug.Stack())
			}
			result <- err
		}()

		err = w.handler(ctx, job)
	}()

	waiting, stopWaiting := outlive(ctx, handlerExitTimeout)
	defer stopWaiting()

	var err error
	select {
	case err = <-result:
	case <-waiting.Done():
		err = errors.New("the handler ignores the end of its context, and is still running")
	}

	if err != nil && errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return fmt.Errorf("the job timeout of %v expired: %w", w.cfg.JobTimeout, err)
	}
	return err
}

// fillAcknowledgement sets the fields for a handler's result, and counts consecutive failures.
func (w *worker) fillAcknowledgement(req *multiraftv1.AcknowledgeRequest, job Job, result error) {
	req.Action = w.chooseAction(job, result)
	switch req.GetAction() {
	case multiraftv1.AcknowledgeAction_ACKNOWLEDGE_ACTION_ACCEPT:
		if w.failures.end() {
			w.logger.Info("multiraftd: a job succeeded; the worker runs at full speed again", "queue", w.queue)
		}

	case multiraftv1.AcknowledgeAction_ACKNOWLEDGE_ACTION_REJECT:
		req.Reason = reasonOf(result)

	case multiraftv1.AcknowledgeAction_ACKNOWLEDGE_ACTION_RELEASE:
		req.Reason = reasonOf(result)
		req.DelayMs = chosenDelayMillis(result)
		if req.DelayMs == nil && w.cfg.FailurePauseMax > 0 && w.failures.addFailure() {
			w.logger.Warn("multiraftd: the worker slows down until a job succeeds", "queue", w.queue,
				"failures", queuecontrol.FailuresBeforeSlowdown)
		}
	}
}

// chooseAction returns the acknowledgement for a handler's result, and reports a failure.
func (w *worker) chooseAction(job Job, result error) multiraftv1.AcknowledgeAction {
	if result == nil {
		return multiraftv1.AcknowledgeAction_ACKNOWLEDGE_ACTION_ACCEPT
	}

	details := []any{"queue", w.queue, "job", job.String(), "attempt", job.Attempt, "because", result}
	switch {
	case errors.Is(result, ErrStopWork):
		w.fail(result)
		return multiraftv1.AcknowledgeAction_ACKNOWLEDGE_ACTION_RETURN
	case errors.Is(result, ErrRejectJob):
		w.logger.Warn("multiraftd: a job failed permanently", details...)
		return multiraftv1.AcknowledgeAction_ACKNOWLEDGE_ACTION_REJECT
	case w.active.Err() != nil:
		// The shutdown is the likely cause even before the handler's context ends. For example,
		// systemd signals all processes of a service.
		w.logger.Info("multiraftd: returning an unfinished job to the queue", details...)
		return multiraftv1.AcknowledgeAction_ACKNOWLEDGE_ACTION_RETURN
	}

	w.logger.Warn("multiraftd: a job failed", details...)
	return multiraftv1.AcknowledgeAction_ACKNOWLEDGE_ACTION_RELEASE
}

// renewLock renews a job's lock until ctx ends. A lost lock does not stop the handler, because the
// record can still be accepted.
func (w *worker) renewLock(ctx context.Context, d *delivery, job Job, lock time.Duration) {
	var rejectedReceipt string
	for async.Sleep(ctx, max(lock/renewalsPerLock, retryDelayMin)) {
		receipt := w.latestReceipt(d)
		if receipt == rejectedReceipt {
			continue
		}

		renewed, err := w.queues.Acknowledge(ctx, w.queue, receipt,
			multiraftv1.AcknowledgeAction_ACKNOWLEDGE_ACTION_RENEW)
		if err == nil {
			lock = renewed
		} else if ctx.Err() == nil {
			rejectedReceipt = receipt
			w.logger.Warn("multiraftd: cannot renew a job's lock; the job continues, and may run twice",
				"job", job.String(), "because", err)
		}
	}
}
