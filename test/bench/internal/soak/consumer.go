package soak

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/test/bench/internal/harness"
)

const (
	consumerGroup        = "soak"
	offsetCommitInterval = time.Second
	catchUpTimeMax       = time.Minute
	catchUpPollInterval  = 50 * time.Millisecond

	// These special timestamps make ListOffsets return the log start or log end offset.
	earliestTimestamp = -2
	latestTimestamp   = -1
)

// consumer tails a topic and checks each record.
type consumer struct {
	topic   *topic
	client  *kgo.Client
	checker sequenceChecker
}

// createConsumers creates a read_committed consumer and a member of a consumer group. It returns
// once the member has been assigned its partitions.
func (w *workload) createConsumers(ctx context.Context) (err error) {
	w.readCommittedConsumer, err = w.newConsumer(&w.ordersTopic, kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	if err != nil {
		return err
	}

	assigned := make(chan struct{})
	closeAssigned := sync.OnceFunc(func() { close(assigned) })
	w.groupConsumer, err = w.newConsumer(&w.eventsTopic, kgo.ConsumerGroup(consumerGroup),
		kgo.AutoCommitInterval(offsetCommitInterval),
		kgo.OnPartitionsAssigned(func(context.Context, *kgo.Client, map[string][]int32) { closeAssigned() }),
		kgo.AutoCommitCallback(func(
			_ *kgo.Client, _ *kmsg.OffsetCommitRequest, resp *kmsg.OffsetCommitResponse, err error,
		) {
			// Ignore context.Canceled: the client cancels a periodic offset commit when it makes
			// its final commit.
			if err := offsetCommitError(resp, err); err != nil && !errors.Is(err, context.Canceled) {
				w.fail(fmt.Errorf("committing offsets: %w", err))
			}
		}))
	if err != nil {
		return err
	}

	select {
	case <-assigned:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("joining the consumer group: %w", context.Cause(ctx))
	}
}

func offsetCommitError(resp *kmsg.OffsetCommitResponse, err error) error {
	if err != nil {
		return err
	}

	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			if err := kerr.ErrorForCode(p.ErrorCode); err != nil {
				return err
			}
		}
	}

	return nil
}

// newConsumer returns a consumer that fails if retention deletes records that it has not read.
func (w *workload) newConsumer(t *topic, opts ...kgo.Opt) (*consumer, error) {
	client, err := w.connect(append(opts, kgo.ConsumeTopics(t.name), kgo.ConsumeResetOffset(kgo.NoResetOffset()))...)
	return &consumer{topic: t, client: client, checker: newSequenceChecker(t.producerCount, t.partitionCount)}, err
}

// run consumes until ctx is done.
func (c *consumer) run(ctx context.Context) error {
	for {
		n, err := poll(ctx, c.client, c.checker.check)
		if err != nil && errors.Is(err, ctx.Err()) {
			return nil
		} else if err != nil {
			return fmt.Errorf("consuming topic %s: %w", c.topic.name, err)
		}
		c.topic.consumedCount.Add(int64(n))
	}
}

// poll waits for records, passes each to check, and returns their number.
func poll(ctx context.Context, client *kgo.Client, check func(*kgo.Record) error) (int, error) {
	fetches := client.PollFetches(ctx)
	for r := range fetches.RecordsAll() {
		if err := check(r); err != nil {
			return 0, fmt.Errorf("partition %d, offset %d: %w", r.Partition, r.Offset, err)
		}
	}
	return fetches.NumRecords(), fetches.Err()
}

// awaitConsumers waits until the consumers have no lag. The producers must have finished.
func (w *workload) awaitConsumers(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, catchUpTimeMax)
	defer cancel()

	for _, t := range []*topic{&w.eventsTopic, &w.ordersTopic} {
		for t.lag() > 0 {
			if err := harness.Sleep(ctx, catchUpPollInterval); err != nil {
				return fmt.Errorf("waiting for the last %d records of topic %s: %w", t.lag(), t.name, err)
			}
		}
	}

	return nil
}

