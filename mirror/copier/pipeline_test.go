package copier

import (
	"context"
	"errors"
	"log/slog"
	"testing"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/mirror/clusters"
	"github.com/multiraftd/multiraftd/mirror/convert"
	"github.com/multiraftd/multiraftd/mirror/source"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/mirrortest"
)

func TestSlotsAdmitMoreSmallAppends(t *testing.T) {
	for batchBytes, want := range map[int]int{1000: 993, 1 << 20: concurrentAppendsMax} {
		s := newSlots(concurrentAppendsMax)
		var held []*appendSlot
		for s.appends.TryAcquire(partsPerSlot) {
			s.appends.Release(partsPerSlot)
			slot, err := s.acquireAppend(t.Context())
			testkit.Must(t, err)
			slot.shrinkTo([]convert.Item{{Batch: make([]byte, batchBytes)}})
			held = append(held, slot)
		}
		if len(held) != want {
			t.Errorf("concurrent appends of %d bytes = %d, want %d", batchBytes, len(held), want)
		}

		for _, slot := range held {
			slot.release()
		}
		if !s.appends.TryAcquire(concurrentAppendsMax * partsPerSlot) {
			t.Errorf("appends of %d bytes did not release all their slots", batchBytes)
		}
	}
}

// A late append takes the offset of the first item. The items after it must not bury that record.
func TestItemsDependOnEachOther(t *testing.T) {
	mirrortest.WithTwoClusters(t, 1, func(t *testing.T, old, here *mirrortest.Cluster) {
		cfg := source.Config{Dial: testkit.NetworkOf(t).Dial, Brokers: old.Nodes.Configs[1].KafkaAddrs}
		kafka, err := cfg.Open()
		testkit.Must(t, err)
		t.Cleanup(kafka.Close)
		pair := clusters.NewPair(kafka, here.Client)

		describe := func() *multiraftv1.DescribeResponse {
			desc, err := here.Describe(t.Context(), "orders", true)
			testkit.Must(t, err)
			return desc
		}

		old.Produce("orders", "first")
		ctx, stop := context.WithCancel(t.Context())
		result := make(chan error, 1)
		go func() { result <- Run(ctx, pair, Config{Logger: slog.New(slog.NewTextHandler(t.Output(), nil))}) }()
		here.AwaitCopyOf(old, "orders")
		stop()
		testkit.Must(t, <-result)
		here.AddLostRecord(1)

		var items []convert.Item
		for _, offset := range []int64{1, 2} {
			batch, err := recordbatch.EncodeWithOffsets(nil, recordbatch.None, []client.Record{{Offset: offset}})
			testkit.Must(t, err)
			items = append(items, convert.Item{Expected: offset, End: offset + 1, Batch: batch})
		}

		p := &partitionCopier{
			pipeline: &pipeline{Pair: pair},
			topic:    &multiraftv1.MirroredTopic{TopicId: describe().GetTopicId()},
		}
		for _, second := range []convert.Item{items[1], {Expected: 2, End: 3}} {
			err := p.store(t.Context(), &copyAttempt{
				sequencer: convert.NewSequencer(1),
			}, []convert.Item{items[0], second})
			end := describe().GetPartitions()[0].GetHighWatermark()
			if !errors.Is(err, client.OffsetInUse) || end != 2 {
				t.Fatalf("store = %v and the log ends at %d, want OffsetInUse and 2", err, end)
			}
		}
	})
}
