//go:build linux

package main

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

func TestRecoverAsRootKeepsFileOwner(t *testing.T) {
	if os.Getuid() != 0 {
		t.Skip("only root can give files away")
	}

	const nodeUID = 4711
	dir := t.TempDir()
	file := filepath.Join(dir, "store", "000001.sst")
	must(t, os.Mkdir(filepath.Dir(file), 0o700))
	must(t, os.WriteFile(file, nil, 0o600))
	must(t, os.Chown(dir, nodeUID, nodeUID))
	must(t, chownContentsToDirOwner(dir))

	for _, name := range []string{file, filepath.Dir(file)} {
		info, err := os.Stat(name)
		must(t, err)
		if owner := info.Sys().(*syscall.Stat_t); owner.Uid != nodeUID || owner.Gid != nodeUID {
			t.Errorf("owner of %s after chownContentsToDirOwner() = %d:%d, want %d:%d",
				name, owner.Uid, owner.Gid, nodeUID, nodeUID)
		}
	}
}
