package kafka_test

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/node"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/test/testkit"
)

const slowValueBytes = 2000

// slowReadKV is a store that delays each read of a large value.
type slowReadKV struct {
	store.KV
	t     *testing.T
	delay atomic.Int64
}

type slowReadView struct {
	store.View
	kv *slowReadKV
}

func (k *slowReadKV) View() (store.View, error) {
	v, err := k.KV.View()
	return slowReadView{v, k}, err
}

func (v slowReadView) Get(key []byte) ([]byte, error) {
	value, err := v.View.Get(key)
	if len(value) >= slowValueBytes {
		testkit.AdvanceClock(v.kv.t, time.Duration(v.kv.delay.Load()))
	}
	return value, err
}

func TestFetchFromSlowDiskEndsEarly(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClockUpTo(t, time.Hour, func(t *testing.T) {
		kv := &slowReadKV{KV: store.NewMem(), t: t}
		f := startCluster(t, 1, func(cfg *node.Config) { cfg.KV = kv }).createFetchTestTopic(t, "old", 2)
		for i := range 10 {
			f.appendBatch(i%2, slowValueBytes)
		}

		kv.delay.Store(int64(400 * time.Millisecond))
		req := f.request(partitionAtOffset(0, 0), partitionAtOffset(1, 0))
		f.fetchAndCheck(req, "0:[0,5)+++ 1:[0,5)")
	})
}
