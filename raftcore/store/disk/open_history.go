package disk

import (
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"

	"github.com/multiraftd/multiraftd/raftcore/store"
)

// The open history detects a store that was copied over another copy of itself. Pebble and the journal
// prefer the files with the highest numbers, so leftovers of that other copy could hide newer data.
//
// Each opening gets a random ID, which is appended to the history file and becomes the name of a marker.
// A copy replaces the history file, but leaves the target's marker. If the history lacks that marker's
// ID, the target has a state that the source never had. rsync -u --delete can instead keep the target's
// history and delete its marker.
const (
	// openHistoryFileName holds the IDs, oldest first, and their CRC-32C.
	openHistoryFileName = "open-history"
	openMarkerPrefix    = "opened-"
	openIDBytes         = 8
	openHistoryIDsMax   = 500 // the file fits in one disk block
)

var errMixedCopies = fmt.Errorf("%w: the directory mixes files of two copies of the store", store.ErrDamaged)

// readOpenHistory returns the IDs of the recent openings. It returns none if the file is missing or
// corrupt, because no data depends on it.
func readOpenHistory(o PebbleOptions) (ids []byte, err error) {
	ids, err = readChecksummedFile(o.FS, o.FS.PathJoin(o.Dir, openHistoryFileName))
	if len(ids)%openIDBytes != 0 {
		return nil, err
	}
	return ids, err
}

// checkOpenHistory returns ErrDamaged if o.Dir has files of two copies that have diverged.
func checkOpenHistory(o PebbleOptions) error {
	markers, markersErr := listMarkers(o.FS, o.Dir, openMarkerPrefix)
	ids, err := readOpenHistory(o)
	if err := errors.Join(markersErr, err); err != nil {
		return err
	}

	if len(ids) == 0 || len(markers) == 0 {
		return nil
	}

	known := map[string]bool{}
	for id := range slices.Chunk(ids, openIDBytes) {
		known[hex.EncodeToString(id)] = true
	}
	hasUnknown := slices.ContainsFunc(markers, func(id string) bool { return !known[id] })
	if hasUnknown || !slices.Contains(markers, newestOpenID(ids)) {
		return errMixedCopies
	}
	return nil
}

func newestOpenID(ids []byte) string { return hex.EncodeToString(ids[max(0, len(ids)-openIDBytes):]) }

// checkNoCopiedManifestMarker covers what the history cannot decide. Releases before 0.5.0 keep none, and
// rsync -u from a killed source can lose data but leave the same file names as a harmless copy.
//
// Pebble removes the marker of the previous manifest before it does anything else with the new one. If that
// marker is back, it was copied in, and only the operator knows whether the two copies have diverged.
func checkNoCopiedManifestMarker(o PebbleOptions) error {
	markers, err := listMarkers(o.FS, o.Dir, manifestMarkerPrefix)
	if err != nil || len(markers) < 2 {
		return err
	}

	manifest, syncedBytes, manifestErr := readManifestMarkers(o.Dir, o.FS)
	optionsNumbers, err := listNumberedFiles(o.FS, o.Dir, "OPTIONS-")
	if err := errors.Join(manifestErr, err); err != nil {
		return err
	}

	var manifestNumber uint64
	if _, err := fmt.Sscanf(manifest, "MANIFEST-%d", &manifestNumber); err != nil {
		return fmt.Errorf("%w: a file %s* has an invalid name: %w", store.ErrDamaged, manifestMarkerPrefix, err)
	}

	hasNewerOptions := slices.ContainsFunc(optionsNumbers, func(n uint64) bool { return n > manifestNumber })
	if syncedBytes == 0 && !hasNewerOptions {
		return nil // a crash has interrupted the change of the manifest
	}
	return fmt.Errorf("%w (harmless if the directory was never copied, or if no start was ever attempted on "+
		"the copy that was overwritten; only then, delete all files %s* except the last one)",
		errMixedCopies, o.FS.PathJoin(o.Dir, manifestMarkerPrefix))
}

// recordOpen adds an opening to the history. There is no marker while the history changes, so a crash
// cannot leave a marker that the history lacks.
func recordOpen(o PebbleOptions) error {
	ids, err := readOpenHistory(o)
	if err != nil {
		return err
	}

	if err := removeOpenMarkers(o, newestOpenID(ids)); err != nil {
		return err
	}

	id := make([]byte, openIDBytes)
	if _, err := rand.Read(id); err != nil {
		return err
	}

	ids = append(ids[max(0, len(ids)-(openHistoryIDsMax-1)*openIDBytes):], id...)
	if err := replaceFileDurably(o.FS, o.Dir, openHistoryFileName, addChecksum(ids)); err != nil {
		return err
	}
	return createMarker(o.FS, o.Dir, openMarkerPrefix, hex.EncodeToString(id))
}

// removeOpenMarkers removes the newest marker last, so that a crash cannot leave only the leftovers of a copy.
func removeOpenMarkers(o PebbleOptions, newest string) error {
	markers, err := listMarkers(o.FS, o.Dir, openMarkerPrefix)
	if err != nil {
		return err
	}
	if i := slices.Index(markers, newest); i >= 0 {
		markers = append(slices.Delete(markers, i, i+1), newest)
	}

	for _, id := range markers {
		if err := syncDir(o.FS, o.Dir); err != nil {
			return err
		}
		if err := o.FS.Remove(o.FS.PathJoin(o.Dir, openMarkerPrefix+id)); err != nil {
			return err
		}
	}
	return syncDir(o.FS, o.Dir)
}
