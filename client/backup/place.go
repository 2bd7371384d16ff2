package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"

	"github.com/multiraftd/multiraftd/internal/objstore"
)

// Place is a backup location: a store of files with names such as manifest.json and
// topic-7/00003-00000000000000001200.batches. [Folder] implements it for a directory. A
// Place must be safe for concurrent use.
type Place interface {
	// Put stores a file atomically: concurrent readers see the previous version, or no file. If Put
	// returns nil, the file is durable. If Put fails, either version may be present.
	Put(ctx context.Context, name string, content io.Reader) error
	// Get opens a file and returns its size. If the file does not exist, the error matches
	// fs.ErrNotExist.
	Get(ctx context.Context, name string) (content io.ReadCloser, size int64, err error)
	// Remove deletes a file. Removing a file that does not exist is not an error.
	Remove(ctx context.Context, name string) error
	// List lists all files. A backup run opens each file whose File.Bytes differs from the manifest.
	List(ctx context.Context) ([]File, error)
	// String returns the name of the location for use in messages.
	String() string
}

// Swapper is implemented by a [Place] that supports compare-and-swap on a file. Backup uses it to
// replace the manifest. If a Place has neither Swap nor a lock, two concurrent backups may both
// report success although one overwrites the other's manifest.
type Swapper interface {
	// Swap replaces the named file with content, but only if the file's current bytes equal the
	// parameter old. A nil old means that the file must not exist. If the condition does not hold,
	// Swap returns [ErrChanged]. After any error, the content may have been stored or may still be.
	// Content that Get returns after a Swap must be durable.
	Swap(ctx context.Context, name string, old, content []byte) error
}

// File is an entry returned by Place.List.
type File = objstore.File

// lockableBackupLocation is a backup location on a local disk, which can be locked against other
// backups. Slow I/O on such a location never makes a backup fail with [ErrStalled].
type lockableBackupLocation interface {
	// lock creates the location if necessary and locks it. The caller must call unlock, passing
	// true if the location then holds a complete backup.
	lock() (unlock func(complete bool) error, err error)
	// checkExists returns an error if the location does not exist. Without this check, the user
	// would get a less helpful error about a missing manifest.
	checkExists() error
}

// resolveBackupLocation returns p, or the directory dir if p is nil.
func resolveBackupLocation(dir string, p Place) Place {
	if p != nil {
		return p
	}
	return Folder(dir)
}

// readManifest reads and validates manifest.json, but not its index.
func readManifest(ctx context.Context, p Place) (m *Manifest, err error) {
	if g, ok := p.(lockableBackupLocation); ok {
		if err := g.checkExists(); err != nil {
			return nil, fmt.Errorf("backup: %w", err)
		}
	}

	b, err := readManifestBytes(ctx, p)
	if err == nil {
		m, err = decodeManifest(b)
	}
	if err != nil {
		return nil, fmt.Errorf("backup: %s: %w", p, err)
	}
	return m, nil
}

func readManifestBytes(ctx context.Context, p Place) ([]byte, error) {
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
