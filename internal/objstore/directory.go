package objstore

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/multiraftd/multiraftd/internal/portable"
)

const (
	// PartialSuffix ends the name of a file that Put is still writing.
	PartialSuffix = ".partial"
	// PutObject writes to a file with uploadPrefix first. After uploadLifetime such a file is
	// abandoned, because its node has then stopped during the upload.
	uploadPrefix   = ".upload-"
	uploadLifetime = 24 * time.Hour

	// DirMode and fileMode restrict access to the owner, because the files contain records.
	DirMode  = 0o700
	fileMode = 0o600

	// blockedCallsMax bounds the threads that an unresponsive network file system can hold.
	blockedCallsMax = 128
	copyBufferBytes = 1 << 20
)

// SpecialEntries lists the entries that file systems create in their root directory. Listings omit
// them. Package node has a copy of this list.
var SpecialEntries = []string{"lost+found", ".snapshot", ".snapshots", ".snap", ".zfs"}

// Directory is a [Store] with one file per object. It never follows a symlink out of its directory,
// and never creates that directory, which may be a mount point.
type Directory struct {
	root                    string
	calls                   chan struct{} // one element per running call
	removesAbandonedUploads bool
}

var _ Store = (*Directory)(nil)

// NewDirectory returns the store in the given directory.
func NewDirectory(root string) *Directory {
	return &Directory{root: root, calls: make(chan struct{}, blockedCallsMax)}
}

// NewSharedDirectory is like NewDirectory for a directory that all nodes of a cluster write to.
// ListPrefix then also removes the files of abandoned uploads.
func NewSharedDirectory(root string) *Directory {
	d := NewDirectory(root)
	d.removesAbandonedUploads = true
	return d
}

// String returns the directory's path.
func (d *Directory) String() string { return d.root }

// withRoot opens the directory for one call, so that a new mount takes effect.
func (d *Directory) withRoot(do func(*os.Root) error) error {
	root, err := os.OpenRoot(d.root)
	if errors.Is(err, fs.ErrNotExist) { // not wrapped, because it would look like a missing object
		return fmt.Errorf("%v; create or mount the directory", err)
	}
	if err != nil {
		return err
	}
	return errors.Join(do(root), root.Close())
}

// call is like withRoot, but returns when ctx is done, even if do is blocked in a system call.
func call[T any](ctx context.Context, d *Directory, do func(*os.Root) (T, error)) (none T, _ error) {
	select {
	case d.calls <- struct{}{}:
	case <-ctx.Done():
		return none, ctx.Err()
	}

	var result T
	done := make(chan error, 1)
	go func() {
		defer func() { <-d.calls }()
		done <- d.withRoot(func(root *os.Root) (err error) {
			result, err = do(root)
			return err
		})
	}()

	select {
	case err := <-done:
		return result, err
	case <-ctx.Done():
		return none, ctx.Err()
	}
}

// PutObject implements Store. Several nodes may write the same name concurrently.
func (d *Directory) PutObject(ctx context.Context, name string, data []byte) error {
	temp := path.Join(path.Dir(name), uploadPrefix+rand.Text())
	_, err := call(ctx, d, func(root *os.Root) (struct{}, error) {
		return struct{}{}, replaceFile(root, name, temp, bytes.NewReader(data))
	})
	return err
}

// Put stores a file atomically and durably. The caller must be the only writer of the name.
func (d *Directory) Put(_ context.Context, name string, content io.Reader) error {
	return d.withRoot(func(root *os.Root) error {
		// A killed process may have left the temporary file behind.
		if err := removeFile(root, name+PartialSuffix); err != nil {
			return err
		}
		return replaceFile(root, name, name+PartialSuffix, content)
	})
}

// replaceFile writes content to temp, renames that to name, and fsyncs the file and its directories.
func replaceFile(root *os.Root, name, temp string, content io.Reader) error {
	if err := root.MkdirAll(path.Dir(name), DirMode); err != nil {
		return err
	}

	err := writeNewFile(root, temp, content)
	if err == nil {
		err = root.Rename(temp, name)
	}
	if err != nil {
		return errors.Join(err, removeFile(root, temp))
	}

	for dir := name; dir != "."; {
		dir = path.Dir(dir)
		if err := portable.SyncDirWith(root.Open, dir); err != nil {
			return err
		}
	}
	return nil
}

