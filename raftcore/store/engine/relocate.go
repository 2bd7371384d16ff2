package engine

import (
	"bytes"
	"slices"
	"sync"

	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/raftcore/store/journal"
	"github.com/multiraftd/multiraftd/raftcore/store/runindex"
)

// relocateSortStepsMax limits the values that relocation holds in memory and sorts by key, to 8 MiB.
const relocateSortStepsMax = 32

// valueCopy is an intact copy of a journal value, which is about to be written again.
type valueCopy struct {
	valueRef
	value []byte
}

// relocate copies values, which must be in file order, to the end of the journal. It leaves a corrupt
// value in place, so that its replica detects the corruption. It returns the number of bytes copied,
// and for each segment the number of originals to which the index no longer points.
func (j maintenanceJob) relocate(refs []valueRef) (copiedBytes int, vacatedCounts map[uint32]int, err error) {
	var held []valueCopy
	heldBytes := 0
	vacatedCounts = map[uint32]int{}
	writeHeld := func() error {
		err := j.writeSortedCopies(held)
		copiedBytes += heldBytes
		held, heldBytes = nil, 0
		return err
	}

	err = j.readValues(refs, func(ref valueRef, value []byte) error {
		held = append(held, valueCopy{valueRef: ref, value: bytes.Clone(value)})
		heldBytes += len(value)
		vacatedCounts[ref.span.Position.Segment()]++
		if heldBytes < relocateSortStepsMax*j.kv.stepBytes {
			return nil
		}
		return writeHeld()
	})
	if err == nil {
		err = writeHeld()
	}

	return copiedBytes, vacatedCounts, err
}

// writeSortedCopies writes in key order, which makes each log contiguous for later reads. It fsyncs
// each step, so that a client's fsync never has much else to write.
func (j maintenanceJob) writeSortedCopies(copies []valueCopy) error {
	slices.SortFunc(copies, func(a, b valueCopy) int { return bytes.Compare(a.key, b.key) })
	for len(copies) > 0 {
		bytesMax := j.stepLimit().Bytes
		n, size := 1, len(copies[0].value)
		for ; n < len(copies) && size+len(copies[n].value) <= bytesMax; n++ {
			size += len(copies[n].value)
		}

		err := j.transfer(size, func() error {
			j.kv.rewriteMu.Lock()
			defer j.kv.rewriteMu.Unlock()

			_, err := j.kv.rewrite(copies[:n])
			return err
		})
		if err != nil {
			return err
		}
		copies = copies[n:]
	}
	return nil
}

// rewrite durably writes the copies whose originals are still live, and returns their number. The
// copies must be sorted by key, and the caller must hold rewriteMu.
func (k *JournaledKV) rewrite(copies []valueCopy) (int, error) {
	keys := make([]runindex.Range, len(copies))
	for i, c := range copies {
		keys[i] = runindex.RangeOfKey(c.key)
	}

	wasLive := make([]bool, len(copies))
	b := new(store.Batch)
	err := k.checkThenWrite(keys, func() error {
		return k.withPinnedIndex(func(v *indexView) (err error) {
			for i := 0; i < len(copies) && err == nil; i++ {
				wasLive[i], err = copies[i].isLive(v)
			}
			return err
		})
	}, func(isChanged []bool) error {
		for i, c := range copies {
			if wasLive[i] && !isChanged[i] {
				b.Set(c.key, c.value)
			}
		}
		return k.appendToJournalAndIndex(b)
	})
	if err != nil {
		return 0, err
	}
	return len(b.Ops()), k.syncJournal()
}

func (k *JournaledKV) withPinnedIndex(read func(*indexView) error) error {
	v, err := k.newView()
	if err != nil {
		return err
	}
	return closeView(v, read(v.index))
}

// Restore implements ValueRestorer. It writes the intact value to the end of the journal.
func (k *JournaledKV) Restore(key, value []byte) (bool, error) {
	k.mu.RLock()
	defer k.mu.RUnlock()

	if err := k.checkUsable(); err != nil {
		return false, err
	}

	k.rewriteMu.Lock()
	defer k.rewriteMu.Unlock()

	span, err := k.Locate(key)
	if err != nil || span.Position == 0 || !span.MatchesLengthAndChecksum(value) {
		return false, err
	}

	written, err := k.rewrite([]valueCopy{{valueRef: valueRef{key, span}, value: value}})
	return err == nil && written > 0, err
}

// Locate returns the place of a value in the journal or in a sealed file, or the zero ValueSpan.
func (k *JournaledKV) Locate(key []byte) (s journal.ValueSpan, err error) {
	err = k.withPinnedIndex(func(v *indexView) (err error) {
		s, _, err = loadJournalPointer(v, key)
		return err
	})
	return s, err
}

// IsWriteLocked reports whether a commit would have to wait. It lets a single-threaded simulation
// check that nothing is read from the disk meanwhile.
func (k *JournaledKV) IsWriteLocked() bool { return isLocked(&k.writeMu) }

func isLocked(mu *sync.Mutex) bool {
	if !mu.TryLock() {
		return true
	}
	mu.Unlock()
	return false
}
