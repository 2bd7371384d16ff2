package client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"sync/atomic"
	"time"
)

// ConsumerConfig configures a [Consumer]. The zero value selects the defaults.
type ConsumerConfig struct {
	// From is where to start in a partition that has no committed offset, like Kafka's
	// auto.offset.reset. It must be [Start] (the default), [End] or a [Time]. With End, the
	// consumer group skips all records that exist when it first reads the partition.
	From Position
	// ToEnd makes the Consumer stop at the end offsets that the partitions had when it joined. Next
	// returns io.EOF once every partition is either read to that offset or assigned to another
	// member. On a compacted topic, the cluster can extend the read past that offset; see
	// [ReadConfig.To]. By default the Consumer waits for new records.
	ToEnd bool
	// RetryTimeout fails the Consumer when one of its partitions cannot be read from any node for
	// this long. With the default of 0, the Consumer retries indefinitely.
	RetryTimeout time.Duration
	// ReleaseTimeout limits how long a rebalance waits for the program to finish the current
	// record, if that record's partition is moving to another member. After the timeout, this
	// Consumer is removed from the consumer group, and the other member receives the record again.
	// The default is 1 minute.
	ReleaseTimeout time.Duration
}

// Consumed is a record together with its topic and partition.
type Consumed struct {
	Topic     string
	Partition uint32
	Record
}

// Consumer reads topics as a member of a consumer group, starting at the committed offsets. The
// other members can be Consumers or Kafka clients. A Consumer returns one record at a time, in
// offset order within each partition.
//
// Delivery is at least once. A record counts as processed when the program requests the next record
// or calls Commit. The Consumer commits the offsets of processed records about once a second,
// before it gives up a partition in a rebalance, and in Close. The record that was being processed
// when the program exited is therefore redelivered. After a crash, all records since the last
// commit are redelivered.
//
// A Consumer omits the records of open and aborted transactions. If an open transaction has committed
// an offset for a newly assigned partition, the Consumer reads that partition only after the
// transaction has ended.
//
// A Consumer survives node failures and outages of the whole cluster. If its session times out, the
// coordinator reassigns its partitions. The Consumer then rejoins and logs a warning to
// Config.Logger, and the next Commit returns [ConsumerReplaced] if records will be redelivered.
//
// A Consumer is not safe for concurrent use. To process partitions in parallel, use several
// Consumers.
type Consumer struct {
	member          *consumerGroupMember
	currentBatch    fetchResult
	bufferedRecords []Record // records of currentBatch that Next has not returned yet
	isClosed        atomic.Bool
}

// NewConsumer joins a consumer group and subscribes to topics. The consumer group is created if it
// does not exist. ctx limits only this call. Close the Consumer before closing the Client.
func (c *Client) NewConsumer(
	ctx context.Context, group string, topics []string, cfg ConsumerConfig,
) (*Consumer, error) {
	return newConsumer(ctx, c, group, topics, cfg, false)
}

// newConsumer joins a consumer group. isTransactional is true for the Consumer of a Transactor.
func newConsumer(
	ctx context.Context, c *Client, group string, topics []string, cfg ConsumerConfig, isTransactional bool,
) (*Consumer, error) {
	if len(topics) == 0 || cfg.From.kind == positionOffset {
		return nil, errors.New("client: NewConsumer requires at least one topic and a start position " +
			"(ConsumerConfig.From) of Start, End or a Time, not an Offset")
	}

	setDefault(&cfg.ReleaseTimeout, time.Minute)
	m := newConsumerGroupMember(c, group, topics, cfg, isTransactional)
	interval, err := m.join(ctx)
	if err != nil {
		return nil, m.abortJoin(err)
	}

	m.wg.Go(func() { m.run(interval) })
	return &Consumer{member: m}, nil
}

