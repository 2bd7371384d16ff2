package main

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
	"github.com/multiraftd/multiraftd/node"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/tokentest"
)

// commandCase is a command line, its exit code, and a part of its output.
type commandCase struct {
	line string
	code int
	want string
}

// checkCommands runs each command in turn, with the given flags for the login.
func (g *authFixture) checkCommands(login []string, cases ...commandCase) {
	g.Helper()
	for _, c := range cases {
		r := g.runAs("", "", "", slices.Concat(login, strings.Fields(c.line))...)
		if r.exitCode != c.code || !strings.Contains(r.stdout+r.stderr, c.want) {
			g.Errorf("mrctl %s = %+v, want exit code %d and %q", c.line, r, c.code, c.want)
		}
	}
}

func (g *authFixture) rootLogin() []string {
	return []string{"--user", "root", "--password-file", g.rootPasswordFile}
}

func (g *authFixture) tokenLogin(issuer *tokentest.Issuer, user string, groups ...string) []string {
	return []string{"--token-file", g.writeFile("token", issuer.Sign(user, time.Now().Add(time.Hour), groups...))}
}

func TestUserGroupsReplacesGroups(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		g := startAuthFixture(t)
		ada := []string{"--user", "ada", "--password-file",
			g.writeFile("ada", g.runAsRoot("user", "create", "ada", "--generate"))}

		g.checkCommands(g.rootLogin(), []commandCase{
			{"acl allow Group:audit describe cluster", cli.ExitOK, `no user has the group "audit"`},
			{`user groups ada payments,Group:audit "CN=a,DC=b" payments`, cli.ExitOK, "MEMBER-OF"},
			{"user password ada --new-password-file " + ada[3], cli.ExitOK, ""},
			{"user quota ada --append 5MB", cli.ExitOK, ""},
			{"user groups ada", cli.ExitUsage, "either the user's groups or --none"},
			{"user groups ada audit --none", cli.ExitUsage, "either the user's groups or --none"},
			{`user groups ada "audit`, cli.ExitUsage, "invalid list of groups"},
			{"user groups ada team-*", cli.ExitFailed, "asterisk"},
			{"user groups eve audit", cli.ExitFailed, "eve"},
			{"user list -o json", cli.ExitOK, `"member_of":["CN=a,DC=b","audit","payments"]`},
		}...)
		g.checkCommands(ada, commandCase{"acl list Group:audit", cli.ExitOK, "Group:audit"},
			commandCase{"user groups ada ops", cli.ExitAccessDenied, "alter cluster"})

		g.runAsRoot("user", "groups", "ada", "--none")
		g.checkCommands(ada, commandCase{"acl list", cli.ExitAccessDenied, "describe cluster"})
	})
}

func TestACLExplainNamesDecidingGroup(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		g := startAuthFixture(t)
		g.runAsRoot("user", "create", "eve", "--generate")
		g.runAsRoot("user", "groups", "eve", "contractors")
		g.runAsRoot("acl", "allow", "Group:payments", "read", "topic:t")
		g.runAsRoot("acl", "deny", "Group:contractors", "read", "topic:t")
		g.runAsRoot("acl", "deny", "User:cn=bob, o=Shop", "read", "topic:t")

		const explain = "acl explain %s read topic:t --member-of=%s"
		const allowed, denied = "[allow Group:payments", "[deny Group:contractors"
		g.checkCommands(g.rootLogin(), []commandCase{
			{fmt.Sprintf(explain, "ada", ""), cli.ExitCheckFailed, "no ACL allows"},
			{fmt.Sprintf(explain, "ada", "sales,Group:payments"), cli.ExitOK, allowed},
			{fmt.Sprintf(explain, "ada", "payments,contractors"), cli.ExitCheckFailed, denied},
			{fmt.Sprintf(explain, "eve", "payments"), cli.ExitCheckFailed, denied},
			{fmt.Sprintf(explain, "User:CN=eve,O=Shop", "payments"), cli.ExitCheckFailed, denied},
			{fmt.Sprintf(explain, "User:CN=bob,O=Shop", "payments"), cli.ExitCheckFailed, "cn=bob, o=Shop"},
			{fmt.Sprintf(explain, "Group:payments", ""), cli.ExitOK, allowed},
			{fmt.Sprintf(explain, "Group:payments", "contractors"), cli.ExitCheckFailed, denied},
		}...)
	})
}

