package main

import (
	"errors"
	"maps"
	"math"
	"slices"

	"github.com/multiraftd/multiraftd/raftcore/store/engine"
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
		hasWorked, err = j.kv.Seal(engine.SealOptions{LastSegment: math.MaxUint32})
	}

	if j.sealedFiles.WriteCount() > written {
		j.sim.recordFault(valuesSealed, "")
	}
	if errors.Is(err, engine.ErrNoRoomToSeal) {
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
		j.flippedValues[key] = flippedValue{span: span}
	}

	if err != nil {
		j.sim.failf("journal", "%v", err)
	}
	return journal.IsSealed(file)
}

// flippedValue is the place at which corruptIfSealed has last corrupted a key.
type flippedValue struct {
	span       journal.ValueSpan
	isRepaired bool
}

func (j *journaledDisk) isStillAt(key string, v flippedValue) bool {
	span, err := j.kv.Locate([]byte(key))
	if err != nil {
		j.sim.failf("journal", "%v", err)
	}
	return span == v.span
}

// isCorruptOnlyInOldViews reports whether a key was repaired. An older view reads the old place.
func (j *journaledDisk) isCorruptOnlyInOldViews(key string) bool {
	v := j.flippedValues[key]
	return v.isRepaired && !j.isStillAt(key, v)
}

// trackUndeletedCorruption finds the corrupt values whose deletion a power loss has undone.
func (j *journaledDisk) trackUndeletedCorruption() {
	tracker := &j.node.corruptValues
	for _, key := range slices.Sorted(maps.Keys(j.flippedValues)) {
		if v := j.flippedValues[key]; !v.isRepaired && !tracker.byKey[key].isOnDisk && j.isStillAt(key, v) {
			tracker.byKey[key] = corruptValue{isOnDisk: true}
			j.sim.eventLoop.scheduleAfter(electionTimeout, func() { tracker.scrubUntilRepaired(groupOfKey(key)) })
		}
	}
}
