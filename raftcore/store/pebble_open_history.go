package store

import (
	"crypto/rand"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"slices"
)

// The open history detects a store that was copied over another copy of itself. Pebble and the journal
// prefer the files with the highest numbers, so leftovers of that other copy could hide newer data.
//
// Each opening gets a random ID, which is appended to the history file and becomes the name of a marker.
// A copy replaces the history file, but leaves the target's marker. If the history lacks that marker's
// ID, the target has a state that the source never had.
const (
	// openHistoryFileName holds the IDs, oldest first, and their CRC-32C.
	openHistoryFileName = "open-history"
	openMarkerPrefix    = "opened-"
	openIDBytes         = 8
	openHistoryIDsMax   = 500 // the file fits in one disk block
)

var errMixedCopies = fmt.Errorf("%w: the directory mixes files of two copies of the store; "+
	"if the original still exists, copy it again into an empty directory", ErrDamaged)

// readOpenHistory returns the IDs of the recent openings. It returns none if the file is missing or
// corrupt, because no data depends on it.
func readOpenHistory(o PebbleOptions) (ids []byte, err error) {
	data, err := readFile(o.FS, o.FS.PathJoin(o.Dir, openHistoryFileName))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return decodeOpenHistory(data), err
}

func decodeOpenHistory(data []byte) (ids []byte) {
	if len(data)%openIDBytes != crc32.Size {
		return nil
	}

	ids, checksum := data[:len(data)-crc32.Size], data[len(data)-crc32.Size:]
	if crc32.Checksum(ids, walCRCTable) != binary.BigEndian.Uint32(checksum) {
		return nil
	}
	return ids
}

func encodeOpenHistory(ids []byte) []byte {
	return binary.BigEndian.AppendUint32(slices.Clone(ids), crc32.Checksum(ids, walCRCTable))
}

// checkOpenHistory returns ErrDamaged if o.Dir has files of two copies that have diverged.
func checkOpenHistory(o PebbleOptions) error {
	markers, err := listMarkers(o.FS, o.Dir, openMarkerPrefix)
	if err != nil {
		return err
	}

	ids, err := readOpenHistory(o)
	if err != nil || len(ids) == 0 {
		return err
	}

	if len(markers) == 1 {
		if err := checkNoCopiedManifestMarker(o); err != nil {
			return err
		}
	}

	for id := range slices.Chunk(ids, openIDBytes) {
		markers = slices.DeleteFunc(markers, func(marker string) bool { return marker == hex.EncodeToString(id) })
	}
	if len(markers) > 0 {
		return errMixedCopies
	}
	return nil
}

// checkNoCopiedManifestMarker detects a copy of a store without a history, which a release before 0.5.0
// has written. Pebble removes the markers of older manifests before the current one gets its synced
// length, so any such marker has been copied in since.
func checkNoCopiedManifestMarker(o PebbleOptions) error {
	markers, err := listMarkers(o.FS, o.Dir, "marker."+currentManifestMarker+".")
	if err != nil || len(markers) < 2 {
		return err
	}

	_, syncedBytes, err := readManifestMarkers(o.Dir, o.FS)
	if err == nil && syncedBytes > 0 {
		return errMixedCopies
	}
	return err
}

// recordOpen adds an opening to the history. There is no marker while the history changes, so a crash
// cannot leave a marker that the history lacks.
func recordOpen(o PebbleOptions) error {
	ids, err := readOpenHistory(o)
	if err != nil {
		return err
	}

	if err := removeMarkers(o.FS, o.Dir, openMarkerPrefix); err != nil {
		return err
	}
	if err := syncDir(o.FS, o.Dir); err != nil {
		return err
	}

	id := make([]byte, openIDBytes)
	if _, err := rand.Read(id); err != nil {
		return err
	}

	ids = append(ids[max(0, len(ids)-(openHistoryIDsMax-1)*openIDBytes):], id...)
	if err := replaceFileDurably(o.FS, o.Dir, openHistoryFileName, encodeOpenHistory(ids)); err != nil {
		return err
	}
	return createMarker(o.FS, o.Dir, openMarkerPrefix, hex.EncodeToString(id))
}
