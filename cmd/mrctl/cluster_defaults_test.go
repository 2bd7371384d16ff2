package main

import (
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
	"github.com/multiraftd/multiraftd/test/testkit"
)

func TestClusterDefaultsShapeNewTopics(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		g := startAuthFixture(t)
		wantOutput := func(want string, args ...string) {
			t.Helper()
			if got := strings.Join(strings.Fields(g.runAsRoot(args...)), " "); !strings.Contains(got, want) {
				t.Errorf("mrctl %q printed %q, want %q", args, got, want)
			}
		}

		wantOutput("num.partitions built-in 4", "cluster", "defaults")
		wantOutput("log.retention.ms set 3 days", "cluster", "defaults", "num.partitions = 2", "log.retention.ms=3d")
		g.runAsRoot("topic", "create", "plain")
		g.runAsRoot("topic", "create", "forever", "--retention", "unlimited")
		g.runAsRoot("topic", "create", "prices", "--config", "cleanup.policy=compact")

		wantOutput(`{"defaults":{"log.retention.ms":"1"}}`,
			"cluster", "defaults", "log.retention.ms=1", "--reset", "num.partitions", "-o", "json")
		wantOutput(`"retention_ms":259200000`, "topic", "describe", "plain", "-o", "json")
		wantOutput(`"retention_ms":0`, "topic", "describe", "forever", "-o", "json")
		wantOutput(`"retention_ms":259200000`,
			"topic", "alter", "plain", "--reset-config", "retention.ms", "-o", "json")
		if got := parsePartitionsAndReplicas(t, g.runAsRoot("topic", "list", "-o", "json"))["plain"]; got[0] != '2' {
			t.Errorf("topic plain has partitions x replicas %s, want 2 partitions", got)
		}

		for _, args := range [][]string{
			{"num.partitions"}, {"num.partitions=0"}, {"Num.Partitions=2"}, {"--reset", "retention.ms"},
			{"num.partitions=2", "--reset", "num.partitions"},
		} {
			r := g.runAs("", "", "", append([]string{"cluster", "defaults"}, args...)...)
			if r.exitCode != cli.ExitUsage {
				t.Errorf("cluster defaults %q = %+v, want a usage error", args, r)
			}
		}
	})
}
