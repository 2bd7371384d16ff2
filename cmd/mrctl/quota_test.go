package main

import (
	"encoding/json"
	"path/filepath"
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
	"github.com/multiraftd/multiraftd/test/testkit"
)

func withQuotaFixture(t *testing.T, test func(*testing.T, *authFixture)) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		g := startAuthFixture(t)
		g.runAsRoot("cluster", "finalize")
		test(t, g)
	})
}

// wantQuotas compares the rows of "quota list", separated by "|".
func wantQuotas(t *testing.T, g *authFixture, want string) {
	t.Helper()
	var rows []string
	for _, line := range strings.Split(strings.TrimSpace(g.runAsRoot("quota", "list")), "\n")[1:] {
		rows = append(rows, strings.Join(strings.Fields(line), " "))
	}
	if got := strings.Join(rows, "|"); got != want {
		t.Fatalf("quota list printed %q, want %q", got, want)
	}
}

func TestQuotaSetListDeleteAndRestore(t *testing.T) {
	withQuotaFixture(t, func(t *testing.T, g *authFixture) {
		g.runAsRoot("user", "create", "ada", "--generate")
		g.runAsRoot("user", "quota", "ada", "--read", "2MB")
		g.runAsRoot("quota", "set", "--for-user", "ada", "Producer-Byte-Rate=1MB/s,request_percentage=12.5%")
		g.runAsRoot("quota", "set", "--for-user", "ada", "--each-client", "consumer_byte_rate=unlimited")
		g.runAsRoot("quota", "set", "--for-client", "export", "controller_mutation_rate=0.5")
		const all = "- export - - - 0.5/s|ada - 1MB/s 2MB/s 12.5% -|ada (each) - unlimited - -"
		wantQuotas(t, g, all)

		dir := filepath.Join(t.TempDir(), "backup")
		g.runAsRoot("topic", "create", "orders", "--partitions", "1", "--replicas", "1")
		g.runAsRoot("backup", dir)
		to := startAuthFixture(t)
		to.runAsRoot("cluster", "finalize")
		to.runAsRoot("restore", dir)
		wantQuotas(t, to, all)

		g.runAsRoot("quota", "delete", "--for-user", "ada", "producer_byte_rate", "request_percentage")
		g.runAsRoot("quota", "delete", "--for-client", "export")
		wantQuotas(t, g, "ada - - 2MB/s - -|ada (each) - unlimited - -")
		g.runAsRoot("user", "delete", "ada")
		wantQuotas(t, g, "")

		for args, want := range map[string]int{ // the cases are independent, so their order does not matter
			"set request_percentage=1":                            cli.ExitUsage,
			"set --for-user= --each-client request_percentage=1":  cli.ExitUsage,
			"set --for-user User:ada request_percentage=1":        cli.ExitUsage,
			"set --for-user Group:shop request_percentage=1":      cli.ExitUsage,
			"set --for-user <default> request_percentage=1":       cli.ExitUsage,
			"set --each-user request_percentage=0":                cli.ExitUsage,
			"set --each-user request_percentage=NaN":              cli.ExitUsage,
			"set --each-user request_percentage=0,5":              cli.ExitUsage,
			"set --each-user connection_creation_rate=1":          cli.ExitUsage,
			"set --for-user a --each-user producer_byte_rate=1MB": cli.ExitUsage,
			"delete --for-client typo":                            cli.ExitFailed,
		} {
			r := g.runAs("root", g.rootPasswordFile, "", append([]string{"quota"}, strings.Fields(args)...)...)
			if r.exitCode != want {
				t.Errorf("mrctl quota %s = %+v, want exit code %d", args, r, want)
			}
		}
	})
}

func TestQuotaSetNotesUnknownUser(t *testing.T) {
	withQuotaFixture(t, func(t *testing.T, g *authFixture) {
		g.runAsRoot("user", "create", "ada", "--generate")
		for flag, wantNote := range map[string]bool{
			"--for-user=ada": false, "--for-user=adda": true, "--each-user": false,
		} {
			r := g.runAs("root", g.rootPasswordFile, "", "quota", "set", flag, "request_percentage=1")
			if r.exitCode != cli.ExitOK || strings.Contains(r.stderr, "there is no user named") != wantNote {
				t.Errorf("mrctl quota set %s = %+v, want success, and a note: %v", flag, r, wantNote)
			}
		}
	})
}

func TestApplyChangesOnlyItsOwnQuotas(t *testing.T) {
	withQuotaFixture(t, func(t *testing.T, g *authFixture) {
		apply := func(text string) { g.runAsRoot("apply", g.writeFile("file.yaml", text), "--prune") }
		const file = "quotas:\n- {eachUser: true, request_percentage: 50, controller_mutation_rate: 10}\n" +
			"- {user: ada, clientId: export, producer_byte_rate: 1MB}\n"

		apply(file)
		wantQuotas(t, g, "(each) - - - 50% 10/s|ada export 1MB/s - - -")

		g.runAsRoot("quota", "set", "--each-user", "request_percentage=20", "consumer_byte_rate=9MB")
		apply(file)
		wantQuotas(t, g, "(each) - - 9MB/s 20% 10/s|ada export 1MB/s - - -")

		apply("quotas: [{eachUser: true, request_percentage: 60}]")
		wantQuotas(t, g, "(each) - - 9MB/s 60% -")
		apply("{}")
		wantQuotas(t, g, "(each) - - 9MB/s - -")
	})
}

func TestTopNamesClient(t *testing.T) {
	withQuotaFixture(t, func(t *testing.T, g *authFixture) {
		password := g.writeFile("ada", "secret")
		g.runAsRoot("topic", "create", "orders", "--partitions", "1", "--replicas", "1")
		g.runAsRoot("user", "create", "ada", "--write", "orders", "--new-password-file", password)
		if r := g.runAs("ada", password, strings.Repeat("x", 500_000), "produce", "orders"); r.exitCode != cli.ExitOK {
			t.Fatalf("produce = %+v, want ExitOK", r)
		}

		var got struct {
			Clients []struct {
				User     string  `json:"user"`
				ClientID string  `json:"client_id"`
				BytesIn  float64 `json:"bytes_in_rate"`
			} `json:"clients"`
		}
		testkit.Must(t, json.Unmarshal([]byte(g.runAsRoot("top", "--sort", "bytes", "-o", "json")), &got))
		if c := got.Clients[0]; c.User != "ada" || c.ClientID != "mrctl" || c.BytesIn < 50_000 {
			t.Errorf("top --sort bytes lists %+v first, want ada's mrctl with its 500 kB", c)
		}

		if lines := strings.Split(g.runAsRoot("top", "--sort", "bytes"), "\n"); !strings.HasPrefix(lines[1], "ada ") {
			t.Errorf("top printed %q, want ada in the first row", lines)
		}
	})
}
