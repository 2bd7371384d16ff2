package main

import (
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
	"github.com/multiraftd/multiraftd/test/testkit"
)

func TestUserQuotaSetsAppendAndReadSeparately(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		g := startAuthFixture(t)
		g.runAsRoot("user", "create", "billing", "--generate")
		for _, c := range []struct{ args, want string }{
			{"billing", "unlimited unlimited"},
			{"--all --read 5MB", "unlimited 5MB/s"},
			{"billing", "unlimited 5MB/s (default)"},
			{"billing --append 10MB", "10MB/s 5MB/s (default)"},
			{"--all --read 1MB", "unlimited 1MB/s"},
			{"billing", "10MB/s 1MB/s (default)"},
			{"billing --read unlimited", "10MB/s unlimited"},
			{"billing --read default", "10MB/s 1MB/s (default)"},
		} {
			out := g.runAsRoot(append([]string{"user", "quota"}, strings.Fields(c.args)...)...)
			if got := strings.Join(strings.Fields(out)[2:], " "); got != c.want {
				t.Errorf("mrctl user quota %s printed %q, want %q", c.args, got, c.want)
			}
		}

		list := strings.Join(strings.Fields(g.runAsRoot("user", "list")), " ")
		if want := "billing password 0 10MB/s 1MB/s (default) - root password 0 " +
			"unlimited 1MB/s (default) -"; !strings.HasSuffix(list, want) {
			t.Errorf("user list printed %q, want suffix %q", list, want)
		}

		// The cases are independent, so their order does not matter.
		for args, want := range map[string]int{
			"":                            cli.ExitUsage,
			"billing --all":               cli.ExitUsage,
			"--all --read default":        cli.ExitUsage,
			"billing --append 0 --read x": cli.ExitUsage,
			"nobody --append 1MB":         cli.ExitFailed,
		} {
			r := g.runAs("root", g.rootPasswordFile, "", append([]string{"user", "quota"}, strings.Fields(args)...)...)
			if r.exitCode != want {
				t.Errorf("mrctl user quota %s = %+v, want exit code %d", args, r, want)
			}
		}
	})
}
