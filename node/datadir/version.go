package datadir

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/multiraftd/multiraftd/internal/portable"
	"github.com/multiraftd/multiraftd/raftcore"
)

// clusterVersionFileName names the file in the data directory that records the cluster version (the
// version of the storage and replication formats). The file exists from version 3 on.
//
// The file also keeps older builds, which support only version 2, from modifying the data. Such a
// build refuses to start if the directory has an unknown file, and prints that file's name. The
// name is therefore worded as an explanation for the operator.
const clusterVersionFileName = "A-NEWER-MULTIRAFTD-WROTE-THIS"

// RaiseVersion records cluster version v in the data directory, unless that has a later one.
func RaiseVersion(dir string, v raftcore.Version) error {
	if has, err := readVersionFile(dir); err != nil || has >= v {
		return err
	}
	return writeVersionFile(dir, v)
}

// writeVersionFile writes and fsyncs clusterVersionFileName.
func writeVersionFile(dir string, v raftcore.Version) error {
	text := fmt.Sprintf("%d\nThe node has used version %[1]d of its cluster, and earlier builds can't read what it "+
		"has stored since: start it with the build that it had.\n", v)
	path := filepath.Join(dir, clusterVersionFileName)
	if have, err := os.ReadFile(path); err == nil && string(have) == text {
		return nil
	}
	return writeFileSynced(dir, clusterVersionFileName, text)
}

// writeFileSynced writes a file in dir durably.
func writeFileSynced(dir, name, text string) error {
	f, err := os.OpenFile(filepath.Join(dir, name), os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}

	_, err = f.WriteString(text)
	if err := errors.Join(err, f.Sync(), f.Close()); err != nil {
		return err
	}
	return portable.SyncDir(dir)
}

// readVersionFile returns the cluster version that the data directory's version file records. It
// returns 0 if the file is missing, or if a power loss left it incomplete. A build that is too old
// still detects newer data then, but only after it has opened the store and read the format version
// there.
func readVersionFile(dir string) (v raftcore.Version, err error) {
	text, err := os.ReadFile(filepath.Join(dir, clusterVersionFileName))
	if errors.Is(err, os.ErrNotExist) {
		return 0, nil
	}
	if err != nil {
		return 0, &DataError{fmt.Sprintf("cannot read the version file in the data directory: %v", err)}
	}
	if _, err := fmt.Sscanf(string(text), "%d\n", &v); err != nil {
		return 0, nil
	}
	return v, nil
}

// checkVersionFile rejects a data directory that a newer build has used. It reads only the version
// file, and does not open the store, because opening would modify the store.
func checkVersionFile(dir string) error {
	v, err := readVersionFile(dir)
	if v > raftcore.LatestSupportedVersion {
		return &DataError{
			fmt.Sprintf("cannot use data directory %s: %v", dir, &raftcore.NewerVersionError{
				Operation:       "the stored data",
				RequiredVersion: v,
			}),
		}
	}
	return err
}
