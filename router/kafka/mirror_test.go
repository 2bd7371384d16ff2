package kafka_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/multiraftd/multiraftd/client"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/test/testkit"
)

var testMirrorSource = &multiraftv1.MirrorSource{ClusterId: "old", TopicId: make([]byte, 16)}

// createMirror creates the topic "t", whose retention is one second. The topic has a record at
// offset 0, followed by a gap up to offset 5.
func (c *cluster) createMirror() (topicID uint64) {
	mirrors := c.goClient.Mirrors()
	must(c.t, mirrors.CreateTopic(c.ctx, client.NewTopic{
		Name: "t", Partitions: 1, Replicas: uint32(len(c.Nodes)), Retention: client.Retention{Age: time.Second},
	}, testMirrorSource))

	topic, err := c.goClient.Describe(c.ctx, "t", true)
	must(c.t, err)

	id := topic.GetTopicId()
	batch := &multiraftv1.AppendItem_Batch{Batch: encodeProducerBatch(c.t, recordbatch.None, "copied")}
	must(c.t, mirrors.Append(c.ctx, 0, []*multiraftv1.AppendItem{
		{TopicId: id, KeepOffsets: true, ExpectedOffset: new(int64(0)), Content: batch}, skipItem(id, 1, 5),
	}))
	return id
}

func skipItem(topicID uint64, from, to int64) *multiraftv1.AppendItem {
	skip := &multiraftv1.AppendItem_SkipTo{SkipTo: to}
	return &multiraftv1.AppendItem{TopicId: topicID, KeepOffsets: true, ExpectedOffset: &from, Content: skip}
}

func (c *cluster) promoteMirror(topicID uint64) {
	cuts := []*multiraftv1.MirrorCut{{TopicId: topicID, Offsets: []int64{5}}}
	must(c.t, c.goClient.Mirrors().Promote(c.ctx, &multiraftv1.PromoteMirrorsRequest{Cuts: cuts}))
}

func TestMirrorMakesProducersWait(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		c := startCluster(t, 1)
		id := c.createMirror()

		req := produceRequestFor("t", encodeProducerBatch(t, recordbatch.None, "early"))
		got := c.dial(c.Nodes[1].KafkaAddrs()[0]).sendProduce(req).Topics[0].Partitions[0]
		if got.ErrorCode != kerr.NotEnoughReplicas.Code || !strings.Contains(*got.ErrorMessage, "mirror promote") {
			t.Errorf("Produce() = %+v, want NOT_ENOUGH_REPLICAS with the command to run", got)
		}

		p, err := c.goClient.NewProducer(c.ctx, "t", client.ProducerConfig{})
		must(t, err)
		ticket, err := p.Append(c.ctx, 0, client.Record{})
		must(t, err)

		testkit.AdvanceClock(t, 10*time.Second)
		topic, err := c.goClient.Describe(c.ctx, "t", true)
		if err != nil || !topic.GetFollowing() || topic.GetPartitions()[0].GetHighWatermark() != 5 {
			t.Fatalf("Describe() = %v, %v, want a following topic that ends at offset 5", topic, err)
		}

		c.promoteMirror(id)
		if offset, err := ticket.Wait(c.ctx); err != nil || offset != 5 {
			t.Errorf("Wait() after the promotion = %d, %v, want offset 5", offset, err)
		}
		must(t, p.Close(c.ctx))

		err = c.goClient.Mirrors().Append(c.ctx, 0, []*multiraftv1.AppendItem{skipItem(id, 6, 9)})
		if !errors.Is(err, client.InvalidArgument) {
			t.Errorf("copy after the promotion = %v, want InvalidArgument", err)
		}
	})
}

func TestMirrorSuspendsRetention(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClockUpTo(t, time.Hour, func(t *testing.T) {
		c := startCluster(t, 3)
		id := c.createMirror()
		logStart := func() int64 {
			topic, err := c.goClient.Describe(c.ctx, "t", true)
			must(t, err)
			return topic.GetPartitions()[0].GetLogStart()
		}

		testkit.AdvanceClock(t, 75*time.Second)
		c.ctx = testkit.Context(t)
		if got := logStart(); got != 0 {
			t.Errorf("log start offset of a following topic = %d, want 0", got)
		}

		health, err := c.goClient.ClusterHealth(c.ctx)
		if err != nil || health.GetHealthy() || !strings.Contains(health.String(), "t is not being copied") {
			t.Errorf("ClusterHealth() = %v, %v, want a stopped copier", health, err)
		}

		must(t, c.goClient.Mirrors().AdvanceLogStart(c.ctx, id, 0, 3))
		if got := logStart(); got != 3 {
			t.Errorf("log start offset after AdvanceLogStart(3) = %d, want 3", got)
		}

		c.promoteMirror(id)
		testkit.AdvanceClock(t, 30*time.Second)
		c.ctx = testkit.Context(t)
		if got := logStart(); got != 3 {
			t.Errorf("log start offset during the retention hold = %d, want 3", got)
		}

		_, err = c.goClient.AlterTopicWith(c.ctx, "t",
			client.TopicChange{Retention: client.RetentionChange{Age: new(time.Second / 2)}})
		must(t, err)
		testkit.Eventually(t, "retention has deleted the rest", func() bool { return logStart() == 5 })
	})
}

func TestMirrorCopiesOffsetsUpToCut(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		c := startCluster(t, 1)
		id := c.createMirror()
		copyAndCheck := func(want int64, wantMoved bool) {
			t.Helper()
			offsets := []*multiraftv1.OffsetToCommit{{TopicId: id, Offset: 9}}
			hasMoved, err := c.goClient.Mirrors().CopyOffsets(c.ctx, "g", offsets)
			must(t, err)

			group, err := c.goClient.DescribeConsumerGroup(c.ctx, "g")
			must(t, err)
			if got := group.GetPositions()[0].GetCommitted(); got != want || hasMoved != wantMoved {
				t.Errorf("CopyOffsets(9) = offset %d, moved %v, want %d, %v", got, hasMoved, want, wantMoved)
			}
		}

		c.promoteMirror(id)
		_, err := c.goClient.AppendAt(c.ctx, "t", 0, 5, client.Record{})
		must(t, err)
		copyAndCheck(5, false)

		must(t, c.goClient.CommitOffsets(c.ctx, "g", &multiraftv1.OffsetToCommit{TopicId: id, Offset: 6}))
		copyAndCheck(6, true)
	})
}
