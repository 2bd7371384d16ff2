package dircheck

import (
	"cmp"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/raftcore/store/journal"
)

var errMixedCopies = fmt.Errorf("%w: the directory mixes files of two copies of the store", store.ErrDamaged)

// Validate returns store.ErrDamaged for the damage that Pebble or the journal would take for an older,
// valid state.
func Validate(f Facts) error {
	if err := cmp.Or(f.checkOpenHistory(), f.checkSegmentRanges(), f.checkRecoveredEnds(),
		f.checkNoCopiedManifestMarker()); err != nil {
		return err
	}
	return errors.Join(f.checkManifestMarker(), f.checkManifest())
}

// ValidateParts returns store.ErrDamaged if only a part of a store exists. It needs no lock.
func ValidateParts(o Dirs, hasIndex, hasJournal, hasSealedFiles bool) error {
	if hasJournal && !hasIndex {
		return fmt.Errorf("%w: there is a journal, but its index %s is missing", store.ErrDamaged, o.Dir)
	}
	if hasSealedFiles && !hasJournal {
		return fmt.Errorf("%w: there are sealed files, but the journal %s is missing or empty", store.ErrDamaged,
			o.JournalDir)
	}
	return nil
}

// checkOpenHistory rejects the files of two copies that have diverged.
func (f *Facts) checkOpenHistory() error {
	markers := markerValues(f.indexFiles, openMarkerPrefix)
	if len(f.openHistory) == 0 || len(markers) == 0 {
		return nil
	}

	known := map[string]bool{}
	for id := range slices.Chunk(f.openHistory, openIDBytes) {
		known[hex.EncodeToString(id)] = true
	}

	hasUnknown := slices.ContainsFunc(markers, func(id string) bool { return !known[id] })
	if hasUnknown || !slices.Contains(markers, newestOpenID(f.openHistory)) {
		return errMixedCopies
	}
	return nil
}

// checkSegmentRanges rejects a journal that has lost its last segments. There are several ranges if the
// directory was copied over another one.
func (f *Facts) checkSegmentRanges() error {
	var ranges []segmentRange
	for _, marker := range markerValues(f.indexFiles, segmentsMarkerPrefix) {
		var r segmentRange
		if _, err := fmt.Sscanf(marker, "%d-%d", &r.first, &r.last); err == nil {
			ranges = append(ranges, r)
		}
	}
	if !f.hasJournalDir || len(ranges) == 0 {
		return nil
	}

	var newest uint32
	for _, r := range ranges {
		startsInside := func(other segmentRange) bool { return r.first < other.first && other.first <= r.last }
		if slices.ContainsFunc(ranges, startsInside) {
			return errMixedCopies // two openings have started the same segment
		}
		newest = max(newest, r.last)
	}

	// The names of segments sort like their numbers.
	if name := journal.SegmentFileName(newest); len(f.segmentFiles) == 0 || slices.Max(f.segmentFiles) < name {
		return fmt.Errorf("%w: journal segment %s is missing", store.ErrDamaged, name)
	}
	return nil
}

// checkRecoveredEnds rejects a journal that has a segment of another copy of the store.
func (f *Facts) checkRecoveredEnds() error {
	if !f.hasJournalDir {
		return nil
	}

	stops := fileNumbers(f.indexFiles, stopMarkerPrefix)
	for _, end := range fileNumbers(f.indexFiles, recoveredEndMarkerPrefix) {
		wasSyncedFurther := slices.ContainsFunc(stops, func(stop uint64) bool {
			return stop > end && journal.Position(stop).Segment() == journal.Position(end).Segment()
		})
		if f.continuesAfterRecovery || wasSyncedFurther {
			return errMixedCopies
		}
	}
	return nil
}

// checkNoCopiedManifestMarker covers what the history cannot decide. Releases before 0.5.0 keep none, and
// rsync -u from a killed source can lose data but leave the same file names as a harmless copy.
//
// Pebble removes the marker of the previous manifest before it does anything else with the new one. If that
// marker is back, it was copied in, and only the operator knows whether the two copies have diverged.
func (f *Facts) checkNoCopiedManifestMarker() error {
	if len(markerValues(f.indexFiles, ManifestMarkerPrefix)) < 2 {
		return nil
	}

	syncedBytes, err := f.syncedManifestBytes()
	if err != nil {
		return err
	}

	var manifestNumber uint64
	if _, err := fmt.Sscanf(f.manifestName, "MANIFEST-%d", &manifestNumber); err != nil {
		return fmt.Errorf("%w: a file %s* has an invalid name: %w", store.ErrDamaged, ManifestMarkerPrefix, err)
	}

	hasNewerOptions := slices.ContainsFunc(fileNumbers(f.indexFiles, "OPTIONS-"),
		func(n uint64) bool { return n > manifestNumber })
	if syncedBytes == 0 && !hasNewerOptions {
		return nil // a crash has interrupted the change of the manifest
	}

	return fmt.Errorf("%w (harmless if the directory was never copied, or if no start was ever attempted on "+
		"the copy that was overwritten; only then, delete all files %s* except the last one)",
		errMixedCopies, f.manifestMarkerPath)
}

// checkManifestMarker rejects a store that has tables or a journal, but no file that names a manifest.
// Pebble would create a new database there, and delete the tables as obsolete.
func (f *Facts) checkManifestMarker() error {
	hasTables := slices.ContainsFunc(f.indexFiles, func(name string) bool { return strings.HasSuffix(name, ".sst") })
	hasMarker := slices.ContainsFunc(f.indexFiles, func(name string) bool {
		return strings.HasPrefix(name, ManifestMarkerPrefix) || name == "CURRENT"
	})
	if (hasTables || f.IsJournaled) && !hasMarker {
		return fmt.Errorf("%w: the file marker.manifest.* is missing", store.ErrDamaged)
	}
	return nil
}

// checkManifest rejects a corrupt or truncated manifest. Pebble would take that for a torn tail, open an
// older state, and delete the newer tables.
func (f *Facts) checkManifest() error {
	syncedBytes, err := f.syncedManifestBytes()
	if err != nil || f.manifestName == "" {
		return err
	}
	if !f.hasManifest {
		return fmt.Errorf("%w: %s is missing", store.ErrDamaged, f.manifestName)
	}

	if at, isCorrupt := findManifestCorruption(f.manifest, syncedBytes); isCorrupt {
		return fmt.Errorf("%w: %s is corrupt or truncated at byte %d", store.ErrDamaged, f.manifestName, at)
	}
	return nil
}

// syncedManifestBytes returns how much of the current manifest is known to be fsynced.
func (f *Facts) syncedManifestBytes() (syncedBytes int, err error) {
	if f.manifestName == "" || f.syncedManifest == "" {
		return 0, nil
	}

	var current, synced uint64
	_, err = fmt.Sscanf(f.manifestName+" "+f.syncedManifest, "MANIFEST-%d MANIFEST-%d.%d", &current, &synced,
		&syncedBytes)
	switch {
	case err != nil:
		return 0, fmt.Errorf("%w: a file marker.* has an invalid name: %w", store.ErrDamaged, err)
	case synced > current:
		return 0, fmt.Errorf("%w: the file marker.manifest.* names the outdated %s; if the directory is a copy, "+
			"its files are from different times", store.ErrDamaged, f.manifestName)
	case synced < current:
		return 0, nil
	}
	return syncedBytes, nil
}