// A password or a stored group would outlast the access that the identity provider grants.
func TestTokenUserCannotChangeOwnRecord(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		issuer := tokentest.NewIssuer(t)
		g := startAuthFixture(t, issuer.ConfigureNode)
		g.runAsRoot("user", "create", "ada", "--certificate")
		g.runAsRoot("acl", "allow", "Group:ops", "alter", "cluster")

		g.checkCommands(g.tokenLogin(issuer, "ada", "payments"),
			commandCase{"user password ada --generate", cli.ExitAccessDenied, "alter cluster"},
			commandCase{"user groups ada ops", cli.ExitAccessDenied, "alter cluster"},
			commandCase{"user groups ada --none", cli.ExitAccessDenied, "alter cluster"})
		g.checkCommands(g.tokenLogin(issuer, "ada", "ops"),
			commandCase{"user password ada --generate", cli.ExitOK, ""})
	})
}

func TestAuditLogHasGroups(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		issuer, path := tokentest.NewIssuer(t), filepath.Join(t.TempDir(), "audit.log")
		g := startAuthFixture(t, issuer.ConfigureNode, func(cfg *node.Config) { cfg.AuditLog = path })
		g.runAsRoot("user", "create", "ada", "--generate")
		g.runAsRoot("acl", "allow", "Group:ops", "alter", "cluster")
		g.runAsRoot("acl", "allow", "Group:audit", "read", "topic:t")

		g.checkCommands(g.tokenLogin(issuer, "sso", "ops", "without-acls", "audit"),
			commandCase{"user groups ada audit,sales", cli.ExitOK, ""})
		g.checkCommands(g.tokenLogin(issuer, "ada"), commandCase{"user groups ada ops", cli.ExitAccessDenied, ""})

		type event struct{ Who, Groups, Decision, Operation, Target, Details string }
		testkit.Eventually(t, "the audit log has the change and the denial", func() error {
			text, err := os.ReadFile(path)
			testkit.Must(t, err)

			var isDone, isDenied bool
			for line := range strings.Lines(string(text)) {
				var e event
				if err := json.Unmarshal([]byte(line), &e); err != nil {
					return err
				}
				isDone = isDone ||
					e == event{"User:sso", "audit,ops", "done", "set-groups", "user:ada", "groups=audit,sales"}
				isDenied = isDenied || e.Who == "User:ada" && e.Groups == "audit" && e.Decision == "refused"
			}

			if !isDone || !isDenied {
				return fmt.Errorf("the audit log is:\n%s", text)
			}
			return nil
		})
	})
}

// This test runs on real time, because mrctl reaches the registry over a real socket.
func TestSchemaCommandsUseTokenFile(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	issuer := tokentest.NewIssuer(t)
	g := startAuthFixture(t, issuer.ConfigureNode)
	g.runAsRoot("acl", "allow", "Group:payments", "all", "topic:orders")
	register := "schema register orders-value " + g.writeFile("order.avsc", `"string"`)

	g.checkCommands(g.tokenLogin(issuer, "ada", "payments"), commandCase{register, cli.ExitOK, ""},
		commandCase{"schema list", cli.ExitOK, "orders-value"},
		commandCase{"schema list --user root", cli.ExitUsage, "--token-file and --user"},
		commandCase{"schema list --registry http://registry.invalid", cli.ExitUsage, "without TLS"})
	g.checkCommands(g.tokenLogin(issuer, "ada", "sales"), commandCase{register, cli.ExitAccessDenied, "User:ada"})
	g.checkCommands(g.tokenLogin(tokentest.NewIssuer(t), "ada", "payments"),
		commandCase{register, cli.ExitAccessDenied, "signature is invalid"})
}
