package kafka_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/node"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/rot"
)

const (
	backlogPartitions = 5
	backlogFetchBytes = 300 << 10
)

// withBacklog runs a test on one node, whose topic has three fetches of records in each partition.
func withBacklog(t *testing.T, test func(*fetchTestTopic, *rot.KV)) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		kv := rot.Wrap(store.NewMem())
		c := startCluster(t, 1, func(cfg *node.Config) { cfg.KV = kv })
		f := c.createFetchTestTopic(t, "backlog", backlogPartitions)
		for i := range 45 * backlogPartitions {
			f.appendBatch(i%backlogPartitions, []int{100, 40_000 + i}[i%2])
		}

		f.awaitRecordsLeaveMemory(t)
		test(f, kv)
	})
}

func (f *fetchTestTopic) backlogRequest(version int16, offset int64, partitions ...int32) *kmsg.FetchRequest {
	req := f.request()
	req.Version = version
	for _, index := range partitions {
		p := partitionAtOffset(index, offset)
		p.PartitionMaxBytes = backlogFetchBytes
		req.Topics[0].Partitions = append(req.Topics[0].Partitions, p)
	}
	return req
}

func TestDeferredReadsEqualImmediateReads(t *testing.T) {
	withBacklog(t, func(f *fetchTestTopic, _ *rot.KV) {
		for version := int16(4); version <= 18; version++ {
			offset := int64(version-4) * 2
			all := f.fetchFrom(1, f.backlogRequest(version, offset, 0, 1, 2, 3, 4)).Topics[0].Partitions
			if len(all) != backlogPartitions {
				f.t.Fatalf("Fetch v%d has %d partitions, want %d", version, len(all), backlogPartitions)
			}

			for _, got := range all {
				want := f.fetchFrom(1, f.backlogRequest(version, offset, got.Partition)).Topics[0].Partitions[0]
				if len(want.RecordBatches) == 0 || !reflect.DeepEqual(got, want) {
					f.t.Errorf("Fetch v%d returns %d bytes of partition %d, and %d different ones if it is alone",
						version, len(got.RecordBatches), got.Partition, len(want.RecordBatches))
				}
			}
		}
	})
}

func TestCorruptDeferredReadEndsResponse(t *testing.T) {
	withBacklog(t, func(f *fetchTestTopic, kv *rot.KV) {
		topic, err := f.goClient.Describe(f.ctx, f.name, true)
		must(f.t, err)
		req := f.backlogRequest(12, 0, 0, 1, 2, 3, 4)
		conn := f.dial(f.Nodes[1].KafkaAddrs()[0])
		intact := conn.roundTrip(1, req)

		_, err = kv.CorruptMatchingValues(raftcore.GroupID(topic.GetPartitions()[3].GetGroupId()), rot.IsEntryKey)
		must(f.t, err)
		conn.send(kmsg.NewRequestFormatter(kmsg.FormatterClientID("test")).AppendRequest(nil, req, 1))
		size := conn.readSize()
		sent, err := io.ReadAll(conn)
		must(f.t, err)
		if len(sent) < 2*backlogFetchBytes || len(sent) >= int(size) || !bytes.HasPrefix(intact, sent) {
			f.t.Fatalf("the node sent %d of %d bytes, want the first three partitions", len(sent), size)
		}

		for _, p := range f.fetchFrom(1, req).Topics[0].Partitions {
			isCorrupt := p.Partition == 3
			if isCorrupt != (p.ErrorCode != 0) || isCorrupt != (len(p.RecordBatches) == 0) {
				f.t.Errorf("the next Fetch has the error %d and %d bytes for partition %d",
					p.ErrorCode, len(p.RecordBatches), p.Partition)
			}
		}
	})
}

func TestFailedDeferredReadPausesWholeTopic(t *testing.T) {
	withBacklog(t, func(f *fetchTestTopic, kv *rot.KV) {
		topic, err := f.goClient.Describe(f.ctx, f.name, true)
		must(f.t, err)
		for _, p := range topic.GetPartitions()[3:] {
			_, err = kv.CorruptMatchingValues(raftcore.GroupID(p.GetGroupId()), rot.IsEntryKey)
			must(f.t, err)
		}

		conn := f.dial(f.Nodes[1].KafkaAddrs()[0])
		conn.send(kmsg.NewRequestFormatter().AppendRequest(nil, f.backlogRequest(12, 0, 0, 3), 1))
		size := conn.readSize()
		if sent, err := io.ReadAll(conn); err != nil || len(sent) >= int(size) {
			f.t.Fatalf("the node sent %d of %d bytes (error: %v), want an incomplete response", len(sent), size, err)
		}

		if p := f.fetchFrom(1, f.backlogRequest(12, 0, 0, 4)).Topics[0].Partitions[1]; p.ErrorCode == 0 {
			f.t.Errorf("the next Fetch has no error for partition %d", p.Partition)
		}
	})
}

