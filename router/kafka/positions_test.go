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

// After PurgeTopicsFromClient, franz-go restarts at sequence 0 with the same producer id and epoch.
func TestProduceAfterSequenceRestart(t *testing.T) {
	t.Parallel()
	c := start(t, 1)
	c.topic("t", 1)
	cl := c.kafka()
	for i := range 30 {
		if i == 20 {
			cl.PurgeTopicsFromClient("t")
		}
		r, err := cl.ProduceSync(c.ctx, &kgo.Record{Topic: "t", Value: fmt.Append(nil, i)}).First()
		if err != nil || r.Offset != int64(i) {
			t.Fatalf("record %d: offset %d, %v", i, r.Offset, err)
		}
	}
}

// laggingViews is a store whose views can be held at an earlier state.
type laggingViews struct {
	store.KV
	mu   sync.Mutex
	held store.View
}

type sharedView struct{ store.View }

func (sharedView) Close() error { return nil }

func (k *laggingViews) View() (store.View, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.held != nil {
		return sharedView{k.held}, nil
	}
	return k.KV.View()
}

func (k *laggingViews) hold() (err error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.held, err = k.KV.View()
	return err
}

// A record is acknowledged before the store shows it. The offset after it is valid all the same.
func TestFetchAfterAcknowledgedRecord(t *testing.T) {
	t.Parallel()
	kv := &laggingViews{KV: store.NewMem()}
	c := start(t, 1, func(cfg *node.Config) { cfg.KV = kv })
	c.topic("t", 1)
	cl := c.kafka()
	must(t, cl.ProduceSync(c.ctx, &kgo.Record{Topic: "t"}).FirstErr())
	must(t, kv.hold())
	must(t, cl.ProduceSync(c.ctx, &kgo.Record{Topic: "t"}).FirstErr())
	for offset, want := range map[int64]error{2: nil, 3: kerr.OffsetOutOfRange} {
		req := asked(t, "t")[kmsg.Fetch].(*kmsg.FetchRequest)
		req.Topics[0].Partitions[0].FetchOffset = offset
		got := askNode[*kmsg.FetchResponse](c, cl, 1, req).Topics[0].Partitions[0]
		if err := kerr.ErrorForCode(got.ErrorCode); !errors.Is(err, want) || want == nil && got.HighWatermark != 2 {
			t.Errorf("offset %d: %v, high watermark %d", offset, err, got.HighWatermark)
		}
	}
}

// "No offset" would make a consumer reset its position, and skip records after an undelete.
func TestOffsetFetchOfDeletedTopic(t *testing.T) {
	t.Parallel()
	c := start(t, 1)
	c.topic("t", 1)
	c.fill("t", 100)
	topic, err := c.ours.Describe(c.ctx, "t", false)
	must(t, err)
	must(t, c.ours.CommitOffsets(c.ctx, "t", &multiraftv1.OffsetToCommit{TopicId: topic.GetTopicId(), Offset: 40}))
	_, err = c.ours.DeleteTopic(c.ctx, "t")
	must(t, err)
	cl := c.kafka()
	testkit.Eventually(t, "the node has applied the deletion", func() bool {
		return ask[*kmsg.MetadataResponse](c, cl, asked(t, "t")[kmsg.Metadata]).Topics[0].ErrorCode != 0
	})
	got := ask[*kmsg.OffsetFetchResponse](c, cl, asked(t, "t")[kmsg.OffsetFetch]).Groups[0].Topics[0].Partitions[0]
	if got.ErrorCode != 0 || got.Offset != 40 {
		t.Errorf("offset %d, error code %d", got.Offset, got.ErrorCode)
	}
}
