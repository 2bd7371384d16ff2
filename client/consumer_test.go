package client

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/status"

	"github.com/multiraftd/multiraftd/client/clienttest"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/test/testkit"
)

func newTestConsumer(t *testing.T, c *Client, cfg ConsumerConfig) *Consumer {
	t.Helper()
	k, err := c.NewConsumer(testContext(t), "g", []string{"t"}, cfg)
	if err != nil {
		t.Fatal(err)
	}
	return k
}

func closeConsumer(t *testing.T, k *Consumer) {
	t.Helper()
	if err := k.Close(); err != nil {
		t.Error(err)
	}
}

// startClusterWithFilledTopic starts a cluster whose topic "t" holds the numbers 0 to n-1 in each
// partition.
func startClusterWithFilledTopic(t *testing.T, nodes, partitions, n int) (*clienttest.Cluster, *Client) {
	t.Helper()
	cluster, c := startCluster(t, nodes)
	cluster.CreateTopic("t", partitions)
	p := newTestProducer(t, c, "t", ProducerConfig{BatchBytes: 200})
	for i := range partitions {
		appendNumberedRecords(t, p, i, n)
	}
	return cluster, c
}

// recordCountsByPartition counts the records consumed from each partition. Its methods allow
// redelivery, but fail the test if an offset is skipped.
type recordCountsByPartition map[uint32]int64

func (s recordCountsByPartition) consumeOne(t *testing.T, k *Consumer) {
	t.Helper()
	r, err := k.Next(testContext(t))
	if err != nil {
		t.Fatal(err)
	}
	s.checkAndCountRecord(t, r)
}

func (s recordCountsByPartition) checkAndCountRecord(t *testing.T, r Consumed) {
	t.Helper()
	if r.Topic != "t" || string(r.Value) != fmt.Sprint(r.Offset) || r.Offset > s[r.Partition] {
		t.Fatalf("consumed %s/%d value %q at offset %d, want topic t, the offset as value and offset <= %d",
			r.Topic, r.Partition, r.Value, r.Offset, s[r.Partition])
	}
	s[r.Partition] = max(s[r.Partition], r.Offset+1)
}

func (s recordCountsByPartition) total() (n int64) {
	for _, p := range s {
		n += p
	}
	return n
}

// awaitConsumerGroup polls consumer group "g" until wanted returns true.
func awaitConsumerGroup(t *testing.T, c *Client, wanted func(*multiraftv1.DescribeConsumerGroupResponse) bool) {
	t.Helper()
	testkit.Eventually(t, "the group is in the wanted state", func() error {
		d, err := c.DescribeConsumerGroup(testContext(t), "g")
		testkit.Must(t, err)
		if !wanted(d) {
			return fmt.Errorf("it is %v", d)
		}
		return nil
	})
}

func TestConsumerResumesAtCommittedOffset(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		_, c := startClusterWithRecords(t, 1, 100)
		next := int64(0)
		for _, step := range []struct {
			records int64
			commits bool // whether to call Commit; without it, the last record read stays uncommitted
		}{{3, true}, {0, false}, {5, false}, {1, true}, {1, false}, {50, true}} {
			k := newTestConsumer(t, c, ConsumerConfig{})
			for i := range step.records {
				if r, err := k.Next(testContext(t)); err != nil || r.Offset != next+i {
					t.Fatalf("step %+v: Next() = offset %d, %v, want offset %d", step, r.Offset, err, next+i)
				}
			}

			next += step.records
			if step.commits {
				if err := k.Commit(testContext(t)); err != nil {
					t.Fatal(err)
				}
			} else if step.records > 0 {
				// The last record was not marked as processed, so the next consumer receives it again.
				next--
			}

			closeConsumer(t, k)
		}

		d, err := c.DescribeConsumerGroup(testContext(t), "g")
		if err != nil || len(d.GetMembers()) != 0 || d.GetPositions()[0].GetCommitted() != next {
			t.Errorf("DescribeConsumerGroup() = %v, %v, want no members and committed offset %d", d, err, next)
		}
	})
}

func TestConsumersSharePartitions(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		_, c := startClusterWithFilledTopic(t, 3, 4, 100)
		all := recordCountsByPartition{}
		first := newTestConsumer(t, c, ConsumerConfig{})
		for range 150 {
			all.consumeOne(t, first)
		}

		second := newTestConsumer(t, c, ConsumerConfig{})
		// Without a Commit, the first consumer's last record would still count as being processed, so
		// the rebalance could not take that record's partition away.
		if err := first.Commit(testContext(t)); err != nil {
			t.Fatal(err)
		}

		awaitConsumerGroup(t, c, func(d *multiraftv1.DescribeConsumerGroupResponse) bool {
			return len(d.GetMembers()[0].GetPartitions()) == 2 && len(d.GetMembers()[1].GetPartitions()) == 2
		})
		counts := make(chan recordCountsByPartition)
		ctx, cancel := context.WithCancel(testContext(t))

		for _, k := range []*Consumer{first, second} {
			go func() {
				own := recordCountsByPartition{}
				for r, err := range k.All(ctx) {
					if err != nil {
						break
					}
					own[r.Partition]++
				}
				counts <- own
			}()
		}

		awaitConsumerGroup(t, c, func(d *multiraftv1.DescribeConsumerGroupResponse) bool {
			return !slices.ContainsFunc(d.GetPositions(), func(p *multiraftv1.ConsumerPosition) bool {
				return p.GetCommitted() < 100
			})
		})

		cancel()
		a, b := <-counts, <-counts
		closeConsumer(t, first)
		closeConsumer(t, second)
		if len(a) == 0 || len(b) == 0 {
			t.Errorf("records per partition after the rebalance = %v and %v, want some for each consumer", a, b)
		}
		if n := all.total() + a.total() + b.total(); n != 400 {
			t.Errorf("consumers read %d records in total, want 400", n)
		}
	})
}

