package backup

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/multiraftd/multiraftd/internal/portable"
)

const (
	// partialFileSuffix ends the name of a file that is still being written.
	partialFileSuffix   = ".partial"
	partialManifestName = manifestName + partialFileSuffix

	// A backup contains the topics' records, so only its owner may access it.
	dirMode  = 0o700
	fileMode = 0o600
)

// fileSystemSpecialEntries lists special entries that file systems create in their root directory.
// A backup directory that contains only these entries counts as empty. Package node has a copy of
// this list.
var fileSystemSpecialEntries = []string{"lost+found", ".snapshot", ".snapshots", ".snap", ".zfs"}

var errDirLocked = errors.New("another process is writing a backup to this directory")

// Folder returns a [Place] backed by a local directory. It opens only regular files, and never
// follows a symlink out of the directory.
func Folder(dir string) Place { return directoryBackupLocation(dir) }

type directoryBackupLocation string

func (f directoryBackupLocation) String() string { return string(f) }

// checkExists returns an error if the directory does not exist.
func (f directoryBackupLocation) checkExists() error {
	_, err := os.Stat(string(f))
	return err
}

// lock creates the directory if necessary and locks it against other processes.
func (f directoryBackupLocation) lock() (unlock func(complete bool) error, err error) {
	made := false
	if err := os.Mkdir(string(f), dirMode); err == nil {
		made = true
	} else if !errors.Is(err, os.ErrExist) {
		return nil, err
	}

	release, err := lockDir(string(f))
	if err != nil {
		return nil, err
	}

	return func(complete bool) error {
		switch {
		case made && complete:
			err = portable.SyncDir(filepath.Dir(string(f)))
		case made:
			err = os.Remove(string(f))
		}
		return errors.Join(err, release())
	}, nil
}

// withOpenedRoot opens the directory as an os.Root and calls do with it.
func (f directoryBackupLocation) withOpenedRoot(do func(root *os.Root) error) error {
	root, err := os.OpenRoot(string(f))
	if err != nil {
		return err
	}
	return errors.Join(do(root), root.Close())
}

// Put implements Place. It writes a temporary file and renames it.
func (f directoryBackupLocation) Put(_ context.Context, name string, content io.Reader) error {
	return f.withOpenedRoot(func(root *os.Root) error {
		dir := path.Dir(name)
		made := false
		if err := root.Mkdir(dir, dirMode); err == nil {
			made = true
		} else if !errors.Is(err, fs.ErrExist) {
			return err
		}

		err := writeFile(root, name+partialFileSuffix, content)
		if err == nil {
			err = root.Rename(name+partialFileSuffix, name)
		}
		if err != nil {
			return errors.Join(err, removeFile(root, name+partialFileSuffix))
		}
		if err := portable.SyncDirWith(root.Open, dir); err != nil || !made {
			return err
		}
		return portable.SyncDirWith(root.Open, ".")
	})
}

// writeFile creates and fsyncs a file, replacing any file that a killed process left behind.
func writeFile(root *os.Root, name string, content io.Reader) error {
	if err := root.Remove(name); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}

	file, err := root.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, fileMode)
	if err != nil {
		return err
	}
	if _, err = io.CopyBuffer(writerWithoutReadFrom{file}, content, make([]byte, ioBufferBytes)); err == nil {
		err = file.Sync()
	}
	return errors.Join(err, file.Close())
}

// writerWithoutReadFrom hides the ReadFrom method of a file, so that io.CopyBuffer uses the given
// buffer.
type writerWithoutReadFrom struct{ io.Writer }

// removeFile removes a file, and its subdirectory if that is then empty.
func removeFile(root *os.Root, name string) error {
	if err := root.Remove(name); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if dir := path.Dir(name); dir != "." {
		_ = root.Remove(dir) // fails if the directory is not empty
	}
	return nil
}

// Remove implements Place.
func (f directoryBackupLocation) Remove(_ context.Context, name string) error {
	return f.withOpenedRoot(func(root *os.Root) error { return removeFile(root, name) })
}

// Get implements Place.
func (f directoryBackupLocation) Get(_ context.Context, name string) (content io.ReadCloser, size int64, err error) {
	err = f.withOpenedRoot(func(root *os.Root) error {
		st, err := root.Lstat(name)
		if err != nil {
			return err
		}
		if !st.Mode().IsRegular() {
			return corruptBackupError(name, "not a regular file")
		}

		size = st.Size()
		content, err = root.Open(name)
		return err
	})
	return content, size, err
}

// ListPrefix calls each for every file under a prefix that is empty or ends in a slash, as an object store
// does. A missing subdirectory has no files.
func (f directoryBackupLocation) ListPrefix(_ context.Context, prefix string, each func(name string) error) error {
	return f.withOpenedRoot(func(root *os.Root) error {
		start := path.Clean(prefix)
		return fs.WalkDir(root.FS(), start, func(name string, e fs.DirEntry, err error) error {
			switch {
			case name == start && errors.Is(err, fs.ErrNotExist):
				return nil
			case err != nil:
				return err
			case e.IsDir() && slices.Contains(fileSystemSpecialEntries, name):
				return fs.SkipDir
			case e.IsDir():
				return nil
			}
			return each(name)
		})
	})
}

// List implements Place. It omits fileSystemSpecialEntries.
func (f directoryBackupLocation) List(context.Context) (all []File, err error) {
	err = f.withOpenedRoot(func(root *os.Root) error {
		return fs.WalkDir(root.FS(), ".", func(name string, e fs.DirEntry, err error) error {
			switch {
			case err != nil:
				return err
			case slices.Contains(fileSystemSpecialEntries, name), portable.IsFinderFile(e.Name()):
				if e.IsDir() {
					return fs.SkipDir
				}
				return nil
			case e.IsDir() && (name == "." || strings.HasPrefix(name, topicDirPrefix)):
				return nil
			}

			st, err := e.Info()
			if err != nil {
				return err
			}

			all = append(all, File{name, st.ModTime()})
			if e.IsDir() {
				return fs.SkipDir // e is not a topic directory, so list it without its contents
			}
			return nil
		})
	})
	return all, err
}
