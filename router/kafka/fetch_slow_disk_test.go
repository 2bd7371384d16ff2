package kafka_test

import (
	"io"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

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

		f.awaitRecordsLeaveMemory(t)
		kv.delay.Store(int64(400 * time.Millisecond))
		req := f.request(partitionAtOffset(0, 0), partitionAtOffset(1, 0))
		f.fetchAndCheck(req, "0:[0,5)+++ 1:[0,5)")
	})
}

// Partition 0 takes one read, so the response begins although partition 1 would take 44 seconds.
func TestDeferredReadFromSlowDiskGivesUp(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClockUpTo(t, time.Hour, func(t *testing.T) {
		kv := &slowReadKV{KV: store.NewMem(), t: t}
		f := startCluster(t, 1, func(cfg *node.Config) { cfg.KV = kv }).createFetchTestTopic(t, "old", 2)
		f.appendBatch(0, backlogFetchBytes-1000)
		for range 3 * backlogFetchBytes / slowValueBytes {
			f.appendBatch(1, slowValueBytes)
		}

		f.awaitRecordsLeaveMemory(t)
		kv.delay.Store(int64(300 * time.Millisecond))
		req, began := f.backlogRequest(12, 0, 0, 1), time.Now()
		conn := f.dial(f.Nodes[1].KafkaAddrs()[0])
		conn.send(kmsg.NewRequestFormatter().AppendRequest(nil, req, 1))
		size := conn.readSize()
		_, err := io.CopyN(io.Discard, conn, int64(size))
		if took := time.Since(began); err != io.EOF || took > 26*time.Second {
			t.Fatalf("the response ends with %v after %v, want a closed connection after 25 s", err, took)
		}

		if p := f.fetchFrom(1, req).Topics[0].Partitions[1]; len(p.RecordBatches) == 0 {
			t.Errorf("the next Fetch has the error %d and no records, want some", p.ErrorCode)
		}
	})
}
