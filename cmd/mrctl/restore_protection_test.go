package main

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/client/backup"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
	"github.com/multiraftd/multiraftd/node"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/nodes"
)

// protectedBackup has the topic payroll with one record. Each of its readers may read all topics, but is kept from
// that one by another kind of deny ACL.
type protectedBackup struct {
	source        *authFixture
	dir, password string
}

var deniedReaders = []string{"by-name", "by-prefix", "by-group"}

func withProtectedBackup(t *testing.T, test func(*testing.T, protectedBackup)) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		g := startAuthFixture(t)
		b := protectedBackup{g, filepath.Join(t.TempDir(), "backup"), g.writeFile("reader", "second")}
		g.runAsRoot("topic", "create", "payroll", "--partitions", "1")
		if r := g.runAs("root", g.rootPasswordFile, "secret\n", "produce", "payroll"); r.exitCode != cli.ExitOK {
			t.Fatalf("produce = %+v, want ExitOK", r)
		}

		b.createReaders(g)
		g.runAsRoot("user", "groups", "by-group", "contractors")
		g.runAsRoot("acl", "deny", "User:by-name", "read", "topic:payroll")
		g.runAsRoot("acl", "deny", "User:by-prefix", "all", "topic:pay*")
		g.runAsRoot("acl", "deny", "Group:contractors", "read", "topic:payroll")
		g.runAsRoot("backup", b.dir)
		test(t, b)
	})
}

func (b protectedBackup) createReaders(g *authFixture) {
	for _, name := range append([]string{"allowed"}, deniedReaders...) {
		g.runAsRoot("user", "create", name, "--read", "*", "--new-password-file", b.password)
	}
}

func (b protectedBackup) wantProtected(t *testing.T, g *authFixture, topic string) {
	t.Helper()
	if r := g.runAs("allowed", b.password, "", "consume", topic); r.stdout != "secret\n" {
		t.Errorf("consume %s as a user without a deny ACL = %+v, want the record", topic, r)
	}
	for _, name := range deniedReaders {
		if r := g.runAs(name, b.password, "", "consume", topic); r.exitCode != cli.ExitAccessDenied {
			t.Errorf("consume %s as %s = %+v, want ExitAccessDenied", topic, name, r)
		}
	}
}

func wantRefusedRestore(t *testing.T, g *authFixture, text string, args ...string) {
	t.Helper()
	r := g.runAs("root", g.rootPasswordFile, "", append([]string{"restore"}, args...)...)
	if r.exitCode == cli.ExitOK || !strings.Contains(r.stderr, text) {
		t.Errorf("restore %q = %+v, want a refusal with %q", args, r, text)
	}
	if topics := g.runAsRoot("topic", "list"); strings.Contains(topics, "payroll") {
		t.Errorf("topic list after the refusal printed:\n%swant no restored topic", topics)
	}
}

func TestRestoreUnderNewNameKeepsDenies(t *testing.T) {
	withProtectedBackup(t, func(t *testing.T, b protectedBackup) {
		b.source.runAsRoot("restore", b.dir, "--topic", "payroll", "--as", "copy")
		b.wantProtected(t, b.source, "copy")
	})
}

func TestBackupWithoutUsersKeepsDenies(t *testing.T) {
	withProtectedBackup(t, func(t *testing.T, b protectedBackup) {
		dir := filepath.Join(t.TempDir(), "backup")
		b.source.runAsRoot("backup", dir, "--no-users")

		to := startAuthFixture(t)
		b.createReaders(to)
		to.runAsRoot("restore", dir, "--topic", "payroll")
		b.wantProtected(t, to, "payroll")
	})
}

func TestRestoreIntoUsedClusterKeepsDenies(t *testing.T) {
	withProtectedBackup(t, func(t *testing.T, b protectedBackup) {
		for _, policy := range []string{"none", "add"} {
			to := startAuthFixture(t)
			b.createReaders(to)
			to.runAsRoot("topic", "create", "payments", "--partitions", "1")

			wantRefusedRestore(t, to, "--users none", b.dir)
			to.runAsRoot("restore", b.dir, "--users", policy)
			b.wantProtected(t, to, "payroll")

			r := to.runAs("by-prefix", b.password, "", "consume", "payments")
			if isDenied := r.exitCode == cli.ExitAccessDenied; isDenied != (policy == "add") {
				t.Errorf("--users %s: consume of another topic = %+v, want the whole prefix only with add", policy, r)
			}
		}
	})
}

