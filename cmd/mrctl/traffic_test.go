package main

import (
	"regexp"
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
)

// withTeams runs a test in which ada has written to orders and to ada.log, and root to orders and to secret.
// The function asAda runs a command that must succeed, and returns all of its output.
func withTeams(t *testing.T, test func(t *testing.T, g *authFixture, asAda func(args ...string) string)) {
	withQuotaFixture(t, func(t *testing.T, g *authFixture) {
		password := g.writeFile("ada", "secret")
		run := func(user, password, stdin string, args ...string) string {
			t.Helper()
			r := g.runAs(user, password, stdin, args...)
			if r.exitCode != cli.ExitOK {
				t.Fatalf("%q as %s = %+v, want ExitOK", args, user, r)
			}
			return r.stdout + r.stderr
		}

		for _, topic := range []string{"orders", "ada.log", "secret", "unused"} {
			g.runAsRoot("topic", "create", topic, "--partitions", "1", "--replicas", "1")
		}
		g.runAsRoot("user", "create", "ada", "--write", "orders", "--write", "ada.log", "--new-password-file", password)
		g.runAsRoot("user", "create", "bob", "--write", "orders", "--write", "secret", "--new-password-file", password)
		run("ada", password, strings.Repeat("x", 500_000), "produce", "orders")
		run("ada", password, "x", "produce", "ada.log")
		run("bob", password, "x", "produce", "orders")
		run("bob", password, strings.Repeat("x", 5000), "produce", "secret")

		test(t, g, func(args ...string) string { return run("ada", password, "", args...) })
	})
}

// wantOutput checks that got matches one pattern and, unless that is empty, not the other.
func wantOutput(t *testing.T, got, present, absent string) {
	t.Helper()
	if !regexp.MustCompile(present).MatchString(got) || absent != "" && regexp.MustCompile(absent).MatchString(got) {
		t.Errorf("the output is %q, want a match of %q and none of %q", got, present, absent)
	}
}

func TestTopRanksTopicsPartitionsAndNodes(t *testing.T) {
	withTeams(t, func(t *testing.T, g *authFixture, asAda func(...string) string) {
		wantOutput(t, g.runAsRoot("top", "--by", "topic"), `\norders +[\d.]+ KiB .*\nsecret .*\nada.log .*\n$`, "")
		wantOutput(t, g.runAsRoot("top", "--by", "Partitions", "--limit", "1"),
			`\norders +0 +1 .*\n\(other\) +- +- +[1-9].*\n$`, "")
		wantOutput(t, g.runAsRoot("top", "--by", "node"), `\n1 +4 +[\d.]+ KiB `, "")
		wantOutput(t, g.runAsRoot("top", "--by", "partition", "-o", "json"), `"partition": ?0,\s*"leader": ?1`, "")

		wantOutput(t, asAda("top", "--by", "partition"), `\norders .*\nada.log .*\n$`, "secret")
		wantOutput(t, asAda("top", "--by", "node"), `\n1 +2 `, "")
	})
}

func TestTopicShowsItsUse(t *testing.T) {
	withTeams(t, func(t *testing.T, g *authFixture, asAda func(...string) string) {
		wantOutput(t, g.runAsRoot("topic", "list"), `\norders .* 488 KiB .* 20\S+Z +-\n.*\nunused .* 0 B +- +-\n`, "")
		wantOutput(t, g.runAsRoot("topic", "describe", "orders"), `(?s)producer +ada +mrctl.*producer +bob +mrctl|`+
			`producer +bob +mrctl.*producer +ada +mrctl`, "Not shown")
		wantOutput(t, asAda("topic", "describe", "orders"), `(?s)producer +ada +mrctl.*1 client of other users`, "bob")
		wantOutput(t, asAda("topic", "list"), "orders", "secret")
	})
}

func TestUserSeesOwnLoadAndQuotas(t *testing.T) {
	withTeams(t, func(t *testing.T, g *authFixture, asAda func(...string) string) {
		g.runAsRoot("quota", "set", "--for-user", "ada", "consumer_byte_rate=7MB")
		g.runAsRoot("quota", "set", "--for-user", "bob", "consumer_byte_rate=8MB", "request_percentage=50")
		g.runAsRoot("quota", "set", "--each-user", "request_percentage=90")

		wantOutput(t, asAda("top"), `(?s)\nada +mrctl .*Other users are not shown`, "bob|root")
		wantOutput(t, asAda("quota", "list"), `(?s)\(each\) .*90%.*\nada .*7MB/s.*are not shown`, "bob|8MB|50%")
	})
}
