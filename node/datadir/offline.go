package datadir

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/multiraftd/multiraftd/internal/portable"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/raftcore/store/disk"
	"github.com/multiraftd/multiraftd/raftcore/store/journal"
)

// OpenOffline opens the store in the data directory of a stopped node. Pass change=true to write to
// the store, as with [Open]. With change=false, nothing on disk is modified: writes are accepted, but
// discarded when the store is closed. It returns a *DataError or *StorageError on failure.
func OpenOffline(dir string, change bool) (store.KV, error) { return openOffline(dir, change, false) }

// OpenForRecovery is like [OpenOffline], but also opens a store whose most recent fsynced writes are missing,
// and reports whether they are. The node of such a store cannot start until [Readmit] is called.
func OpenForRecovery(dir string, change bool) (kv store.KV, hasLostTail bool, err error) {
	kv, err = openOffline(dir, change, false)
	if hasLostTail = errors.Is(err, disk.ErrLostTail); hasLostTail {
		kv, err = openOffline(dir, change, true)
	}
	return kv, hasLostTail, err
}

func openOffline(dir string, change, acceptLostTail bool) (store.KV, error) {
	if _, err := os.Stat(filepath.Join(dir, StoreDir)); err != nil {
		return nil, &DataError{fmt.Sprintf("%s is not a node's data directory: %v", dir, err)}
	}
	if err := Check(dir); err != nil {
		return nil, err
	}
	if change {
		return Open(dir, 0, slog.New(slog.DiscardHandler), disk.PebbleOptions{AcceptLostTail: acceptLostTail})
	}

	kv, err := disk.OpenReadOnly(disk.PebbleOptions{
		Dir:            filepath.Join(dir, StoreDir),
		JournalDir:     filepath.Join(dir, JournalDir),
		OnMissingTail:  WarnOffline,
		AcceptLostTail: acceptLostTail,
	})
	if err != nil {
		return nil, OpenError(err, dir, 0)
	}
	return kv, nil
}

// WarnOffline uses the default logger, because the commands for a stopped node have no other.
func WarnOffline(warning string) { slog.Warn(warning) }

// MakeSafetyCopy backs up a node's data before a disaster recovery. It copies the data to the
// subdirectory "before-recovery-NAME" of the data directory, and returns the path of the copy.
// Immutable files are hard-linked if the file system supports that. If a copy with the same name
// still holds a store, MakeSafetyCopy keeps it, because that copy was made before the recovery changed any data.
//
// The caller must hold the store open with OpenOffline(dir, false), so that no node can modify the
// data during the copy.
func MakeSafetyCopy(dir, name string) (to string, err error) {
	to = string(SafetyCopyOf(dir, name))
	if _, err := os.Stat(filepath.Join(to, StoreDir)); !errors.Is(err, fs.ErrNotExist) {
		return to, err
	}
	if err := SafetyCopy(to).RemoveEmptied(); err != nil {
		return to, err
	}

	unfinished := to + ".unfinished"
	if err := errors.Join(os.RemoveAll(unfinished), os.Mkdir(unfinished, 0o700)); err != nil {
		return to, err
	}

	for _, part := range []string{StoreDir, JournalDir, disk.SealedDirName} {
		if err := copyFiles(filepath.Join(dir, part), filepath.Join(unfinished, part)); err != nil {
			return to, err
		}
	}
	return to, errors.Join(portable.SyncDir(unfinished), os.Rename(unfinished, to), portable.SyncDir(dir))
}

func copyFiles(from, to string) error {
	names, err := os.ReadDir(from)
	if errors.Is(err, fs.ErrNotExist) {
		// There is nothing to copy. The store creates the directories of the journal and of the sealed
		// files only when it needs them.
		return nil
	}

	if err != nil {
		return err
	}
	if err := os.Mkdir(to, 0o700); err != nil {
		return err
	}

	last := ""
	for _, n := range names {
		if strings.HasSuffix(n.Name(), ".seg") {
			// The journal segment with the highest name is still being appended to, so it must be
			// copied and not hard-linked.
			last = n.Name()
		}
	}

	for _, n := range names {
		// Skip the lock file: closing any descriptor of it would release this process's lock.
		if n.Name() == StoreLockFile || n.IsDir() || journal.IsSpareFileName(n.Name()) {
			continue
		}
		immutable := n.Name() != last &&
			slices.Contains([]string{".seg", ".sealed", ".sst", ".blob"}, filepath.Ext(n.Name()))
		if err := copyFile(filepath.Join(from, n.Name()), filepath.Join(to, n.Name()), immutable); err != nil {
			return err
		}
	}

	return portable.SyncDir(to)
}

func copyFile(from, to string, immutable bool) (err error) {
	if immutable && os.Link(from, to) == nil {
		return nil
	}

	source, err := os.Open(from)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, source.Close()) }()

	target, err := os.OpenFile(to, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}

	_, err = io.Copy(target, source)
	return errors.Join(err, target.Sync(), target.Close())
}
