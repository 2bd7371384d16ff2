package kafka_test

import (
	"errors"
	"fmt"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/node"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// A producer may restart at sequence number 0 with the same producer ID and epoch, and its records
// must still be stored. franz-go does this after PurgeTopicsFromClient.
func TestProduceAcceptsSequenceResetToZero(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		c := startCluster(t, 1)
		c.createTopic("t", 1)
		cl := c.kafkaClient()
		for i := range 30 {
			if i == 20 {
				cl.PurgeTopicsFromClient("t")
			}
			r, err := cl.ProduceSync(c.ctx, &kgo.Record{Topic: "t", Value: fmt.Append(nil, i)}).First()
			if err != nil || r.Offset != int64(i) {
				t.Fatalf("Produce = offset %d, %v, want offset %d", r.Offset, err, i)
			}
		}
	})
}

// staleViewKV is a key-value store whose read views can be frozen at an earlier state.
type staleViewKV struct {
	store.KV
	mu         sync.Mutex
	frozenView store.View
}

type unclosableView struct{ store.View }

func (unclosableView) Close() error { return nil }

func (k *staleViewKV) View() (store.View, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.frozenView != nil {
		return unclosableView{k.frozenView}, nil
	}
	return k.KV.View()
}

func (k *staleViewKV) freezeView() (err error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.frozenView, err = k.KV.View()
	return err
}

// A record can be acknowledged before the key-value store's read view includes it. A Fetch at the
// offset after that record must not fail with OFFSET_OUT_OF_RANGE.
func TestFetchAtEndWithStaleStoreView(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		kv := &staleViewKV{KV: store.NewMem()}
		c := startCluster(t, 1, func(cfg *node.Config) { cfg.KV = kv })
		c.createTopic("t", 1)
		cl := c.kafkaClient()
		must(t, cl.ProduceSync(c.ctx, &kgo.Record{Topic: "t"}).FirstErr())
		must(t, kv.freezeView())
		must(t, cl.ProduceSync(c.ctx, &kgo.Record{Topic: "t"}).FirstErr())

		for offset, want := range map[int64]error{2: nil, 3: kerr.OffsetOutOfRange} {
			req := sampleRequestsByAPI(t, "t")[kmsg.Fetch].(*kmsg.FetchRequest)
			req.Topics[0].Partitions[0].FetchOffset = offset
			got := requestAtVersion[*kmsg.FetchResponse](c, 12, req).Topics[0].Partitions[0]
			if err := kerr.ErrorForCode(got.ErrorCode); !errors.Is(err, want) || want == nil && got.HighWatermark != 2 {
				t.Errorf("Fetch(offset %d) = %v, high watermark %d, want %v, and high watermark 2 on success",
					offset, err, got.HighWatermark, want)
			}
		}
	})
}

// A deleted topic keeps its committed offsets. Otherwise a consumer would reset its position and
// skip records after an undelete.
func TestOffsetFetchOfDeletedTopic(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		c := startCluster(t, 1)
		c.createTopic("t", 1)
		c.produceRecords("t", 100)
		topic, err := c.goClient.Describe(c.ctx, "t", false)
		must(t, err)
		must(t, c.goClient.CommitOffsets(c.ctx, "t", &multiraftv1.OffsetToCommit{
			TopicId: topic.GetTopicId(),
			Offset:  40,
		}))
		_, err = c.goClient.DeleteTopic(c.ctx, "t")
		must(t, err)

		cl := c.kafkaClient()
		testkit.Eventually(t, "the node has applied the deletion", func() bool {
			return mustSendRequest[*kmsg.MetadataResponse](c, cl, sampleRequestsByAPI(t, "t")[kmsg.Metadata]).
				Topics[0].ErrorCode != 0
		})

		got := sendRequestToNode[*kmsg.OffsetFetchResponse](c, cl, 1, sampleRequestsByAPI(t, "t")[kmsg.OffsetFetch]).
			Groups[0].Topics[0].Partitions[0]
		if got.ErrorCode != 0 || got.Offset != 40 {
			t.Errorf("OffsetFetch(deleted topic) = offset %d, code %d, want offset 40, code 0",
				got.Offset, got.ErrorCode)
		}
	})
}
