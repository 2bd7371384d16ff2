package transactions

import (
	"context"
	"fmt"
	"math"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/multiraftd/multiraftd/test/bench/internal/harness"
)

const (
	latencyRecordBytes = 100
	raftEntriesMetric  = "multiraft_replica_entries_proposed_total"
)

// txnProtocolOptions holds the client options that select version 1 (index 0) or version 2 (index
// 1) of Kafka's transaction protocol. Version 1 is forced by limiting the client to the request
// versions of Kafka 3.7, which predates version 2.
var txnProtocolOptions = [2][]kgo.Opt{{kgo.MaxVersions(kversion.V3_7_0())}, nil}

// latencySample is the result of one run of back-to-back transactions.
type latencySample struct {
	transactionsPerSecond    float64
	transactionP50Millis     float64
	visibilityDelayP50Millis float64 // from sending EndTxn until a consumer has the record
	// requestsPerTransaction and raftEntriesPerTransaction are averages per transaction.
	// raftEntriesPerTransaction is NaN for Apache Kafka.
	requestsPerTransaction, raftEntriesPerTransaction float64
}

func measureLatency(ctx context.Context, o *options, clusters []*cluster, r *report) error {
	for _, c := range clusters {
		warmup := o.warmup
		if c.Nodes != nil {
			// The cluster is multiraftd, which needs less warm-up than Apache Kafka with its JIT
			// compiler.
			warmup /= 3
		}

		c.Logf("warming up")
		for i := range latencyTopicPartitions * len(txnProtocolOptions) {
			if _, err := c.runSequentialTransactions(ctx, i%2, int32(i/2), warmup/6); err != nil {
				return c.wrapWithSystemName(err)
			}
		}
	}

	for protocol := range txnProtocolOptions {
		err := harness.RunInRotatingOrder(o.rounds, len(clusters), func(round, i int) error {
			c := clusters[i]
			// Latency depends on whether the partition's leader is on the same server as the
			// transaction coordinator. Rotate over the three partitions, so that this is the case
			// in a third of the rounds.
			s, err := c.runSequentialTransactions(ctx, protocol, int32(round%latencyTopicPartitions), o.duration)
			if err != nil {
				return c.wrapWithSystemName(err)
			}

			c.Logf("round %d, protocol version %d: %.0f transactions/s, visible after %.1f ms",
				round+1, protocol+1, s.transactionsPerSecond, s.visibilityDelayP50Millis)
			r.resultsFor(c.Name).latencyByProtocol[protocol] = append(r.resultsFor(c.Name).latencyByProtocol[protocol],
				s)
			return nil
		})
		if err != nil {
			return err
		}
	}

	for _, c := range clusters {
		err := c.saveCPUProfiles(ctx, o, latencyBenchmark, func(d time.Duration) error {
			_, err := c.runSequentialTransactions(ctx, 1, 0, d)
			return err
		})
		if err != nil {
			return c.wrapWithSystemName(err)
		}
	}

	return nil
}

// requestCounter counts a producer's requests that belong to transactions, including retries.
type requestCounter struct{ atomic.Int64 }

// OnBrokerWrite implements kgo.HookBrokerWrite.
func (c *requestCounter) OnBrokerWrite(_ kgo.BrokerMetadata, key int16, _ int, _, _ time.Duration, _ error) {
	if k := kmsg.Key(key); k == kmsg.AddPartitionsToTxn || k == kmsg.Produce || k == kmsg.EndTxn {
		c.Add(1)
	}
}

// runSequentialTransactions commits one-record transactions, one after another, for the duration d,
// while a consumer reads them.
func (c *cluster) runSequentialTransactions(
	ctx context.Context, protocol int, partition int32, d time.Duration,
) (s latencySample, err error) {
	ctx, cancel := context.WithTimeout(ctx, d+measurementTimeoutMargin)
	defer cancel()

	var requests requestCounter
	producer, err := c.newProducer(ctx, latencyTopic, append(
		[]kgo.Opt{kgo.TransactionalID(latencyBenchmark), kgo.WithHooks(&requests)}, txnProtocolOptions[protocol]...)...)
	if err != nil {
		return s, err
	}
	defer producer.Close()

	// The first transaction opens the connections, and is not measured.
	first := &kgo.Record{Partition: partition, Value: make([]byte, latencyRecordBytes)}
	if _, err := commitRecords(ctx, producer, first); err != nil {
		return s, err
	}

	if _, epoch, err := producer.ProducerID(ctx); err != nil || (epoch != first.ProducerEpoch) != (protocol == 1) {
		return s, fmt.Errorf(
			"the producer does not use protocol version %d: a commit led from epoch %d to %d (error: %v)",
			protocol+1, first.ProducerEpoch, epoch, err)
	}

	consumer, err := c.newConsumer([]*kgo.Record{first})
	if err != nil {
		return s, err
	}
	defer consumer.Close()

	if err := awaitRecords(ctx, consumer, 1); err != nil {
		return s, err
	}

	before, err := c.Metrics(ctx)
	if err != nil {
		return s, err
	}

	requests.Store(0)
	s, count, err := timeTransactions(ctx, producer, consumer, partition, d)
	if err != nil {
		return s, err
	}

	after, err := c.Metrics(ctx)
	s.requestsPerTransaction = float64(requests.Load()) / count
	s.raftEntriesPerTransaction = (after[raftEntriesMetric] - before[raftEntriesMetric]) / count
	if c.Nodes == nil {
		s.raftEntriesPerTransaction = math.NaN()
	}
	return s, err
}

// timeTransactions commits one-record transactions for the duration d. It returns their rate and
// median latencies in s, and their number in count.
func timeTransactions(
	ctx context.Context, producer, consumer *kgo.Client, partition int32, d time.Duration,
) (s latencySample, count float64, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	var visibleAt, endSentAt []time.Time
	consumed := make(chan error, 1)
	go func() {
		for isLast := false; !isLast; {
			fetches := consumer.PollFetches(ctx)
			if err := fetches.Err(); err != nil {
				consumed <- fmt.Errorf("waiting for committed records: %w", err)
				return
			}

			for r := range fetches.RecordsAll() {
				visibleAt = append(visibleAt, time.Now())
				isLast = r.Key != nil
			}
		}
		consumed <- nil
	}()

	var millis []float64
	start := time.Now()
	for isLast := false; !isLast; {
		began := time.Now()
		r := &kgo.Record{Partition: partition, Value: make([]byte, latencyRecordBytes)}
		isLast = began.Sub(start) >= d
		if isLast {
			r.Key = []byte("last")
		}

		endSent, err := commitRecords(ctx, producer, r)
		if err != nil {
			return s, 0, err
		}

		millis = append(millis, time.Since(began).Seconds()*1000)
		endSentAt = append(endSentAt, endSent)
	}

	count = float64(len(millis))
	s.transactionsPerSecond = count / time.Since(start).Seconds()
	s.transactionP50Millis = harness.Median(millis)
	if err := <-consumed; err != nil {
		return s, 0, err
	}
	if len(visibleAt) != len(endSentAt) {
		return s, 0, fmt.Errorf("%d records were committed, but %d were read", len(endSentAt), len(visibleAt))
	}

	for i := range millis {
		millis[i] = visibleAt[i].Sub(endSentAt[i]).Seconds() * 1000
	}

	s.visibilityDelayP50Millis = harness.Median(millis)
	return s, count, nil
}
