package backup

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/multiraftd/multiraftd/client"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

const (
	// transactionsMinClusterVersion is the first cluster version that supports transactions.
	transactionsMinClusterVersion = 8
	transactionPollInterval       = 100 * time.Millisecond
)

// awaitOpenTransactions waits until all currently open transactions have ended. It reads each
// partition's high watermark, and waits until the last stable offset has reached it.
//
// Call it after reading the committed offsets of the consumer groups. The offsets that a
// transaction commits can become visible before the records that it produced. Without the wait, the
// backup could hold those offsets without those records.
func (b *backupRun) awaitOpenTransactions(ctx context.Context, topics []*multiraftv1.TopicSummary) error {
	if b.clusterVersion < transactionsMinClusterVersion {
		return nil
	}
	b.progress.startPhase("reading end offsets", 0, 0)
	unstable := make([][]*multiraftv1.PartitionInfo, len(topics))
	err := forEachParallel(ctx, concurrentPartitionsMax, len(topics), func(ctx context.Context, i int) error {
		all, err := b.describePartitions(ctx, topics[i])
		for _, p := range all {
			if p.CommittedEnd() < p.GetHighWatermark() {
				unstable[i] = append(unstable[i], p)
			}
		}
		return err
	})
	if err != nil {
		return fmt.Errorf("backup: %w", err)
	}
	began := time.Now()
	for i, t := range topics {
		for _, p := range unstable[i] {
			if err := b.awaitLastStableOffset(ctx, t, p, began); err != nil {
				return fmt.Errorf("backup of %s/%d: %w", t.GetName(), p.GetPartition(), err)
			}
		}
	}
	return nil
}

// awaitLastStableOffset waits for a partition's open transactions to end. That is the case once the
// last stable offset reaches noted.HighWatermark, which the caller read earlier. The wait fails
// when time.Since(began) reaches Options.Timeout.
func (b *backupRun) awaitLastStableOffset(ctx context.Context, t *multiraftv1.TopicSummary, noted *multiraftv1.PartitionInfo, began time.Time) error {
	b.progress.startPhase(fmt.Sprintf("waiting for an open transaction in partition %s/%d", t.GetName(), noted.GetPartition()), 0, 1)
	for {
		isLastTry := b.options.Timeout > 0 && time.Since(began) >= b.options.Timeout
		now, err := b.describePartitions(ctx, t, noted.GetPartition())
		if err != nil || len(now) == 0 || now[0].CommittedEnd() >= noted.GetHighWatermark() {
			return err
		}
		if isLastTry {
			return fmt.Errorf("%w: the transaction that starts at offset %d did not end within %v; raise --timeout, or find the transaction with mrctl txn list",
				ErrOpenTransaction, now[0].CommittedEnd(), b.options.Timeout)
		}
		select {
		case <-time.After(transactionPollInterval):
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// describePartitions reads the current offsets of the given partitions from their leaders, or of
// all partitions if none is given. For a deleted topic it returns no partitions and no error. The
// backup notices the deletion later, when it copies the records.
func (b *backupRun) describePartitions(ctx context.Context, t *multiraftv1.TopicSummary, partitions ...uint32) ([]*multiraftv1.PartitionInfo, error) {
	callCtx, cancel := withTimeout(ctx, b.options.Timeout)
	defer cancel()
	desc, err := b.client.Describe(callCtx, t.GetName(), true, partitions...)
	b.progress.progressEventCount.Add(1)
	switch {
	case errors.Is(err, client.UnknownTopic) && b.isTopicDeleted(ctx, t.GetTopicId()):
		return nil, nil
	case err != nil || desc.GetTopicId() != t.GetTopicId():
		return nil, err
	}
	return desc.GetPartitions(), nil
}
