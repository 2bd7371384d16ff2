package disk

import (
	"io/fs"
	"path/filepath"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// nativePathMemFS is the in-memory layer of overlayFS. It accepts the paths of the operating
// system. A vfs.MemFS splits paths only at slashes, so it would take a whole Windows path for one
// file name, and omit the file from the listing of its directory.
type nativePathMemFS struct{ mem *vfs.MemFS }

func (f nativePathMemFS) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	return f.mem.Create(filepath.ToSlash(name), c)
}

func (f nativePathMemFS) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	return f.mem.Open(filepath.ToSlash(name), opts...)
}

func (f nativePathMemFS) OpenReadWrite(name string, c vfs.DiskWriteCategory, opts ...vfs.OpenOption) (vfs.File, error) {
	return f.mem.OpenReadWrite(filepath.ToSlash(name), c, opts...)
}

func (f nativePathMemFS) OpenDir(name string) (vfs.File, error) {
	return f.mem.OpenDir(filepath.ToSlash(name))
}

func (f nativePathMemFS) MkdirAll(dir string, perm fs.FileMode) error {
	return f.mem.MkdirAll(filepath.ToSlash(dir), perm)
}

func (f nativePathMemFS) Stat(name string) (vfs.FileInfo, error) {
	return f.mem.Stat(filepath.ToSlash(name))
}

func (f nativePathMemFS) List(dir string) ([]string, error) { return f.mem.List(filepath.ToSlash(dir)) }

func (f nativePathMemFS) Remove(name string) error { return f.mem.Remove(filepath.ToSlash(name)) }
