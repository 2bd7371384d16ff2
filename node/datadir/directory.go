package datadir

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/multiraftd/multiraftd/internal/portable"
	"github.com/multiraftd/multiraftd/node/internal/diskmonitor"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/raftcore/store/disk"
	"github.com/multiraftd/multiraftd/raftcore/store/engine"
)

// Subdirectories of the data directory. StoreDir holds the key-value store. JournalDir holds the
// journal: append-only segment files of Raft log entries.
const (
	StoreDir   = "store"
	JournalDir = "journal"
)

// StoreLockFile is the file in StoreDir that Pebble locks while the store is open.
const StoreLockFile = "LOCK"

// ignoredDirEntryPatterns match file names that the node tolerates in its data directory, because
// the file system creates them. A mount point may contain fsck results and snapshot directories.
// NFS renames a file that is deleted while open to .nfs followed by a number.
var ignoredDirEntryPatterns = []string{"lost+found", ".snapshot", ".snapshots", ".snap", ".zfs", ".nfs*"}

func isCreatedByFileSystem(name string) bool {
	return portable.IsFinderFile(name) || slices.ContainsFunc(ignoredDirEntryPatterns, func(pattern string) bool {
		prefix, open := strings.CutSuffix(pattern, "*")
		return name == pattern || open && strings.HasPrefix(name, prefix)
	})
}

// Open opens the store in a data directory that has passed Check. It returns a
// *DataError or *StorageError on failure. It sets the directories and loggers of o.
//
// It first locks out the builds before raftcore.OldestRunningVersion, which cannot read what this
// build writes.
func Open(dir string, id raftcore.NodeID, log *slog.Logger, o disk.PebbleOptions) (store.KV, error) {
	if err := makeDurableDir(dir); err != nil {
		return nil, &DataError{fmt.Sprintf("cannot create the data directory: %v%s", err, ownerHint(err))}
	}
	if err := RaiseVersion(dir, raftcore.OldestRunningVersion); err != nil {
		return nil, &DataError{fmt.Sprintf("cannot write the version file in the data directory: %v", err)}
	}

	// If the disk cannot be measured, the segments get their default size. The disk monitor logs
	// the error.
	if _, total, err := diskmonitor.FreeSpace(dir); err == nil {
		o.SegmentBytes = engine.SegmentBytesForDisk(total)
	}

	o.Dir, o.JournalDir = filepath.Join(dir, StoreDir), filepath.Join(dir, JournalDir)
	o.OnMissingTail = func(warning string) { log.Warn(warning) }
	o.Logf = func(format string, args ...any) {
		log.Warn("the storage engine logged a message", "says", fmt.Sprintf(format, args...))
	}

	kv, err := disk.Open(o)
	if err != nil {
		return nil, OpenError(err, dir, id)
	}
	return kv, nil
}

// HasStore reports whether dir has a store. If that cannot be determined, opening the store returns
// the error.
func HasStore(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, StoreDir))
	return !errors.Is(err, os.ErrNotExist)
}

// ownerHint names the user that needs access, which is hard to find out in a container.
func ownerHint(err error) string {
	if !errors.Is(err, os.ErrPermission) || os.Geteuid() < 0 {
		return ""
	}
	return fmt.Sprintf("; the node runs as user %d, so make that user the owner of the parent directory", os.Geteuid())
}

// OpenError converts an error from opening the store to a *DataError or *StorageError.
func OpenError(err error, dir string, id raftcore.NodeID) error {
	switch {
	case errors.Is(err, store.ErrLocked):
		return &DataError{fmt.Sprintf("data directory %s is in use by another process", dir)}
	case errors.Is(err, store.ErrForeignDirectory), errors.Is(err, store.ErrNewerFormat):
		return &DataError{fmt.Sprintf("cannot use data directory %s: %v", dir, err)}
	}
	return &StorageError{WithReplacementHint(fmt.Errorf("cannot open the store in %s: %w", dir, err), id)}
}

// makeDurableDir creates dir and any missing parents with mode 0700, and fsyncs each parent.
// Otherwise a power loss could remove the directory together with the fsynced files in it.
func makeDurableDir(dir string) error {
	var parents []string
	for d := filepath.Clean(dir); ; d = filepath.Dir(d) {
		if _, err := os.Stat(d); err == nil {
			break
		} else if !errors.Is(err, os.ErrNotExist) || d == filepath.Dir(d) { // a Windows drive may be missing
			return err
		}
		parents = append(parents, filepath.Dir(d))
	}

	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}

	for _, p := range parents {
		if err := portable.SyncDir(p); err != nil {
			return err
		}
	}
	return nil
}

// Check rejects a directory that contains unrelated files, so that the node never writes to
// a mistyped path.
func Check(dir string) error {
	names, err := os.ReadDir(dir)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return &DataError{fmt.Sprintf("cannot read the data directory: %v", err)}
	}

	for _, n := range names {
		if !IsAllowedName(n.Name()) {
			return &DataError{
				fmt.Sprintf("%s is not a data directory of multiraftd: it contains the unexpected file %q; "+
					"use an empty or new directory", dir, n.Name()),
			}
		}
	}

	return checkVersionFile(dir)
}

// IsAllowedName reports whether a data directory may contain a file or directory with this
// name.
func IsAllowedName(name string) bool {
	return slices.Contains([]string{
		StoreDir, JournalDir, disk.SealedDirName, diskmonitor.ReserveFileName, clusterVersionFileName,
		exclusionMarkerFileName,
	}, name) ||
		strings.HasPrefix(name, safetyCopyPrefix) || isCreatedByFileSystem(name)
}
