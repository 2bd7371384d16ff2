package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	clientsScenarioTopic   = "ordered"
	clientsTopicPartitions = 6
	clientsProducerCount   = 3
	clientsConsumerCount   = 2
	recordPaddingBytes     = 200
	// clientsProduceQuota is the produce quota, in bytes per second on each node. The producers try
	// to send several times as much.
	clientsProduceQuota = "100kB"
	// recordsBeforeSequenceRestart is how many records producer 0 writes to each partition before
	// it restarts its sequence numbers from 0. By then the broker no longer remembers the first
	// batch with sequence number 0. It therefore cannot mistake the new batch 0 for a duplicate.
	recordsBeforeSequenceRestart = 50
)

// runKafkaClientsScenario runs unmodified franz-go clients through leader transfers, node kills and
// a produce quota. The producers are idempotent, and the consumers have automatic offset reset
// disabled.
func runKafkaClientsScenario(ctx context.Context, st *scenarioEnv) (result string, err error) {
	c, addrs, err := st.newKafkaCluster()
	if err != nil {
		return "", err
	}
	defer c.close(&err)

	if err := c.start(ctx); err != nil {
		return "", err
	}
	if _, err := c.runMrctl(ctx, "topic", "create", clientsScenarioTopic,
		"--partitions", fmt.Sprint(clientsTopicPartitions), "--replicas", "3"); err != nil {
		return "", err
	}

	ctx, cancel := context.WithCancelCause(ctx)
	t := &kafkaWorkload{brokerAddrs: addrs}
	var producing, consuming sync.WaitGroup
	defer consuming.Wait()
	defer cancel(nil)

	for id := range clientsProducerCount {
		producing.Go(func() { cancelOnError(cancel, t.produce(ctx, id)) })
	}

	for id := range clientsConsumerCount {
		consuming.Go(func() { cancelOnError(cancel, t.consume(ctx, id)) })
	}

	for round := 0; round < st.nodeKillRounds && ctx.Err() == nil; round++ {
		cancelOnError(cancel, c.transferLeadersAndKillNode(ctx, round))
	}

	t.stopProducing.Store(true)
	producing.Wait()
	if err := waitUntil(ctx, "the consumers have every acknowledged record", t.allConsumed); err != nil ||
		ctx.Err() != nil {
		return "", errors.Join(context.Cause(ctx), err)
	}

	return fmt.Sprintf("%d records of %d idempotent producers, each read by %d consumers that may not reset: "+
		"0 lost, duplicated, reordered or skipped; "+
		"%d leader transfers, %d kills, %d rounds under a quota, %d sequence restarts",
		t.ackedRecords.Load(), clientsProducerCount, clientsConsumerCount, st.nodeKillRounds*clientsTopicPartitions,
		st.nodeKillRounds, (st.nodeKillRounds+1)/2, t.producerSequenceResets.Load()), nil
}

func cancelOnError(cancel context.CancelCauseFunc, err error) {
	if err != nil {
		cancel(err)
	}
}

// transferLeadersAndKillNode transfers every partition's leadership and then kills and restarts a
// node. In even-numbered rounds it also limits the producers with a quota.
func (c *cluster) transferLeadersAndKillNode(ctx context.Context, round int) error {
	if _, err := c.runMrctl(ctx, "user", "quota",
		"--all", "--append", []string{clientsProduceQuota, "1GB"}[round%2]); err != nil {
		return err
	}

	for p := range clientsTopicPartitions {
		leader, _, err := c.Leader(ctx, clientsScenarioTopic, p)
		if err != nil {
			return err
		}
		if _, err := c.runMrctl(ctx, "partition", "transfer-leader", clientsScenarioTopic, fmt.Sprint(p),
			"--to", fmt.Sprint(leader%3+1)); err != nil {
			return err
		}
	}

	victim := round%3 + 1
	logProgress("round %d: node %d is killed", round+1, victim)
	if _, err := c.Kill(victim); err != nil {
		return err
	}
	if err := errors.Join(sleepWithContext(ctx, nodeDowntime), c.Start(victim)); err != nil {
		return err
	}
	return errors.Join(c.waitHealthy(ctx), sleepWithContext(ctx, time.Second))
}

// kafkaWorkload runs the producers and consumers of the clients scenario, and counts their records.
// Each producer numbers its records in each partition from 0, so a consumer can detect a lost,
// duplicated or reordered record.
type kafkaWorkload struct {
	brokerAddrs                          []string
	stopProducing                        atomic.Bool
	ackedRecords, producerSequenceResets atomic.Int64
	consumedRecords                      [clientsConsumerCount]atomic.Int64
}

func (t *kafkaWorkload) allConsumed() (bool, error) {
	for i := range t.consumedRecords {
		if t.consumedRecords[i].Load() != t.ackedRecords.Load() {
			return false, nil
		}
	}
	return true, nil
}

func (t *kafkaWorkload) produce(ctx context.Context, id int) error {
	cl, err := kgo.NewClient(kgo.SeedBrokers(t.brokerAddrs...), kgo.DefaultProduceTopic(clientsScenarioTopic),
		kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.MaxBufferedRecords(1000))
	if err != nil {
		return err
	}
	defer cl.Close()

	first := kgo.AbortingFirstErrPromise(cl)
	for n := 0; !t.stopProducing.Load() && sleepWithContext(ctx, 5*time.Millisecond) == nil; n++ {
		for p := range int32(clientsTopicPartitions) {
			done := first.Promise()
			cl.Produce(ctx,
				&kgo.Record{
					Partition: p,
					Value:     fmt.Appendf(nil, "%d %d %s", id, n, strings.Repeat("x", recordPaddingBytes)),
				}, func(r *kgo.Record, err error) {
					if err == nil {
						t.ackedRecords.Add(1)
					}
					done(r, err)
				})
		}

		if id == 0 && cl.Flush(ctx) == nil && n%recordsBeforeSequenceRestart == recordsBeforeSequenceRestart-1 {
			cl.PurgeTopicsFromClient(clientsScenarioTopic)
			t.producerSequenceResets.Add(1)
		}
	}

	if err := first.Err(); err != nil {
		return fmt.Errorf("producer %d: %w", id, err)
	}
	return nil
}

func (t *kafkaWorkload) consume(ctx context.Context, id int) error {
	cl, err := kgo.NewClient(kgo.SeedBrokers(t.brokerAddrs...), kgo.ConsumeTopics(clientsScenarioTopic),
		kgo.ConsumeResetOffset(kgo.NoResetOffset().AtStart()))
	if err != nil {
		return err
	}
	defer cl.Close()

	var offsets [clientsTopicPartitions]int64
	var numbers [clientsTopicPartitions][clientsProducerCount]int
	for {
		fetches := cl.PollFetches(ctx)
		if ctx.Err() != nil {
			return nil
		}
		if err := fetches.Err(); err != nil {
			return fmt.Errorf("consumer %d: %w", id, err)
		}

		for r := range fetches.RecordsAll() {
			var producer, n int
			if _, err := fmt.Sscan(string(r.Value), &producer, &n); err != nil {
				return fmt.Errorf("consumer %d: partition %d, offset %d: %w", id, r.Partition, r.Offset, err)
			}

			if want := numbers[r.Partition][producer]; r.Offset != offsets[r.Partition] || n != want {
				return fmt.Errorf(
					"consumer %d: partition %d has record %d of producer %d at offset %d, want record %d at offset %d",
					id, r.Partition, n, producer, r.Offset, want, offsets[r.Partition])
			}

			offsets[r.Partition]++
			numbers[r.Partition][producer]++
			t.consumedRecords[id].Add(1)
		}
	}
}
