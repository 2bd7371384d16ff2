package testkit

import (
	"os"
	"strings"
	"testing"
)

// IsolateAWS hides the machine's AWS settings and credentials until the test ends, and disables the
// instance metadata service. A credential lookup then finds only what the test sets.
func IsolateAWS(t testing.TB) {
	for _, entry := range os.Environ() {
		if name, _, _ := strings.Cut(entry, "="); strings.HasPrefix(name, "AWS_") {
			t.Setenv(name, "")
		}
	}

	home := t.TempDir()
	t.Setenv("HOME", home)
	t.Setenv("USERPROFILE", home)
	t.Setenv("AWS_EC2_METADATA_DISABLED", "true")
}
