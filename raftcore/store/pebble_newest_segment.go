package store

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strconv"

	"github.com/multiraftd/multiraftd/raftcore/store/journal"
)

// newestSegmentMarkerPrefix is followed by the number of the journal's newest segment. The index
// learns of a segment only with its next flush. Until then, a journal without that segment looks complete.
// Releases before 0.5.0 leave the marker as it is, so the journal may have newer segments.
const newestSegmentMarkerPrefix = "newest-segment-"

func recordNewestSegment(o PebbleOptions, id uint32) error {
	if err := removeMarkers(o.FS, o.Dir, newestSegmentMarkerPrefix); err != nil {
		return err
	}
	return createMarker(o.FS, o.Dir, newestSegmentMarkerPrefix, fmt.Sprint(id))
}

// checkNewestSegment returns ErrDamaged if the journal has lost its last segments.
func checkNewestSegment(o PebbleOptions) error {
	markers, err := listMarkers(o.FS, o.Dir, newestSegmentMarkerPrefix)
	if err != nil || o.JournalDir == "" {
		return err
	}

	segments, err := (&segmentFS{FS: o.FS, dir: o.JournalDir}).listNames()
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}

	for _, marker := range markers {
		id, err := strconv.ParseUint(marker, 10, 32)
		if err != nil {
			continue // not a marker, but a file with a similar name
		}

		// The names of segments sort like their numbers.
		if name := journal.SegmentFileName(uint32(id)); len(segments) == 0 || slices.Max(segments) < name {
			return fmt.Errorf("%w: journal segment %s is missing; if the directory is a copy, the copy is incomplete",
				ErrDamaged, name)
		}
	}
	return nil
}
