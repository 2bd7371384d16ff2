package objstore

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/test/testkit"
)

// Tiered storage treats a missing object as lost data, so an unmounted directory must differ from it.
func TestDirectoryReadErrors(t *testing.T) {
	t.Parallel()
	d := NewDirectory(t.TempDir())
	testkit.Must(t, d.PutObject(t.Context(), "a/b/c", []byte("data")))

	if got, err := d.ReadRange(t.Context(), "a/b/c", 1, 2); err != nil || string(got) != "at" {
		t.Errorf("ReadRange(1, 2) = %q, %v, want at", got, err)
	}
	if _, err := d.ReadRange(t.Context(), "a/b/c", 1, 4); !errors.Is(err, io.EOF) {
		t.Errorf("ReadRange(beyond the end) = %v, want io.EOF", err)
	}
	if _, err := d.ReadRange(t.Context(), "a/x", 0, 1); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("ReadRange(missing object) = %v, want fs.ErrNotExist", err)
	}

	unmounted := NewDirectory(filepath.Join(d.String(), "missing"))
	if _, err := unmounted.ReadRange(t.Context(), "a/b/c", 0, 1); err == nil || errors.Is(err, fs.ErrNotExist) {
		t.Errorf("ReadRange(missing directory) = %v, want an error other than fs.ErrNotExist", err)
	}
}

// A restore lists a cluster's directory too, and must not change it.
func TestOnlySharedDirectoryRemovesUploads(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	testkit.Must(t, NewDirectory(dir).PutObject(t.Context(), "a/b", nil))
	upload := filepath.Join(dir, "a", uploadPrefix+"1")
	testkit.Must(t, os.WriteFile(upload, nil, fileMode))
	testkit.Must(t, os.Chtimes(upload, time.Time{}, time.Now().Add(-2*uploadLifetime)))

	for _, d := range []*Directory{NewDirectory(dir), NewSharedDirectory(dir)} {
		var names []string
		testkit.Must(t, d.ListPrefix(t.Context(), "", func(name string) error {
			names = append(names, name)
			return nil
		}))

		_, err := os.Stat(upload)
		if !slices.Equal(names, []string{"a/b"}) || (err != nil) != d.removesAbandonedUploads {
			t.Errorf("ListPrefix() = %q, then Stat(upload) = %v, want a/b and removed = %t",
				names, err, d.removesAbandonedUploads)
		}
	}
}
