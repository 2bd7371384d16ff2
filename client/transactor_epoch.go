package client

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"
	"weak"

	"google.golang.org/grpc/codes"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// This file keeps a Transactor's producer epoch current.
//
// Only NewTransactor calls InitTransactions. Once a transactional ID has expired, the coordinator
// cannot distinguish its last owner from a fenced instance, and InitTransactions would
// give the ID to either. Every later epoch therefore comes from EndTransaction, which never creates
// or takes over an ID. An idle Transactor renews its epoch regularly, so its ID does not expire.

const (
	// epochRenewalInterval is below the 7 hours after which a crowded coordinator expires an ID.
	epochRenewalInterval = 6 * time.Hour
	// rejectedRenewalDelay is the wait after a node has rejected a background renewal.
	rejectedRenewalDelay = time.Minute
)

// initProducer takes over the transactional ID, and obtains the first producer ID and epoch.
func (t *Transactor) initProducer(ctx context.Context) error {
	req := &multiraftv1.InitTransactionsRequest{TransactionalId: t.id, TimeoutMs: int32(t.cfg.Timeout.Milliseconds())}
	resp, err := callRPC(ctx, &t.client.rpcClient, fmt.Sprintf("start transactional producer %q", t.id),
		multiraftv1.TransactionServiceClient.InitTransactions, req)
	if err == nil {
		t.setEpoch(resp.GetProducer(), resp.GetCoordinatorNodeId())
	}
	return err
}

func (t *Transactor) setEpoch(producer *multiraftv1.ProducerEpoch, coordinatorNodeID uint64) {
	t.producerIDAndEpoch = producer
	t.coordinatorNodeID = coordinatorNodeID
	t.renewEpochAt = time.Now().Add(epochRenewalInterval)
}

// endTransaction asks the coordinator to commit or abort the transaction of the current epoch, and
// moves to the next epoch. It stops t if t has lost the transactional ID.
func (t *Transactor) endTransaction(ctx context.Context, commit bool) error {
	t.renewEpochAt = time.Now()

	req := &multiraftv1.EndTransactionRequest{TransactionalId: t.id, Producer: t.producerIDAndEpoch, Commit: commit}
	request := unaryRequest{
		operationName:   fmt.Sprintf("end transaction of %q", t.id),
		preferredNodeID: t.coordinatorNodeID,
	}
	resp, err := callRPCWith(ctx, &t.client.rpcClient, request,
		multiraftv1.TransactionServiceClient.EndTransaction, req)
	if err == nil {
		t.setEpoch(resp.GetProducer(), resp.GetCoordinatorNodeId())
	}

	t.stopIfFenced(lastAttemptError(err))
	return err
}

// stopIfFenced makes all later calls of t fail if coordinatorErr shows that t has lost the
// transactional ID. Do not pass an error from a partition leader. A leader also returns
// ProducerFenced after a transaction has merely timed out, and t can recover from that.
func (t *Transactor) stopIfFenced(coordinatorErr error) {
	var message string
	switch {
	case errors.Is(coordinatorErr, ProducerFenced):
		message = "another producer has started with the same transactional ID, " +
			"or the cluster was recovered from a disaster"
	case errors.Is(coordinatorErr, UnknownTransactionalID):
		message = "the transactional ID has expired, or another producer has started with it"
	default:
		return
	}

	op := fmt.Sprintf("transaction of %q", t.id)
	t.terminalErr = &Error{Op: op, Code: codes.FailedPrecondition, Reason: ProducerFenced, Message: message}
}

// renewEpoch aborts the open transaction, if any, and moves to the next epoch. wasCommitted reports
// that the transaction of the old epoch had already committed. It can be true despite an error.
func (t *Transactor) renewEpoch(ctx context.Context) (wasCommitted bool, err error) {
	err = t.endTransaction(ctx, false)
	if !errors.Is(err, InvalidTransactionState) {
		return false, err
	}

	// Repeating the commit waits for the partitions, and returns the next epoch.
	return true, t.endTransaction(ctx, true)
}

// scheduleRenewal renews the epoch in the background whenever that is due, until stop is called.
//
// Renewal cannot wait for the next call to Do. A transaction that is still open stops the Consumers
// from returning records, and a program that receives no records may never call Do again.
func (t *Transactor) scheduleRenewal() (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	renewal := &epochRenewal{transactor: weak.Make(t)}
	if !time.Now().Before(t.renewEpochAt) {
		renewal.pinned = t
	}

	renewal.mu.Lock()
	defer renewal.mu.Unlock()

	renewal.timer = time.AfterFunc(time.Until(t.renewEpochAt), func() { renewal.run(ctx) })

	return func() {
		cancel()
		renewal.mu.Lock()
		defer renewal.mu.Unlock()
		renewal.timer.Stop()
	}
}

// epochRenewal uses a timer, so that an idle Transactor needs no goroutine.
type epochRenewal struct {
	// transactor is weak, so that the ID of a Transactor that is dropped without Close can expire.
	transactor weak.Pointer[Transactor]
	pinned     *Transactor // prevents garbage collection while a transaction may still be open
	mu         sync.Mutex  // held while run uses the Transactor
	timer      *time.Timer
}

func (r *epochRenewal) run(ctx context.Context) {
	r.mu.Lock()
	defer r.mu.Unlock()

	t := r.transactor.Value()
	if t == nil || ctx.Err() != nil {
		return
	}

	// After an error the renewal stays due, so the next Do repeats it and reports the error.
	_, err := t.renewEpoch(ctx)
	switch {
	case t.terminalErr != nil, errors.Is(err, ErrClosed):
	case err == nil:
		r.pinned = nil
		r.timer.Reset(epochRenewalInterval)
	case errors.Is(err, ErrUnreachable):
		r.timer.Reset(retryDelayMax)
	default:
		r.timer.Reset(rejectedRenewalDelay)
	}
}
