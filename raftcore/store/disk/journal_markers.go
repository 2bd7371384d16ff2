package disk

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"slices"

	"github.com/multiraftd/multiraftd/raftcore/store"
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

// newSegmentRecorder returns the JournalOptions.OnNewSegment callback of one opening.
func newSegmentRecorder(o PebbleOptions) func(id uint32) error {
	var first uint32
	return func(id uint32) error {
		first = cmp.Or(first, id)
		if err := removeMarkers(o.FS, o.Dir, segmentsMarkerPrefix); err != nil {
			return err
		}
		return createMarker(o.FS, o.Dir, segmentsMarkerPrefix, fmt.Sprintf("%d-%d", first, id))
	}
}

// listSegmentRanges returns one range, or several if the directory was copied over another one.
func listSegmentRanges(o PebbleOptions) (ranges []segmentRange, err error) {
	markers, err := listMarkers(o.FS, o.Dir, segmentsMarkerPrefix)
	for _, marker := range markers {
		var r segmentRange
		if _, err := fmt.Sscanf(marker, "%d-%d", &r.first, &r.last); err == nil {
			ranges = append(ranges, r)
		}
	}
	return ranges, err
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

	// If the operator has accepted a lost tail, an interrupted stop can have recorded a position after end.
	if err := removeMarkers(o.FS, o.Dir, stopMarkerPrefix); err != nil {
		return err
	}
	return createMarker(o.FS, o.Dir, recoveredEndMarkerPrefix, fmt.Sprint(uint64(end)))
}

func recordStopPosition(o PebbleOptions, synced journal.Position) error {
	if err := removeMarkers(o.FS, o.Dir, stopMarkerPrefix); err != nil {
		return err
	}
	return createMarker(o.FS, o.Dir, stopMarkerPrefix, fmt.Sprint(uint64(synced)))
}

// checkJournalMarkers returns ErrDamaged if the journal has lost its last segments, or has a segment of
// another copy of the store.
func checkJournalMarkers(o PebbleOptions) error {
	if o.JournalDir == "" {
		return nil
	}
	return cmp.Or(checkSegmentRanges(o), checkRecoveredEnds(o))
}

func checkSegmentRanges(o PebbleOptions) error {
	ranges, err := listSegmentRanges(o)
	if err != nil || len(ranges) == 0 {
		return err
	}

	var newest uint32
	for _, r := range ranges {
		startsInside := func(other segmentRange) bool { return r.first < other.first && other.first <= r.last }
		if slices.ContainsFunc(ranges, startsInside) {
			return errMixedCopies // two openings have started the same segment
		}
		newest = max(newest, r.last)
	}

	segments, err := (&segmentFS{FS: o.FS, dir: o.JournalDir}).listNames()
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}

	// The names of segments sort like their numbers.
	if name := journal.SegmentFileName(newest); len(segments) == 0 || slices.Max(segments) < name {
		return fmt.Errorf("%w: journal segment %s is missing", store.ErrDamaged, name)
	}
	return nil
}

func checkRecoveredEnds(o PebbleOptions) error {
	ends, endsErr := listNumberedFiles(o.FS, o.Dir, recoveredEndMarkerPrefix)
	stops, err := listNumberedFiles(o.FS, o.Dir, stopMarkerPrefix)
	if err := errors.Join(endsErr, err); err != nil {
		return err
	}

	for _, end := range ends {
		wasSyncedFurther := slices.ContainsFunc(stops, func(stop uint64) bool {
			return stop > end && journal.Position(stop).Segment() == journal.Position(end).Segment()
		})
		continues, err := segmentContinuesAt(o, journal.Position(end))
		if err != nil {
			return err
		}
		if continues || wasSyncedFurther {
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
