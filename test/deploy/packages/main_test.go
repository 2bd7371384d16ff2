package packages

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// distDir returns the output directory of `make dist`, or skips the test.
func distDir(t *testing.T) string {
	t.Helper()
	dir := os.Getenv("TEST_DIST")
	if dir == "" {
		t.Skip("make test-dist runs this")
	}
	return dir
}

// distFile returns the only file in distDir that matches pattern.
func distFile(t *testing.T, pattern string) string {
	t.Helper()
	found, err := filepath.Glob(filepath.Join(distDir(t), pattern))
	if err != nil || len(found) != 1 {
		t.Fatalf("Glob(%s) in the dist directory = %v, %v, want one file", pattern, found, err)
	}
	return found[0]
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// mustRunCommand runs a command that must succeed, and returns its output.
func mustRunCommand(t *testing.T, name string, args ...string) string {
	t.Helper()
	out, err := exec.CommandContext(t.Context(), name, args...).CombinedOutput()
	if err != nil {
		t.Fatalf("%s %v failed: %v\n%s", name, args, err, out)
	}
	return string(out)
}

func fileExists(name string) bool {
	_, err := os.Lstat(name)
	return err == nil
}
