package cliutil

import (
	"os"
	"path/filepath"
	"testing"
)

func TestNodeTLSFileIsDefaultOnlyIfUsable(t *testing.T) {
	dir := t.TempDir()
	if got := defaultTLSFilePath(dir, "ca.crt", nil); got != "" {
		t.Errorf("defaultTLSFilePath() without node.key = %q, want no path", got)
	}
	if err := os.WriteFile(filepath.Join(dir, "node.key"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if got := defaultTLSFilePath(dir, "ca.crt", []string{"HOME=/"}); got != filepath.Join(dir, "ca.crt") {
		t.Errorf("defaultTLSFilePath() with node.key = %q, want ca.crt in %s", got, dir)
	}
	if got := defaultTLSFilePath(dir, "ca.crt", []string{"MULTIRAFT_TLS_CA=mine"}); got != "" {
		t.Errorf("defaultTLSFilePath() with MULTIRAFT_TLS_CA set = %q, want no path", got)
	}
}
