package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
)

func TestRestoreUsersACLsAndPasswords(t *testing.T) {
	t.Parallel()
	from, dir := startAuthFixture(t), filepath.Join(t.TempDir(), "backup")
	// A node reports its supported version only shortly after it starts, so finalize explicitly.
	from.asRoot("cluster", "finalize")
	from.asRoot("topic", "create", "orders", "--partitions", "1", "--replicas", "1")
	ada := from.writeFile("ada", "second")
	from.asRoot("user", "create", "ada", "--write", "orders", "--password-file", ada)
	from.asRoot("user", "quota", "ada", "--append", "5MB")
	from.asRoot("acl", "allow", "User:eve", "read", "topic:orders")
	from.asRoot("backup", dir, "--keep", "3")
	if shown := from.asRoot("backup", "show", dir, "-o", "json"); !strings.Contains(shown, `"name":"ada"`) || strings.Contains(shown, "stored_key") {
		t.Errorf("shown: %s", shown)
	}
	manifest, err := os.ReadFile(filepath.Join(dir, "manifest.json"))
	if err != nil || strings.Contains(string(manifest), "second") || !strings.Contains(string(manifest), "stored_key") {
		t.Errorf("%v, %s", err, manifest)
	}

	to := startAuthFixture(t)
	r := to.runAs("root", to.rootPasswordFile, "", "restore", dir)
	if r.code != cli.ExitOK || !strings.Contains(r.stderr, "users restored: 1, ACLs restored: 2") {
		t.Fatalf("%+v", r)
	}
	if r := to.runAs("ada", ada, "a chair\n", "append", "orders"); r.code != cli.ExitOK {
		t.Errorf("ada with her original password: %+v", r)
	}
	if want, got := from.asRoot("acl", "list"), to.asRoot("acl", "list"); want != got {
		t.Errorf("ACLs were\n%sand are\n%s", want, got)
	}
	if want, got := from.asRoot("user", "list"), to.asRoot("user", "list"); want != got {
		t.Errorf("users were\n%sand are\n%s", want, got)
	}

	// By default, a restore does not bring back an ACL that was removed after the backup.
	from.asRoot("acl", "remove", "User:eve", "read", "topic:orders")
	from.asRoot("topic", "delete", "orders")
	if r := from.runAs("root", from.rootPasswordFile, "", "restore", dir); r.code != cli.ExitOK || !strings.Contains(r.stderr, "the cluster already has users or ACLs") {
		t.Errorf("%+v", r)
	}
	if rules := from.asRoot("acl", "list"); strings.Contains(rules, "eve") {
		t.Errorf("a removed ACL was restored:\n%s", rules)
	}
	if r := from.runAs("root", from.rootPasswordFile, "", "restore", dir, "--users", "add"); r.code != cli.ExitOK || !strings.Contains(from.asRoot("acl", "list"), "eve") {
		t.Errorf("%+v", r)
	}
}

func TestBackupByNonAdminOmitsCredentials(t *testing.T) {
	t.Parallel()
	g, dir := startAuthFixture(t), filepath.Join(t.TempDir(), "backup")
	g.asRoot("cluster", "finalize")
	keeper := g.writeFile("keeper", "third")
	g.asRoot("user", "create", "keeper", "--read", "*", "--password-file", keeper)
	for _, on := range []string{"topic:*", "group:*", "cluster"} {
		g.asRoot("acl", "allow", "User:keeper", "describe", on)
	}
	r := g.runAs("keeper", keeper, "", "backup", dir)
	if r.code != cli.ExitOK || !strings.Contains(r.stderr, "without their SCRAM credentials") {
		t.Fatalf("%+v", r)
	}
	if b, err := os.ReadFile(filepath.Join(dir, "manifest.json")); err != nil || strings.Contains(string(b), "stored_key") || !strings.Contains(string(b), `"name": "keeper"`) {
		t.Errorf("%v: %s", err, b)
	}
	to := startAuthFixture(t)
	if r := to.runAs("root", to.rootPasswordFile, "", "restore", dir); r.code != cli.ExitOK || !strings.Contains(r.stderr, "restored without a password") {
		t.Errorf("%+v", r)
	}
	if r := to.runAs("keeper", keeper, "", "topic", "list"); r.code != cli.ExitNotAllowed {
		t.Errorf("a user without a password logs in: %+v", r)
	}
}
