package client

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"google.golang.org/grpc/metadata"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/proto/trace"
)

// abortTimeout limits the request to abort a transaction. That request continues even if the
// caller's context has ended.
const abortTimeout = 5 * time.Second

// TransactorConfig configures a [Transactor]. The zero value selects the defaults.
type TransactorConfig struct {
	// Timeout limits how long a transaction may stay open after its first write, like Kafka's
	// transaction.timeout.ms. The cluster then aborts it. If the program dies, readers wait this
	// long for its open transaction, unless a new Transactor with the same ID starts earlier. The
	// default is 1 minute.
	Timeout time.Duration
	// Producer configures the batching for each topic. BufferBytes applies per topic. OnAck reports
	// that a batch is stored, not that it is committed, and is called concurrently for different
	// topics. KeepOffsets must not be set.
	Producer ProducerConfig
}

// Validate returns an error that lists every invalid field, or nil.
func (c *TransactorConfig) Validate() error {
	errs := []error{c.Producer.Validate()}
	if c.Timeout != 0 && (c.Timeout < time.Millisecond || c.Timeout.Milliseconds() > math.MaxInt32) {
		errs = append(errs, fmt.Errorf(
			"client: TransactorConfig.Timeout is %v, but must be between 1 ms and the cluster's maximum", c.Timeout))
	}
	if c.Producer.KeepOffsets {
		errs = append(errs, errors.New("client: ProducerConfig.KeepOffsets cannot be used in transactions"))
	}
	return errors.Join(errs...)
}

// Transactor runs transactions under one transactional ID. A transaction appends records to any
// topics and commits the offsets of the Transactor's Consumers, all or nothing.
//
// A Transactor is safe for concurrent use, but runs one transaction at a time. To run transactions
// in parallel, use several Transactors with different IDs.
type Transactor struct {
	client *Client
	id     string
	cfg    TransactorConfig

	semaphore          chan struct{} // a lock (capacity 1) that guards the fields below
	producerIDAndEpoch *multiraftv1.ProducerEpoch
	// renewEpochAt is when renewEpoch must run next. It is in the past if the coordinator has not
	// confirmed the end of the last transaction, because producerIDAndEpoch may then be out of date.
	renewEpochAt      time.Time
	coordinatorNodeID uint64               // the node to try first for coordinator requests
	producers         map[string]*Producer // by topic
	consumers         []*Consumer
	terminalErr       error // set once the Transactor is fenced or closed
	// stopRenewal, unless it is nil, stops the background renewal of the epoch and waits for it.
	// Call it before using the fields above, because the renewal does not hold the semaphore.
	stopRenewal func()
}

// NewTransactor registers a producer with a transactional ID. That fences any earlier producer with
// the same ID, and aborts its open transaction. Give each instance of a program its own ID, and keep
// the ID across restarts. ctx limits only this call.
//
// Until it is closed or garbage collected, even an idle Transactor keeps the ID from expiring.
func (c *Client) NewTransactor(ctx context.Context, id string, cfg TransactorConfig) (*Transactor, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}

	setDefault(&cfg.Timeout, time.Minute)
	t := &Transactor{client: c, id: id, cfg: cfg, semaphore: make(chan struct{}, 1), producers: map[string]*Producer{}}
	if err := t.initProducer(ctx); err != nil {
		return nil, err
	}

	t.stopRenewal = t.scheduleRenewal()
	return t, nil
}

// NewConsumer is like [Client.NewConsumer], but the Consumer's offsets are committed only by
// [Transactor.Do]. Each transaction commits the offsets of all records that the Consumer has
// returned since the previous transaction ended, whether they were read before Do or inside it. If
// a transaction does not commit, the Consumer goes back to its committed offsets.
//
// The Consumer commits outside a transaction in one case: ConsumerConfig.From is End or a Time, and
// a partition has no committed offset. It then commits the offset at which it starts reading,
// before it returns a record from that partition.
//
// Once the Consumer has returned a record, a rebalance cannot move the record's partition until the
// transaction ends, or until ConsumerConfig.ReleaseTimeout has passed. Read from the Consumer and
// call Do in the same goroutine. Do not call NewConsumer inside Do.
func (t *Transactor) NewConsumer(
	ctx context.Context, group string, topics []string, cfg ConsumerConfig,
) (*Consumer, error) {
	if err := t.acquireSemaphore(ctx); err != nil {
		return nil, err
	}
	defer t.releaseSemaphore()

	if t.terminalErr != nil {
		return nil, t.terminalErr
	}

	k, err := newConsumer(ctx, t.client, group, topics, cfg, true)
	if err == nil {
		t.consumers = append(t.consumers, k)
	}
	return k, err
}

