package main

import (
	"errors"
	"math"

	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/raftcore/store/journal"
	"github.com/multiraftd/multiraftd/raftcore/store/sealer"
)

// simulatedSealLimits are small, so that a short log has many runs, and its files are merged.
var simulatedSealLimits = sealer.Limits{
	RunBytes: 4 << 10, RunEntries: 24, LargeEntryBytes: 2 << 10, RunRows: 6, MergedFiles: 3, StepKeys: 64,
}

// seal runs a few rounds, in which every closed segment is old enough.
func (j *journaledDisk) seal(rounds int) (err error) {
	written := j.sealedFiles.WriteCount()
	for hasWorked := true; hasWorked && rounds > 0 && err == nil; rounds-- {
		hasWorked, err = j.kv.Seal(store.SealOptions{LastSegment: math.MaxUint32})
	}

	if j.sealedFiles.WriteCount() > written {
		j.sim.recordFault(valuesSealed, "")
	}
	if errors.Is(err, store.ErrNoRoomToSeal) {
		return nil
	}
	return err
}

// corruptIfSealed flips a bit of a value in its sealed file, and reports whether it is in one. The
// store itself then has to detect, report and restore it.
func (j *journaledDisk) corruptIfSealed(key string) bool {
	span, err := j.kv.Locate([]byte(key))
	file := span.Position.Segment()
	if err == nil && journal.IsSealed(file) {
		at := span.Position.Offset() + j.rnd.Int64N(int64(span.Length))
		// Without the flush, a crash could bring back the intact source.
		err = errors.Join(j.kv.Flush(), j.sealedFiles.FlipBit(journal.SegmentFileName(file), at, 0))
		j.sim.recordFault(sealedEntryCorrupted, "")
	}

	if err != nil {
		j.sim.failf("journal", "%v", err)
	}
	return journal.IsSealed(file)
}
