package backup

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/internal/async"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

const (
	transactionPollInterval = 100 * time.Millisecond

	// The transactional IDs only improve a warning, so their lookup is limited.
	describedTransactionsMax = 100
	transactionLookupTimeout = 5 * time.Second
)

// awaitOpenTransactions notes the high watermarks of the partitions with open transactions in
// b.unstablePartitions. It then waits until their last stable offsets have reached them, for at
// most Options.Timeout in total.
//
// Call it after reading the committed offsets of the consumer groups. All records that were
// committed with those offsets are then below the noted high watermarks.
func (b *backupRun) awaitOpenTransactions(ctx context.Context, topics []*multiraftv1.TopicSummary) error {
	err := b.noteUnstablePartitions(ctx, topics)
	if err != nil {
		return fmt.Errorf("backup: %w", err)
	}

	waitCtx, cancel := withTimeout(ctx, b.options.Timeout)
	defer cancel()

	for _, t := range topics {
		isStable, err := b.awaitStableTopic(ctx, t, waitCtx.Done())
		if err != nil {
			return fmt.Errorf("backup of %s: %w", t.GetName(), err)
		}
		if isStable {
			continue
		}

		err = b.lookUpTransactionalIDs(ctx, topics)
		if err != nil {
			b.addWarning("cannot look up the IDs of the open transactions: %v", err)
		}
		break
	}

	return context.Cause(ctx)
}

func (b *backupRun) noteUnstablePartitions(ctx context.Context, topics []*multiraftv1.TopicSummary) error {
	b.progress.startPhase("reading end offsets", 0, 0)
	partitions := make([][]*multiraftv1.PartitionInfo, len(topics))
	err := async.Try(ctx, concurrentPartitionsMax, len(topics), func(ctx context.Context, i int) (err error) {
		partitions[i], err = b.describePartitions(ctx, topics[i])
		return err
	})
	if err != nil {
		return err
	}

	b.unstablePartitions = map[topicPartition]BlockedPartition{}
	for i, t := range topics {
		if n := len(partitions[i]); n > 0 && n < int(t.GetPartitions()) {
			return fmt.Errorf("read the end offsets of topic %s: a node with stale metadata reported only %d of %d "+
				"partitions; run the backup again", t.GetName(), n, t.GetPartitions())
		}

		for _, p := range partitions[i] {
			if p.CommittedEnd() < p.GetHighWatermark() {
				noted := BlockedPartition{Topic: t.GetName(), TopicID: t.GetTopicId(), Partition: p.GetPartition(),
					HighWatermark: p.GetHighWatermark()}
				b.unstablePartitions[noted.key()] = noted
			}
		}
	}

	return nil
}

// awaitStableTopic waits until the last stable offsets of t have reached the noted high watermarks.
// It returns false if timeout is closed first.
func (b *backupRun) awaitStableTopic(
	ctx context.Context, t *multiraftv1.TopicSummary, timeout <-chan struct{},
) (bool, error) {
	var waiting []uint32
	for p := range t.GetPartitions() {
		if _, ok := b.unstablePartitions[topicPartition{t.GetTopicId(), p}]; ok {
			waiting = append(waiting, p)
		}
	}

	for len(waiting) > 0 {
		partitions, err := b.describePartitions(ctx, t, waiting...)
		if err != nil {
			return false, err
		}

		waiting = nil
		for _, p := range partitions {
			if p.CommittedEnd() < b.unstablePartitions[topicPartition{t.GetTopicId(), p.GetPartition()}].HighWatermark {
				waiting = append(waiting, p.GetPartition())
			}
		}

		if len(waiting) == 0 {
			break
		}

		phase := fmt.Sprintf("waiting for an open transaction in partition %s/%d", t.GetName(), waiting[0])
		b.progress.startPhase(phase, 0, len(waiting))
		select {
		case <-time.After(transactionPollInterval):
		case <-timeout:
			return false, nil
		}
	}

	return true, nil
}

// lookUpTransactionalIDs adds the IDs of the oldest open transactions to b.unstablePartitions.
func (b *backupRun) lookUpTransactionalIDs(ctx context.Context, topics []*multiraftv1.TopicSummary) error {
	ctx, cancel := context.WithTimeout(ctx, min(b.options.Timeout, transactionLookupTimeout))
	defer cancel()
	defer b.progress.progressEventCount.Add(1)

	list, err := b.client.ListTransactions(ctx, "", false)
	if err != nil {
		return err
	}

	topicIDs := map[string]uint64{}
	for _, t := range topics {
		topicIDs[t.GetName()] = t.GetTopicId()
	}

	open := list.GetTransactions()
	for _, transaction := range open[:min(len(open), describedTransactionsMax)] {
		desc, err := b.client.DescribeTransaction(ctx, transaction.GetTransactionalId())
		if err != nil {
			return err
		}

		for _, t := range desc.GetTopics() {
			for _, p := range t.GetPartitions() {
				if noted, ok := b.unstablePartitions[topicPartition{topicIDs[t.GetName()], p}]; ok {
					noted.TransactionalIDs = append(noted.TransactionalIDs, transaction.GetTransactionalId())
					b.unstablePartitions[noted.key()] = noted
				}
			}
		}
	}

	return nil
}

// describePartitions reads the current offsets of the given partitions from their leaders, or of
// all partitions if none is given. For a deleted topic it returns no partitions and no error. The
// backup notices the deletion later, when it copies the records.
func (b *backupRun) describePartitions(
	ctx context.Context, t *multiraftv1.TopicSummary, partitions ...uint32,
) ([]*multiraftv1.PartitionInfo, error) {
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
