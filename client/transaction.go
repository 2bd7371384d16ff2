package client

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"time"

	"google.golang.org/grpc/codes"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/proto/trace"
)

// Tx is a transaction in progress. [Transactor.Do] passes a Tx to a callback, and the Tx is valid
// until that callback returns. It is safe for concurrent use.
type Tx struct {
	transactor *Transactor
	span       *trace.Span // nil unless the transaction is traced

	appendsInProgress sync.WaitGroup

	mu        sync.Mutex
	producers map[string]*Producer // the Producers that this transaction has used, by topic
	firstErr  error                // the first error that Append has returned
	// hasWrites is set once a write has been attempted. The transaction may then be open on the
	// coordinator.
	hasWrites      bool
	rejectsAppends bool // whether Append rejects further records
}

// Append adds a record to the transaction. Like [Producer.Append], it only buffers the record, and
// partition can be [AnyPartition]. There is no need to wait for the Ticket, which reports that the
// record is stored, not that it is committed.
//
// If Append returns an error or the record cannot be stored, the transaction is aborted, even if the
// caller ignores the error.
func (tx *Tx) Append(ctx context.Context, topic string, partition int, r Record) (Ticket, error) {
	p, err := tx.beginAppend(ctx, topic)
	if err != nil {
		return Ticket{}, err
	}
	defer tx.appendsInProgress.Done()

	ticket, err := p.Append(ctx, partition, r)
	tx.mu.Lock()
	defer tx.mu.Unlock()

	tx.firstErr = cmp.Or(tx.firstErr, err)
	tx.hasWrites = tx.hasWrites || err == nil
	return ticket, err
}

// TraceID returns the transaction's hexadecimal trace ID, or "" if Config.Tracer has not sampled it.
func (tx *Tx) TraceID() string { return tx.span.At().ID() }

// beginAppend returns the Producer for a topic. If it succeeds, the caller must call
// tx.appendsInProgress.Done.
func (tx *Tx) beginAppend(ctx context.Context, topic string) (*Producer, error) {
	tx.mu.Lock()
	defer tx.mu.Unlock()

	if tx.rejectsAppends {
		return nil, fmt.Errorf("append: the transaction has ended: %w", ErrClosed)
	}
	if tx.firstErr == nil && tx.producers[topic] == nil {
		tx.firstErr = tx.addProducer(ctx, topic)
	}
	if tx.firstErr != nil {
		return nil, tx.firstErr
	}

	tx.appendsInProgress.Add(1)
	return tx.producers[topic], nil
}

// addProducer prepares a topic's Producer for this transaction. The Transactor reuses its Producers
// across transactions, so that they keep their open streams and known partition leaders.
func (tx *Tx) addProducer(ctx context.Context, topic string) error {
	t := tx.transactor
	p := t.producers[topic]
	if p == nil {
		desc, err := t.client.Describe(ctx, topic, false)
		if err != nil {
			return err
		}
		p = newProducer(t.client, t.cfg.Producer.withDefaults(), desc, recordbatch.None)
		p.transactionalID = t.id
		p.startGoroutines()
		t.producers[topic] = p
	}

	p.beginTransaction(
		recordbatch.Producer{ID: t.producerIDAndEpoch.GetProducerId(), Epoch: int16(t.producerIDAndEpoch.GetEpoch())},
		tx.span.At())
	tx.producers[topic] = p
	return nil
}

// finishWrites makes tx reject further appends, and waits for the Append calls in progress. It
// returns nil if tx can commit, and otherwise the error for which tx must be aborted.
//
// cause is an error that already requires an abort, or nil. If there is no such error, finishWrites
// also flushes the buffered records and adds the Consumers' offsets to the transaction.
func (tx *Tx) finishWrites(ctx context.Context, cause error) error {
	tx.mu.Lock()
	tx.rejectsAppends = true
	tx.mu.Unlock()

	tx.appendsInProgress.Wait()
	if err := cmp.Or(cause, tx.firstErr); err != nil {
		return err
	}

	for _, p := range tx.producers { // the order of topics does not matter
		p.startFlush()
	}

	for _, k := range tx.transactor.consumers {
		if err := tx.commitOffsets(ctx, k.member); err != nil {
			return err
		}
	}

	for _, p := range tx.producers { // the order of topics does not matter
		if err := p.Flush(ctx); err != nil {
			return lastAttemptError(err) // the abort discards any records that are still in flight
		}
	}
	return nil
}

// commitOffsets commits a Consumer's offsets as part of the transaction. The offsets cover all
// records that the Consumer has returned.
func (tx *Tx) commitOffsets(ctx context.Context, m *consumerGroupMember) error {
	offsets, epoch, ok := m.assignment.offsetsForTransaction()
	if !ok {
		return &Error{
			Op:     "commit offsets of consumer group " + m.groupName,
			Code:   codes.FailedPrecondition,
			Reason: ConsumerReplaced,
			Message: "this member has left or was removed from the consumer group since it received the " +
				"transaction's records",
		}
	}

	if len(offsets) == 0 {
		return nil
	}

	t := tx.transactor
	req := &multiraftv1.CommitTransactionOffsetsRequest{TransactionalId: t.id, Producer: t.producerIDAndEpoch,
		Commit: &multiraftv1.CommitOffsetsRequest{
			Group:       m.groupName,
			MemberId:    m.memberID,
			MemberEpoch: epoch,
			Offsets:     offsets,
		}}

	tx.hasWrites = true
	_, err := callRPC(ctx, &t.client.rpcClient,
		fmt.Sprintf("commit offsets of consumer group %s in transaction of %q", m.groupName, t.id),
		multiraftv1.TransactionServiceClient.CommitTransactionOffsets, req)
	return lastAttemptError(err) // the abort discards the offsets of an earlier attempt
}

// beginTransaction prepares an idle transactional Producer for the next transaction. It sets the
// producer ID and epoch, and the trace context.
func (p *Producer) beginTransaction(id recordbatch.Producer, parent trace.Context) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.transactionTrace = parent
	for _, q := range p.partitionQueues {
		q.renewProducerID(id)
	}
}

// discard stops a transactional Producer immediately. Its pending batches fail.
func (p *Producer) discard() {
	p.mu.Lock()
	p.closed = true
	for _, q := range p.partitionQueues {
		q.failAllBatches(ErrAborted)
		p.collectCompletedBatches(q, time.Now())
	}

	clear(p.inFlightBatches)
	p.mu.Unlock()

	p.cancel()
	p.wg.Wait()
}

// cannotContinueTransactionError returns the error for batches that could be sent only with a new
// producer ID. The producer ID cannot change in the middle of a transaction, so those batches must
// fail.
func cannotContinueTransactionError(partition uint32) error {
	return newClientSideAppendError(UnknownProducer, codes.FailedPrecondition,
		"the transaction cannot continue in partition %d: an earlier batch has failed, or the partition has expired "+
			"the producer's state", partition)
}