// Next marks the previous record as processed and returns the next record. Errors are permanent,
// except for an error from ctx. Next returns io.EOF only if ConsumerConfig.ToEnd is set.
func (k *Consumer) Next(ctx context.Context) (Consumed, error) {
	if k.member.assignment.markRecordProcessed() {
		k.member.requestHeartbeat()
	}

	for {
		if err := ctx.Err(); err != nil {
			return Consumed{}, err
		}
		if r, ok := k.nextBufferedRecord(); ok {
			return r, nil
		}

		endOfRecords, _ := k.member.assignment.endOfRecordsState()
		select {
		case <-ctx.Done():
		case <-endOfRecords:
			return Consumed{}, io.EOF
		case <-k.member.ctx.Done():
			return Consumed{}, context.Cause(k.member.ctx)
		case k.currentBatch = <-k.member.fetcher.batches:
			k.decodeCurrentBatch()
		}
	}
}

// nextBufferedRecord returns the next record of the current batch. It returns false if none is left
// or the partition has been revoked.
func (k *Consumer) nextBufferedRecord() (Consumed, bool) {
	if len(k.bufferedRecords) == 0 {
		return Consumed{}, false
	}

	s := k.currentBatch.partition
	r := k.bufferedRecords[0]
	k.bufferedRecords = k.bufferedRecords[1:]
	if !k.member.assignment.markRecordInProgress(s, r.Offset+1) {
		k.bufferedRecords = nil
		return Consumed{}, false
	}
	return Consumed{s.topic, s.partition, r}, true
}

// decodeCurrentBatch decodes the records of the current batch. The fetcher may have sent an error
// instead of a batch. io.EOF marks the partition as fully read, and any other error fails the
// Consumer.
func (k *Consumer) decodeCurrentBatch() {
	s := k.currentBatch.partition
	err := k.currentBatch.err
	if err == nil && k.currentBatch.batch == nil {
		k.member.assignment.markGapProcessed(s, k.currentBatch.firstOffset)
	} else if err == nil {
		k.bufferedRecords, err = k.currentBatch.decodeRecords()
	}

	switch {
	case err == nil:
	case errors.Is(err, io.EOF):
		k.member.assignment.markReadToEnd(s, k.currentBatch.firstOffset)
		k.member.requestHeartbeat()
	default:
		k.member.cancel(fmt.Errorf("consumer group %s: %s/%d: %w", k.member.groupName, s.topic, s.partition, err))
	}
}

// All returns an iterator over the records. The iterator stops after it yields an error, including
// an error from ctx. A record counts as processed when the loop advances to the next one. If you
// break out of the loop, call Commit to mark the current record as processed.
func (k *Consumer) All(ctx context.Context) iter.Seq2[Consumed, error] {
	return func(yield func(Consumed, error) bool) {
		for {
			r, err := k.Next(ctx)
			if errors.Is(err, io.EOF) || !yield(r, err) || err != nil {
				return
			}
		}
	}
}

// Commit marks all records returned so far as processed, including the latest one, and waits until
// their offsets are committed. It returns [ConsumerReplaced] if this member was removed from the
// consumer group. In that case the records since the last confirmed commit may be redelivered to
// the members that now own their partitions. If ctx ends, the error matches [OutcomeUnknown].
// After that error or [ErrUnreachable], the Consumer keeps trying to commit the offsets.
//
// Commit fails for a Consumer from [Transactor.NewConsumer].
func (k *Consumer) Commit(ctx context.Context) error {
	if k.member.assignment.isTransactional {
		return errors.New("client: the Consumer belongs to a Transactor, so only Transactor.Do can commit its offsets")
	}

	k.member.assignment.markRecordProcessed()
	stored := make(chan error, 1)
	select {
	case k.member.commitRequests <- stored:
	case <-k.member.ctx.Done():
		return context.Cause(k.member.ctx)
	case <-ctx.Done():
		return k.member.pendingCommitError(ctx.Err())
	}

	select {
	case err := <-stored:
		return err
	case <-ctx.Done():
		return k.member.pendingCommitError(ctx.Err())
	}
}

// Close commits the offsets of processed records and leaves the consumer group, so that the other
// members take over immediately. Close takes at most 10 seconds. If it returns an error, some
// records may be redelivered. A Consumer from [Transactor.NewConsumer] commits nothing in Close.
func (k *Consumer) Close() error {
	defer k.isClosed.Store(true)
	k.member.cancel(ErrClosed)
	k.member.wg.Wait()
	return k.member.leave()
}
