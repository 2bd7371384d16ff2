package store

import (
	"fmt"

	"github.com/multiraftd/multiraftd/raftcore/store/journal"
)

const missingTailWarning = "recent writes may be missing: the journal of an earlier release ends before segment %s. " +
	"This is harmless if no file of the data directory was deleted or copied. Otherwise stop the node, " +
	"and copy the complete original into an empty directory, or restore a backup"

// previousOpening is what the names of the index's files say about the process that last opened it.
type previousOpening struct {
	isLegacy        bool // a release before 0.5.0, which does not record its segments
	hasWrittenTable bool // a flush or a compaction has followed the opening
}

// readPreviousOpening must run before the index is opened.
func readPreviousOpening(o PebbleOptions) (previousOpening, error) {
	names, err := o.FS.List(o.Dir)
	if err != nil {
		return previousOpening{}, err
	}

	// Pebble numbers all files in one sequence, and writes OPTIONS at each opening.
	var options, table uint64
	for _, name := range names {
		var n uint64
		if _, err := fmt.Sscanf(name, "OPTIONS-%d", &n); err == nil {
			options = max(options, n)
		} else if _, err := fmt.Sscanf(name, "%d.sst", &n); err == nil {
			table = max(table, n)
		}
	}

	_, syncedBytes, err := readManifestMarkers(o.Dir, o.FS)
	return previousOpening{isLegacy: syncedBytes == 0, hasWrittenTable: table > options}, err
}

// checkEndedJournal applies to a journal whose last segment had its end frame. Without a clean stop,
// another segment should follow.
func (p previousOpening) checkEndedJournal(o PebbleOptions, k *JournaledKV) {
	next := k.journal.EndPosition().Segment()
	hasOpenedWithoutSegment := !p.hasWrittenTable && k.replayStart != 0 && k.replayStart.Segment() == next-1
	if k.hasReplayed || hasOpenedWithoutSegment {
		p.warnOfMissingSegment(o, next)
	}
}

// warnOfMissingSegment cannot reject the store, because a crash just before the creation of the segment
// leaves the same files.
func (p previousOpening) warnOfMissingSegment(o PebbleOptions, id uint32) {
	if p.isLegacy && o.Logf != nil {
		o.Logf(missingTailWarning, journal.SegmentFileName(id))
	}
}
