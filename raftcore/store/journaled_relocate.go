package store

import (
	"bytes"
	"slices"
)

// relocateSortStepsMax limits the values that relocation holds in memory and sorts by key, to 8 MiB.
const relocateSortStepsMax = 32

// valueCopy is an intact copy of a journal value, which is about to be written again.
type valueCopy struct {
	valueRef
	value        []byte
	isSuperseded bool // a commit has changed the key; guarded by writeMu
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
// copies must be sorted by key.
//
// It must not read the index under writeMu, so it checks in two overlapping parts. The index shows the
// changes before its view was taken, and commits mark the copies whose keys they change.
func (k *JournaledKV) rewrite(copies []valueCopy) (int, error) {
	k.rewriteMu.Lock()
	defer k.rewriteMu.Unlock()

	k.writeMu.Lock()
	k.watchedCopies = copies
	k.writeMu.Unlock()

	wasLive := make([]bool, len(copies))
	err := k.withIndexView(func(v View) (err error) {
		for i := 0; i < len(copies) && err == nil; i++ {
			wasLive[i], err = copies[i].isLive(v)
		}
		return err
	})

	k.writeMu.Lock()
	k.watchedCopies = nil
	b := new(Batch)
	for i, c := range copies {
		if wasLive[i] && !c.isSuperseded {
			b.Set(c.key, c.value)
		}
	}
	if err == nil {
		err = k.appendToJournalAndIndex(b)
	}
	k.writeMu.Unlock()

	if err != nil {
		return 0, err
	}
	return len(b.Ops()), k.syncJournal()
}

// markSupersededCopies marks the copies, which are sorted by key, whose keys b changes.
func markSupersededCopies(copies []valueCopy, b *Batch) {
	if len(copies) == 0 {
		return
	}

	compare := func(c valueCopy, key []byte) int { return bytes.Compare(c.key, key) }
	for _, op := range b.Ops() {
		i, isEqual := slices.BinarySearchFunc(copies, op.Key, compare)
		if op.Kind != DeleteRange && isEqual {
			copies[i].isSuperseded = true
		}
		for ; op.Kind == DeleteRange && i < len(copies) && compare(copies[i], op.Value) < 0; i++ {
			copies[i].isSuperseded = true
		}
	}
}

// Restore implements ValueRestorer. It writes the intact value to the end of the journal.
func (k *JournaledKV) Restore(key, value []byte) (bool, error) {
	k.mu.RLock()
	defer k.mu.RUnlock()

	if err := k.checkUsable(); err != nil {
		return false, err
	}

	ref := valueRef{key: key}
	inJournal := false
	err := k.withIndexView(func(v View) (err error) {
		ref.span, inJournal, err = loadJournalPointer(v, key)
		return err
	})
	if err != nil || !inJournal || !ref.span.MatchesLengthAndChecksum(value) {
		return false, err
	}

	written, err := k.rewrite([]valueCopy{{valueRef: ref, value: value}})
	return err == nil && written > 0, err
}

// IsWriteLocked reports whether a commit would have to wait. It lets a single-threaded simulation
// check that nothing is read from the disk meanwhile.
func (k *JournaledKV) IsWriteLocked() bool {
	if !k.writeMu.TryLock() {
		return true
	}
	k.writeMu.Unlock()
	return false
}
