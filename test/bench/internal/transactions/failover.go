package transactions

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// measureFailover kills the transaction coordinator after a commit, and measures how soon the
// transaction becomes visible. It must be the last measurement on a cluster, because it does not
// restart a killed Apache Kafka broker.
func (c *cluster) measureFailover(ctx context.Context, o *options, r *systemResults) error {
	for kill := 1; ; kill++ {
		victim, elapsed, err := c.killCoordinatorAfterCommit(ctx, fmt.Sprint(failoverBenchmark, kill))
		if err != nil {
			return err
		}

		c.Logf("the transaction was visible %.3f s after server %d was killed", elapsed.Seconds(), victim)
		r.failoverSeconds = append(r.failoverSeconds, elapsed.Seconds())
		if c.Nodes == nil || kill == o.coordinatorKillCount {
			return nil
		}
		if err := c.Nodes.Start(victim); err != nil {
			return err
		}
		if err := c.WaitHealthy(ctx); err != nil {
			return err
		}
	}
}

// killCoordinatorAfterCommit commits a transaction with one record in each partition of
// manyPartitionTopic. As soon as EndTxn returns, it kills the server that is the transaction
// coordinator. At that moment the commit is decided, but the transaction markers are still being
// written. It returns the killed server and the time until a consumer has received all the records.
func (c *cluster) killCoordinatorAfterCommit(
	ctx context.Context, transactionalID string,
) (victim int, elapsed time.Duration, err error) {
	ctx, cancel := context.WithTimeout(ctx, measurementTimeoutMargin)
	defer cancel()

	producer, err := c.newProducer(ctx, manyPartitionTopic, kgo.TransactionalID(transactionalID))
	if err != nil {
		return 0, 0, err
	}
	defer producer.Close()

	// Commit a warm-up transaction, which opens all connections. The consumer then starts reading
	// at the records of this transaction.
	first := newRecordForEachPartition()
	if _, err := commitRecords(ctx, producer, first...); err != nil {
		return 0, 0, err
	}

	consumer, err := c.newConsumer(first)
	if err != nil {
		return 0, 0, err
	}
	defer consumer.Close()

	if err := awaitRecords(ctx, consumer, manyPartitionCount); err != nil {
		return 0, 0, err
	}

	victim, err = findCoordinator(ctx, producer, transactionalID)
	if err != nil {
		return 0, 0, fmt.Errorf("finding the coordinator: %w", err)
	}
	if _, err := commitRecords(ctx, producer, newRecordForEachPartition()...); err != nil {
		return 0, 0, err
	}

	start := time.Now()
	killed := make(chan error, 1)

	// c.Kill blocks until the process exits, so call it in a goroutine and keep polling the
	// consumer. The consumer sends its next fetch only after a poll, so a late poll would inflate
	// the measured time.
	go func() { killed <- c.Kill(victim) }()
	err = awaitRecords(ctx, consumer, manyPartitionCount)
	elapsed = time.Since(start)
	return victim, elapsed, errors.Join(err, <-killed)
}

func newRecordForEachPartition() (records []*kgo.Record) {
	for p := range int32(manyPartitionCount) {
		records = append(records, &kgo.Record{Partition: p, Value: make([]byte, latencyRecordBytes)})
	}
	return records
}

// findCoordinator returns the broker ID of a transactional ID's coordinator.
func findCoordinator(ctx context.Context, client *kgo.Client, transactionalID string) (int, error) {
	req := kmsg.NewPtrFindCoordinatorRequest()
	req.CoordinatorType = 1
	req.CoordinatorKeys = []string{transactionalID}
	resp, err := req.RequestWith(ctx, client)
	if err != nil {
		return 0, err
	}
	return int(resp.Coordinators[0].NodeID), kerr.ErrorForCode(resp.Coordinators[0].ErrorCode)
}
