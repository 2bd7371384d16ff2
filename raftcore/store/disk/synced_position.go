package disk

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

func syncedPositionPath(o PebbleOptions) string { return o.FS.PathJoin(o.Dir, syncedPositionFileName) }

// readSyncedPosition returns 0 if the file is missing or corrupt.
func readSyncedPosition(o PebbleOptions) (journal.Position, error) {
	data, err := readChecksummedFile(o.FS, syncedPositionPath(o))
	if len(data) != binary.Size(uint64(0)) {
		return 0, err
	}
	return journal.Position(binary.BigEndian.Uint64(data)), err
}

func writeSyncedPosition(o PebbleOptions, synced journal.Position) error {
	f, err := o.FS.OpenReadWrite(syncedPositionPath(o), vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}

	_, err = f.WriteAt(addChecksum(binary.BigEndian.AppendUint64(nil, uint64(synced))), 0)
	return errors.Join(err, f.Close())
}

// removeSyncedPosition runs once the journal is open, so that no write reaches a hard-linked copy.
func removeSyncedPosition(o PebbleOptions) error {
	if err := o.FS.Remove(syncedPositionPath(o)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// newSyncedPositionTask only logs a failure, because no write depends on the file.
func (p *journaledPebble) newSyncedPositionTask() func() error {
	var recorded journal.Position
	isFailing := false
	return func() error {
		if err := p.FailureErr(); err != nil {
			return err
		}

		synced := p.Journal().SyncedPosition()
		if synced == recorded {
			return nil
		}

		err := writeSyncedPosition(p.options, synced)
		if err == nil {
			recorded = synced
		} else if !isFailing {
			p.logf("cannot record how far the journal is fsynced, and will retry: %v", err)
		}
		isFailing = err != nil
		return nil
	}
}
