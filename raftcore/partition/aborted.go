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

const abortedFormat = 1

// abortedTransaction is an entry of the aborted index. The producer's batches in [first, end) are
// aborted. The index is ordered by end.
type abortedTransaction struct {
	producerID int64
	first, end raftcore.Offset
	// stableAfter is the last stable offset just after the abort. No transaction that is aborted
	// later starts before it.
	stableAfter raftcore.Offset
}

// abortedIndexKey returns the smallest key of the entries with the given end.
func abortedIndexKey(prefix []byte, end raftcore.Offset) []byte {
	return appendKey(nil, prefix, abortedKeySpace, uint64(end))
}

func (t *abortedTransaction) put(prefix []byte, b *store.Batch) {
	value := binary.AppendUvarint(binary.AppendUvarint([]byte{abortedFormat}, uint64(t.first)), uint64(t.stableAfter))
	b.Set(binary.BigEndian.AppendUint64(abortedIndexKey(prefix, t.end), uint64(t.producerID)), value)
}

func decodeAbortedTransaction(prefix, key, value []byte) (t abortedTransaction, err error) {
	f := newVarintFieldDecoder(value, abortedFormat, abortedFormat)
	t.first, t.stableAfter = f.offset(), f.offset()
	if len(key) == len(prefix)+keySuffixBytes+8 {
		t.end, t.producerID = raftcore.Offset(idFromKey(prefix, key[:len(key)-8])), int64(binary.BigEndian.Uint64(key[len(key)-8:]))
	}
	if !f.fullyDecoded() || t.first >= t.end || t.stableAfter > t.end || t.producerID < 0 {
		err = corruptErrorf("cannot decode the aborted transaction with key %x and value %x", key, value)
	}
	return t, err
}

// abortedFilter identifies the aborted batches of one read. It loads the aborted index as the read
// advances.
type abortedFilter struct {
	view       store.View
	keyPrefix  []byte
	abortedEnd raftcore.Offset // see transactionOffsets
	// The entries that end before loadedEnd are loaded, or end before the read. They include all
	// that start before completeBefore.
	loadedEnd, completeBefore raftcore.Offset
	byProducerID              map[int64][]abortedTransaction // in offset order
}

// isAborted reports whether the batch of a producer at a stable offset is aborted. Successive calls
// must have ascending offsets.
func (f *abortedFilter) isAborted(producerID int64, offset raftcore.Offset) (bool, error) {
	if offset >= f.abortedEnd {
		return false, nil
	}
	if offset >= f.completeBefore {
		if err := f.loadThrough(offset); err != nil {
			return false, err
		}
	}
	all := f.byProducerID[producerID]
	i, _ := slices.BinarySearchFunc(all, offset+1, func(t abortedTransaction, end raftcore.Offset) int { return cmp.Compare(t.end, end) })
	return i < len(all) && all[i].first <= offset, nil
}

// abortedPerScanMin is how many entries a scan of the aborted index loads, unless it needs more.
const abortedPerScanMin = 32

// loadThrough loads the transactions that start at or before offset and end after it.
func (f *abortedFilter) loadThrough(offset raftcore.Offset) error {
	if f.byProducerID == nil {
		f.byProducerID = map[int64][]abortedTransaction{}
	}
	var undecodable error
	count, stable, stopped := 0, raftcore.Offset(0), false
	err := f.view.Scan(abortedIndexKey(f.keyPrefix, max(f.loadedEnd, offset+1)), abortedIndexKey(f.keyPrefix, -1), false, func(key, value []byte) bool {
		var t abortedTransaction
		if t, undecodable = decodeAbortedTransaction(f.keyPrefix, key, value); undecodable != nil {
			return false
		}
		// Entries with the same end are not in the order of their aborts, so they are loaded together.
		if stopped = count >= abortedPerScanMin && stable > offset && t.end >= f.loadedEnd; !stopped {
			f.byProducerID[t.producerID] = append(f.byProducerID[t.producerID], t)
			count, stable, f.loadedEnd = count+1, max(stable, t.stableAfter), t.end+1
		}
		return !stopped
	})
	if f.completeBefore = math.MaxInt64; stopped {
		f.completeBefore = stable
	}
	if err != nil {
		err = fmt.Errorf("partition: read the aborted transactions from offset %d: %w", offset, err)
	}
	return errors.Join(err, undecodable)
}
