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
	resumedPartitions = 3
	resumedRecords    = 3000
)

// diary has what members of a group have read, by partition and offset, on whichever cluster.
type diary struct {
	mu   sync.Mutex
	read map[string][]string
	all  chan struct{} // closed when each record has been read
}

func at(partition int32, offset int64) string { return fmt.Sprintf("%d/%d", partition, offset) }

// End offsets by partition, for member. The first half includes all of partition 0.
var (
	firstHalf  = [resumedPartitions]int64{1000, 300, 200}
	allRecords = [resumedPartitions]int64{1000, 1000, 1000}
)

// member reads and commits each partition up to its offset in ends, or until ctx ends. A member
// without a committed offset would start at the end of the log and skip records.
func (j *diary) member(ctx context.Context, c *cluster, ends [resumedPartitions]int64) (committed map[int32]int64) {
	cl := c.kafka(kgo.ConsumerGroup("billing"), kgo.ConsumeTopics("orders"), kgo.ConsumeResetOffset(kgo.NewOffset().AtEnd()), kgo.DisableAutoCommit(),
		kgo.BlockRebalanceOnPoll()) // what was read is committed before another member gets the partition
	defer cl.CloseAllowingRebalance()
	committed = map[int32]int64{}
	for reached := [resumedPartitions]int64{}; reached != ends; {
		records := slices.DeleteFunc(cl.PollRecords(ctx, 100).Records(), func(r *kgo.Record) bool { return r.Offset >= ends[r.Partition] })
		if ctx.Err() != nil {
			return committed
		}
		j.mu.Lock()
		for _, r := range records {
			j.read[at(r.Partition, r.Offset)] = append(j.read[at(r.Partition, r.Offset)], string(r.Value))
			committed[r.Partition], reached[r.Partition] = r.Offset+1, r.Offset+1
		}
		if len(records) > 0 && len(j.read) == resumedRecords {
			close(j.all)
		}
		j.mu.Unlock()
		if err := cl.CommitRecords(ctx, records...); err != nil && ctx.Err() == nil {
			c.t.Error(err)
		}
		cl.AllowRebalance()
	}
	return committed
}

// finish has two members read the rest, and holds what was read against what was produced.
func (j *diary) finish(c *cluster, values map[string]string, committed map[int32]int64) {
	c.t.Helper()
	ctx, cancel := context.WithCancel(c.ctx)
	var members sync.WaitGroup
	for range 2 {
		members.Go(func() { j.member(ctx, c, allRecords) })
	}
	select {
	case <-j.all:
	case <-c.ctx.Done():
		c.t.Errorf("%d records were read in time", len(j.read))
	}
	cancel()
	members.Wait()
	twice, skipped, other := 0, 0, 0
	for where, value := range values {
		switch read := j.read[where]; {
		case len(read) == 0:
			skipped++
		case len(read) > 1:
			twice++
		case read[0] != value:
			other++
		}
	}
	if c.t.Logf("committed %v before; records read twice %d, skipped %d, others than at that offset before %d", committed, twice, skipped, other); twice+skipped+other > 0 {
		c.t.Error("consumers do not go on where they were")
	}
}

// produced stores the records, and returns what stands where.
func produced(c *cluster) map[string]string {
	cl := c.kafka(kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.DefaultProduceTopic("orders"))
	values := map[string]string{}
	var records []*kgo.Record
	for i := range resumedRecords {
		records = append(records, &kgo.Record{Partition: int32(i % resumedPartitions), Value: fmt.Append(nil, i)})
	}
	for _, r := range cl.ProduceSync(c.ctx, records...) {
		must(c.t, r.Err)
		values[at(r.Record.Partition, r.Record.Offset)] = string(r.Record.Value)
	}
	return values
}

// cut deletes the records of a partition before an offset.
func (c *cluster) cut(partition int32, before int64) {
	c.t.Helper()
	req := kmsg.NewPtrDeleteRecordsRequest()
	req.TimeoutMillis = int32(testkit.Timeout.Milliseconds())
	req.Topics = []kmsg.DeleteRecordsRequestTopic{{Topic: "orders", Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Partition: partition, Offset: before}}}}
	if got := call[*kmsg.DeleteRecordsResponse](c, 2, req).Topics[0].Partitions[0]; got.LowWatermark != before {
		c.t.Fatalf("partition %d begins at %d after those before %d were deleted", partition, got.LowWatermark, before)
	}
}

// offsetAt asks whoever leads a partition.
func (c *cluster) offsetAt(topic string, partition int32, millis int64) int64 {
	c.t.Helper()
	req := kmsg.NewPtrListOffsetsRequest()
	p := kmsg.NewListOffsetsRequestTopicPartition()
	p.Partition, p.Timestamp = partition, millis
	req.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: topic, Partitions: []kmsg.ListOffsetsRequestTopicPartition{p}}}
	got := ask[*kmsg.ListOffsetsResponse](c, c.kafka(), req).Topics[0].Partitions[0]
	must(c.t, kerr.ErrorForCode(got.ErrorCode))
	return got.Offset
}

// TestConsumersGoOnInARestoredClusterWithTheNextRecord: half is read in one cluster, the first records go, and the rest is read in another
// one, to which all was restored.
func TestConsumersGoOnInARestoredClusterWithTheNextRecord(t *testing.T) {
	t.Parallel()
	from := start(t, 1)
	from.topic("orders", resumedPartitions)
	j := &diary{read: map[string][]string{}, all: make(chan struct{})}
	desc, err := from.ours.Describe(from.ctx, "orders", false)
	must(t, err)
	for p := range uint32(resumedPartitions) {
		must(t, from.ours.CommitOffsets(from.ctx, "billing", &multiraftv1.OffsetToCommit{TopicId: desc.GetTopicId(), Partition: p}))
	}
	values := produced(from)
	committed := j.member(from.ctx, from, firstHalf)
	starts := map[int32]int64{}
	for p, next := range committed {
		starts[p] = next - int64(p) // in the first partition none stays that has been read, in the others some do
		from.cut(p, starts[p])
	}
	dir := filepath.Join(t.TempDir(), "backup")
	_, err = backup.Backup(from.ctx, from.ours, backup.Options{Dir: dir})
	must(t, err)

	to := start(t, 3)
	restored, err := backup.Restore(to.ctx, to.ours, backup.RestoreOptions{Dir: dir, Replicas: 3})
	must(t, err)
	if len(restored) != 1 || len(restored[0].Groups) != 1 || restored[0].Groups[0].Left != "" || len(restored[0].Renumbered) > 0 {
		t.Fatalf("%+v", restored)
	}
	j.finish(to, values, committed)
	for _, millis := range []int64{-2, -1} { // the first offset and the next one, of a partition without a record
		if got := to.offsetAt("orders", 0, millis); got != starts[0] {
			t.Errorf("Kafka's clients are told %d for %d, want %d", got, millis, starts[0])
		}
	}
	desc, err = to.ours.Describe(to.ctx, "orders", true)
	must(t, err)
	for _, p := range desc.GetPartitions() {
		if want := starts[int32(p.GetPartition())]; p.GetLogStart() != want || p.GetHighWatermark() != resumedRecords/resumedPartitions {
			t.Errorf("partition %d is [%d, %d), want it from %d", p.GetPartition(), p.GetLogStart(), p.GetHighWatermark(), want)
		}
	}
}
