package main

import (
	"encoding/json"
	"path/filepath"
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/client/backup"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
	"github.com/multiraftd/multiraftd/test/testkit"
)

func TestRestoreUsersACLsAndPasswords(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		from := startAuthFixture(t)
		dir := filepath.Join(t.TempDir(), "backup")

		// Raise the cluster version now. A new cluster would raise it by itself only later, after every
		// node has reported the versions that it supports.
		from.runAsRoot("cluster", "finalize")
		from.runAsRoot("topic", "create", "orders", "--partitions", "1", "--replicas", "1")

		ada := from.writeFile("ada", "second")
		from.runAsRoot("user", "create", "ada", "--write", "orders", "--new-password-file", ada)
		from.runAsRoot("user", "quota", "ada", "--append", "5MB")
		from.runAsRoot("acl", "allow", "User:eve", "read", "topic:orders")
		from.runAsRoot("backup", dir, "--keep", "3")

		shown := from.runAsRoot("backup", "show", dir, "-o", "json")
		if !strings.Contains(shown, `"name":"ada"`) || strings.Contains(shown, "stored_key") {
			t.Errorf("backup show printed %s, want user ada and no stored_key", shown)
		}

		stored := storedAccess(t, dir)
		if strings.Contains(stored, "second") || !strings.Contains(stored, "stored_key") {
			t.Errorf("stored users = %s, want a stored_key and no plaintext password", stored)
		}

		to := startAuthFixture(t)
		r := to.runAs("root", to.rootPasswordFile, "", "restore", dir)
		if r.exitCode != cli.ExitOK || !strings.Contains(r.stderr, "users restored: 1, ACLs restored: 2") {
			t.Fatalf("restore = %+v, want ExitOK with 1 user and 2 ACLs restored", r)
		}
		if r := to.runAs("ada", ada, "a chair\n", "append", "orders"); r.exitCode != cli.ExitOK {
			t.Errorf("append as a restored user with the original password = %+v, want ExitOK", r)
		}
		if want, got := from.runAsRoot("acl", "list"), to.runAsRoot("acl", "list"); want != got {
			t.Errorf("acl list after the restore printed:\n%swant:\n%s", got, want)
		}
		if want, got := from.runAsRoot("user", "list"), to.runAsRoot("user", "list"); want != got {
			t.Errorf("user list after the restore printed:\n%swant:\n%s", got, want)
		}

		// By default, a restore does not bring back an ACL that was removed after the backup.
		from.runAsRoot("acl", "remove", "User:eve", "read", "topic:orders")
		from.runAsRoot("topic", "delete", "orders")
		if r := from.runAs("root", from.rootPasswordFile, "", "restore", dir); r.exitCode == cli.ExitOK ||
			!strings.Contains(r.stderr, "--users add") || !strings.Contains(r.stderr, "--users none") {
			t.Errorf("restore into the source cluster = %+v, want a refusal that names both choices", r)
		}
		from.runAsRoot("restore", dir, "--users", "none")
		if rules := from.runAsRoot("acl", "list"); strings.Contains(rules, "eve") {
			t.Errorf("acl list after --users none printed:\n%s\nwant eve's ACL to stay removed", rules)
		}
		if r := from.runAs("root", from.rootPasswordFile, "", "restore", dir,
			"--users", "add"); r.exitCode != cli.ExitOK || !strings.Contains(from.runAsRoot("acl", "list"), "eve") {
			t.Errorf("restore --users add = %+v, want ExitOK and eve's ACL restored", r)
		}
	})
}

