package main

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

func TestRemoteAccessIgnoresUmask(t *testing.T) {
	file := createFakePackageInstall(t)
	must(t, os.Chmod(file, 0o644))
	defer syscall.Umask(syscall.Umask(0o077))

	_, err := runWithStdin(t, "", "open", "--config", file, "machine-1.example")
	must(t, err)
	for name, want := range map[string]os.FileMode{ // order does not matter
		"multiraftd.yaml": 0o644, "tls": 0o755, "tls/ca.crt": 0o644, "tls/node.crt": 0o644,
		"tls/node.key": 0o600, "ca": 0o700, "ca/ca.key": 0o600,
	} {
		info, err := os.Stat(filepath.Join(filepath.Dir(file), name))
		must(t, err)
		if got := info.Mode().Perm(); got != want {
			t.Errorf("%s has the mode %v, want %v", name, got, want)
		}
	}
}