// Do runs fn in a transaction. It commits the transaction if fn returns nil and all appends have
// succeeded, and aborts it otherwise, also if fn panics. Do never calls fn again. The error is one
// of:
//
//   - nil: the transaction is committed, and all its partitions have stored that result. A read
//     that starts now includes its records, unless an older open transaction precedes them.
//   - [ErrAborted]: the transaction has not committed and never will. The error also wraps the
//     cause, such as the error of fn. The next transaction can follow.
//   - [ProducerFenced]: the transaction had no effect, because another producer has started with
//     the same ID, or the ID expired while the cluster was out of reach. All later calls fail too.
//   - [OutcomeUnknown]: the commit was requested, but ctx ended or a retry was rejected before
//     it was confirmed. The transaction takes effect completely or not at all. If it is still
//     open, the Transactor aborts it in the background, until Close.
//   - [ErrClosed]: the Transactor was closed before the call.
//
// Do waits while another transaction of t is running, so fn must not call the methods of t. If ctx
// has ended, Do takes up to 5 s more to abort.
func (t *Transactor) Do(ctx context.Context, fn func(tx *Tx) error) (err error) {
	if err := t.acquireSemaphore(ctx); err != nil {
		return &abortedError{t.id, err}
	}
	defer t.releaseSemaphore()

	if t.terminalErr != nil {
		return t.terminalErr
	}

	tx := t.newTx()
	// If fn panics, err keeps this value, so the deferred call aborts the transaction.
	err = errFunctionPanicked
	defer func() { err = t.commitOrAbort(ctx, tx, err) }()

	if !time.Now().Before(t.renewEpochAt) {
		if _, err := t.renewEpoch(tx.withTrace(ctx)); err != nil {
			return err
		}
	}
	return fn(tx)
}

var errFunctionPanicked = errors.New("the transaction's function did not return")

// commitOrAbort ends tx and returns the error that Do must return. It aborts tx if cause is not nil
// or a write fails, and commits tx otherwise.
func (t *Transactor) commitOrAbort(ctx context.Context, tx *Tx, cause error) (err error) {
	ctx = tx.withTrace(ctx)
	cause = tx.finishWrites(ctx, cause)
	if cause == nil && tx.hasWrites {
		cause, err = t.commit(ctx)
	}
	if cause != nil {
		err = t.abort(ctx, tx, cause)
	}

	for _, k := range t.consumers {
		k.member.endTransaction(err == nil)
	}

	t.consumers = slices.DeleteFunc(t.consumers, func(k *Consumer) bool { return k.isClosed.Load() })
	tx.span.Fail(err)
	tx.span.End()
	return err
}

// commit asks the coordinator to commit the transaction. Both results are nil on success. If the
// transaction definitely has not committed, abortCause holds the reason. If it may have committed,
// the second result is an OutcomeUnknown error.
func (t *Transactor) commit(ctx context.Context) (abortCause, unknown error) {
	if err := ctx.Err(); err != nil {
		return err, nil
	}

	err := t.endTransaction(ctx, true)
	switch {
	case err == nil:
		return nil, nil
	case errors.Is(err, InvalidTransactionState):
		// The transaction was aborted. It cannot have been committed by an earlier attempt, because
		// the coordinator reports success for a repeated commit.
		return fmt.Errorf("the transaction has timed out or was aborted by an operator: %w", err), nil
	case errors.Is(err, OutcomeUnknown):
		return nil, t.unconfirmedCommitError(err)
	}

	return err, nil
}

func (t *Transactor) unconfirmedCommitError(cause error) error {
	op := fmt.Sprintf("commit transaction of %q", t.id)
	return newUnknownOutcome(op, "the transaction may or may not have committed", lastAttemptError(cause))
}

