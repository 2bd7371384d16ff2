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
)

const (
	// partialEnding is that of files that are being written.
	partialEnding = ".partial"
	partialName   = manifestName + partialEnding

	// Backups hold what topics hold: they are for whoever made them.
	folderMode = 0o700
	fileMode   = 0o600
)

// ofFileSystems are names that file systems put into their own root, as package node has them: a folder with nothing else is
// empty.
var ofFileSystems = []string{"lost+found", ".snapshot", ".snapshots", ".snap", ".zfs"}

var errBusy = errors.New("another process is writing a backup to this directory")

// Folder returns a [Place] backed by a local directory. It opens only regular files, and never
// follows a symlink out of the directory.
func Folder(dir string) Place { return folder(dir) }

type folder string

func (f folder) String() string { return string(f) }

// there says whether there is such a folder.
func (f folder) there() error {
	_, err := os.Stat(string(f))
	return err
}

// begin makes the folder, and keeps other processes out of it.
func (f folder) begin() (end func(complete bool) error, err error) {
	made := false
	if err := os.Mkdir(string(f), folderMode); err == nil {
		made = true
	} else if !errors.Is(err, os.ErrExist) {
		return nil, err
	}
	dir, err := os.Open(string(f))
	if err != nil {
		return nil, err
	}
	if err := lockFolder(dir); err != nil {
		return nil, errors.Join(err, dir.Close())
	}
	return func(complete bool) error {
		switch {
		case made && complete:
			err = syncAt(filepath.Dir(string(f)))
		case made:
			err = os.Remove(string(f))
		}
		return errors.Join(err, dir.Close())
	}, nil
}

func syncAt(dir string) error {
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	return errors.Join(syncFolder(d), d.Close())
}

// in calls do with the folder.
func (f folder) in(do func(root *os.Root) error) error {
	root, err := os.OpenRoot(string(f))
	if err != nil {
		return err
	}
	return errors.Join(do(root), root.Close())
}

// Put is part of Place: it writes beside the file, and puts the new one in its place.
func (f folder) Put(_ context.Context, name string, content io.Reader) error {
	return f.in(func(root *os.Root) error {
		dir := path.Dir(name)
		made := false
		if err := root.Mkdir(dir, folderMode); err == nil {
			made = true
		} else if !errors.Is(err, fs.ErrExist) {
			return err
		}
		err := write(root, name+partialEnding, content)
		if err == nil {
			err = root.Rename(name+partialEnding, name)
		}
		if err != nil {
			return errors.Join(err, remove(root, name+partialEnding))
		}
		if err := syncIn(root, dir); err != nil || !made {
			return err
		}
		return syncIn(root, ".")
	})
}

// write creates a file, in the place of one that a process left behind which was killed.
func write(root *os.Root, name string, content io.Reader) error {
	if err := root.Remove(name); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	file, err := root.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, fileMode)
	if err != nil {
		return err
	}
	if _, err = io.CopyBuffer(onlyWriter{file}, content, make([]byte, bufferBytes)); err == nil {
		err = file.Sync()
	}
	return errors.Join(err, file.Close())
}

// onlyWriter keeps io.CopyBuffer to its buffer.
type onlyWriter struct{ io.Writer }

func syncIn(root *os.Root, name string) error {
	dir, err := root.Open(name)
	if err != nil {
		return err
	}
	return errors.Join(syncFolder(dir), dir.Close())
}

// remove removes a file, and the folder that it was the last one in.
func remove(root *os.Root, name string) error {
	if err := root.Remove(name); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if dir := path.Dir(name); dir != "." {
		_ = root.Remove(dir) // it fails where there is another file in it
	}
	return nil
}

// Remove is part of Place.
func (f folder) Remove(_ context.Context, name string) error {
	return f.in(func(root *os.Root) error { return remove(root, name) })
}

// Get is part of Place.
func (f folder) Get(_ context.Context, name string) (content io.ReadCloser, size int64, err error) {
	err = f.in(func(root *os.Root) error {
		st, err := root.Lstat(name)
		if err != nil {
			return err
		}
		if !st.Mode().IsRegular() {
			return damaged(name, "not a regular file")
		}
		size = st.Size()
		content, err = root.Open(name)
		return err
	})
	return content, size, err
}

// List is part of Place. Of what file systems put there it says nothing.
func (f folder) List(context.Context) (all []File, err error) {
	err = f.in(func(root *os.Root) error {
		return fs.WalkDir(root.FS(), ".", func(name string, e fs.DirEntry, err error) error {
			switch {
			case err != nil:
				return err
			case slices.Contains(ofFileSystems, name):
				if e.IsDir() {
					return fs.SkipDir
				}
				return nil
			case e.IsDir() && (name == "." || strings.HasPrefix(name, topicDirBegin)):
				return nil
			}
			st, err := e.Info()
			if err != nil {
				return err
			}
			if all = append(all, File{name, st.ModTime()}); e.IsDir() {
				return fs.SkipDir // whatever is in it is not ours
			}
			return nil
		})
	})
	return all, err
}
