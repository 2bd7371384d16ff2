package main

import (
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
	"github.com/multiraftd/multiraftd/test/testkit"
)

func TestAliasProduceAndConsume(t *testing.T) {
	c := startCluster(t, 1)
	c.cluster.CreateTopic("t", 1)
	c.mustRun("a\n", "produce", "t")
	c.mustRun("b\n", "append", "t")

	for _, command := range []string{"consume", "read"} {
		if got := c.mustRun("", command, "t"); got != "a\nb\n" {
			t.Errorf("mrctl %s printed %q, want records a and b", command, got)
		}
	}
}

func TestReplicationFactorFlagIsAlias(t *testing.T) {
	c, dir := startClusterWithBackup(t)
	// Stderr must be empty. If mrctl ignored --replication-factor, it would print a notice there
	// about using the default.
	if r := c.run(nil, "topic", "create", "t", "--partitions", "1",
		"--replication-factor", "2"); r.exitCode != cli.ExitOK || r.stderr != "" {
		t.Errorf("topic create --replication-factor 2 = %+v, want ExitOK and empty stderr", r)
	}

	got := c.mustRun("", "topic", "alter", "t", "--replication-factor=1", "-o", "json")
	if !strings.Contains(got, `"replicas":1`) {
		t.Errorf("topic alter --replication-factor=1 printed %s, want replicas 1", got)
	}

	// The backed-up topics have a replication factor of 3. Restoring them into a one-node cluster
	// succeeds only if --replication-factor takes effect.
	small := startCluster(t, 1)
	small.mustRun("", "restore", dir, "--replication-factor", "1")

	r := small.run(nil, "topic", "create", "t", "--replication-factor", "2")
	if r.exitCode != cli.ExitFailed || !strings.Contains(r.stderr, "NOT_ENOUGH_NODES") {
		t.Errorf("topic create --replication-factor 2 on one node = %+v, want ExitFailed with NOT_ENOUGH_NODES", r)
	}
}

func TestAliasEarliestAndLatest(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		c := startCluster(t, 1)
		c.cluster.CreateTopic("t", 1)
		c.mustRun("a\nb\n", "append", "t")
		for _, step := range []struct{ args, want string }{
			{"read t --from earliest --to latest", "a b"},
			{"read t --from EARLIEST --to Latest", "a b"},
			{"read t --from latest", ""},
			{"read t --group old --from Earliest", "a b"},
			{"read t --group new --from LATEST", ""},
			{"consumer reset g --topic t --to Latest", "TOPIC PARTITION PRIOR-OFFSET NEW-OFFSET t 0 - 2"},
			{"consumer reset g --topic t --to EARLIEST", "TOPIC PARTITION PRIOR-OFFSET NEW-OFFSET t 0 2 0"},
		} {
			if got := collapseSpaces(c.mustRun("", strings.Fields(step.args)...)); got != step.want {
				t.Errorf("mrctl %s printed %q, want %q", step.args, got, step.want)
			}
		}

		if r := c.run(nil, "read", "t", "--to", "earliest"); r.exitCode != cli.ExitUsage {
			t.Errorf("read --to earliest = %+v, want ExitUsage", r)
		}
	})
}

func TestAliasShownInHelp(t *testing.T) {
	c := startCluster(t, 1)
	for _, tt := range []struct{ command, want string }{
		{"", "alias: append"},
		{"", "alias: read"},
		{"append", "produce, append"},
		{"read", "consume, read"},
		{"read", "start (or earliest), end (or latest)"},
		{"consumer reset", "start (or earliest), end (or latest)"},
		{"topic create", "alias: --replication-factor"},
		{"topic alter", "alias: --replication-factor"},
		{"restore", "alias: --replication-factor"},
	} {
		if help := c.mustRun("", strings.Fields(tt.command+" --help")...); !strings.Contains(help, tt.want) {
			t.Errorf("mrctl %s --help lacks %q:\n%s", tt.command, tt.want, help)
		}
	}
}
