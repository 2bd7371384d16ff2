package partition

import (
	"encoding/binary"
	"errors"
	"math"
	"testing"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

func TestApplyChecksEachBatchInOrder(t *testing.T) {
	w := newFixture(t)
	expectOutcomes(t,
		w.applyRaftEntry(100, nonIdempotentBatch(3), producerBatch(7, 0, 2), producerBatch(7, 0, 2), []byte("rubbish"),
			producerBatch(7, 5, 1), producerBatch(7, 2, 1), producerBatch(8, 1, 1), nonIdempotentBatch(1)),
		"accepted 0", "accepted 3", "duplicate 3", "invalid -1", "sequence gap -1", "accepted 5",
		"unknown producer -1", "accepted 6")

	if start, high := w.machine.Bounds(); start != 0 || high != 7 {
		t.Fatalf("Bounds() = [%d, %d), want [0, 7)", start, high)
	}
}

func TestRejectedBatchesAreNotIndexed(t *testing.T) {
	w := newFixture(t)
	w.applyRaftEntry(100, nonIdempotentBatch(1))
	expectOutcomes(t, w.applyRaftEntry(100, nil, producerBatch(1, 9, 1)), "invalid -1", "unknown producer -1")
	w.applyRaftEntry(100)

	rows := 0
	err := w.newStoreView().Scan(indexRowKey(testKeyPrefix, 0), indexRowKey(testKeyPrefix, -1), false,
		func(_, _ []byte) bool {
			rows++
			return true
		})
	if err != nil || rows != 1 {
		t.Fatalf("offset index scan = %d rows, %v, want 1 row, for the accepted batch", rows, err)
	}
}

func TestApplyWritesIndexAndProducerState(t *testing.T) {
	w := newFixture(t)
	var b store.Batch
	e := raftcore.Entry{
		Time: 1,
		Payloads: [][]byte{
			nonIdempotentBatch(1), producerBatch(1, 0, 1), producerBatch(1, 1, 1), producerBatch(2, 0, 1),
			nonIdempotentBatch(9),
		},
	}

	w.machine.Apply(raftcore.Position{Index: 5, Term: 1}, &e, &b)
	if len(b.Ops()) != 4 {
		t.Fatalf("Apply() made %d store writes, want 4: an index row, 2 producer sessions and the partition state",
			len(b.Ops()))
	}
}

func TestApplyAcceptsCompressedBatch(t *testing.T) {
	w := newFixture(t)
	b := nonIdempotentBatch(2)
	b[22] = 3
	expectOutcomes(t, w.applyRaftEntry(1, b, nonIdempotentBatch(1)), "accepted 0", "accepted 2")
}

func TestApplyEnforcesHardLimits(t *testing.T) {
	w := newFixture(t)
	huge := make([]byte, BatchBytesMax+1)
	many := nonIdempotentBatch(1)

	// Byte 22 holds the compression codec. Flag the batch as compressed, so that its size is not
	// checked against its record count.
	many[22] = 1
	binary.BigEndian.PutUint32(many[57:], BatchRecordsMax+1)
	binary.BigEndian.PutUint32(many[23:], BatchRecordsMax)
	expectOutcomes(t, w.applyRaftEntry(1, huge, many), "too large -1", "too large -1")
}

func TestOpenRejectsCorruptState(t *testing.T) {
	for name, damage := range map[string]func(b *store.Batch){
		"record of a version to come": func(b *store.Batch) {
			b.Set(partitionStateKey(testKeyPrefix), []byte{3, 3, 0, 0, 0, 0, 0})
		},
		"row of a version to come": func(b *store.Batch) {
			b.Set(indexRowKey(testKeyPrefix, 0), []byte{3, 3, 2, 3, 0, 0})
		},
		"record cut short": func(b *store.Batch) { b.Set(partitionStateKey(testKeyPrefix), []byte{1, 3}) },
		"log start after the end": func(b *store.Batch) {
			b.Set(partitionStateKey(testKeyPrefix), appendPartitionState(nil, partitionState{
				highWatermark: 3,
				logStart:      4,
			}))
		},
		"record behind the rows": func(b *store.Batch) {
			b.Set(partitionStateKey(testKeyPrefix), appendPartitionState(nil, partitionState{highWatermark: 2}))
		},
		"record gone":          func(b *store.Batch) { b.Delete(partitionStateKey(testKeyPrefix)) },
		"row with other bytes": func(b *store.Batch) { b.Set(indexRowKey(testKeyPrefix, 0), []byte{2, 3, 2, 3, 9, 0}) },
		"row of a discarded entry": func(b *store.Batch) {
			b.Set(partitionStateKey(testKeyPrefix), appendPartitionState(nil, partitionState{
				highWatermark:          3,
				lastDeletableRaftIndex: 3,
			}))
		},
		"row gone":       func(b *store.Batch) { b.Delete(indexRowKey(testKeyPrefix, 0)) },
		"row unreadable": func(b *store.Batch) { b.Set(indexRowKey(testKeyPrefix, 0), []byte{1}) },
		"row that refuses endlessly": func(b *store.Batch) {
			b.Set(indexRowKey(testKeyPrefix, 0), []byte{1, 3, 2, 3, 0xff, 0xff, 0xff, 0x7f})
		},
		"session unreadable": func(b *store.Batch) {
			b.Set(appendKey(nil, testKeyPrefix, producerSessionKeySpace, 7), []byte{1, 0, 3, 2, 6})
		},
		"record near overflow": func(b *store.Batch) {
			b.Set(partitionStateKey(testKeyPrefix), appendPartitionState(nil, partitionState{
				highWatermark: math.MaxInt64,
			}))
			b.Set(indexRowKey(testKeyPrefix, 0), appendIndexRow(nil, &offsetIndexRow{
				raftIndex:   3,
				offsetCount: math.MaxInt64,
			}))
		},
		"number in two bytes": func(b *store.Batch) {
			b.Set(partitionStateKey(testKeyPrefix), []byte{1, 0x83, 0, 0, 2})
		},
		"row under a long key": func(b *store.Batch) {
			b.Set(append(indexRowKey(testKeyPrefix, 0), 0, 0, 0, 0, 0, 0, 0, 0), appendIndexRow(nil, &offsetIndexRow{
				raftIndex:   3,
				offsetCount: 3,
			}))
		},
		"row that refuses backwards": func(b *store.Batch) {
			b.Set(indexRowKey(testKeyPrefix, 0), appendIndexRow(nil, &offsetIndexRow{
				raftIndex:             3,
				offsetCount:           3,
				skippedPayloadIndexes: []uint64{2, 1},
			}))
		},
		"session of no producer": func(b *store.Batch) {
			b.Set(appendKey(nil, testKeyPrefix, producerSessionKeySpace, math.MaxUint64),
				encodeProducerSession(0, 1, 1, batchMeta{0, 1, 0}))
		},
		"session of a negative epoch": func(b *store.Batch) {
			b.Set(appendKey(nil, testKeyPrefix, producerSessionKeySpace, 7),
				encodeProducerSession(-1, 1, 1, batchMeta{0, 1, 0}))
		},
		"session of an empty batch": func(b *store.Batch) {
			b.Set(appendKey(nil, testKeyPrefix, producerSessionKeySpace, 7),
				encodeProducerSession(0, 1, 1, batchMeta{0, 0, 0}))
		},
		"session beyond the records": func(b *store.Batch) {
			b.Set(appendKey(nil, testKeyPrefix, producerSessionKeySpace, 8),
				encodeProducerSession(0, 1, 1, batchMeta{0, 1, 3}))
		},
		"two sessions with one's batch": func(b *store.Batch) {
			b.Set(appendKey(nil, testKeyPrefix, producerSessionKeySpace, 8),
				encodeProducerSession(0, 3, 1, batchMeta{0, 3, 0}))
		},
		"session cut short": func(b *store.Batch) {
			b.Set(appendKey(nil, testKeyPrefix, producerSessionKeySpace, 7), []byte{1, 0, 3, 2, 1, 0})
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newFixture(t)
			w.applyRaftEntry(1, producerBatch(7, 0, 3))
			var b store.Batch
			damage(&b)
			if err := w.kv.Commit(&b, false); err != nil {
				t.Fatal(err)
			}
			if _, err := Open(w.newStoreView(), testKeyPrefix, Limits{}); !errors.Is(err, ErrCorrupt) {
				t.Fatalf("Open(corrupt state) = %v, want ErrCorrupt", err)
			}
		})
	}
}

