package backup

import (
	"fmt"
	"path/filepath"
	"strings"
)

const remoteStorageConfig = "remote.storage.enable"

// checkOutsideRemoteStorage rejects a backup location that overlaps with the cluster's remote storage,
// which may be "". The cluster and the backup each delete the files that they do not need.
func checkOutsideRemoteStorage(p Place, remote string) error {
	location := p.String()
	if dir, isDir := p.(directoryBackupLocation); isDir {
		var err error
		if location, err = filepath.Abs(string(dir)); err != nil {
			return err
		}
	}

	if filepath.IsAbs(location) && filepath.IsAbs(remote) {
		location, remote = resolveLinks(location), resolveLinks(remote)
	}

	asPrefix := func(path string) string { return strings.TrimSuffix(filepath.ToSlash(path), "/") + "/" }
	a, b := asPrefix(location), asPrefix(remote)
	if remote != "" && (strings.HasPrefix(a, b) || strings.HasPrefix(b, a)) {
		return fmt.Errorf("the backup location %s overlaps with the cluster's remote storage %s; "+
			"choose another location, preferably in another bucket", location, remote)
	}
	return nil
}

// resolveLinks resolves the symbolic links in the part of an absolute path that exists on this machine.
func resolveLinks(path string) string {
	if resolved, err := filepath.EvalSymlinks(path); err == nil {
		return resolved
	}
	if parent := filepath.Dir(path); parent != path {
		return filepath.Join(resolveLinks(parent), filepath.Base(path))
	}
	return path
}
