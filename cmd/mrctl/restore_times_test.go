package main

import (
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
)

// TestRestoreTimesNeedAlter checks that a user without the alter permission cannot set append times, and learns
// that before a topic exists.
func TestRestoreTimesNeedAlter(t *testing.T) {
	withProtectedBackup(t, func(t *testing.T, b protectedBackup) {
		g := b.source
		g.runAsRoot("user", "create", "operator", "--new-password-file", b.password)
		for _, operation := range []string{"create", "read", "write"} {
			g.runAsRoot("acl", "allow", "User:operator", operation, "topic:copy*")
		}

		restoreAs := func(name string, flags ...string) (stderr string, ok bool) {
			args := []string{"restore", b.dir, "--topic", "payroll", "--as", name, "--no-protection"}
			r := g.runAs("operator", b.password, "", append(args, flags...)...)
			return r.stderr, r.exitCode == cli.ExitOK
		}

		if stderr, ok := restoreAs("copy1"); ok || !strings.Contains(stderr, "--no-record-times") ||
			strings.Contains(g.runAsRoot("topic", "list"), "copy1") {
			t.Errorf("restore without alter printed %q, want a refusal that names --no-record-times", stderr)
		}
		if stderr, ok := restoreAs("copy1", "--no-record-times"); !ok {
			t.Errorf("restore --no-record-times without alter failed: %s", stderr)
		}

		g.runAsRoot("acl", "allow", "User:operator", "alter", "topic:copy*")
		if stderr, ok := restoreAs("copy2"); !ok {
			t.Errorf("restore with alter failed: %s", stderr)
		}

		g.runAsRoot("topic", "alter", "copy2", "--retention", "1h")
		got := g.runAsRoot("topic", "describe", "copy2")
		if !strings.Contains(got, "RETENTION-PAUSED-UNTIL") || strings.Contains(got, "unfinished") {
			t.Errorf("topic describe printed:\n%swant a pause of retention, and a finished restore", got)
		}
	})
}
