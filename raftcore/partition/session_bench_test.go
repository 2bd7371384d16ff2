package partition

import (
	"encoding/binary"
	"runtime"
	"testing"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// BenchmarkApplyNewProducers measures applying entries of eight batches, each from a new producer.
func BenchmarkApplyNewProducers(b *testing.B) {
	w := newFixture(b)
	payloads := make([][]byte, 8)
	for i := range payloads {
		payloads[i] = producerBatch(int64(i+1), 0, 1)
	}

	e := raftcore.Entry{Time: 5, Payloads: payloads}
	batch := new(store.Batch)
	next := uint64(0)
	for b.Loop() {
		for _, p := range payloads {
			next++
			binary.BigEndian.PutUint64(p[43:], next)
		}
		w.machine.Apply(raftcore.Position{Index: 9, Term: 1}, &e, batch)
		batch.Reset()
	}
}

// BenchmarkOpenAMillionSessions measures the time to open a partition with a million producer
// sessions, and the memory per session.
func BenchmarkOpenAMillionSessions(b *testing.B) {
	const sessions = 1 << 20
	w := newFixture(b)
	stored := new(store.Batch)
	stored.Set(partitionStateKey(testKeyPrefix), appendPartitionState(nil, partitionState{
		highWatermark:       sessions,
		logAppendTimeMillis: 5,
	}))
	stored.Set(indexRowKey(testKeyPrefix, 0), appendIndexRow(nil, &offsetIndexRow{
		raftIndex:           3,
		logAppendTimeMillis: 5,
		offsetCount:         sessions,
	}))

	for i := range uint64(sessions) {
		// Shuffle the offsets, so that producer ID order differs from offset order, as in a real
		// cluster.
		stored.Set(appendKey(nil, testKeyPrefix, producerSessionKeySpace, i), encodeProducerSession(0, 1, 5, batchMeta{
			0, 1, raftcore.Offset(i ^ 0x3ff),
		}))
	}

	if err := w.kv.Commit(stored, true); err != nil {
		b.Fatal(err)
	}

	stored = nil
	w.machine = nil
	before := heapBytes()
	for b.Loop() {
		w.machine = nil
		w.reopenStateMachine()
	}

	b.ReportMetric(float64(heapBytes()-before)/sessions, "B/session")
	runtime.KeepAlive(w)
}

func heapBytes() uint64 {
	runtime.GC()
	var s runtime.MemStats
	runtime.ReadMemStats(&s)
	return s.HeapAlloc
}

// BenchmarkRebuildSessionHashTable measures rebuilding the producer ID hash table. That happens
// whenever the number of producers doubles, and delays the batch being applied.
func BenchmarkRebuildSessionHashTable(b *testing.B) {
	var all slab[producerSession]
	for i := range int64(1 << 20) {
		_, s := all.alloc()
		s.producerID = i
		s.lastBatch.recordCount = 1
	}

	var x sessionHashTable
	for b.Loop() {
		x.rebuild(&all, 1<<20)
	}
}
