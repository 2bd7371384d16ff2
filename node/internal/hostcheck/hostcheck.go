package hostcheck

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
)

// CheckFileWritable returns an error if the process could neither open the named file for writing
// nor create it. The file's directory must exist.
func CheckFileWritable(name string) error {
	info, err := os.Stat(name)
	switch {
	case err == nil && info.IsDir():
		return fmt.Errorf("%s is a directory, not a file", name)
	case err == nil:
		return checkWritePermission(name, false)
	case !errors.Is(err, fs.ErrNotExist):
		return err
	}

	// Unlike filepath.Dir, Split does not clean the path, so "missing/../file" fails as in open(2).
	dir, _ := filepath.Split(name)
	if target, err := os.Readlink(name); err == nil {
		// If name is a symbolic link to a missing file, opening it would create the link's target.
		// Check the target instead.
		if !filepath.IsAbs(target) {
			target = dir + target
		}
		return CheckFileWritable(target)
	}

	if _, err := os.Stat(dir + "."); errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("cannot create %s: its directory does not exist; create the directory first", name)
	}
	return checkWritePermission(dir+".", true)
}

// CheckDirWritable returns an error if the process could not create files in the named directory.
// If the directory does not exist, CheckDirWritable checks that the process could create it and its
// missing parents.
func CheckDirWritable(name string) error {
	for dir := filepath.Clean(name); ; dir = filepath.Dir(dir) {
		info, err := os.Stat(dir)
		switch {
		case err == nil && !info.IsDir():
			return fmt.Errorf("%s is not a directory", dir)
		case err == nil:
			return checkWritePermission(dir, true)
		case !errors.Is(err, fs.ErrNotExist) || dir == filepath.Dir(dir):
			return err
		}

		if target, err := os.Readlink(dir); err == nil {
			return fmt.Errorf("%s is a symbolic link to %s, which does not exist", dir, target)
		}
	}
}
