package speed

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"strconv"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/multiraftd/multiraftd/test/bench/internal/cost"
	"github.com/multiraftd/multiraftd/test/bench/internal/harness"
)

const (
	numberedTopicMB    = 100
	numberedPartitions = 12
	numberedValueBytes = 1000
	numberedBatchBytes = 16 << 10
	// recordsPerFlush fills three batches in each partition. It is also the size of a transaction.
	recordsPerFlush = numberedPartitions * 3 * 15
	// abortInterval makes every fifth transaction abort.
	abortInterval = 5

	removedRecordsMetric = "multiraft_compaction_removed_records_total"
	passesDueMetric      = "multiraft_compaction_partitions_due"
	remoteBytesMetric    = "multiraft_remote_bytes"
	remoteBacklogMetric  = "multiraft_remote_backlog_bytes"
)

// specialTopicRow returns a row for one node. The node checks an idle partition for compaction once
// per ten election timeouts, so the row has a short timeout.
func specialTopicRow(name string, prepare func(context.Context, rowServer) (measureFunc, error)) consumerRow {
	config := harness.Config{Servers: 1, Flags: []string{"--election-timeout", "1s", "--remote-verify-after", "1s"}}
	return consumerRow{name: name, config: config, skipsKafka: true, prepare: prepare}
}

// compactedRow reads a topic in which compaction has removed every second record of each partition.
func compactedRow() consumerRow {
	return specialTopicRow("compacted", func(ctx context.Context, s rowServer) (measureFunc, error) {
		t := s.newNumberedTopic(2, func(n int) bool { return n/numberedPartitions%2 == 1 })
		t.key = func(n int) []byte { return strconv.AppendInt(nil, int64(n/numberedPartitions/2), 10) }
		if err := t.write(ctx, false, "cleanup.policy=compact"); err != nil {
			return nil, err
		}
		if err := s.alterTopic(ctx, s.topic, "--config", "max.compaction.lag.ms=1000"); err != nil {
			return nil, err
		}

		err := poll(ctx, "the compaction", func() (bool, error) {
			metrics, err := s.Metrics(ctx)
			return metrics[removedRecordsMetric] >= float64(t.records/2) && metrics[passesDueMetric] == 0, err
		})
		if err != nil {
			return nil, err
		}
		return t.open(ctx, cost.ReadOptions{AllowGaps: true})
	})
}

// transactionalRow reads a topic with aborted transactions, with read_committed.
func transactionalRow() consumerRow {
	return specialTopicRow("transactional", func(ctx context.Context, s rowServer) (measureFunc, error) {
		t := s.newNumberedTopic(abortInterval, func(n int) bool { return n/recordsPerFlush%abortInterval != 0 })
		if err := t.write(ctx, true); err != nil {
			return nil, err
		}
		return t.open(ctx, cost.ReadOptions{ReadCommitted: true, AllowGaps: true})
	})
}

// tieredRow reads from a bucket that is a local directory, so that the node limits the rate.
func tieredRow() consumerRow {
	row := specialTopicRow("tiered", func(ctx context.Context, s rowServer) (measureFunc, error) {
		// The topic is larger than the cache of remote records in any release.
		b, err := s.writeBacklog(ctx, storedTopic{batchKiB: 16, partitions: 12, megabytes: 400}, s.topic)
		if err != nil {
			return nil, err
		}
		if err := s.alterTopic(ctx, b.topic, "--local-retention", "1s", "--config", "segment.ms=1000"); err != nil {
			return nil, err
		}

		err = poll(ctx, "the upload", func() (bool, error) {
			metrics, err := s.Metrics(ctx)
			return metrics[remoteBytesMetric] >= float64(b.bytes) && metrics[remoteBacklogMetric] == 0, err
		})
		if err != nil {
			return nil, err
		}
		return s.openBacklog(ctx, b)
	})
	row.hasBucket = true
	return row
}

func (s rowServer) alterTopic(ctx context.Context, topic string, flags ...string) error {
	args := append([]string{"topic", "alter", topic}, flags...)
	if out, err := s.Nodes.MrctlCommand(ctx, args...).CombinedOutput(); err != nil {
		return fmt.Errorf("altering topic %s: %w: %s", topic, err, out)
	}
	return nil
}

