package dircheck

import (
	"crypto/rand"
	"encoding/hex"
	"slices"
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

// readOpenHistory returns the IDs of the recent openings. It returns none if the file is missing or
// corrupt, because no data depends on it.
func readOpenHistory(o Dirs) (ids []byte, err error) {
	ids, err = readChecksummedFile(o.FS, o.FS.PathJoin(o.Dir, openHistoryFileName))
	if len(ids)%openIDBytes != 0 {
		return nil, err
	}
	return ids, err
}

func newestOpenID(ids []byte) string { return hex.EncodeToString(ids[max(0, len(ids)-openIDBytes):]) }

// RecordOpen adds an opening to the history. There is no marker while the history changes, so a crash
// cannot leave a marker that the history lacks.
func RecordOpen(o Dirs) error {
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
func removeOpenMarkers(o Dirs, newest string) error {
	markers, err := listMarkers(o.FS, o.Dir, openMarkerPrefix)
	if err != nil {
		return err
	}
	if i := slices.Index(markers, newest); i >= 0 {
		markers = append(slices.Delete(markers, i, i+1), newest)
	}

	for _, id := range markers {
		if err := SyncDir(o.FS, o.Dir); err != nil {
			return err
		}
		if err := o.FS.Remove(o.FS.PathJoin(o.Dir, openMarkerPrefix+id)); err != nil {
			return err
		}
	}
	return SyncDir(o.FS, o.Dir)
}
