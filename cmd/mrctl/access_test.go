package main

import (
	"bytes"
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/security"
	"github.com/multiraftd/multiraftd/node"
	"github.com/multiraftd/multiraftd/test/testkit/nodes"
)

// guarded is a node that asks who may do what, and whoever runs mrctl against it.
type guarded struct {
	*testing.T
	addr, root string // root: the file with that user's password
}

func startGuarded(t *testing.T) *guarded {
	t.Helper()
	n := nodes.Start(t, 1, func(cfg *node.Config) {
		cfg.Authorization, cfg.Admins, cfg.User, cfg.Password = true, []string{"User:root"}, "root", "first"
	}).Nodes[1]
	g := &guarded{T: t, addr: n.ClientAddr()}
	g.root = g.file("root.password", "first\n")
	return g
}

func (g *guarded) file(name, text string) string {
	g.Helper()
	path := filepath.Join(g.TempDir(), name)
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		g.Fatal(err)
	}
	return path
}

// as runs mrctl for a user, whose password is in a file; "" = nobody logs in.
func (g *guarded) as(user, file, stdin string, args ...string) result {
	var out, err bytes.Buffer
	line := []string{"--addr", g.addr}
	if user != "" {
		line = append(line, "--user", user, "--password-file", file)
	}
	code := run(g.Context(), append(line, args...), strings.NewReader(stdin), &out, &err)
	return result{code, out.String(), err.String()}
}

func (g *guarded) asRoot(args ...string) string {
	g.Helper()
	r := g.as("root", g.root, "", args...)
	if r.code != cli.ExitDone {
		g.Fatalf("mrctl %v exits with %d: %s", args, r.code, r.stderr)
	}
	return r.stdout
}

func TestAUserMayWhatItWasMadeFor(t *testing.T) {
	t.Parallel()
	g := startGuarded(t)
	g.asRoot("topic", "create", "orders.eu", "--partitions", "1", "--replicas", "1")
	billing := g.file("billing", g.asRoot("user", "create", "billing", "--read", "orders.*", "--group", "billing.*", "--generate"))
	shipping := g.file("shipping", "second")
	g.asRoot("user", "create", "shipping", "--write", "orders.eu", "--password-file", shipping) // two files in one line: root's, and this
	for _, tt := range []struct {
		user, file string
		code       int
		said       string
		args       string
	}{
		{"shipping", shipping, cli.ExitDone, "appended 1 records", "append orders.eu"},
		{"shipping", shipping, cli.ExitNotAllowed, "mrctl acl allow User:shipping read topic:orders.eu", "read orders.eu"},
		{"billing", billing, cli.ExitDone, "", "read orders.eu --group billing.eu"},
		{"billing", billing, cli.ExitNotAllowed, "mrctl acl allow User:billing write topic:NAME", "append orders.eu"},
		{"billing", billing, cli.ExitNotAllowed, "User:billing is not authorized to read group:other", "read orders.eu --group other"},
		{"billing", billing, cli.ExitNotAllowed, "mrctl acl allow User:billing describe cluster", "cluster health"},
		{"billing", shipping, cli.ExitNotAllowed, "user or password is wrong", "topic list"},
		{"", "", cli.ExitNotAllowed, "--user and --password-file", "cluster health"},
		{"", "", cli.ExitDone, "you are not authenticated; use --user", "topic list"},
		{"", "", cli.ExitDone, "you are not authenticated; use --user", "consumer list"},
	} {
		if r := g.as(tt.user, tt.file, "a chair\n", strings.Fields(tt.args)...); r.code != tt.code || !strings.Contains(r.stderr, tt.said) {
			t.Errorf("%s: mrctl %s: %+v, want %d and %q", tt.user, tt.args, r, tt.code, tt.said)
		}
	}
	second := g.file("again", g.as("shipping", shipping, "", "user", "password", "shipping", "--generate").stdout)
	if r := g.as("shipping", shipping, "", "topic", "list"); r.code != cli.ExitNotAllowed {
		t.Errorf("the password before still holds: %+v", r)
	}
	if r := g.as("shipping", second, "", "topic", "list"); r.code != cli.ExitDone || !strings.Contains(r.stdout, "orders.eu") {
		t.Errorf("the new password: %+v", r)
	}
	g.asRoot("user", "delete", "shipping")
	if list := g.asRoot("user", "list"); strings.Contains(list, "shipping") || !strings.Contains(list, "billing") {
		t.Errorf("after shipping was deleted:\n%s", list)
	}
}