func TestBackupByNonAdminOmitsCredentials(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		g := startAuthFixture(t)
		dir := filepath.Join(t.TempDir(), "backup")
		g.runAsRoot("cluster", "finalize")
		keeper := g.writeFile("keeper", "third")
		g.runAsRoot("user", "create", "keeper", "--read", "*", "--new-password-file", keeper)
		for _, on := range []string{"topic:*", "group:*", "cluster"} {
			g.runAsRoot("acl", "allow", "User:keeper", "describe", on)
		}

		r := g.runAs("keeper", keeper, "", "backup", dir)
		if r.exitCode != cli.ExitOK || !strings.Contains(r.stderr, "without their SCRAM credentials") {
			t.Fatalf("backup as a non-admin = %+v, want ExitOK with 'without their SCRAM credentials'", r)
		}

		stored := storedAccess(t, dir)
		if strings.Contains(stored, "stored_key") || !strings.Contains(stored, `"name":"keeper"`) {
			t.Errorf("stored users = %s, want user keeper and no stored_key", stored)
		}

		to := startAuthFixture(t)
		if r := to.runAs("root", to.rootPasswordFile, "", "restore", dir); r.exitCode != cli.ExitOK ||
			!strings.Contains(r.stderr, "restored without a password") {
			t.Errorf("restore of a backup without credentials = %+v, want ExitOK with 'restored without a password'", r)
		}
		if r := to.runAs("keeper", keeper, "", "topic", "list"); r.exitCode != cli.ExitAccessDenied {
			t.Errorf("topic list as a user restored without a password = %+v, want ExitAccessDenied", r)
		}
	})
}

func TestRestoreGroupsAndDistinguishedNames(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		from, to := startAuthFixture(t), startAuthFixture(t)
		dir := filepath.Join(t.TempDir(), "backup")
		from.runAsRoot("user", "create", "ada", "--generate")
		from.runAsRoot("user", "groups", "ada", "payments,contractors")
		from.runAsRoot("user", "groups", "root", "audit")
		from.runAsRoot("acl", "allow", "Group:payments", "read", "topic:*")
		from.runAsRoot("acl", "deny", "Group:contractors", "read", "topic:orders")
		from.runAsRoot("acl", "deny", "User:CN=eve"+strings.Repeat(",OU=department", 30), "read", "topic:orders")
		from.runAsRoot("backup", dir, "--keep", "3")

		to.runAsRoot("restore", dir)
		for _, list := range []string{"acl", "user"} {
			if want, got := from.runAsRoot(list, "list"), to.runAsRoot(list, "list"); want != got {
				t.Errorf("%s list after the restore printed:\n%swant:\n%s", list, got, want)
			}
		}

		to.runAsRoot("user", "groups", "ada", "sales")
		if r := to.runAs("root", to.rootPasswordFile, "", "restore", dir); !strings.Contains(r.stderr, "--users add") {
			t.Errorf("restore without a membership = %+v, want an error that names --users add", r)
		}
		to.runAsRoot("restore", dir, "--users", "add")
		if got := to.runAsRoot("user", "list"); !strings.Contains(got, "contractors,payments,sales") {
			t.Errorf("user list after restore --users add printed:\n%swant ada's old and new groups", got)
		}
	})
}

// storedAccess returns the users and ACLs of the backup in dir, as JSON.
func storedAccess(t *testing.T, dir string) string {
	t.Helper()
	m, err := backup.Load(dir)
	testkit.Must(t, err)
	encoded, err := json.Marshal(m.Latest().Access)
	testkit.Must(t, err)
	return string(encoded)
}

func TestRestoreNeedsOnlyTopicPermissions(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		g := startAuthFixture(t)
		dir := filepath.Join(t.TempDir(), "backup")
		password := g.writeFile("team", "third")
		g.runAsRoot("topic", "create", "orders", "--partitions", "1")
		g.runAsRoot("user", "create", "team", "--new-password-file", password)
		g.runAsRoot("acl", "allow", "User:team", "all", "topic:copy")
		if r := g.runAs("root", g.rootPasswordFile, "one\n", "produce", "orders"); r.exitCode != cli.ExitOK {
			t.Fatalf("produce = %+v, want ExitOK", r)
		}
		g.runAsRoot("backup", dir)

		r := g.runAs("team", password, "", "restore", dir, "--topic", "orders", "--as", "copy")
		if r.exitCode != cli.ExitOK {
			t.Errorf("restore by a user with permissions on one topic = %+v, want ExitOK", r)
		}
	})
}
