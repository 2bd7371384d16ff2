package store

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"

	"github.com/multiraftd/multiraftd/raftcore/store/journal"
)

// These markers are kept next to the index, and reveal a journal that differs from the one it was opened
// with. Releases before 0.5.0 leave them as they are, which cannot make them wrong.
const (
	// newestSegmentMarkerPrefix is followed by the number of a segment. The index learns of a new segment
	// only with its next flush. Until then, a journal without that segment looks complete.
	newestSegmentMarkerPrefix = "newest-segment-"
	// recoveredEndMarkerPrefix is followed by the position at which a crash recovery has ended a segment.
	// Replay would skip later frames of that segment, which only another copy of the store can have written.
	recoveredEndMarkerPrefix = "recovered-end-"
)

func recordNewestSegment(o PebbleOptions, id uint32) error {
	if err := removeMarkers(o.FS, o.Dir, newestSegmentMarkerPrefix); err != nil {
		return err
	}
	return createMarker(o.FS, o.Dir, newestSegmentMarkerPrefix, fmt.Sprint(id))
}

// recordRecoveredEnd adds a marker for end unless it is 0, and removes those of deleted segments. The
// segment's end frame must be durable.
func recordRecoveredEnd(o PebbleOptions, j *journal.Journal, end journal.Position) error {
	ends, err := listNumberedFiles(o.FS, o.Dir, recoveredEndMarkerPrefix)
	for _, old := range ends {
		if !j.HasSegment(journal.Position(old).Segment()) {
			err = errors.Join(err, o.FS.Remove(o.FS.PathJoin(o.Dir, fmt.Sprint(recoveredEndMarkerPrefix, old))))
		}
	}

	if err != nil || end == 0 {
		return err
	}
	return createMarker(o.FS, o.Dir, recoveredEndMarkerPrefix, fmt.Sprint(uint64(end)))
}

// checkJournalMarkers returns ErrDamaged if the journal has lost its last segments, or has a segment of
// another copy of the store.
func checkJournalMarkers(o PebbleOptions) error {
	if o.JournalDir == "" {
		return nil
	}
	return errors.Join(checkNewestSegment(o), checkRecoveredEnds(o))
}

func checkNewestSegment(o PebbleOptions) error {
	ids, err := listNumberedFiles(o.FS, o.Dir, newestSegmentMarkerPrefix)
	if err != nil || len(ids) == 0 {
		return err
	}

	segments, err := (&segmentFS{FS: o.FS, dir: o.JournalDir}).listNames()
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}

	// The names of segments sort like their numbers.
	if name := journal.SegmentFileName(uint32(slices.Max(ids))); len(segments) == 0 || slices.Max(segments) < name {
		return fmt.Errorf("%w: journal segment %s is missing", ErrDamaged, name)
	}
	return nil
}

func checkRecoveredEnds(o PebbleOptions) error {
	ends, err := listNumberedFiles(o.FS, o.Dir, recoveredEndMarkerPrefix)
	if err != nil {
		return err
	}

	for _, end := range ends {
		continues, err := segmentContinuesAt(o, journal.Position(end))
		if err != nil {
			return err
		}
		if continues {
			return errMixedCopies
		}
	}
	return nil
}

func segmentContinuesAt(o PebbleOptions, at journal.Position) (continues bool, err error) {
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
