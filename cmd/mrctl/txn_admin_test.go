package main

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
	"github.com/multiraftd/multiraftd/test/testkit"
)

func TestTxnCommandsAndACLBackup(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		g := startAuthFixture(t)
		dir := filepath.Join(t.TempDir(), "backup")
		g.runAsRoot("cluster", "finalize")
		if out := g.runAsRoot("txn", "list", "--all", "-o", "json"); out != "[]\n" {
			t.Errorf("txn list -o json without transactions printed %q, want []", out)
		}

		for _, command := range []string{"describe", "abort"} {
			r := g.runAs("root", g.rootPasswordFile, "", "txn", command, "none")
			if r.exitCode != cli.ExitFailed || !strings.Contains(r.stderr, "unknown transactional ID") {
				t.Errorf("txn %s none = %+v, want ExitFailed with 'unknown transactional ID'", command, r)
			}
		}

		g.runAsRoot("topic", "create", "t", "--partitions", "1")
		g.runAsRoot("acl", "allow", "User:ada", "write", "transactional-id:app-*")
		g.runAsRoot("backup", dir)

		g.runAsRoot("acl", "remove", "User:ada", "write", "transactional-id:app-*")
		g.runAsRoot("topic", "delete", "t")
		g.runAsRoot("restore", dir)
		got := collapseSpaces(g.runAsRoot("acl", "list"))
		want := "mrctl acl allow User:ada write 'transactional-id:app-*'"
		if got != want {
			t.Errorf("acl list after the restore printed %q, want %q", got, want)
		}
	})
}
