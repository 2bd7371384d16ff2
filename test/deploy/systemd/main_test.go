package systemd

import (
	"fmt"
	"os"
	"testing"
)

// TestMain runs the tests in deploy/systemd, where the files under test are.
func TestMain(m *testing.M) {
	if err := os.Chdir("../../../deploy/systemd"); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	os.Exit(m.Run())
}
