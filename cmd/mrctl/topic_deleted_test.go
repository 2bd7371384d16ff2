package main

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/topic"
)

func TestTopicUndeleteRestoresRecords(t *testing.T) {
	c := startCluster(t, 3)
	c.mustRun("", "cluster", "keep-deleted", "24h")
	c.mustRun("", "topic", "create", "t", "--partitions", "1", "--replicas", "3")
	c.mustRun("a\nb\n", "append", "t")

	if r := c.run(nil, "topic", "delete", "t"); r.exitCode != cli.ExitOK ||
		!strings.Contains(r.stderr, "within 24h, run: mrctl topic undelete t") ||
		!strings.Contains(r.stdout, "DELETED") {
		t.Fatalf("topic delete = %+v, want ExitOK, status DELETED and a hint to undelete within 24h", r)
	}

	var list []topic.DeletedTopicSummary
	err := json.Unmarshal([]byte(c.mustRun("", "topic", "list", "--deleted", "-o", "json")), &list)
	if err != nil || len(list) != 1 || list[0].Name != "t" || list[0].UndeleteDeadline == "" {
		t.Fatalf("topic list --deleted = %+v, %v, want only t, with an undelete deadline", list, err)
	}

	c.mustRun("", "topic", "undelete", "t")
	if got := c.mustRun("", "read", "t"); got != "a\nb\n" {
		t.Errorf("read after undelete printed %q, want records a and b", got)
	}

	r := c.run(nil, "topic", "undelete", "t")
	if r.exitCode != cli.ExitFailed || !strings.Contains(r.stderr, "no deleted topic named t") {
		t.Errorf("second topic undelete = %+v, want ExitFailed with 'no deleted topic named t'", r)
	}
}

func TestTopicUndeleteUnderNewName(t *testing.T) {
	c := startCluster(t, 3)
	for range 2 {
		c.mustRun("", "topic", "create", "t", "--partitions", "1", "--replicas", "3")
		c.mustRun("", "topic", "delete", "t")
	}

	c.mustRun("", "topic", "create", "t", "--partitions", "1", "--replicas", "3")
	r := c.run(nil, "topic", "undelete", "t")
	if r.exitCode != cli.ExitFailed || !strings.Contains(r.stderr, "TOPIC_EXISTS") {
		t.Fatalf("topic undelete with the name in use = %+v, want ExitFailed with TOPIC_EXISTS", r)
	}
	if out := c.mustRun("", "topic", "undelete", "t", "--as", "u"); !strings.Contains(out, "\nu ") {
		t.Errorf("topic undelete --as u printed %q, want the name u", out)
	}

	c.mustRun("", "topic", "undelete", "--id", "1", "--as", "first")
	if out := c.mustRun("", "topic", "list"); !strings.Contains(out, "\nfirst ") || !strings.Contains(out, "\nu ") {
		t.Errorf("topic list printed %q, want the undeleted topics first and u", out)
	}
}

func TestTopicDeleteWithNowFlagIsPermanent(t *testing.T) {
	c := startCluster(t, 3)
	for range 2 {
		c.mustRun("", "topic", "create", "t", "--partitions", "1", "--replicas", "3")
		c.mustRun("", "topic", "delete", "t")
	}

	c.mustRun("", "topic", "create", "t", "--partitions", "1", "--replicas", "3")
	c.mustRun("", "topic", "delete", "t", "--now")
	if out := c.mustRun("", "topic", "list", "--deleted"); strings.Count(out, "\nt ") != 2 {
		t.Fatalf("topic list --deleted after delete --now printed:\n%s\nwant only the 2 topics deleted earlier", out)
	}

	c.mustRun("", "topic", "delete", "--now", "--id", "1")
	// Permanently removes the remaining deleted topic.
	c.mustRun("", "topic", "delete", "t", "--now")
	if out := c.mustRun("", "topic", "list", "--deleted"); strings.Contains(out, "\nt ") {
		t.Errorf("topic list --deleted after all permanent deletions printed:\n%s\nwant no topic t", out)
	}
	if r := c.run(nil, "topic", "delete", "t", "--now"); r.exitCode != cli.ExitFailed ||
		!strings.Contains(r.stderr, "UNKNOWN_TOPIC") {
		t.Errorf("topic delete --now of a missing topic = %+v, want ExitFailed with UNKNOWN_TOPIC", r)
	}

	for _, args := range [][]string{
		{"topic", "delete"},
		{"topic", "delete", "--id", "1"},
		{"topic", "delete", "t", "--id", "1", "--now"},
		{"topic", "undelete"},
		{"cluster", "keep-deleted", "-1h"},
		{"cluster", "keep-deleted", "never"},
	} {
		if r := c.run(nil, args...); r.exitCode != cli.ExitUsage {
			t.Errorf("mrctl %v = %+v, want ExitUsage", args, r)
		}
	}
}
