package main

import (
	"strings"
	"testing"

	"google.golang.org/grpc"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/nodes"
)

func TestBackupReportsOpenTransaction(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		g := startAuthFixture(t)
		dir := t.TempDir()
		ctx := testkit.Context(t)
		g.runAsRoot("cluster", "finalize")
		g.runAsRoot("topic", "create", "t", "--partitions", "1")
		g.runAsRoot("backup", dir)

		c, err := client.Open(client.Config{Addrs: []string{g.addr}, User: "root", Password: "first",
			DialOptions: []grpc.DialOption{nodes.DialOption(t)}})
		testkit.Must(t, err)
		defer c.Close()

		transactor, err := c.NewTransactor(ctx, "slow", client.TransactorConfig{})
		testkit.Must(t, err)
		defer transactor.Close()

		wantWarning := func(exitCode int, stdout string, args ...string) {
			const warning = "t/0 offsets 0 to 0 (transactional ID slow)"
			r := g.runAs("root", g.rootPasswordFile, "", args...)
			if r.exitCode != exitCode || !strings.Contains(r.stderr, warning) || !strings.Contains(r.stdout, stdout) {
				t.Errorf("mrctl %q = %+v, want exit code %d, %q and %q", args, r, exitCode, warning, stdout)
			}
		}

		first := t.TempDir()
		err = transactor.Do(ctx, func(tx *client.Tx) error {
			ticket, err := tx.Append(ctx, "t", 0, client.Record{})
			testkit.Must(t, err)
			_, err = ticket.Wait(ctx)
			testkit.Must(t, err)

			wantWarning(0, `"held_back"`, "backup", dir, "--keep", "2", "--timeout", "2s", "-o", "json")
			wantWarning(0, "TOPIC", "backup", first, "--timeout", "2s")
			return nil
		})
		testkit.Must(t, err)

		wantWarning(0, `"complete_at"`, "backup", "show", dir, "--max-age", "1h", "-o", "json")
		wantWarning(cli.ExitCheckFailed, "TOPIC", "backup", "show", first, "--max-age", "1h")
		wantWarning(0, "copy", "restore", dir, "--topic", "t", "--as", "copy")

		g.runAsRoot("backup", first, "--incremental")
		g.runAsRoot("backup", "show", first, "--max-age", "1h")
	})
}
