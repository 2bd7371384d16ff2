package backup

import (
	"context"
	"errors"
	"io"
	"os"
	"path"
	"path/filepath"

	"github.com/multiraftd/multiraftd/internal/objstore"
	"github.com/multiraftd/multiraftd/internal/portable"
)

const partialManifestName = manifestName + objstore.PartialSuffix

var errDirLocked = errors.New("another process is writing a backup to this directory")

// Folder returns a [Place] backed by a local directory. It opens only regular files, and never
// follows a symlink out of the directory.
func Folder(dir string) Place { return directoryBackupLocation{objstore.NewDirectory(dir)} }

// directoryBackupLocation adds a lock to a directory store, and removes empty topic directories.
type directoryBackupLocation struct{ *objstore.Directory }

// checkExists returns an error if the directory does not exist.
func (f directoryBackupLocation) checkExists() error {
	_, err := os.Stat(f.String())
	return err
}

// lock creates the directory if necessary and locks it against other processes.
func (f directoryBackupLocation) lock() (unlock func(complete bool) error, err error) {
	made := false
	if err := os.Mkdir(f.String(), objstore.DirMode); err == nil {
		made = true
	} else if !errors.Is(err, os.ErrExist) {
		return nil, err
	}

	release, err := lockDir(f.String())
	if err != nil {
		return nil, err
	}

	return func(complete bool) error {
		switch {
		case made && complete:
			err = portable.SyncDir(filepath.Dir(f.String()))
		case made:
			err = os.Remove(f.String())
		}
		return errors.Join(err, release())
	}, nil
}

// Put implements Place.
func (f directoryBackupLocation) Put(ctx context.Context, name string, content io.Reader) error {
	err := f.Directory.Put(ctx, name, content)
	if err != nil {
		f.removeDirIfEmpty(ctx, name)
	}
	return err
}

// Remove implements Place. It also works after ctx has ended, so that a canceled backup can clean up.
func (f directoryBackupLocation) Remove(ctx context.Context, name string) error {
	if err := f.Directory.Remove(context.WithoutCancel(ctx), name); err != nil {
		return err
	}

	f.removeDirIfEmpty(ctx, name)
	return nil
}

// removeDirIfEmpty removes the subdirectory of the named file.
func (f directoryBackupLocation) removeDirIfEmpty(ctx context.Context, name string) {
	if dir := path.Dir(name); dir != "." {
		_ = f.Directory.Remove(context.WithoutCancel(ctx), dir) // fails if the directory is not empty
	}
}

// Get implements Place.
func (f directoryBackupLocation) Get(ctx context.Context, name string) (io.ReadCloser, int64, error) {
	content, size, err := f.Directory.Get(ctx, name)
	if errors.Is(err, objstore.ErrNotRegular) {
		err = corruptBackupError(name, "%v", objstore.ErrNotRegular)
	}
	return content, size, err
}

// List implements Place. It omits the entries that a file system creates in its root directory.
func (f directoryBackupLocation) List(context.Context) ([]File, error) {
	return f.Directory.List(topicDirPrefix)
}