func TestRestoreRefusesToOpenRecords(t *testing.T) {
	withProtectedBackup(t, func(t *testing.T, b protectedBackup) {
		to := startAuthFixture(t)
		to.runAsRoot("acl", "allow", "User:*", "read", "topic:*")
		to.runAsRoot("restore", b.dir, "--topic", "payroll", "--as", "copy")
		to.runAsRoot("acl", "allow", "User:ANONYMOUS", "read", "topic:*")
		wantRefusedRestore(t, to, "clients without credentials", b.dir, "--topic", "payroll")
		to.runAsRoot("cluster", "authentication", "required")
		to.runAsRoot("restore", b.dir, "--topic", "payroll")

		withoutUsers := filepath.Join(t.TempDir(), "backup")
		b.source.runAsRoot("backup", withoutUsers, "--no-users")
		open := &authFixture{T: t, addr: nodes.Start(t, 1).Nodes[1].ClientAddr()}
		for _, dir := range []string{b.dir, withoutUsers} {
			r := open.runAs("", "", "", "restore", dir, "--topic", "payroll")
			if r.exitCode == cli.ExitOK || !strings.Contains(r.stderr, "--no-protection") {
				t.Errorf("restore into an open cluster = %+v, want a refusal that names --no-protection", r)
			}
		}
		if r := open.runAs("", "", "", "restore", b.dir, "--no-protection"); r.exitCode != cli.ExitOK {
			t.Errorf("restore --no-protection = %+v, want ExitOK", r)
		}
		if got, want := open.runAs("", "", "", "acl", "list").stdout, b.source.runAsRoot("acl", "list"); got != want {
			t.Errorf("acl list after restore --no-protection printed:\n%swant:\n%s", got, want)
		}
	})
}

func TestRestoreRefusesDenyForSuperUser(t *testing.T) {
	withProtectedBackup(t, func(t *testing.T, b protectedBackup) {
		b.source.runAsRoot("user", "groups", "by-name", "operators")
		b.source.runAsRoot("backup", b.dir, "--keep", "2")
		to := startAuthFixture(t, func(cfg *node.Config) { cfg.Admins = []string{"Group:operators"} })
		wantRefusedRestore(t, to, "would make it a super user", b.dir)

		to = startAuthFixture(t, func(cfg *node.Config) { cfg.Admins = []string{"User:by-name"} })
		wantRefusedRestore(t, to, "super user", b.dir)
		wantRefusedRestore(t, to, "--no-protection", b.dir, "--topic", "payroll")

		r := to.runAs("root", to.rootPasswordFile, "", "restore", b.dir, "--no-protection")
		if r.exitCode != cli.ExitOK || !strings.Contains(r.stderr, `"User:by-name" are omitted`) {
			t.Errorf("restore --no-protection = %+v, want ExitOK, and a note about the omitted ACL", r)
		}
		if r := to.runAs("by-prefix", b.password, "", "consume", "payroll"); r.exitCode != cli.ExitAccessDenied {
			t.Errorf("consume as another denied user = %+v, want ExitAccessDenied", r)
		}
	})
}

// A cluster that prepares ACLs may not have any yet.
func TestRestoreKeepsPreparing(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		from, to := nodes.Start(t, 1).Client(client.Config{}), nodes.Start(t, 1).Client(client.Config{})
		testkit.Must(t, from.PrepareAuthorization(t.Context()))

		dir := filepath.Join(t.TempDir(), "backup")
		_, err := backup.Backup(t.Context(), from, backup.Options{Dir: dir})
		testkit.Must(t, err)
		_, err = backup.Restore(t.Context(), to, backup.RestoreOptions{Dir: dir})
		testkit.Must(t, err)

		if got, err := to.ListUsers(t.Context()); err != nil || !got.GetPreparing() {
			t.Errorf("ListUsers() after the restore = %v, %v, want preparing", got, err)
		}
	})
}

func TestRestoreBringsBackDefaults(t *testing.T) {
	withProtectedBackup(t, func(t *testing.T, b protectedBackup) {
		b.source.runAsRoot("cluster", "defaults", "num.partitions=7", "offsets.retention.minutes=60")
		b.source.runAsRoot("backup", b.dir, "--keep", "2")

		empty := startAuthFixture(t)
		empty.runAsRoot("restore", b.dir)
		want, got := b.source.runAsRoot("cluster", "defaults"), empty.runAsRoot("cluster", "defaults")
		if got != want {
			t.Errorf("cluster defaults after the restore printed:\n%swant:\n%s", got, want)
		}

		used := startAuthFixture(t)
		used.runAsRoot("topic", "create", "other", "--partitions", "1")
		used.runAsRoot("cluster", "defaults", "num.partitions=2")
		want = used.runAsRoot("cluster", "defaults")
		wantRefusedRestore(t, used, "defaults offsets.retention.minutes=60, or pass --no-defaults", b.dir)
		used.runAsRoot("restore", b.dir, "--no-defaults")
		if got := used.runAsRoot("cluster", "defaults"); got != want {
			t.Errorf("cluster defaults after --no-defaults printed:\n%swant:\n%s", got, want)
		}
	})
}

func TestRestoreTrialOmitsClusterAdvice(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		from := nodes.Start(t, 1).Client(client.Config{})
		testkit.Must(t, from.PrepareAuthorization(t.Context()))

		dir := filepath.Join(t.TempDir(), "backup")
		_, err := backup.Backup(t.Context(), from, backup.Options{Dir: dir})
		testkit.Must(t, err)

		for _, isTrial := range []bool{false, true} {
			var notes string
			o := backup.RestoreOptions{Dir: dir, IsTrial: isTrial, Note: func(n string) { notes += n + "\n" }}
			_, err = backup.Restore(t.Context(), nodes.Start(t, 1).Client(client.Config{}), o)
			testkit.Must(t, err)

			if strings.Contains(notes, "mrctl cluster authorization on") == isTrial {
				t.Errorf("Restore(IsTrial: %v) notes = %q, want the advice only outside a trial", isTrial, notes)
			}
		}
	})
}