func TestConsumerRejoinsAfterRemoval(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		cluster, _ := startClusterWithRecords(t, 1, 100)
		var log bytes.Buffer
		c := openTestClient(t, Config{Addrs: cluster.Addrs(), Logger: slog.New(slog.NewTextHandler(&log, nil))})
		k := newTestConsumer(t, c, ConsumerConfig{})
		all := recordCountsByPartition{}
		for range 10 {
			all.consumeOne(t, k)
		}

		if err := k.Commit(testContext(t)); err != nil {
			t.Fatal(err)
		}

		all.consumeOne(t, k)
		cluster.ForgetConsumers("g")
		if err := k.Commit(testContext(t)); !errors.Is(err, ConsumerReplaced) {
			t.Errorf("Commit() after removal from the group = %v, want ConsumerReplaced", err)
		}
		if r, err := k.Next(testContext(t)); err != nil || r.Offset != 10 {
			t.Errorf("Next() after %d records and a rejoin = offset %d, %v, want offset 10", all.total(), r.Offset, err)
		}

		for all.total() < 100 {
			all.consumeOne(t, k)
		}

		if err := k.Commit(testContext(t)); err != nil {
			t.Errorf("Commit() after rejoining failed: %v", err)
		}

		closeConsumer(t, k)
		if !strings.Contains(log.String(), "was removed from the consumer group") {
			t.Errorf("client log = %q, want a line about the removal from the consumer group", log.String())
		}
	})
}

func TestConsumerSurvivesClusterOutage(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		cluster, c := startClusterWithFilledTopic(t, 3, 3, 200)
		k := newTestConsumer(t, c, ConsumerConfig{})
		all := recordCountsByPartition{}
		for range 50 {
			all.consumeOne(t, k)
		}

		for id := uint64(1); id <= 3; id++ {
			cluster.StopNode(id)
		}

		for id := uint64(1); id <= 3; id++ {
			if err := cluster.StartNode(id); err != nil {
				t.Fatal(err)
			}
		}

		for i := range 3 {
			cluster.MoveLeader("t", i, uint64(i+1))
		}

		for all.total() < 600 {
			all.consumeOne(t, k)
		}
		closeConsumer(t, k)
	})
}

func TestConsumerStopsAtEndOfAssignedPartitions(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		_, c := startClusterWithFilledTopic(t, 1, 3, 20)
		// This consumer starts with all three partitions and gives up one when a second consumer joins.
		other := newTestConsumer(t, c, ConsumerConfig{})
		count := func() (n int) {
			k := newTestConsumer(t, c, ConsumerConfig{ToEnd: true})
			for _, err := range k.All(testContext(t)) {
				if err != nil {
					t.Fatal(err)
				}
				n++
			}

			if _, err := k.Next(testContext(t)); !errors.Is(err, io.EOF) {
				t.Errorf("Next() after the last record = %v, want io.EOF", err)
			}

			closeConsumer(t, k)
			return n
		}

		if n := count(); n != 20 {
			t.Errorf("consumer with 1 of 3 partitions read %d records, want 20", n)
		}

		closeConsumer(t, other)
		if n := count(); n != 40 {
			t.Errorf("sole consumer read %d records, want the remaining 40", n)
		}
		if n := count(); n != 0 {
			t.Errorf("consumer of a fully consumed topic read %d records, want 0", n)
		}
	})
}

func TestConsumerAdaptsToTopicChanges(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		cluster, c := startClusterWithRecords(t, 1, 10)
		cluster.CreateTopic("u", 1)
		k, err := c.NewConsumer(testContext(t), "g", []string{"t", "u"}, ConsumerConfig{})
		if err != nil {
			t.Fatal(err)
		}

		all := recordCountsByPartition{}
		for range 10 {
			all.consumeOne(t, k)
		}

		if _, _, err := c.AddPartitions(testContext(t), "t", 2); err != nil {
			t.Fatal(err)
		}

		appendNumberedRecords(t, newTestProducer(t, c, "t", ProducerConfig{}), 1, 5)
		for range 5 {
			all.consumeOne(t, k)
		}

		cluster.DeleteTopic("t")
		if err := k.Commit(testContext(t)); err != nil {
			t.Errorf("Commit() after one of two topics was deleted = %v, want nil", err)
		}

		cluster.CreateTopic("t", 1)
		appendNumberedRecords(t, newTestProducer(t, c, "t", ProducerConfig{}), 0, 5)
		if r, err := k.Next(testContext(t)); err != nil || r.Partition != 0 || r.Offset != 0 {
			t.Errorf("Next() after the topic was recreated = %+v, %v, want partition 0, offset 0", r, err)
		}
		closeConsumer(t, k)
	})
}