// abort aborts tx because of cause, and returns the result of Do. No commit request may be pending,
// so tx cannot commit even if the coordinator is unreachable. The background renewal of the epoch
// then keeps trying to abort it.
func (t *Transactor) abort(ctx context.Context, tx *Tx, cause error) error {
	// Do not reuse these Producers. After a failed transaction they may have gaps in their sequence
	// numbers, or belong to deleted topics.
	t.discardProducers(tx.producers)

	if tx.hasWrites && t.terminalErr == nil {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), abortTimeout)
		defer cancel()

		// The coordinator's record of a commit overrides the error that the commit request got.
		wasCommitted, err := t.renewEpoch(ctx)
		switch {
		case wasCommitted && err == nil:
			return nil
		case wasCommitted:
			return t.unconfirmedCommitError(err)
		case err == nil && errors.Is(cause, ProducerFenced):
			cause = fmt.Errorf("the transaction has timed out or was aborted by an operator: %w", cause)
		}
	}

	if t.terminalErr != nil {
		return t.terminalErr
	}
	return &abortedError{t.id, cause}
}

// discardProducers stops the given Producers without sending their remaining batches.
func (t *Transactor) discardProducers(byTopic map[string]*Producer) {
	for topic, p := range byTopic { // the order of topics does not matter
		p.discard()
		delete(t.producers, topic)
	}
}

// acquireSemaphore takes t.semaphore, waiting until it is free or ctx ends. A free semaphore is
// taken even if ctx has already ended. That lets Do abort the transaction properly, which moves the
// Consumers back to their committed offsets.
func (t *Transactor) acquireSemaphore(ctx context.Context) error {
	select {
	case t.semaphore <- struct{}{}:
	default:
		select {
		case t.semaphore <- struct{}{}:
		case <-ctx.Done():
			return ctx.Err()
		}
	}

	if t.stopRenewal != nil {
		t.stopRenewal()
		t.stopRenewal = nil
	}
	return nil
}

// releaseSemaphore frees t.semaphore, and schedules the background renewal of the epoch.
func (t *Transactor) releaseSemaphore() {
	if t.terminalErr == nil {
		t.stopRenewal = t.scheduleRenewal()
	}
	<-t.semaphore
}

// Close waits for the running transaction, if any, and stops the Transactor's goroutines. It does
// not close the Transactor's Consumers.
func (t *Transactor) Close() {
	_ = t.acquireSemaphore(context.Background()) // cannot fail, because this context never ends
	defer t.releaseSemaphore()
	t.discardProducers(t.producers)
	t.terminalErr = fmt.Errorf("transaction of %q: %w", t.id, ErrClosed)
}

func (t *Transactor) newTx() *Tx {
	tx := &Tx{transactor: t, producers: map[string]*Producer{}}
	if tracer := t.client.cfg.Tracer; tracer != nil {
		tx.span = tracer.Start(trace.SpanClientTransaction, trace.Context{}).As(trace.Client).
			Set(trace.Text(trace.AttrTransactionalID, t.id))
	}
	return tx
}

// withTrace returns a context whose RPCs belong to the transaction's trace, if it is sampled.
func (tx *Tx) withTrace(ctx context.Context) context.Context {
	if tx.span == nil {
		return ctx
	}
	return metadata.AppendToOutgoingContext(ctx, traceparentKey, tx.span.At().Traceparent())
}

// abortedError is the error that Transactor.Do returns for an aborted transaction.
type abortedError struct {
	transactionalID string
	cause           error
}

func (e *abortedError) Error() string {
	return fmt.Sprintf("transaction of %q was aborted: %v", e.transactionalID, e.cause)
}

// Is matches ErrAborted and the errors that e.cause matches, except OutcomeUnknown and
// ProducerFenced. Callers of [Transactor.Do] must be able to distinguish those two results from an
// abort. For example, the cause may be an append with an unknown outcome, but the aborted
// transaction certainly has no effect.
func (e *abortedError) Is(target error) bool {
	return target == ErrAborted ||
		target != error(OutcomeUnknown) && target != error(ProducerFenced) && errors.Is(e.cause, target)
}

// As lets errors.As match the error that caused the abort.
func (e *abortedError) As(target any) bool { return errors.As(e.cause, target) }
