package hostcheck

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

// CheckFileWritable and CheckDirWritable must return an error exactly when really creating the file
// or directory fails.
func TestWritableChecksMatchFileSystem(t *testing.T) {
	for _, name := range []string{
		"new", "new/", "new/new", "new/../new", "file", "file/new", "dir", "dir/new", "readonly/new", "dangling",
		"dangling/new", "broken", "loop",
	} {
		for _, isDir := range []bool{false, true} {
			t.Chdir(t.TempDir())
			if err := errors.Join(os.WriteFile("file", nil, 0o600), os.Mkdir("dir", 0o700), os.Mkdir("readonly", 0o500),
				os.Symlink("dir/new", "dangling"), os.Symlink("new/new", "broken"),
				os.Symlink("loop", "loop")); err != nil {
				t.Fatal(err)
			}

			var predicted, actual error
			if isDir {
				predicted = CheckDirWritable(name)
				actual = os.MkdirAll(filepath.Join(name, "sub"), 0o700)
			} else {
				predicted = CheckFileWritable(name)
				actual = os.WriteFile(name, nil, 0o600)
			}

			if (predicted == nil) != (actual == nil) {
				t.Errorf("writability check of %s (directory: %v) = %v, but creating it = %v, "+
					"want both to succeed or both to fail", name, isDir, predicted, actual)
			}
		}
	}
}