func TestOpenIgnoresOtherPrefixes(t *testing.T) {
	w := newFixture(t)
	w.applyRaftEntry(1, producerBatch(7, 0, 3))
	other, err := Open(w.newStoreView(), store.StateMachineKeyPrefix(5, 2), Limits{})
	if err != nil {
		t.Fatal(err)
	}
	if _, high := other.Bounds(); high != 0 || other.producerSessions.len() != 0 {
		t.Fatalf("Open(another key prefix) loaded %d records and %d producer sessions, want none",
			high, other.producerSessions.len())
	}
}

func TestApplyAllocatesAtMostTwice(t *testing.T) {
	w := newFixture(t)
	payloads := make([][]byte, 8)
	for i := range payloads {
		payloads[i] = producerBatch(int64(i+1), 0, 10)
	}

	e := raftcore.Entry{Time: 5, Payloads: payloads}
	w.applyRaftEntry(5, payloads...)
	b := new(store.Batch)
	next := int32(10)
	n := testing.AllocsPerRun(50, func() {
		for _, p := range payloads {
			binary.BigEndian.PutUint32(p[53:], uint32(next))
		}
		next += 10
		w.machine.Apply(raftcore.Position{Index: 9, Term: 1}, &e, b)
		b.Reset()
	})
	if n > 2 {
		t.Fatalf("Apply() allocates %v times, want at most 2", n)
	}
}

func BenchmarkApplyEightBatches(b *testing.B) {
	w := newFixture(b)
	payloads := make([][]byte, 8)
	for i := range payloads {
		payloads[i] = producerBatch(int64(i+1), 0, 10)
	}

	e := raftcore.Entry{Time: 5, Payloads: payloads}
	batch := new(store.Batch)
	next := uint32(0)
	for b.Loop() {
		for _, p := range payloads {
			binary.BigEndian.PutUint32(p[53:], next)
		}
		next = (next + 10) & math.MaxInt32
		w.machine.Apply(raftcore.Position{Index: 9, Term: 1}, &e, batch)
		batch.Reset()
	}
}
