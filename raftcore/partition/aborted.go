package partition

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

const abortedTransactionFormat = 1

// abortedTransaction is an entry of the partition's index of aborted transactions. The producer's
// batches at the offsets [firstOffset, endOffset) are aborted. The index is ordered by end offset.
type abortedTransaction struct {
	producerID             int64
	firstOffset, endOffset raftcore.Offset
	// lastStableOffset is the partition's last stable offset just after this transaction was
	// aborted. It lets an index scan stop early: every transaction that is aborted later starts at
	// or after this offset.
	lastStableOffset raftcore.Offset
}

// abortedIndexKey returns the database key at which to start scanning for the aborted transactions
// that end at or after the given offset.
func abortedIndexKey(prefix []byte, end raftcore.Offset) []byte {
	return appendKey(nil, prefix, abortedTransactionKeySpace, uint64(end))
}

func (t *abortedTransaction) put(prefix []byte, b *store.Batch) {
	value := binary.AppendUvarint(binary.AppendUvarint([]byte{abortedTransactionFormat}, uint64(t.firstOffset)),
		uint64(t.lastStableOffset))
	b.Set(binary.BigEndian.AppendUint64(abortedIndexKey(prefix, t.endOffset), uint64(t.producerID)), value)
}

func decodeAbortedTransaction(prefix, key, value []byte) (t abortedTransaction, err error) {
	f := newVarintFieldDecoder(value, abortedTransactionFormat, abortedTransactionFormat)
	t.firstOffset, t.lastStableOffset = f.offset(), f.offset()
	if len(key) == len(prefix)+keySuffixBytes+8 {
		t.endOffset, t.producerID =
			raftcore.Offset(idFromKey(prefix, key[:len(key)-8])), int64(binary.BigEndian.Uint64(key[len(key)-8:]))
	}
	if !f.fullyDecoded() || t.firstOffset >= t.endOffset || t.lastStableOffset > t.endOffset || t.producerID < 0 {
		err = corruptErrorf("cannot decode the aborted transaction with key %x and value %x", key, value)
	}
	return t, err
}

// abortedBatchFilter finds the batches that one read must skip because their transaction was
// aborted. It loads the index of aborted transactions piece by piece as the read advances.
type abortedBatchFilter struct {
	view               store.View
	keyPrefix          []byte
	lastAbortEndOffset raftcore.Offset // no aborted transaction extends beyond this offset
	// nextScanOffset and fullyLoadedEndOffset track which aborted transactions have been loaded:
	//
	//   - all that end before nextScanOffset;
	//   - all that start before fullyLoadedEndOffset.
	//
	// Transactions that lie entirely before the read's offset are not needed, and may be missing.
	nextScanOffset, fullyLoadedEndOffset raftcore.Offset
	byProducerID                         map[int64][]abortedTransaction // in offset order
}

// isAborted reports whether the producer's batch at offset belongs to an aborted transaction.
// offset must be below the last stable offset, and must increase from call to call.
func (f *abortedBatchFilter) isAborted(producerID int64, offset raftcore.Offset) (bool, error) {
	if offset >= f.lastAbortEndOffset {
		return false, nil
	}

	if offset >= f.fullyLoadedEndOffset {
		if err := f.loadAbortsThroughOffset(offset); err != nil {
			return false, err
		}
	}

	all := f.byProducerID[producerID]
	i, _ := slices.BinarySearchFunc(all, offset+1, func(t abortedTransaction, end raftcore.Offset) int {
		return cmp.Compare(t.endOffset, end)
	})
	return i < len(all) && all[i].firstOffset <= offset, nil
}

// transactionsPerScanMin is how many entries one scan loads at least from the index of aborted
// transactions, unless it reaches the end of the index.
const transactionsPerScanMin = 32

// loadAbortsThroughOffset loads every aborted transaction whose offset range contains offset. It
// may load later ones too.
func (f *abortedBatchFilter) loadAbortsThroughOffset(offset raftcore.Offset) error {
	if f.byProducerID == nil {
		f.byProducerID = map[int64][]abortedTransaction{}
	}

	var undecodable error
	count := 0
	stable := raftcore.Offset(0)
	stopped := false
	err := f.view.Scan(abortedIndexKey(f.keyPrefix, max(f.nextScanOffset, offset+1)), abortedIndexKey(f.keyPrefix, -1),
		false, func(key, value []byte) bool {
			var t abortedTransaction
			t, undecodable = decodeAbortedTransaction(f.keyPrefix, key, value)
			if undecodable != nil {
				return false
			}

			// Never stop between two transactions that have the same end offset. The index orders them
			// by producer ID, not by when they were aborted, and the next scan resumes after that
			// offset.
			stopped = count >= transactionsPerScanMin && stable > offset && t.endOffset >= f.nextScanOffset
			if !stopped {
				f.byProducerID[t.producerID] = append(f.byProducerID[t.producerID], t)
				count = count + 1
				stable = max(stable, t.lastStableOffset)
				f.nextScanOffset = t.endOffset + 1
			}

			return !stopped
		})

	f.fullyLoadedEndOffset = math.MaxInt64
	if stopped {
		f.fullyLoadedEndOffset = stable
	}
	if err != nil {
		err = fmt.Errorf("partition: read the aborted transactions from offset %d: %w", offset, err)
	}
	return errors.Join(err, undecodable)
}