// numberedTopic is a topic whose values start with the record's number. Record n is in partition
// n%numberedPartitions.
type numberedTopic struct {
	rowServer
	records   int
	key       func(n int) []byte
	isVisible func(n int) bool // whether a consumer must receive the record
}

// newNumberedTopic returns a topic whose number of flushes is a multiple of flushesPerCycle.
func (s rowServer) newNumberedTopic(flushesPerCycle int, isVisible func(n int) bool) numberedTopic {
	cycle := flushesPerCycle * recordsPerFlush
	return numberedTopic{
		rowServer: s,
		records:   cycle * s.count(numberedTopicMB, cycle*numberedValueBytes),
		key:       func(int) []byte { return nil },
		isVisible: isVisible,
	}
}

// write creates and fills the topic. It flushes manually, so that every build gets the same batches.
func (t numberedTopic) write(ctx context.Context, useTransactions bool, settings ...string) error {
	opts := []kgo.Opt{
		kgo.DefaultProduceTopic(t.topic), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ManualFlushing(),
		kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.ProducerBatchMaxBytes(numberedBatchBytes),
	}
	if useTransactions {
		opts = append(opts, kgo.TransactionalID(t.topic))
	}

	client, err := t.Connect(opts...)
	if err != nil {
		return err
	}
	defer client.Close()

	_, err = harness.CreateTopicWithReplicas(ctx, client, t.topic, numberedPartitions, 1, settings...)
	for first := 0; first < t.records && err == nil; first += recordsPerFlush {
		if useTransactions {
			err = client.BeginTransaction()
		}
		if err == nil {
			err = t.flushRecords(ctx, client, first)
		}
		if err == nil && useTransactions {
			err = client.EndTransaction(ctx, kgo.TransactionEndTry(t.isVisible(first)))
		}
	}
	if err != nil {
		return fmt.Errorf("writing topic %s: %w", t.topic, err)
	}
	return nil
}

func (t numberedTopic) flushRecords(ctx context.Context, client *kgo.Client, first int) error {
	produced := kgo.AbortingFirstErrPromise(client)
	for n := first; n < first+recordsPerFlush; n++ {
		record := &kgo.Record{
			Partition: int32(n % numberedPartitions), Key: t.key(n), Value: make([]byte, numberedValueBytes),
		}
		binary.BigEndian.PutUint64(record.Value, uint64(n))
		client.Produce(ctx, record, produced.Promise())
	}
	return errors.Join(client.Flush(ctx), produced.Err())
}

// open verifies the records with a full Kafka client, and then opens the topic for measurements.
func (t numberedTopic) open(ctx context.Context, o cost.ReadOptions) (measureFunc, error) {
	if err := t.verify(ctx); err != nil {
		return nil, fmt.Errorf("verifying topic %s: %w", t.topic, err)
	}
	return t.openBacklog(ctx, backlog{topic: t.topic, options: o})
}

// verify checks that a consumer receives exactly the visible records. The last record of each partition
// must be visible.
func (t numberedTopic) verify(ctx context.Context) error {
	client, err := t.Connect(kgo.ConsumeTopics(t.topic), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	if err != nil {
		return err
	}
	defer client.Close()

	ctx, cancel := context.WithTimeout(ctx, pollTimeout)
	defer cancel()

	missing := map[uint64]bool{}
	for n := range t.records {
		if t.isVisible(n) {
			missing[uint64(n)] = true
		}
	}

	for len(missing) > 0 {
		fetches := client.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return fmt.Errorf("%d records are missing: %w", len(missing), err)
		}

		for r := range fetches.RecordsAll() {
			if len(r.Value) != numberedValueBytes || !missing[binary.BigEndian.Uint64(r.Value)] {
				return fmt.Errorf("partition %d has an unexpected record at offset %d", r.Partition, r.Offset)
			}
			delete(missing, binary.BigEndian.Uint64(r.Value))
		}
	}
	return nil
}
