package kafka_test

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/client/backup"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/test/testkit"
)

const (
	ordersPartitionCount = 3
	ordersRecordCount    = 3000
)

// consumedRecordHistory records the values that a consumer group has read, by partition and offset.
// It covers the reads both before and after a backup is restored to another cluster.
type consumedRecordHistory struct {
	mu                      sync.Mutex
	valuesByPartitionOffset map[string][]string
	// Closed once the consumer group has read all records of the topic.
	allRecordsRead chan struct{}
}

func partitionOffsetKey(partition int32, offset int64) string {
	return fmt.Sprintf("%d/%d", partition, offset)
}

// These are the offsets, by partition, at which the consumer group stops reading. halfwayOffsets
// covers half of all records, and endOffsets covers all of them.
var (
	halfwayOffsets = [ordersPartitionCount]int64{1000, 300, 200}
	endOffsets     = [ordersPartitionCount]int64{1000, 1000, 1000}
)

// consumeUntilOffsets runs a consumer group member that reads and commits each partition up to its
// offset in stopOffsets, or until ctx is canceled. Without a committed offset the member starts at
// the end of the log, so a lost committed offset shows up as skipped records.
func (j *consumedRecordHistory) consumeUntilOffsets(
	ctx context.Context, c *cluster, stopOffsets [ordersPartitionCount]int64,
) (committed map[int32]int64) {
	cl := c.kafkaClient(kgo.ConsumerGroup("billing"), kgo.ConsumeTopics("orders"),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtEnd()), kgo.DisableAutoCommit(),
		kgo.BlockRebalanceOnPoll()) // commit before another member takes over the partition
	defer cl.CloseAllowingRebalance()

	committed = map[int32]int64{}
	for reached := [ordersPartitionCount]int64{}; reached != stopOffsets; {
		records := slices.DeleteFunc(cl.PollRecords(ctx, 100).Records(), func(r *kgo.Record) bool {
			return r.Offset >= stopOffsets[r.Partition]
		})
		if ctx.Err() != nil {
			return committed
		}

		j.mu.Lock()
		for _, r := range records {
			j.valuesByPartitionOffset[partitionOffsetKey(r.Partition, r.Offset)] = append(
				j.valuesByPartitionOffset[partitionOffsetKey(r.Partition, r.Offset)], string(r.Value))
			committed[r.Partition] = r.Offset + 1
			reached[r.Partition] = r.Offset + 1
		}

		if len(records) > 0 && len(j.valuesByPartitionOffset) == ordersRecordCount {
			close(j.allRecordsRead)
		}
		j.mu.Unlock()

		if err := cl.CommitRecords(ctx, records...); err != nil && ctx.Err() == nil {
			c.t.Errorf("CommitRecords() = %v, want success", err)
		}
		cl.AllowRebalance()
	}

	return committed
}

// verifyRemainingRecords runs two members that read the remaining records, and checks that every
// produced record was read exactly once.
func (j *consumedRecordHistory) verifyRemainingRecords(
	c *cluster, values map[string]string, committed map[int32]int64,
) {
	c.t.Helper()
	ctx, cancel := context.WithCancel(c.ctx)
	var members sync.WaitGroup
	for range 2 {
		members.Go(func() { j.consumeUntilOffsets(ctx, c, endOffsets) })
	}

	select {
	case <-j.allRecordsRead:
	case <-c.ctx.Done():
		c.t.Errorf("the group read %d records before the timeout, want %d",
			len(j.valuesByPartitionOffset), ordersRecordCount)
	}

	cancel()
	members.Wait()
	twice, skipped, other := 0, 0, 0
	for where, value := range values {
		switch read := j.valuesByPartitionOffset[where]; {
		case len(read) == 0:
			skipped++
		case len(read) > 1:
			twice++
		case read[0] != value:
			other++
		}
	}

	c.t.Logf("committed %v before; records read twice %d, skipped %d, others than at that offset before %d",
		committed, twice, skipped, other)
	if twice+skipped+other > 0 {
		c.t.Errorf("the resumed consumers saw %d duplicate, %d skipped and %d changed records, want none",
			twice, skipped, other)
	}
}

// produceTestRecords writes ordersRecordCount records to the topic "orders". It returns their
// values, keyed by "partition/offset".
func produceTestRecords(c *cluster) map[string]string {
	cl := c.kafkaClient(kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.DefaultProduceTopic("orders"))
	values := map[string]string{}
	var records []*kgo.Record
	for i := range ordersRecordCount {
		records = append(records, &kgo.Record{Partition: int32(i % ordersPartitionCount), Value: fmt.Append(nil, i)})
	}

	for _, r := range cl.ProduceSync(c.ctx, records...) {
		must(c.t, r.Err)
		values[partitionOffsetKey(r.Record.Partition, r.Record.Offset)] = string(r.Record.Value)
	}
	return values
}

