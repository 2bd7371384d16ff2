package backup

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"time"
)

// Place is where a backup lies: files under names such as manifest.json and topic-7/00003-00000000000000001200.batches. A folder is one,
// and package bucket has another. It is safe for concurrent use.
type Place interface {
	// Put stores a file. Who reads it meanwhile has the one before, or none. When it returns nil, the file is there for good; when it
	// fails, which one is there may be open.
	Put(ctx context.Context, name string, content io.Reader) error
	// Get opens a file, and says how large it is. errors.Is(err, fs.ErrNotExist) says that there is none.
	Get(ctx context.Context, name string) (content io.ReadCloser, size int64, err error)
	// Remove removes a file. One that is not there is success.
	Remove(ctx context.Context, name string) error
	// List lists all files.
	List(ctx context.Context) ([]File, error)
	// String is what people call it.
	String() string
}

// Swapper is a Place that can replace a file conditionally. In a place without it and without a
// lock, two backups that finish at the same moment may both succeed, and only one of them is kept.
type Swapper interface {
	// Swap stores content if the file's content is still old, or if it does not exist and old is nil.
	// Otherwise the error is ErrChanged.
	Swap(ctx context.Context, name string, old, content []byte) error
}

// File is one that Place lists.
type File struct {
	Name     string
	Modified time.Time
}

// guarded places keep others out while a backup is written to them. They wait for this machine alone, however long that takes.
type guarded interface {
	// begin prepares the place. What it returns ends that; complete says that there is a backup now.
	begin() (end func(complete bool) error, err error)
	// there says whether there is such a place: without one, a missing manifest is not what is wrong.
	there() error
}

// placeOf is where Options and RestoreOptions say that the backup is.
func placeOf(dir string, p Place) Place {
	if p != nil {
		return p
	}
	return Folder(dir)
}

// readManifest reads and checks the manifest.
func readManifest(ctx context.Context, p Place) (*Manifest, error) {
	b, err := manifestBytes(ctx, p)
	if err != nil {
		return nil, err
	}
	return decodeManifest(b)
}

func manifestBytes(ctx context.Context, p Place) ([]byte, error) {
	f, _, err := p.Get(ctx, manifestName)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil, ErrNoManifest
	case err != nil:
		return nil, err
	}
	b, err := io.ReadAll(io.LimitReader(f, manifestBytesMax+1))
	return b, errors.Join(err, f.Close())
}
