package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
)

func TestUsersAndRulesComeBackWithTheirPasswords(t *testing.T) {
	t.Parallel()
	from, dir := startGuarded(t), filepath.Join(t.TempDir(), "backup")
	from.asRoot("cluster", "finalize") // it says a moment after its start what it has
	from.asRoot("topic", "create", "orders", "--partitions", "1", "--replicas", "1")
	ada := from.file("ada", "second")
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

	to := startGuarded(t)
	r := to.as("root", to.root, "", "restore", dir)
	if r.code != cli.ExitDone || !strings.Contains(r.stderr, "users restored: 1, ACLs restored: 2") {
		t.Fatalf("%+v", r)
	}
	if r := to.as("ada", ada, "a chair\n", "append", "orders"); r.code != cli.ExitDone {
		t.Errorf("ada with the password that she had: %+v", r)
	}
	if want, got := from.asRoot("acl", "list"), to.asRoot("acl", "list"); want != got {
		t.Errorf("rules were\n%sand are\n%s", want, got)
	}
	if want, got := from.asRoot("user", "list"), to.asRoot("user", "list"); want != got {
		t.Errorf("users were\n%sand are\n%s", want, got)
	}

	// What was taken back since does not come back by itself.
	from.asRoot("acl", "remove", "User:eve", "read", "topic:orders")
	from.asRoot("topic", "delete", "orders")
	if r := from.as("root", from.root, "", "restore", dir); r.code != cli.ExitDone || !strings.Contains(r.stderr, "the cluster already has users or ACLs") {
		t.Errorf("%+v", r)
	}
	if rules := from.asRoot("acl", "list"); strings.Contains(rules, "eve") {
		t.Errorf("a rule that was taken back is there again:\n%s", rules)
	}
	if r := from.as("root", from.root, "", "restore", dir, "--users", "add"); r.code != cli.ExitDone || !strings.Contains(from.asRoot("acl", "list"), "eve") {
		t.Errorf("%+v", r)
	}
}

func TestWhoIsNoAdminGetsNoKeys(t *testing.T) {
	t.Parallel()
	g, dir := startGuarded(t), filepath.Join(t.TempDir(), "backup")
	g.asRoot("cluster", "finalize")
	keeper := g.file("keeper", "third")
	g.asRoot("user", "create", "keeper", "--read", "*", "--password-file", keeper)
	for _, on := range []string{"topic:*", "group:*", "cluster"} {
		g.asRoot("acl", "allow", "User:keeper", "describe", on)
	}
	r := g.as("keeper", keeper, "", "backup", dir)
	if r.code != cli.ExitDone || !strings.Contains(r.stderr, "without their SCRAM credentials") {
		t.Fatalf("%+v", r)
	}
	if b, err := os.ReadFile(filepath.Join(dir, "manifest.json")); err != nil || strings.Contains(string(b), "stored_key") || !strings.Contains(string(b), `"name": "keeper"`) {
		t.Errorf("%v: %s", err, b)
	}
	to := startGuarded(t)
	if r := to.as("root", to.root, "", "restore", dir); r.code != cli.ExitDone || !strings.Contains(r.stderr, "restored without a password") {
		t.Errorf("%+v", r)
	}
	if r := to.as("keeper", keeper, "", "topic", "list"); r.code != cli.ExitNotAllowed {
		t.Errorf("a user without a password logs in: %+v", r)
	}
}
