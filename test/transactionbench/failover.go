package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// measureFailover must be a cluster's last part, because it does not restart a Kafka broker.
func (c *cluster) measureFailover(ctx context.Context, o *options, r *systemResults) error {
	for kill := 1; ; kill++ {
		victim, elapsed, err := c.killCoordinatorAfterCommit(ctx, fmt.Sprint(partFailover, kill))
		if err != nil {
			return err
		}
		c.Logf("the transaction was visible %.3f s after server %d was killed", elapsed.Seconds(), victim)
		r.failoverSeconds = append(r.failoverSeconds, elapsed.Seconds())
		if c.Nodes == nil || kill == o.kills {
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

// killCoordinatorAfterCommit commits a transaction with a record in each partition of the wide
// topic, and kills the coordinator's server as soon as EndTxn returns. At that time the result is
// decided, but the markers are still being written. It returns the time until a consumer has all
// the records.
func (c *cluster) killCoordinatorAfterCommit(ctx context.Context, transactionalID string) (victim int, elapsed time.Duration, err error) {
	ctx, cancel := context.WithTimeout(ctx, stallMax)
	defer cancel()
	producer, err := c.newProducer(ctx, wideTopic, kgo.TransactionalID(transactionalID))
	if err != nil {
		return 0, 0, err
	}
	defer producer.Close()
	// A first transaction provides the consumer's start offsets, and opens all connections.
	first := recordPerPartition()
	if _, err := commitRecords(ctx, producer, first...); err != nil {
		return 0, 0, err
	}
	consumer, err := c.newConsumer(first)
	if err != nil {
		return 0, 0, err
	}
	defer consumer.Close()
	if err := awaitRecords(ctx, consumer, widePartitions); err != nil {
		return 0, 0, err
	}
	if victim, err = findCoordinator(ctx, producer, transactionalID); err != nil {
		return 0, 0, fmt.Errorf("finding the coordinator: %w", err)
	}
	if _, err := commitRecords(ctx, producer, recordPerPartition()...); err != nil {
		return 0, 0, err
	}
	start, killed := time.Now(), make(chan error, 1)
	// A consumer fetches from a server again only after a poll, so polling must not wait for the
	// exit.
	go func() { killed <- c.Kill(victim) }()
	err = awaitRecords(ctx, consumer, widePartitions)
	elapsed = time.Since(start)
	return victim, elapsed, errors.Join(err, <-killed)
}

func recordPerPartition() (records []*kgo.Record) {
	for p := range int32(widePartitions) {
		records = append(records, &kgo.Record{Partition: p, Value: make([]byte, latencyRecordBytes)})
	}
	return records
}

// findCoordinator returns the broker ID of a transactional ID's coordinator.
func findCoordinator(ctx context.Context, client *kgo.Client, transactionalID string) (int, error) {
	req := kmsg.NewPtrFindCoordinatorRequest()
	req.CoordinatorType, req.CoordinatorKeys = 1, []string{transactionalID}
	resp, err := req.RequestWith(ctx, client)
	if err != nil {
		return 0, err
	}
	return int(resp.Coordinators[0].NodeID), kerr.ErrorForCode(resp.Coordinators[0].ErrorCode)
}
