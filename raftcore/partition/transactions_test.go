package partition

import (
	"bytes"
	"errors"
	"slices"
	"testing"

	coordinatorv1 "github.com/multiraftd/multiraftd/proto/multiraft/coordinator/v1"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/raftcore/transaction"
	"github.com/multiraftd/multiraftd/test/testkit/decodetest"
)

// Reads from partitions with transactions are tested against a reference model in package
// compaction.

// transactionCommand encodes a command for the first transaction of a producer in epoch 0.
func transactionCommand(producerID int64, result coordinatorv1.TransactionResult) []byte {
	c, err := EncodeTransactionCommand(&coordinatorv1.ParticipantCommand{
		Id:       "id",
		Producer: &coordinatorv1.ProducerIdentity{Id: producerID},
		Number:   &coordinatorv1.TransactionNumber{Sequence: 1},
		Result:   result,
	})
	if err != nil {
		panic(err)
	}
	return c.appendLegacy(nil)
}

func transactionalBatch(p recordbatch.Producer) []byte {
	b := newRecordBatch(p, 1)
	recordbatch.SetTransactional(b, true)
	return b
}

func TestTransactionalBatchNeedsOpenTransaction(t *testing.T) {
	w := newFixtureWithConfig(t, Limits{}, raftcore.Version8)
	first := transactionalBatch(recordbatch.Producer{ID: 1})
	second := transactionalBatch(recordbatch.Producer{ID: 1, Sequence: 1})
	expectOutcomes(t, w.applyRaftEntry(1, first, transactionCommand(1, transaction.NotEnded)), "refused -1",
		"accepted -1")
	w.reopenStateMachine()

	otherEpoch := transactionalBatch(recordbatch.Producer{ID: 1, Epoch: 1})
	marker := recordbatch.NewMarker(1, 0, true, 1)
	expectOutcomes(t, w.applyRaftEntry(1, first, first, otherEpoch, producerBatch(1, 1, 1), marker), "accepted 0",
		"duplicate 0", "refused -1", "refused -1", "invalid -1")

	commit := transactionCommand(1, transaction.Committed)
	expectOutcomes(t, w.applyRaftEntry(1, commit, commit, second), "accepted 1", "duplicate -1", "refused -1")

	// A transaction without records has no marker.
	expectOutcomes(t,
		w.applyRaftEntry(1, transactionCommand(2, transaction.NotEnded), transactionCommand(2, transaction.Aborted)),
		"accepted -1", "accepted -1")
}

func TestTransactionsNeedVersion8(t *testing.T) {
	w := newFixtureWithConfig(t, Limits{}, raftcore.Version7)
	expectOutcomes(t,
		w.applyRaftEntry(1, transactionCommand(1, transaction.NotEnded),
			transactionalBatch(recordbatch.Producer{ID: 1})), "invalid -1", "invalid -1")
}

func TestTruncationDeletesAbortedTxnIndex(t *testing.T) {
	w := newFixtureWithConfig(t, Limits{}, raftcore.Version8)
	for id := range int64(2) {
		w.applyRaftEntry(1, transactionCommand(id, transaction.NotEnded),
			transactionalBatch(recordbatch.Producer{ID: id}), transactionCommand(id, transaction.Aborted))
	}

	truncation, _, err := NewTruncationToOffset(w.newStoreView(), testKeyPrefix, 2)
	if err != nil {
		t.Fatal(err)
	}

	w.applyRaftEntry(1, truncation.Command().appendLegacy(nil))
	f := abortedBatchFilter{view: w.newStoreView(), keyPrefix: testKeyPrefix}
	if err := f.loadAbortsThroughOffset(0); err != nil || len(f.byProducerID) != 1 || len(f.byProducerID[1]) != 1 {
		t.Errorf("aborted transactions after the truncation = %v, %v, want only producer 1's", f.byProducerID, err)
	}
}

// FuzzTransactionCommand checks that any two commands leave a partition that can be opened and read.
func FuzzTransactionCommand(f *testing.F) {
	for _, result := range []coordinatorv1.TransactionResult{
		transaction.NotEnded, transaction.Committed, transaction.ForcedAbort, 9,
	} {
		f.Add(transactionCommand(1, result)[len(transactionMagic):],
			transactionCommand(2, result)[len(transactionMagic):])
	}

	f.Fuzz(func(t *testing.T, first, second []byte) {
		w := newFixtureWithConfig(t, Limits{}, raftcore.Version8)
		w.applyRaftEntry(1, transactionCommand(1, transaction.NotEnded),
			transactionalBatch(recordbatch.Producer{ID: 1}))
		decodetest.Bounded(t, len(first)+len(second), decodetest.PerByte, func() {
			w.applyRaftEntry(2, append([]byte(transactionMagic), first...),
				transactionalBatch(recordbatch.Producer{ID: 2}), append([]byte(transactionMagic), second...))
		})

		before := w.machine.Summary()
		w.reopenStateMachine()
		c, err := Read(w.newStoreView(), testKeyPrefix, w.readRaftEntry, 0, ReadOptions{
			MaxBytes:               1 << 30,
			ReadCommitted:          true,
			WithTransactionMarkers: true,
		})
		if err != nil || c.Next != before.LastStable || w.machine.Summary() != before {
			t.Fatalf("after a restart: Read(read_committed) = %+v, %v with summary %+v, "+
				"want Next at LastStable and summary %+v", c, err, w.machine.Summary(), before)
		}
	})
}

// FuzzAbortedTransaction decodes arbitrary bytes as the stored record of an aborted transaction.
// The record must either be reported as corrupt or encode back to the same bytes.
func FuzzAbortedTransaction(f *testing.F) {
	f.Add([]byte{7: 9, 15: 1}, []byte{abortedTransactionFormat, 3, 9})
	f.Add([]byte{7: 9}, []byte{abortedTransactionFormat, 9, 10})
	f.Fuzz(func(t *testing.T, suffix, value []byte) {
		key := slices.Concat(testKeyPrefix, []byte{abortedTransactionKeySpace}, suffix)
		aborted, err := decodeAbortedTransaction(testKeyPrefix, key, value)
		if errors.Is(err, ErrCorrupt) {
			return
		}

		w := newFixture(t)
		b := new(store.Batch)
		aborted.put(testKeyPrefix, b)
		var again []byte
		err = errors.Join(err, w.kv.Commit(b, false),
			w.newStoreView().Scan(key, append(slices.Clone(key), 0), false, func(_, v []byte) bool {
				again = slices.Clone(v)
				return false
			}))
		if err != nil || !bytes.Equal(again, value) {
			t.Errorf("key %x: value %x re-encodes as %x, %v, want the same bytes", key, value, again, err)
		}
	})
}
