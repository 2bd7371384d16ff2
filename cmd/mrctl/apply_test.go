package main

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/test/testkit"
)

// The record of "mrctl apply" is restored with the rest of a backup, although topic IDs change.
func TestApplyAfterRestore(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		from := startAuthFixture(t)
		file := from.writeFile("file.yaml", fmt.Sprintf(
			"{topics: [{name: orders, retention: 1d}], users: [{name: ada, passwordFile: %q, read: [orders]}]}",
			from.writeFile("ada", "second")))
		from.runAsRoot("apply", file, "--wait", "1m")

		dir := filepath.Join(t.TempDir(), "backup")
		from.runAsRoot("backup", dir)
		to := startAuthFixture(t)
		to.runAsRoot("restore", dir)

		if got, want := to.runAsRoot("apply", file, "--json"), `{"dry_run":false,"items":[]}`+"\n"; got != want {
			t.Errorf("apply after the restore printed %q, want %q", got, want)
		}
		if got := to.runAsRoot("apply", to.writeFile("empty.yaml", "{}")); !strings.Contains(got, "user ada: delete") {
			t.Errorf("apply of an empty file printed %q, want the deletion of ada", got)
		}
	})
}