// deleteTestRecordsBefore deletes the records before an offset in one partition of topic "orders".
func deleteTestRecordsBefore(c *cluster, partition int32, before int64) {
	c.t.Helper()
	req := kmsg.NewPtrDeleteRecordsRequest()
	req.TimeoutMillis = int32(testkit.Timeout.Milliseconds())
	req.Topics = []kmsg.DeleteRecordsRequestTopic{{
		Topic:      "orders",
		Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Partition: partition, Offset: before}},
	}}

	got := requestAtVersion[*kmsg.DeleteRecordsResponse](c, 2, req).Topics[0].Partitions[0]
	if got.LowWatermark != before {
		c.t.Fatalf("DeleteRecords(partition %d) = low watermark %d, want %d", partition, got.LowWatermark, before)
	}
}

// offsetForTimestamp sends ListOffsets for a timestamp to the partition's leader and returns the
// offset.
func offsetForTimestamp(c *cluster, topic string, partition int32, millis int64) int64 {
	c.t.Helper()
	req := kmsg.NewPtrListOffsetsRequest()
	p := kmsg.NewListOffsetsRequestTopicPartition()
	p.Partition = partition
	p.Timestamp = millis
	req.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: topic, Partitions: []kmsg.ListOffsetsRequestTopicPartition{p}}}

	got := mustSendRequest[*kmsg.ListOffsetsResponse](c, c.kafkaClient(), req).Topics[0].Partitions[0]
	must(c.t, kerr.ErrorForCode(got.ErrorCode))
	return got.Offset
}

// A consumer group reads half of a topic, the oldest records are deleted, and a backup is restored
// to another cluster. On that cluster, the consumer group must resume at its next unread record.
func TestConsumersResumeAfterRestore(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		from := startCluster(t, 1)
		from.createTopic("orders", ordersPartitionCount)
		j := &consumedRecordHistory{valuesByPartitionOffset: map[string][]string{}, allRecordsRead: make(chan struct{})}
		desc, err := from.goClient.Describe(from.ctx, "orders", false)
		must(t, err)

		for p := range uint32(ordersPartitionCount) {
			must(t, from.goClient.CommitOffsets(from.ctx, "billing", &multiraftv1.OffsetToCommit{
				TopicId:   desc.GetTopicId(),
				Partition: p,
			}))
		}

		values := produceTestRecords(from)
		committed := j.consumeUntilOffsets(from.ctx, from, halfwayOffsets)
		starts := map[int32]int64{}
		for p, next := range committed {
			// Delete the consumed records, except for the last p records of partition p. Partition 0
			// becomes empty.
			starts[p] = next - int64(p)
			deleteTestRecordsBefore(from, p, starts[p])
		}

		dir := filepath.Join(t.TempDir(), "backup")
		_, err = backup.Backup(from.ctx, from.goClient, backup.Options{Dir: dir})
		must(t, err)

		to := startCluster(t, 3)
		restored, err := backup.Restore(to.ctx, to.goClient, backup.RestoreOptions{Dir: dir, Replicas: 3})
		must(t, err)
		if len(restored) != 1 || len(restored[0].Groups) != 1 || restored[0].Groups[0].Left != "" ||
			len(restored[0].Renumbered) > 0 {
			t.Fatalf("Restore() = %+v, want one topic with its original offsets and one restored consumer group",
				restored)
		}

		j.verifyRemainingRecords(to, values, committed)
		// Partition 0 is empty, so its earliest (-2) and latest (-1) offsets must be equal.
		for _, millis := range []int64{-2, -1} {
			if got := offsetForTimestamp(to, "orders", 0, millis); got != starts[0] {
				t.Errorf("ListOffsets returned %d for timestamp %d, want %d", got, millis, starts[0])
			}
		}

		desc, err = to.goClient.Describe(to.ctx, "orders", true)
		must(t, err)
		for _, p := range desc.GetPartitions() {
			want := starts[int32(p.GetPartition())]
			if p.GetLogStart() != want || p.GetHighWatermark() != ordersRecordCount/ordersPartitionCount {
				t.Errorf("restored partition %d has offsets [%d, %d), want [%d, %d)", p.GetPartition(), p.GetLogStart(),
					p.GetHighWatermark(), want, ordersRecordCount/ordersPartitionCount)
			}
		}
	})
}
