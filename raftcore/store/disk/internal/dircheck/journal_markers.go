package dircheck

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"

	"github.com/multiraftd/multiraftd/raftcore/store/journal"
)

// These markers are kept next to the index, and reveal a journal that differs from the one it was opened
// with. Releases before 0.5.0 leave them as they are, which cannot make them wrong.
const (
	// segmentsMarkerPrefix is followed by FIRST-LAST, the segments that the latest opening has started. The
	// index learns of a new segment only with its next flush. Until then, a journal without it looks complete.
	segmentsMarkerPrefix = "segments-"
	// recoveredEndMarkerPrefix is followed by the position at which a crash recovery has ended a segment.
	// Replay would skip later frames of that segment, which only another copy of the store can have written.
	recoveredEndMarkerPrefix = "recovered-end-"
	// stopMarkerPrefix is followed by the position up to which the journal was fsynced when the store was
	// last closed. A recovery that has ended that segment earlier was made on an older copy.
	stopMarkerPrefix = "stopped-at-"
)

// segmentRange holds the numbers of the first and the last segment that one opening has started.
type segmentRange struct{ first, last uint32 }

// NewSegmentRecorder returns the engine.JournalOptions.OnNewSegment callback of one opening.
func NewSegmentRecorder(o Dirs) func(id uint32) error {
	var first uint32
	return func(id uint32) error {
		first = cmp.Or(first, id)
		if err := removeMarkers(o.FS, o.Dir, segmentsMarkerPrefix); err != nil {
			return err
		}
		return createMarker(o.FS, o.Dir, segmentsMarkerPrefix, fmt.Sprintf("%d-%d", first, id))
	}
}

// RecordRecoveredEnd adds a marker for end unless it is 0, and removes those of deleted segments. The
// segment's end frame must be durable.
func RecordRecoveredEnd(o Dirs, j *journal.Journal, end journal.Position) error {
	names, err := o.FS.List(o.Dir)
	for _, old := range fileNumbers(names, recoveredEndMarkerPrefix) {
		if !j.HasSegment(journal.Position(old).Segment()) {
			err = errors.Join(err, o.FS.Remove(o.FS.PathJoin(o.Dir, fmt.Sprint(recoveredEndMarkerPrefix, old))))
		}
	}

	if err != nil || end == 0 {
		return err
	}

	// If the operator has accepted a lost tail, an interrupted stop can have recorded a position after end.
	if err := removeMarkers(o.FS, o.Dir, stopMarkerPrefix); err != nil {
		return err
	}
	return createMarker(o.FS, o.Dir, recoveredEndMarkerPrefix, fmt.Sprint(uint64(end)))
}

// RecordStopPosition replaces the marker of the previous stop.
func RecordStopPosition(o Dirs, synced journal.Position) error {
	if err := removeMarkers(o.FS, o.Dir, stopMarkerPrefix); err != nil {
		return err
	}
	return createMarker(o.FS, o.Dir, stopMarkerPrefix, fmt.Sprint(uint64(synced)))
}

func segmentContinuesAt(o Dirs, at journal.Position) (continues bool, err error) {
	f, err := o.FS.Open(o.FS.PathJoin(o.JournalDir, journal.SegmentFileName(at.Segment())))
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	defer func() { err = errors.Join(err, f.Close()) }()

	info, err := f.Stat()
	if err != nil {
		return false, err
	}
	return journal.ContinuesAt(f, info.Size(), at)
}