// TestRulesAreListedAsWhatMakesThem: a list that is typed again changes nothing.
func TestRulesAreListedAsWhatMakesThem(t *testing.T) {
	t.Parallel()
	g := startGuarded(t)
	for _, rule := range [][]string{
		{"allow", "User:billing", "read", "topic:orders.*"}, {"allow", "eve o'hara", "describe", "cluster"}, {"deny", "User:*", "all", "topic:*"},
		{"deny", "billing", "read", "topic:orders.secret", "--from", "10.0.0.1"}, {"allow", "billing", "read", "topic:orders.secret"},
	} {
		g.asRoot(append([]string{"acl"}, rule...)...)
	}
	list := g.asRoot("acl", "list")
	if !strings.Contains(list, "'User:eve o'\\''hara'") || !strings.Contains(list, "'topic:orders.*'") || strings.Count(list, "\n") != 5 {
		t.Fatalf("listed:\n%s", list)
	}
	for line := range strings.Lines(list) {
		if out := g.asRoot(shellWords(strings.TrimPrefix(line, "mrctl "))...); !strings.Contains(out, "there already") {
			t.Errorf("%s%s", line, out)
		}
	}
	if own := g.asRoot("acl", "list", "billing"); strings.Count(own, "\n") != 3 || strings.Contains(own, "eve") {
		t.Errorf("those of billing:\n%s", own)
	}
	for line := range strings.Lines(list) {
		g.asRoot(append([]string{"acl", "remove"}, shellWords(strings.TrimPrefix(line, "mrctl acl "))...)...)
	}
	if left := g.asRoot("acl", "list"); left != "" {
		t.Errorf("left:\n%s", left)
	}
	if r := g.as("root", g.root, "", "acl", "remove", "billing", "read", "topic:x"); r.code != cli.ExitFailed || !strings.Contains(r.stderr, "no matching ACL") {
		t.Errorf("%+v", r)
	}
}

// shellWords splits a line as a shell does.
func shellWords(line string) (words []string) {
	var word strings.Builder
	open, some := false, false
	for i := 0; i < len(line); i++ {
		switch c := line[i]; {
		case c == '\'':
			open, some = !open, true
		case c == '\\' && !open:
			i++
			word.WriteByte(line[i])
		case open || c != ' ' && c != '\n':
			word.WriteByte(c)
			some = true
		case some:
			words, some = append(words, word.String()), false
			word.Reset()
		}
	}
	return words
}

func TestExplainNamesTheRuleThatDecides(t *testing.T) {
	t.Parallel()
	g := startGuarded(t)
	g.asRoot("acl", "allow", "billing", "read", "topic:orders.*")
	g.asRoot("acl", "deny", "User:*", "read", "topic:orders.secret")
	for _, tt := range []struct {
		code       int
		args, said string
	}{
		{cli.ExitDone, "billing read topic:orders.eu", "User:billing may read topic:orders.eu: allowed by the ACL [allow User:billing read 'topic:orders.*']"},
		{cli.ExitNo, "User:billing read topic:orders.secret", "may not read topic:orders.secret: denied by the ACL [deny 'User:*' read topic:orders.secret]"},
		{cli.ExitNo, "billing write topic:orders.eu", "To allow it, run: mrctl acl allow User:billing write topic:orders.eu"},
		{cli.ExitDone, "root alter cluster", "super user (--admins)"},
	} {
		r := g.as("root", g.root, "", append([]string{"acl", "explain"}, strings.Fields(tt.args)...)...)
		if r.code != tt.code || !strings.Contains(r.stdout, tt.said) {
			t.Errorf("%s: %+v, want %d and %q", tt.args, r, tt.code, tt.said)
		}
	}
	var e security.Explanation
	if err := json.Unmarshal([]byte(g.asRoot("acl", "explain", "billing", "read", "topic:orders.eu", "-o", "json")), &e); err != nil || !e.Allowed || e.Rule.Resource != "topic:orders.*" || !e.Authorization {
		t.Errorf("%+v, %v", e, err)
	}
}

func TestAuthorizationSaysWhatWasChecked(t *testing.T) {
	t.Parallel()
	g := startGuarded(t)
	if said := g.asRoot("cluster", "authorization", "off"); !strings.Contains(said, "still enforce ACLs") {
		t.Errorf("off, on a node that insists: %s", said)
	}
	if said := g.asRoot("cluster", "authorization", "on"); !strings.Contains(said, "Authorization is enabled. The cluster verified") {
		t.Errorf("on: %s", said)
	}
	if r := g.as("root", g.root, "", "cluster", "authorization", "maybe"); r.code != cli.ExitUsage {
		t.Errorf("%+v", r)
	}
}
