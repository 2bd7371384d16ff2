package disk

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"golang.org/x/sys/unix"
)

// Overwriting a segment with another hard link would destroy the safety copy of a recovery.
func TestLinkedSegmentIsNotReused(t *testing.T) {
	files := &segmentFS{FS: vfs.Default, dir: t.TempDir()}
	path := filepath.Join(files.dir, "segment")
	must(t, os.WriteFile(path, nil, 0o600))

	var fs unix.Statfs_t
	must(t, unix.Statfs(path, &fs))
	if got, want := files.CanReuse("segment"), !isCopyOnWrite(&fs); got != want {
		t.Errorf("CanReuse() of a file with one link = %t, want %t", got, want)
	}

	must(t, os.Symlink(path, filepath.Join(files.dir, "moved")))
	if files.CanReuse("moved") {
		t.Error("CanReuse() of a symbolic link = true, want false")
	}

	must(t, os.Link(path, filepath.Join(t.TempDir(), "copy")))
	if files.CanReuse("segment") {
		t.Error("CanReuse() of a file with two links = true, want false")
	}
}
