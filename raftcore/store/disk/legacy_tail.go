package disk

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"

	"github.com/cockroachdb/pebble/v2/record"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store/engine"
	"github.com/multiraftd/multiraftd/raftcore/store/journal"
)

const missingTailWarning = "recent writes may be missing: the journal of an earlier release ends before segment %s. " +
	"This is harmless if no file of the data directory was deleted or copied. Otherwise stop the node, " +
	"and copy the complete original into an empty directory, or restore a backup"

// These tags start the fields of a record in Pebble's manifest.
const (
	manifestTagLogNumber      = 2
	manifestTagNextFileNumber = 3
	manifestTagLastSequence   = 4
	manifestTagNewTable       = 103
)

// previousOpening describes the process that last opened the index.
type previousOpening struct {
	isLegacy   bool // a release before 0.5.0, which does not record its segments
	hasFlushed bool // set only with isLegacy
}

// containsFlush stops at the first invalid record, which dircheck.Validate has found to be a torn tail.
func containsFlush(manifest []byte) bool {
	records := record.NewReader(bytes.NewReader(manifest), 0)
	for {
		r, err := records.Next()
		if err != nil {
			return false
		}
		if edit, err := io.ReadAll(r); err != nil || isFlush(edit) {
			return err == nil
		}
	}
}

// isFlush reports whether new tables directly follow the counters of a manifest record. A compaction
// first lists the deleted tables, and the record with the initial state starts with the comparator.
func isFlush(edit []byte) bool {
	for len(edit) > 0 {
		tag := edit[0]
		if tag != manifestTagLogNumber && tag != manifestTagNextFileNumber && tag != manifestTagLastSequence {
			return tag == manifestTagNewTable
		}

		_, n := binary.Uvarint(edit[1:])
		if n <= 0 {
			break
		}
		edit = edit[1+n:]
	}
	return false
}

// checkEndedJournal applies to a journal whose last segment had its end frame. Another segment should
// follow, unless the store was closed, which flushes the index. A failed start flushes nothing, and so
// causes a needless warning.
func (p previousOpening) checkEndedJournal(o PebbleOptions, k *engine.JournaledKV) {
	if k.HasReplayed() || !p.hasFlushed {
		p.warnOfMissingSegment(o, k.Journal().EndPosition().Segment())
	}
}

// smallStoreBytesMax is the size below which an earlier release added the journal without a restart.
const smallStoreBytesMax = 32 << 20

// checkAbsentJournal applies to a store without segments. If it is small, it should have added its
// journal as soon as its format allowed one.
func (p previousOpening) checkAbsentJournal(o PebbleOptions, k *pebbleKV) error {
	format, err := k.readFormatVersion()
	if err != nil || !raftcore.Version(format).Has(raftcore.FeatureJournal) {
		return err
	}

	m := k.db.Metrics()
	isSmall := m.Table.Local.LiveSize+m.BlobFiles.Local.LiveSize < smallStoreBytesMax
	if _, err := o.FS.Stat(o.JournalDir); err == nil || isSmall {
		p.warnOfMissingSegment(o, 1)
	}
	return nil
}

// warnOfMissingSegment cannot reject the store, because a crash just before the creation of the segment
// leaves the same files.
func (p previousOpening) warnOfMissingSegment(o PebbleOptions, id uint32) {
	if p.isLegacy && o.OnMissingTail != nil {
		o.OnMissingTail(fmt.Sprintf(missingTailWarning, journal.SegmentFileName(id)))
	}
}
