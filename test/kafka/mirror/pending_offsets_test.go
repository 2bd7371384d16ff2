package mirror

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/test/testkit"
)

// Kafka omits a group's first commit from the list of its offsets until the transaction ends. With
// many groups and partitions, promote looks for it only while such a transaction is open.
func TestPromoteWaitsForFirstCommit(t *testing.T) {
	t.Parallel()
	f := newFixture(t, startBroker(t))
	f.source.CreateTopic(t, "orders", 100, nil)
	f.source.produce(t, "orders", keyed("a", "b")...)
	f.startCopier(t)
	f.waitForCopy(t, "orders")

	for _, idleGroups := range []int{0, 1001} {
		for i := range idleGroups {
			f.source.commit(t, fmt.Sprint("idle", i), "orders", 0, 0)
		}

		group := fmt.Sprint("billing", idleGroups)
		end := f.source.commitInTransaction(t, group, "orders", 2)
		out, err := f.tryMrctl(t, "mirror", "promote", "--source", sourceFile, "--all", "--quiet", "1s", "--dry-run")
		if err == nil || !strings.Contains(out, group+" cannot be copied") {
			t.Fatalf("mirror promote --dry-run = %v, want an obstacle for group %s:\n%s", err, group, out)
		}
		end()
	}

	f.promote(t, "--all", "--quiet", "1s")
	offsets, err := f.target.admin.FetchOffsets(testkit.Context(t), "billing1001")
	if got := offsets["orders"][0].At; err != nil || got != 2 {
		t.Errorf("committed offset = %d, %v, want 2", got, err)
	}
}

// commitInTransaction commits an offset of partition 0 in a transaction without records.
func (c *kafkaClient) commitInTransaction(t *testing.T, group, topic string, offset int64) (end func()) {
	t.Helper()
	ctx, producer := t.Context(), c.newProducer(t, topic, kgo.TransactionalID(group))
	id, epoch, err := producer.ProducerID(ctx)
	testkit.Must(t, err)

	add := &kmsg.AddOffsetsToTxnRequest{TransactionalID: group, ProducerID: id, ProducerEpoch: epoch, Group: group}
	added, err := add.RequestWith(ctx, producer)
	testkit.Must(t, err)

	commit := kmsg.NewPtrTxnOffsetCommitRequest()
	commit.TransactionalID, commit.Group, commit.ProducerID, commit.ProducerEpoch = group, group, id, epoch
	commit.Topics = []kmsg.TxnOffsetCommitRequestTopic{{
		Topic:      topic,
		Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{{Offset: offset, LeaderEpoch: -1}},
	}}
	committed, err := commit.RequestWith(ctx, producer)
	testkit.Must(t, err)
	testkit.Must(t, errors.Join(kerr.ErrorForCode(added.ErrorCode),
		kerr.ErrorForCode(committed.Topics[0].Partitions[0].ErrorCode)))

	return func() {
		req := &kmsg.EndTxnRequest{TransactionalID: group, ProducerID: id, ProducerEpoch: epoch, Commit: true}
		resp, err := req.RequestWith(ctx, producer)
		testkit.Must(t, err)
		testkit.Must(t, kerr.ErrorForCode(resp.ErrorCode))
	}
}