// A deferred read of the corrupt records would close the connection.
func TestReadNearMovedLogStartIsNotDeferred(t *testing.T) {
	withBacklog(t, func(f *fetchTestTopic, kv *rot.KV) {
		topic, err := f.goClient.Describe(f.ctx, f.name, true)
		must(f.t, err)
		if got := f.deleteRecords(2, f.name, 1); got.ErrorCode != 0 {
			f.t.Fatalf("DeleteRecords = %+v, want success", got)
		}
		_, err = kv.CorruptMatchingValues(raftcore.GroupID(topic.GetPartitions()[0].GetGroupId()), rot.IsEntryKey)
		must(f.t, err)

		if p := f.fetchFrom(1, f.backlogRequest(12, 1, 1, 0)).Topics[0].Partitions[1]; p.ErrorCode == 0 {
			f.t.Errorf("Fetch has no error for partition %d", p.Partition)
		}
	})
}

type failOnDisconnect struct{ t testing.TB }

func (h failOnDisconnect) OnBrokerRead(_ kgo.BrokerMetadata, _ int16, _ int, _, _ time.Duration, err error) {
	if errors.Is(err, io.ErrUnexpectedEOF) {
		h.t.Error("the node closed a connection during a response")
	}
}

// The offset index counts a marker as smaller than it is with a short transactional ID, and as larger with
// a long one.
func TestDeferredReadsOfTransactions(t *testing.T) {
	withBacklog(t, func(f *fetchTestTopic, _ *rot.KV) {
		const transactions, abortEvery = 60, 25
		for _, id := range []string{"a", strings.Repeat("b", 249)} {
			producer := f.kafkaClient(kgo.TransactionalID(id), kgo.RecordPartitioner(kgo.ManualPartitioner()),
				kgo.ProducerBatchCompression(kgo.NoCompression()))
			for i := range transactions {
				must(f.t, producer.BeginTransaction())
				commit := id != "a" || i%abortEvery != 0
				var records []*kgo.Record
				for p := range int32(backlogPartitions) {
					records = append(records, &kgo.Record{
						Topic: f.name, Partition: p, Key: fmt.Append(nil, commit), Value: make([]byte, 20_000),
					})
				}
				must(f.t, producer.ProduceSync(f.ctx, records...).FirstErr())
				must(f.t, producer.EndTransaction(f.ctx, kgo.TransactionEndTry(commit)))
			}
		}

		// The records after the last stable offset cannot make up for a wrong size.
		open := f.kafkaClient(kgo.TransactionalID("open"), kgo.RecordPartitioner(kgo.ManualPartitioner()),
			kgo.ProducerBatchCompression(kgo.NoCompression()))
		must(f.t, open.BeginTransaction())
		for p := range int32(backlogPartitions) {
			record := &kgo.Record{Topic: f.name, Partition: p, Value: make([]byte, 2*backlogFetchBytes)}
			must(f.t, open.ProduceSync(f.ctx, record).FirstErr())
		}

		const all, openOffset = 45 + 2*transactions, 45 + 4*transactions
		for level, want := range map[kgo.IsolationLevel]int{kgo.ReadUncommitted(): all, kgo.ReadCommitted(): all - 3} {
			consumer := f.kafkaClient(kgo.ConsumeTopics(f.name), kgo.FetchIsolationLevel(level),
				kgo.FetchMaxPartitionBytes(backlogFetchBytes), kgo.WithHooks(failOnDisconnect{f.t}))
			var counts [backlogPartitions]int
			for finished := 0; finished < backlogPartitions; {
				fetches := consumer.PollFetches(f.ctx)
				must(f.t, fetches.Err())
				for _, r := range fetches.Records() {
					if r.Offset < openOffset {
						counts[r.Partition]++
					}
					if r.Offset == openOffset-2 {
						finished++
					}
				}
			}

			for p, count := range counts {
				if count != want {
					f.t.Errorf("%v: got %d records of partition %d, want %d", level, count, p, want)
				}
			}
		}
	})
}