func TestConsumerRetriesUnknownTopic(t *testing.T) {
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		cluster, c := startClusterWithRecords(t, 1, 10)
		left := unknownTopicTriesMax + 2 // more UnknownTopic errors than a plain Reader retries
		cluster.SetFault(func(call clienttest.Call) clienttest.Fault {
			left--
			if call.Read && left >= 0 {
				return clienttest.Behind
			}
			return clienttest.None
		})

		k := newTestConsumer(t, c, ConsumerConfig{})
		all := recordCountsByPartition{}
		for range 10 {
			all.consumeOne(t, k)
		}
		closeConsumer(t, k)
	})
}

func TestCommittedOffsetOverridesStartPosition(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		cluster, c := startClusterWithRecords(t, 1, 100)
		k := newTestConsumer(t, c, ConsumerConfig{From: End()})
		awaitConsumerGroup(t, c, func(d *multiraftv1.DescribeConsumerGroupResponse) bool {
			return d.GetPositions()[0].Committed != nil
		})
		closeConsumer(t, k) // commits the end offset, so that the next consumer starts there

		p := newTestProducer(t, c, "t", ProducerConfig{})
		if _, err := p.Append(testContext(t), 0, Record{Value: []byte("100")}); err != nil {
			t.Fatal(err)
		}

		k = newTestConsumer(t, c, ConsumerConfig{From: End()})
		if r, err := k.Next(testContext(t)); err != nil || r.Offset != 100 {
			t.Errorf("Next() = offset %d, %v, want the committed offset 100", r.Offset, err)
		}

		closeConsumer(t, k)
		if err := c.DeleteConsumerGroup(testContext(t), "g"); err != nil {
			t.Fatal(err)
		}

		cluster.Truncate("t", 0)
		k = newTestConsumer(t, c, ConsumerConfig{})
		if r, err := k.Next(testContext(t)); err != nil || r.Offset == 0 || r.Offset > 50 {
			t.Errorf("Next() in a new group after truncation = offset %d, %v, want an offset in [1, 50]", r.Offset, err)
		}
		closeConsumer(t, k)
	})
}

func TestConsumerReportsOffsetOutOfRange(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		_, c := startClusterWithRecords(t, 1, 10)
		topic, err := c.Describe(testContext(t), "t", false)
		if err != nil {
			t.Fatal(err)
		}

		if err := c.CommitOffsets(testContext(t), "g", &multiraftv1.OffsetToCommit{
			TopicId: topic.GetTopicId(),
			Offset:  99,
		}); err != nil {
			t.Fatal(err)
		}

		k := newTestConsumer(t, c, ConsumerConfig{})
		if _, err := k.Next(testContext(t)); !errors.Is(err, OffsetOutOfRange) ||
			!strings.Contains(err.Error(), "consumer group g: t/0") {
			t.Errorf("Next() with a committed offset past the end = %v, want OffsetOutOfRange naming group g and t/0",
				err)
		}

		closeConsumer(t, k)
		for _, topics := range [][]string{nil, {"t", "none"}} {
			if _, err := c.NewConsumer(testContext(t), "g", topics, ConsumerConfig{}); err == nil {
				t.Errorf("NewConsumer(topics %q) succeeded, want an error", topics)
			}
		}
	})
}

func TestConsumerLeavesAfterCanceledJoin(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		cluster, c := startClusterWithRecords(t, 1, 10)
		ctx, cancel := context.WithCancel(testContext(t))
		lost := func(
			call context.Context,
			method string,
			req, reply any,
			conn *grpc.ClientConn,
			invoke grpc.UnaryInvoker,
			opts ...grpc.CallOption,
		) error {
			err := invoke(call, method, req, reply, conn, opts...)
			if r, ok := req.(*multiraftv1.ConsumerHeartbeatRequest); ok && r.GetMemberEpoch() == joinMemberEpoch {
				cancel()
				return errors.Join(err, status.FromContextError(call.Err()).Err())
			}
			return err
		}

		impatient := openTestClient(t, Config{
			Addrs:       cluster.Addrs(),
			DialOptions: []grpc.DialOption{grpc.WithChainUnaryInterceptor(lost)},
		})
		_, err := impatient.NewConsumer(ctx, "g", []string{"t"}, ConsumerConfig{})
		if !errors.Is(err, context.Canceled) {
			t.Fatalf("NewConsumer() canceled while joining = %v, want context.Canceled", err)
		}

		awaitConsumerGroup(t, c, func(d *multiraftv1.DescribeConsumerGroupResponse) bool {
			return len(d.GetMembers()) == 0
		})
	})
}

// Programs may use unkeyed ConsumerConfig literals. This line stops compiling if a field is added
// or removed, which would break those programs.
var _ = ConsumerConfig{Start(), true, 0, 0}