// verifyFinalState checks three things against what the producers wrote: the records that the
// consumers read, the consumer group's committed offsets, and the contents of the compacted topic.
// The producers and consumers must have finished.
func (w *workload) verifyFinalState(ctx context.Context) (err error) {
	for _, p := range w.producers {
		for _, c := range []*consumer{w.groupConsumer, w.readCommittedConsumer} {
			if read := c.checker; c.topic == p.topic && !slices.Equal(read[p.index], p.nextSequences) {
				err = errors.Join(err,
					fmt.Errorf("producer %d wrote %v records to the partitions of topic %s, but the consumer read %v",
						p.index, p.nextSequences, p.topic.name, read[p.index]))
			}
		}
	}

	if commitErr := w.verifyCommittedOffsets(ctx); commitErr != nil {
		err = errors.Join(err, fmt.Errorf("verifying the committed offsets: %w", commitErr))
	}
	if keysErr := w.verifyKeys(ctx); keysErr != nil {
		err = errors.Join(err, fmt.Errorf("verifying topic %s: %w", w.stateTopic.name, keysErr))
	}
	return err
}

// verifyCommittedOffsets checks that the consumer group's last commit stores the log end offsets.
func (w *workload) verifyCommittedOffsets(ctx context.Context) error {
	if err := w.groupConsumer.client.CommitUncommittedOffsets(ctx); err != nil {
		return err
	}

	req := kmsg.NewPtrOffsetFetchRequest()
	req.Group = consumerGroup
	resp, err := req.RequestWith(ctx, w.admin)
	if err != nil {
		return err
	}
	if err := kerr.ErrorForCode(resp.ErrorCode); err != nil {
		return err
	}

	committed := make([]int64, w.eventsTopic.partitionCount)
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			committed[p.Partition] = p.Offset
		}
	}

	ends, err := w.listOffsets(ctx, &w.eventsTopic, latestTimestamp)
	if err == nil && !slices.Equal(committed, ends) {
		return fmt.Errorf("the consumer group has the offsets %v, but the partitions end at %v", committed, ends)
	}
	return err
}

// verifyKeys reads the whole compacted topic, and checks that every key has its last value.
func (w *workload) verifyKeys(ctx context.Context) error {
	ends, err := w.listOffsets(ctx, &w.stateTopic, latestTimestamp)
	if err != nil {
		return err
	}

	client, err := w.connect(kgo.ConsumeTopics(w.stateTopic.name))
	if err != nil {
		return err
	}

	versions := make(keyVersions, compactedKeyCount)
	// Compaction never removes a partition's last record, so this loop reaches every end offset.
	for positions := make([]int64, len(ends)); !slices.Equal(positions, ends); {
		_, err := poll(ctx, client, func(r *kgo.Record) error {
			positions[r.Partition] = r.Offset + 1
			return versions.add(r)
		})
		if err != nil {
			return err
		}
	}

	return versions.compare(w.keyedRecords.versions)
}

// listOffsets returns one offset for each partition of t. It is the log start offset if timestamp
// is earliestTimestamp, and the log end offset if timestamp is latestTimestamp.
func (w *workload) listOffsets(ctx context.Context, t *topic, timestamp int64) ([]int64, error) {
	req := kmsg.NewPtrListOffsetsRequest()
	req.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: t.name}}
	for i := range t.partitionCount {
		p := kmsg.NewListOffsetsRequestTopicPartition()
		p.Partition = int32(i)
		p.Timestamp = timestamp
		req.Topics[0].Partitions = append(req.Topics[0].Partitions, p)
	}

	offsets := make([]int64, t.partitionCount)
	err := harness.Retry(ctx, func() error {
		resp, err := req.RequestWith(ctx, w.admin)
		if err != nil {
			return err
		}

		for _, respTopic := range resp.Topics {
			for _, p := range respTopic.Partitions {
				if err := kerr.ErrorForCode(p.ErrorCode); err != nil {
					return err
				}
				offsets[p.Partition] = p.Offset
			}
		}

		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("listing the offsets of topic %s: %w", t.name, err)
	}
	return offsets, nil
}
