package dircheck

import (
	"encoding/binary"
	"errors"
	"io/fs"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/multiraftd/multiraftd/raftcore/store/journal"
)

// syncedPositionFileName holds a position up to which the journal is durable. The journal's own record
// of that is at its end, so a truncated segment would look like an interrupted write.
//
// The file is never fsynced, because an older position is true too. It is not a marker, because a name
// that changes every second would make du and rsync fail on a running node.
const syncedPositionFileName = "journal-synced"

func syncedPositionPath(o Dirs) string { return o.FS.PathJoin(o.Dir, syncedPositionFileName) }

// readSyncedPosition returns 0 if the file is missing or corrupt.
func readSyncedPosition(o Dirs) (journal.Position, error) {
	data, err := readChecksummedFile(o.FS, syncedPositionPath(o))
	if len(data) != binary.Size(uint64(0)) {
		return 0, err
	}
	return journal.Position(binary.BigEndian.Uint64(data)), err
}

// WriteSyncedPosition overwrites the position.
func WriteSyncedPosition(o Dirs, synced journal.Position) error {
	f, err := o.FS.OpenReadWrite(syncedPositionPath(o), vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}

	_, err = f.WriteAt(addChecksum(binary.BigEndian.AppendUint64(nil, uint64(synced))), 0)
	return errors.Join(err, f.Close())
}

// RemoveSyncedPosition runs once the journal is open, so that no write reaches a hard-linked copy.
func RemoveSyncedPosition(o Dirs) error {
	if err := o.FS.Remove(syncedPositionPath(o)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}