func writeNewFile(root *os.Root, name string, content io.Reader) error {
	file, err := root.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, fileMode)
	if err != nil {
		return err
	}

	var buffer []byte
	if _, needsNoBuffer := content.(*bytes.Reader); !needsNoBuffer {
		buffer = make([]byte, copyBufferBytes)
	}

	_, err = io.CopyBuffer(writerWithoutReadFrom{file}, content, buffer)
	if err == nil {
		err = file.Sync()
	}
	return errors.Join(err, file.Close())
}

// writerWithoutReadFrom hides the ReadFrom method of a file, so that io.CopyBuffer uses the given
// buffer.
type writerWithoutReadFrom struct{ io.Writer }

// Get opens a file and returns its size.
func (d *Directory) Get(_ context.Context, name string) (content io.ReadCloser, size int64, err error) {
	err = d.withRoot(func(root *os.Root) error {
		info, err := root.Lstat(name)
		if err != nil {
			return err
		}
		if !info.Mode().IsRegular() {
			return fmt.Errorf("%s: %w", name, ErrNotRegular)
		}

		size = info.Size()
		content, err = root.Open(name)
		return err
	})
	return content, size, err
}

// ReadRange implements Store.
func (d *Directory) ReadRange(ctx context.Context, name string, offset, length int64) ([]byte, error) {
	return call(ctx, d, func(root *os.Root) ([]byte, error) {
		file, err := root.Open(name)
		if err != nil {
			return nil, err
		}

		data := make([]byte, length)
		_, err = file.ReadAt(data, offset)
		return data, errors.Join(err, file.Close())
	})
}

// ListPrefix implements Store. The prefix may also be empty.
func (d *Directory) ListPrefix(ctx context.Context, prefix string, each func(name string) error) error {
	entries, err := call(ctx, d, func(root *os.Root) ([]fs.DirEntry, error) {
		return fs.ReadDir(root.FS(), path.Clean(prefix))
	})
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}

	for i := 0; err == nil && i < len(entries); i++ {
		switch e, name := entries[i], prefix+entries[i].Name(); {
		case slices.Contains(SpecialEntries, name):
		case e.IsDir():
			err = d.ListPrefix(ctx, name+"/", each)
		case !strings.HasPrefix(e.Name(), uploadPrefix):
			err = each(name)
		case d.removesAbandonedUploads:
			err = d.removeIfAbandoned(ctx, name)
		}
	}
	return err
}

func (d *Directory) removeIfAbandoned(ctx context.Context, name string) error {
	info, err := call(ctx, d, func(root *os.Root) (fs.FileInfo, error) { return root.Stat(name) })
	if err == nil && time.Since(info.ModTime()) > uploadLifetime {
		return d.Remove(ctx, name)
	}
	if errors.Is(err, fs.ErrNotExist) { // the upload has ended
		return nil
	}
	return err
}

// List lists the files in the directory, and in the subdirectories whose path starts with dirPrefix.
// It lists any other subdirectory without its contents, which could be a whole file system.
func (d *Directory) List(dirPrefix string) (all []File, err error) {
	err = d.withRoot(func(root *os.Root) error {
		return fs.WalkDir(root.FS(), ".", func(name string, e fs.DirEntry, err error) error {
			if err != nil || e.IsDir() && (name == "." || strings.HasPrefix(name, dirPrefix)) {
				return err
			}

			if !slices.Contains(SpecialEntries, name) && !portable.IsFinderFile(e.Name()) {
				info, err := e.Info()
				if err != nil {
					return err
				}
				all = append(all, File{name, info.ModTime(), info.Size()})
			}

			if e.IsDir() {
				return fs.SkipDir
			}
			return nil
		})
	})
	return all, err
}

// Remove implements Store. It leaves the file's directory, in which another node may be creating a
// file. It also removes an empty directory that is named itself.
func (d *Directory) Remove(ctx context.Context, name string) error {
	_, err := call(ctx, d, func(root *os.Root) (struct{}, error) { return struct{}{}, removeFile(root, name) })
	return err
}

func removeFile(root *os.Root, name string) error {
	if err := root.Remove(name); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}
