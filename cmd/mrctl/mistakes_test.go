package main

import (
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
)

func TestMistakenArgumentsAreReported(t *testing.T) {
	c := startCluster(t, 1)
	c.cluster.CreateTopic("t", 1)

	for _, tt := range []struct {
		args     []string
		exitCode int
		want     string
	}{
		{[]string{"acl", "deny", "User:bob", "read", "group:g.*\r"}, cli.ExitFailed, "cannot add the ACL"},
		{[]string{"acl", "deny", "User:bob", "write", "transactional-id:x\r"}, cli.ExitFailed, "cannot add the ACL"},
		{[]string{"user", "create", "bob", "--certificate", "--group", "g\r"}, cli.ExitFailed, "cannot add the ACL"},
		{[]string{"append", "t", "--key", "“k”"}, cli.ExitOK, "typographic quote"},
		{[]string{"append", "t", "--key=${KEY}"}, cli.ExitOK, "was not expanded"},
		{[]string{"append", "t", "--key", "k\r"}, cli.ExitOK, "Windows line endings"},
	} {
		r := c.run(strings.NewReader("v\n"), tt.args...)
		if r.exitCode != tt.exitCode || !strings.Contains(r.stderr, tt.want) {
			t.Errorf("mrctl %q = %+v, want exit code %d and %q", tt.args, r, tt.exitCode, tt.want)
		}
	}

	r := c.run(strings.NewReader("k«v\n"), "append", "t", "--key-separator", "«")
	if strings.Contains(r.stderr, "warn") {
		t.Errorf("append with an unusual separator printed %q, want no warning", r.stderr)
	}
}

// mrctl accepts the values that the web console shows.
func TestTopicFlagsAcceptUnits(t *testing.T) {
	c := startCluster(t, 1)
	c.mustRun("", "topic", "create", "t", "--partitions", "1", "--replicas", "1", "--retention", "7 days",
		"--retention-bytes", "4Gi", "--config", "segment.ms=1 hour", "--config", "max.compaction.lag.ms=unlimited")

	out := strings.Join(strings.Fields(c.mustRun("", "topic", "describe", "t")), " ")
	for _, want := range []string{"168h", "4GiB", "segment.ms 3600000", "lag.ms 9223372036854775807"} {
		if !strings.Contains(out, want) {
			t.Errorf("topic describe printed %q, want %q", out, want)
		}
	}
}
